//! `qb portal`: serves the web portal on 127.0.0.1. Requests of the page are forwarded to their site, and intents are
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
//! - With several sites, `GET /v1/portal?sites` has the lists `sites` and `fleets` instead of `site`. Each site has
//!   its `address` for paths, its `signer`, and its last `status` or its `fleet`.
//! - `POST /v1/sign` takes `{"v":1,"site":SITE-ID,"payload":BASE64,"approves":false}`, where payload is the exact
//!   bytes of an intent (standard base64 with padding), and its field `by` is the signer. With `approves`,
//!   the intent belongs to another administrator, and this adds a signature. The program checks the intent, describes
//!   it on the terminal, asks, and answers 200 with the signed envelope as JSON. The page sends that to
//!   `POST /v1/sites/{site}/intents`. Errors: 403 `declined` if the user declined, 422 if the payload is not such an
//!   intent for this site, 503 `busy` if another question is open.
//! - `/v1/portal/task`, `/v1/portal/query` and `/v1/portal/file` run what is more than one intent: see `tasks`.
//! - `/v1/sites...` and `/enroll/...` go to the door of the site that they name, and paths without a site to that of
//!   the current site. If a site is reached through a relay, the page verifies receipts itself.
//!
//! Requests without the token get 401, for another host 421, from another origin 403, with another content type 415.

mod forward;
mod overview;
pub mod sign;
mod sites;
mod tasks;
mod upstream;

use std::sync::{Arc, MutexGuard, OnceLock, PoisonError};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, get, post};
use qb_portal::view::Problem;
use qb_portal::{Access, Answer};
use subtle::ConstantTimeEq as _;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use crate::change::author::Author;
use crate::change::confirm::Confirm;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::fleets;
use crate::local::keyfile::Kind;
use crate::random;

use sites::{Directory, Site};
use upstream::{Destination, Upstream};

/// Asks the user a question; true if they confirm it in the given way. It may block.
pub type AskFn = dyn Fn(&str, &Confirm) -> Result<bool, CliError> + Send + Sync;

/// The state of a running portal.
pub struct Portal {
    directory: std::sync::Mutex<Directory>,
    /// Answers the requests that name no site. Empty until there is a site or a fleet.
    default: OnceLock<Arc<Upstream>>,
    tasks: tasks::Tasks,
    /// Who signs, if the portal has a single site.
    single_author: Option<Author>,
    probes: overview::Probes,
    token: Zeroizing<String>,
    ask: Box<AskFn>,
    /// Locked while a question is open, so that there is one at a time.
    turn: Arc<Mutex<()>>,
}

impl Portal {
    /// Opens the keys of all sites and fleets, or that of one site: with `--site` or `--door`, and in a script without
    /// `--all-sites`. `ask` asks the user before each signature.
    ///
    /// # Errors
    /// No key can be opened. In a script without `--all-sites`, a single site must also be reachable, and know the key.
    pub async fn new(ctx: &Ctx, ask: Box<AskFn>) -> Result<Arc<Self>, CliError> {
        // The keyring asks once for a passphrase that several keys share, and keeps the keys open for tasks.
        let mut ctx = Ctx { keyring: Some(ctx.keyring.clone().unwrap_or_default()), ..ctx.clone() };
        let wants_all = std::mem::take(&mut ctx.globals.all_sites);
        if wants_all {
            // These can only come from variables, which the flag overrides.
            (ctx.globals.site, ctx.globals.door) = (None, None);
        }
        let ctx = &ctx;
        // Scripts for 0.2 rely on a portal that signs for the current site only.
        let is_script = (ctx.globals.yes || !ctx.can_prompt()) && ctx.config.current.is_some();
        let has_several =
            (wants_all || !is_script) && (ctx.config.site.len() > 1 || !fleets::names(&ctx.paths).is_empty());
        let (directory, single_author) = if (has_several || tasks::awaits_setup(ctx))
            && ctx.globals.site.is_none()
            && ctx.globals.door.is_none()
        {
            (Directory::load(ctx), None)
        } else {
            Box::pin(single_site(ctx, wants_all || (ctx.can_prompt() && !ctx.globals.yes))).await?
        };
        let current = ctx.current_site().ok().and_then(|site| directory.sites.get(&site.config.id));
        let usable = directory.first_with_key();
        let default = current.map(|site| &site.upstream).or(usable).cloned();
        if usable.is_none() && (has_several || !directory.sites.is_empty()) {
            return Err(CliError::refused("No key of any site can be opened.").remedy("qb key list"));
        }
        Ok(Arc::new(Self {
            default: default.map(OnceLock::from).unwrap_or_default(),
            tasks: tasks::Tasks::new(ctx),
            directory: directory.into(),
            single_author,
            probes: overview::Probes::default(),
            token: random::token()?,
            ask,
            turn: Arc::default(),
        }))
    }

