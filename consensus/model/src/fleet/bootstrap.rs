//! Bootstrap: a site that starts by itself and joins a fleet, with no administrator present.
//!
//! The charter of such a site has one founder, whose key is derived from the join token that the machines are shipped
//! with. In place of a person's name, the charter holds the digest of one `fleet.join` action. This founder may only
//! found the site, mint that token and sign that action, which removes the founder. A stolen token therefore gives nobody
//! the rights of an owner, not even on a copy of the site.

mod next;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, HostName, Millis, Name, Nonce16, PublicKey};
use crate::orders::action::{Action, KeyClass, NewKey};
use crate::orders::charter::{Charter, CharterBody, CharterError, CharterRelay, Founder};
use crate::orders::validate::ValueError;
use crate::signing::dsse::{Purpose, SecretKey, Signer};

/// The founder's id, which the audit shows.
pub const FOUNDER: &str = "bootstrap";
/// The beginning of the founder's name. The digest of the `fleet.join` action and the token's public key follow.
const NAME_PREFIX: &str = "qb-bootstrap-1 ";

/// The instructions for a bootstrap, as the enrolment file carries them. They contain no secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bootstrap {
    /// The names of the site's machines. The first one founds the site.
    pub hosts: Vec<HostName>,
    /// The `fleet.join` action that the charter commits to.
    pub join: Action,
}

/// The seed of the founder's key. It is as secret as the token.
pub fn founder_seed(token: &SecretKey) -> [u8; 32] {
    // Ed25519 signatures are deterministic, and a token signs nothing else for this purpose.
    Sha256::digest(token.sign(Purpose::Charter, NAME_PREFIX.as_bytes())).into()
}

fn digest(join: &Action) -> Digest {
    Digest(Sha256::digest(serde_json::to_vec(join).unwrap_or_default()).into())
}

/// The digest of the `fleet.join` action and the token's public key in a founder's name.
fn commitment(name: &str) -> Option<(Digest, PublicKey)> {
    let (join, token) = name.strip_prefix(NAME_PREFIX)?.split_once(' ')?;
    Some((join.parse().ok()?, token.parse().ok()?))
}

/// Whether the admin with this full name is the founder of a bootstrap rather than a person.
pub fn is_founder(name: &str) -> bool {
    commitment(name).is_some()
}

/// The public keys of a bootstrap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keys {
    /// The founder's. Secrets for a site that has no nodes yet are sealed to it.
    pub founder: PublicKey,
    /// The join token's.
    pub token: PublicKey,
}

impl Keys {
    /// The keys in a charter; `None` if people founded the site.
    pub fn of(charter: &Charter) -> Option<Self> {
        let founder = charter.body().founders.first()?;
        Some(Self { founder: founder.keys.first()?.key, token: commitment(&founder.name)?.1 })
    }
}

/// Whether the signature of the admin with this full name may count for an action. Only the founder of a bootstrap is
/// restricted.
pub fn permits(name: &str, action: &Action) -> bool {
    #[cfg(mutant)]
    if crate::mutant::planted("bootstrap-signs-all") {
        return true;
    }
    commitment(name).is_none_or(|(join, own)| match action {
        Action::SiteFound { .. } => true,
        Action::TokenMint { token, .. } => *token == own,
        other => digest(other) == join,
    })
}

impl Bootstrap {
    /// Creates the charter of a site that these instructions start with `token`.
    ///
    /// # Errors
    /// The relay's address or key is invalid.
    pub fn charter(
        &self,
        name: Name,
        relay: CharterRelay,
        token: &SecretKey,
        now: Millis,
    ) -> Result<Charter, CharterError> {
        let key = SecretKey::from_bytes(&founder_seed(token));
        let founder = Founder {
            admin: FOUNDER.parse().map_err(|e| ValueError::new("founders", e))?,
            name: format!("{NAME_PREFIX}{} {}", digest(&self.join), token.public_key()),
            keys: vec![NewKey { key: key.public_key(), class: KeyClass::Cli, expires_ms: None }],
        };
        let body = CharterBody {
            v: 1,
            name,
            // The founder's key makes the charter unique.
            nonce: Nonce16([0; 16]),
            founders: vec![founder],
            recovery: None,
            relays: vec![relay],
            issued_ms: now,
        };
        Charter::verify(&body.sign(&[&key]).to_bytes())
    }
}

#[cfg(test)]
mod tests;
