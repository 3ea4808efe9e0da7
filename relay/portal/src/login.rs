//! What a login must contain, and what a door knows of one that succeeded.

use std::sync::Arc;

use qb_model::action::Role;
use qb_model::sso::Credential;
use qb_model::{Digest, Name, Nonce, PublicKey};

/// The values that a signed login must contain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginExpected {
    /// The door's origin that the client connected to.
    pub origin: String,
    /// The key of the node that answers.
    pub server_key: PublicKey,
    /// The nonce that this door issued. It is invalid from now on.
    pub nonce: Nonce,
}

/// A successful login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginOk {
    /// The admin.
    pub admin: Name,
    /// The admin's role at the login. A request is checked against [`crate::Site::key_rights`].
    pub role: Role,
    /// The key that signed.
    pub key: PublicKey,
    /// Set for a login by single sign-on. Its key then has no rights of its own, whoever lists it.
    pub sso: Option<SsoSession>,
}

/// What a session by single sign-on has besides its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SsoSession {
    /// The key with its ID token. It is shared, so that the provider's signature is verified once.
    pub credential: Arc<Credential>,
    /// Identifies the person in limits. It covers the provider's key, because any site can claim any issuer and subject.
    pub person: Digest,
    /// At a relay, the org whose sites name the person and keep the session valid.
    pub org: Option<Name>,
}