    /// The token that every request of the API carries.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Deletes the files that the page has uploaded, and those that were made for it.
    pub fn delete_files(&self) {
        self.tasks.delete_files();
    }

    /// Pages and API for a listener at an address such as `127.0.0.1:40123`.
    pub fn router(self: &Arc<Self>, authority: &str) -> Router {
        let access = Access::Network {
            origins: vec![format!("http://{authority}")],
            hosts: vec![authority.to_owned()],
        };
        let api = Router::new()
            .route("/v1/portal", get(overview::about))
            .route("/v1/portal/task", get(tasks::list).post(tasks::start))
            .route("/v1/portal/query", post(tasks::query))
            .route("/v1/portal/file", post(tasks::files::upload))
            .route("/v1/portal/file/{id}", get(tasks::files::download))
            .route("/v1/sign", post(sign::sign))
            .route("/v1/openapi.json", any(forward::forward))
            .route("/v1/sites", any(forward::forward))
            .route("/v1/sites/{*rest}", any(forward::forward))
            .route("/v1/fleets", get(forward::forward))
            .route("/v1/fleets/{fleet}/log", get(forward::forward))
            .route("/v1/fleets/{fleet}/checkpoint", get(forward::forward))
            .route("/v1/fleets/{fleet}/parts/{digest}", get(forward::forward))
            .route("/v1/fleets/{fleet}/reports", get(forward::forward))
            .route("/v1/fleets/{fleet}/proofs", post(forward::forward))
            .route("/enroll/{site}", any(forward::forward))
            .route_layer(from_fn_with_state(Arc::clone(self), check_token))
            .with_state(Arc::clone(self));
        qb_portal::guarded(access, api, qb_portal::pages())
    }

    fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_single(&self) -> bool {
        self.single_author.is_some() && !self.tasks.has_new_doors()
    }
}

/// Connects to the current site. With `may_be_down`, the portal starts without it, since a recovery and a restore need that.
async fn single_site(ctx: &Ctx, may_be_down: bool) -> Result<(Directory, Option<Author>), CliError> {
    let site = ctx.current_site()?;
    let open_key = || ctx.open_key(&ctx.key_name(&site)?, Kind::Admin, &site.name);
    if may_be_down {
        // A wrong passphrase must not pass for a site that is down. The keyring keeps the key open.
        open_key()?;
    }
    let connect = async {
        let mut session = ctx.session().await?;
        let (author, key) = (session.author().await?, session.key().cloned());
        Ok::<_, CliError>((Some(author), key, Some(session.into_parts().1)))
    };
    let (author, key, client) = match connect.await {
        Err(error) if may_be_down => {
            ctx.out.print_err(&error.lines().join("\n"));
            ctx.out.hint("The portal starts anyway, so that you can recover or restore the site.");
            (None, open_key(), None)
        }
        connected => connected?,
    };
    let (id, name, mut directory) = (site.config.id, site.name.clone(), Directory::default());
    directory.add(Site { id, name, upstream: Upstream::new(ctx, Destination::Site(site), key, client) });
    Ok((directory, author))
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
