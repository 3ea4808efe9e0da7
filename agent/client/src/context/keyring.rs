//! Secrets that one run of `qb` keeps in memory, so that a command for many sites asks for a passphrase once.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use qb_model::PublicKey;
use qb_model::dsse::SecretKey;
use zeroize::Zeroizing;

use crate::error::Error;
use crate::local::keyfile::KeyFile;

/// The keys that were opened, and the passphrase that was typed last. Copies share them.
#[derive(Clone, Default)]
pub struct Keyring(Arc<Mutex<Secrets>>);

#[derive(Default)]
struct Secrets {
    seeds: BTreeMap<PublicKey, Zeroizing<[u8; 32]>>,
    passphrase: Option<Zeroizing<String>>,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keyring")
    }
}

impl Keyring {
    /// Decrypts a key. `ask` is called only if the last passphrase does not fit.
    pub(super) fn open(
        &self,
        file: &KeyFile,
        ask: impl Fn() -> Result<Zeroizing<String>, Error>,
    ) -> Result<SecretKey, Error> {
        let mut secrets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(seed) = secrets.seeds.get(&file.public) {
            return Ok(SecretKey::from_bytes(seed));
        }
        let seed = match secrets.passphrase.clone().and_then(|last| file.seed(|| Ok(last)).ok()) {
            Some(seed) => seed,
            None => file.seed(|| Ok(secrets.passphrase.insert(ask()?).clone()))?,
        };
        Ok(SecretKey::from_bytes(secrets.seeds.entry(file.public).or_insert(seed)))
    }

    /// Keeps the passphrase of new keys, so that opening them does not ask for it again.
    pub fn remember(&self, passphrase: &Zeroizing<String>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).passphrase = Some(passphrase.clone());
    }

    /// The passphrase that was typed last.
    pub fn passphrase(&self) -> Option<Zeroizing<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).passphrase.clone()
    }
}
