//! Keys that one shell may use without their passphrase. A copy of the key is sealed with a random secret, which only that
//! shell's environment holds: neither is of use without the other.

use std::path::PathBuf;

use qb_model::Digest;
use qb_model::dsse::SecretKey;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::config::Paths;
use super::files;
use super::keyfile::{self, KeyFile};
use crate::error::Error;
use crate::text::now;

/// The variable with the secret.
pub const VARIABLE: &str = "QB_UNLOCK";
/// How long a key stays unlocked: a working day.
pub const HOURS: u64 = 10;

/// The keys of one shell.
#[derive(Clone)]
pub struct Unlocked {
    folder: PathBuf,
    /// The value of [`VARIABLE`].
    pub secret: Zeroizing<String>,
}

impl Unlocked {
    /// Those of the shell that has this secret.
    pub fn of(paths: &Paths, secret: String) -> Self {
        Self { folder: paths.runtime().join("unlocked"), secret: secret.into() }
    }

    /// Begins a shell's keys with this one.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn new(paths: &Paths, key: &KeyFile, seed: &Zeroizing<[u8; 32]>) -> Result<Self, Error> {
        let shell = Self::of(paths, Digest(crate::random::random()?).to_string());
        shell.lock_older_than(HOURS)?;
        KeyFile::store(&shell.path(key), key.kind, Some(&shell.secret), seed)?;
        Ok(shell)
    }

    fn path(&self, key: &KeyFile) -> PathBuf {
        let hash = Sha256::new().chain_update(self.secret.as_bytes()).chain_update(key.public.0).finalize();
        self.folder.join(format!("{}.key", qb_model::words::fingerprint(&hash.into())))
    }

    /// The secret of a key; none unless it is unlocked, so that its passphrase is asked for.
    pub fn open(&self, key: &KeyFile) -> Option<SecretKey> {
        self.lock_older_than(HOURS).ok()?;
        KeyFile::load(&self.path(key)).ok()?.open(|| Ok(self.secret.clone())).ok()
    }

    /// Deletes the copies of all shells that are at least so many hours old.
    ///
    /// # Errors
    /// One cannot be deleted.
    pub fn lock_older_than(&self, hours: u64) -> Result<(), Error> {
        for (name, copy) in keyfile::list(&self.folder)? {
            if !copy.is_ok_and(|copy| now().since(copy.made_ms) < hours * 3_600_000) {
                files::remove(&self.folder.join(format!("{name}.key")))?;
            }
        }
        Ok(())
    }
}

impl std::fmt::Debug for Unlocked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Unlocked")
    }
}
