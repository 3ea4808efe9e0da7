//! Invitations: the operator or an owner makes a token for an org, and whoever has it adds one key to that org.

use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Redirect};
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_model::Name;
use qb_portal::Answer;
use qb_portal::limits::BODY_DEADLINE;
use qb_portal::view::{JoinRequest, JoinedView, OrgRole, Problem};
use sha2::{Digest as _, Sha256};

use crate::clock::now;
use crate::config::Signup;
use crate::limits::INVITATION_BYTES;
use crate::relay::Relay;

/// Where invitations are accepted. The token is in the body, because proxies log paths.
pub(crate) const PATH: &str = "/v1/invitations";

/// Where the link of an invitation leads: to the portal in a browser, and otherwise to a text. It never gets the token, which
/// stands after the link's `#`; browsers keep that part in a redirect.
pub(crate) fn routes() -> Router<Arc<Relay>> {
    let text = "This link invites you to an org at this relay of qb.\n\nOn a computer with the key of a site's owner, run\n\n    \
        qb relay org join\n\nand paste the whole link. It works once.\n";
    let answer = async move |headers: HeaderMap| {
        let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        if qb_portal::has_pages() && accepted.is_some_and(|types| types.contains("text/html")) {
            return Redirect::to("/").into_response();
        }
        text.into_response()
    };
    Router::new().route("/join", get(answer))
}

/// The link of an invitation.
pub(crate) fn link(relay: &Relay, token: &str) -> String {
    format!("{}/join#{token}", relay.settings().config.url.trim_end_matches('/'))
}

/// Creates an invitation that expires at `expires`, in milliseconds since 1970, and returns its token.
pub(crate) async fn create(relay: &Relay, org: &Name, role: OrgRole, expires: u64) -> Answer<String> {
    check_signup(relay)?;
    let token = new_token("qbi")?;
    relay.store.invite(org, role, hash(&token), (now(), expires)).await?;
    Ok(token)
}

fn check_signup(relay: &Relay) -> Answer<()> {
    if relay.settings().signup() == Signup::Closed {
        let remedy =
            "the relay's operator sets signup = \"invitation\", or adds the key: qb-relay org add-key";
        return Err(Problem::refused("invitation", "Sign-up at this relay is closed.", remedy));
    }
    Ok(())
}

/// A random token. Its prefix says what it is for.
pub(super) fn new_token(prefix: &str) -> Answer<String> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|_| Problem::internal("Reading the system's random source"))?;
    Ok(format!("{prefix}_{}", URL_SAFE_NO_PAD.encode(secret)))
}

/// What is stored of a token.
pub(super) fn hash(token: &str) -> [u8; 32] {
    Sha256::digest(token.trim()).into()
}

/// Adds the key of a request to the org that its token invites to.
pub(super) async fn accept(relay: &Relay, request: Request) -> Answer<JoinedView> {
    check_signup(relay)?;
    let what = "The invitation";
    let body = tokio::time::timeout(BODY_DEADLINE, to_bytes(request.into_body(), INVITATION_BYTES)).await;
    let body = body.map_err(|_| Problem::slow_body(what, BODY_DEADLINE.as_secs()))?;
    let body = body.map_err(|_| Problem::too_large(what, INVITATION_BYTES as u64))?;
    // Errors repeat no value, because it may be the token.
    let remedy = r#"send {"token": "TOKEN", "key": "KEY"}, with the key that `qb key export-public` prints"#;
    let form: JoinRequest = serde_json::from_slice(&body)
        .map_err(|_| Problem::malformed(what, "expected a JSON object with a token and a key", remedy))?;
    let key = form
        .key
        .trim()
        .parse()
        .map_err(|_| Problem::malformed(what, "key is not a valid public key", remedy))?;
    let _registry = relay.registry.lock().await;
    let Some(org) = relay.store.accept_invitation(hash(&form.token), key, now()).await? else {
        let detail = "The invitation is unknown, was used, or has expired.";
        return Err(Problem::refused("invitation", detail, "ask for a new one"));
    };
    tracing::info!(%org, %key, "a key joined the org {org} by an invitation");
    Ok(JoinedView { v: 1, org, key })
}
