//! `qb portal`: serves the web portal on 127.0.0.1. Requests of the page are forwarded to the site, and intents are
//! signed with a key of this computer, which the page never sees.
//!
//! ```text
//!  page ── Authorization: Bearer TOKEN ──> host, origin (qb_portal::guarded) > token ─┬─> forward ──> door
//!                                                                                     └─> sign ──> terminal
//! ```
//!
//! # The protocol between page and program
//! - The browser opens `http://127.0.0.1:PORT/#token=TOKEN`. TOKEN is 32 random bytes as
//!   base64url; it is valid while the program runs. The page removes it from the address immediately
//!   (`history.replaceState`), stores it in `sessionStorage`, and sends it as `Authorization: Bearer` with
//!   every request of the API. Pages and assets need no token.
//! - `GET /v1/portal` says that this is `qb portal`: `{"v":1,"mode":"cli","site":{"id","name"},
//!   "signer":{"admin","name","role","key","fingerprint","class"}}`. Agents and relays answer 404. Here the page
//!   creates no key and offers no login: `/v1/login` is 404.
//! - `POST /v1/sign` takes `{"v":1,"site":SITE-ID,"payload":BASE64,"approves":false}`, where payload is the exact
//!   bytes of an intent (standard base64 with padding), and its field `by` is the signer. With `approves`,
//!   the intent belongs to another administrator, and this adds a signature. The program checks the intent, describes
//!   it on the terminal, asks, and answers 200 with the signed envelope as JSON. The page sends that to
//!   `POST /v1/sites/{site}/intents`. Errors: 403 `declined` if the user declined, 422 if the payload is not such an
//!   intent for this site, 503 `busy` if another question is open.
//! - `/v1/sites...` and `/enroll/...` are forwarded unchanged, and so are the answers. If the site is
//!   reached through a relay, the page verifies receipts itself.
//!
//! Requests without the token get 401, for another host 421, from another origin 403, with another content type 415.

mod forward;
pub mod sign;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_portal::view::Problem;
use qb_portal::{Access, Answer};
use subtle::ConstantTimeEq as _;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use crate::change::author::Author;
use crate::client::Client;
use crate::context::{Ctx, CurrentSite, Key};
use crate::error::CliError;
use crate::random;

/// Asks the user a question; true if they confirm. It may block.
pub type AskFn = dyn Fn(&str) -> Result<bool, CliError> + Send + Sync;

/// The state of a running portal.
pub struct Portal {
    ctx: Ctx,
    site: CurrentSite,
    author: Author,
    key: Mutex<Option<Key>>,
    client: Mutex<Arc<Client>>,
    token: Zeroizing<String>,
    ask: Box<AskFn>,
    /// Locked while a question is open, so that there is one at a time.
    turn: Arc<Mutex<()>>,
}

impl Portal {
    /// Connects to the current site. `ask` asks the user before each signature.
    ///
    /// # Errors
    /// The site cannot be reached, the key cannot be decrypted or belongs to no administrator.
    pub async fn new(ctx: &Ctx, ask: Box<AskFn>) -> Result<Arc<Self>, CliError> {
        let mut session = ctx.session().await?;
        let author = session.author().await?;
        let (site, client, key) = session.into_parts();
        Ok(Arc::new(Self {
            ctx: ctx.clone(),
            site,
            author,
            key: Mutex::new(key),
            client: Mutex::new(Arc::new(client)),
            token: token()?,
            ask,
            turn: Arc::default(),
        }))
    }

    /// The token that every request of the API carries.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Pages and API for a listener at an address such as `127.0.0.1:40123`.
    pub fn router(self: &Arc<Self>, authority: &str) -> Router {
        let access = Access::Network {
            origins: vec![format!("http://{authority}")],
            hosts: vec![authority.to_owned()],
        };
        let api = Router::new()
            .route("/v1/portal", get(about))
            .route("/v1/sign", post(sign::sign))
            .route("/v1/openapi.json", any(forward::forward))
            .route("/v1/sites", any(forward::forward))
            .route("/v1/sites/{*rest}", any(forward::forward))
            .route("/v1/fleets", get(forward::forward))
            .route("/v1/fleets/{fleet}/log", get(forward::forward))
            .route("/v1/fleets/{fleet}/reports", get(forward::forward))
            .route("/v1/fleets/{fleet}/proofs", post(forward::forward))
            .route("/enroll/{site}", any(forward::forward))
            .route_layer(from_fn_with_state(Arc::clone(self), check_token))
            .with_state(Arc::clone(self));
        qb_portal::guarded(access, api, qb_portal::pages())
    }

    async fn client(&self) -> Arc<Client> {
        Arc::clone(&*self.client.lock().await)
    }

    /// Connects and logs in again, after the connection was lost or the session expired.
    async fn reconnect(&self, old: &Arc<Client>) -> Result<Arc<Client>, CliError> {
        let mut client = self.client.lock().await;
        if Arc::ptr_eq(&client, old) {
            let mut key = self.key.lock().await;
            let doors = self.ctx.doors(&self.site);
            *client = Arc::new(self.ctx.client(&self.site, doors, &mut key).await?);
        }
        Ok(Arc::clone(&client))
    }
}

fn token() -> Result<Zeroizing<String>, CliError> {
    let mut bytes = Zeroizing::new([0; 32]);
    random::fill(bytes.as_mut())?;
    Ok(Zeroizing::new(URL_SAFE_NO_PAD.encode(bytes.as_ref())))
}

/// Refuses API requests without the token, since other users of this computer can connect as well.
async fn check_token(State(portal): State<Arc<Portal>>, request: Request, next: Next) -> Answer<Response> {
    let mut values = request.headers().get_all(header::AUTHORIZATION).iter();
    let given = match (values.next(), values.next()) {
        (Some(value), None) => value.as_bytes().strip_prefix(b"Bearer ").unwrap_or_default(),
        _ => &[],
    };
    // The comparison may reveal the length, which is no secret.
    if bool::from(given.ct_eq(portal.token.as_bytes())) {
        return Ok(next.run(request).await);
    }
    let detail = "The request does not contain the token of this portal.";
    let remedy = "open the address that `qb portal` printed when it started; it changes each time";
    Err(Problem::new("unauthorized", StatusCode::UNAUTHORIZED, "No token", detail, remedy))
}

/// Tells the page that this is `qb portal`, and who signs.
async fn about(State(portal): State<Arc<Portal>>) -> Answer<Json<serde_json::Value>> {
    let public = portal.public().await?;
    let admin = &portal.author.admin;
    let class = admin.keys.iter().find(|k| k.key == public).map(|k| k.class);
    Ok(Json(serde_json::json!({
        "v": 1,
        "mode": "cli",
        "site": { "id": portal.site.config.id, "name": portal.site.name },
        "signer": {
            "admin": admin.admin, "name": admin.name, "role": admin.role, "key": public,
            "fingerprint": qb_model::words::fingerprint(&public.0), "class": class,
        },
    })))
}
