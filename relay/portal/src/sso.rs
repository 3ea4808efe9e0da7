//! Sessions of people who log in by single sign-on. A door stores their credential, and checks it against the site's trust
//! log at each request.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_model::action::{Role, SsoKey};
use qb_model::document::{self, Login};
use qb_model::key::KeyKind;
use qb_model::sso::{Credential, LoginError, Person, person_id};
use qb_model::{Digest, Millis, Name};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::error::Answer;
pub use crate::login::SsoSession;
use crate::login::{LoginExpected, LoginOk};
use crate::view::Problem;

/// How long a login or an order waits for the provider's new key: the shortest pause between a machine's fetches, and the update.
pub const KEY_WAIT: Duration = Duration::from_secs(15);
/// The request with which a relay asks a site to fetch its provider's keys: a POST without a body, served only on links.
pub const REFRESH_PATH: &str = "/v1/link/sso-refresh";
/// Milliseconds after its issue in which a token can be ahead of a site's keys, which are fetched every three minutes.
const RECENT_MS: u64 = 5 * 60_000;

/// Whether a token claims to be so new that sites may not have fetched its key yet.
pub fn is_recent(credential: &Credential, now: Millis) -> bool {
    let issued = token_part(credential, 1).and_then(|claims| claims["iat"].as_f64());
    issued.is_some_and(|seconds| now.0.abs_diff((seconds * 1_000.0) as u64) <= RECENT_MS)
}

/// Whether it is worth waiting for new keys after none of `keys` has verified a token: it is recent, and names none of them.
pub fn may_have_new_key(credential: &Credential, keys: &[SsoKey], now: Millis) -> bool {
    let header = token_part(credential, 0).unwrap_or_default();
    is_recent(credential, now) && keys.iter().all(|key| header["kid"].as_str() != Some(key.id.as_str()))
}

/// The header (0) or the claims (1) of a credential's token, unverified.
fn token_part(credential: &Credential, at: usize) -> Option<Value> {
    // The token follows the key and the site.
    let bytes = credential.to_bytes();
    let part = bytes.get(64..)?.split(|byte| *byte == b'.').nth(at)?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

impl LoginOk {
    /// The login of a person whose credential a site has accepted.
    pub fn of_person(credential: Credential, person: &Person, org: Option<Name>) -> Self {
        let signer = credential.verified_by().map(|key| key.key.as_str());
        let parts = [signer, credential.client(), person_id(&person.admin)].map(Option::unwrap_or_default);
        let id = Digest(Sha256::digest(parts.join("\0")).into());
        Self {
            admin: person.admin.clone(),
            role: person.role.unwrap_or(Role::Viewer),
            key: person.key,
            sso: Some(SsoSession { credential: Arc::new(credential), person: id, org }),
        }
    }

    /// Whose limits the session counts against: those of its key, or of its person, who can make any number of keys.
    pub fn holder(&self) -> Digest {
        self.sso.as_ref().map_or(Digest(self.key.0), |sso| sso.person)
    }
}

/// Checks that the credential's key signed a `login.v1` with the expected values. The ID token is not checked.
///
/// # Errors
/// The code `login`.
pub fn check_challenge(envelope: &[u8], credential: &Credential, expected: &LoginExpected) -> Answer<()> {
    let refused = |why: String| Problem::refused("login", why, "start again with a new nonce: GET /v1/login");
    let opened = document::open::<Login>(envelope, KeyKind::Sso, &credential.key());
    let (login, _) = opened.map_err(|error| refused(error.to_string()))?;
    if (&login.origin, login.server_key, login.nonce)
        == (&expected.origin, expected.server_key, expected.nonce)
    {
        Ok(())
    } else {
        Err(refused("The login was signed for another door or another challenge.".to_owned()))
    }
}

/// The answer to a refused credential: 403 if another login at the provider would not help, else 401.
pub fn refusal(error: &LoginError) -> Problem {
    let status = match error {
        LoginError::NoGroup
        | LoginError::TooManyGroups
        | LoginError::Claim(_)
        | LoginError::UnverifiedEmail => StatusCode::FORBIDDEN,
        _ => StatusCode::UNAUTHORIZED,
    };
    let (cause, remedy) = error.cause_and_remedy();
    Problem::new(error.code(), status, "Login refused", cause, remedy)
}
