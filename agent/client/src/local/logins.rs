//! The session tokens of security keys, stored so that not every command costs a touch. Doors decide when they expire.

use std::path::PathBuf;

use qb_model::{Digest, PublicKey};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::config::Paths;
use super::files;
use crate::error::Error;

/// The longest token in bytes.
const TOKEN_BYTES: u64 = 256;

/// The folder with the tokens.
#[derive(Debug)]
pub struct Logins(PathBuf);

/// The file for the token of one key at one door.
#[derive(Debug)]
pub struct StoredLogin(PathBuf);

impl Logins {
    /// Those of this user.
    pub fn of(paths: &Paths) -> Self {
        Self(paths.runtime().join("logins"))
    }

    /// The file's name covers the server's key, so another machine at the same address never gets the token.
    pub fn at(&self, origin: &str, server: &PublicKey, key: &PublicKey) -> StoredLogin {
        let hash = Sha256::new().chain_update(server.0).chain_update(key.0).chain_update(origin).finalize();
        StoredLogin(self.0.join(Digest(hash.into()).to_string()))
    }

    /// Deletes all tokens.
    ///
    /// # Errors
    /// One cannot be deleted.
    pub fn forget(&self) -> Result<(), Error> {
        match std::fs::remove_dir_all(&self.0) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(Error::file("delete", &self.0, &e)),
            _ => Ok(()),
        }
    }
}

impl StoredLogin {
    /// The token; `None` if it is missing or damaged, or other users can read it.
    pub fn load(&self) -> Option<Zeroizing<String>> {
        String::from_utf8(files::read_private(&self.0, TOKEN_BYTES).ok()?).ok().map(Zeroizing::new)
    }

    /// Replaces the token.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, token: &str) -> Result<(), Error> {
        files::write(&self.0, token.as_bytes(), 0o600, false)
    }
}
