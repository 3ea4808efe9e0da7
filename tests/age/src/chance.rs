//! Keys and choices from a seed.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use qb_client::local::keyfile::{KeyFile, Kind};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::{NodeId, PublicKey};
use sha2::{Digest as _, Sha256};

/// A stream of bytes that depends only on its seed and its name.
pub(crate) struct Chance([u8; 32]);

/// A key with the bytes that it is made from.
#[derive(Clone)]
pub(crate) struct Key {
    /// What files store.
    pub(crate) seed: [u8; 32],
    /// What signs.
    pub(crate) secret: Arc<SecretKey>,
}

impl Chance {
    /// Streams of different names share no keys.
    pub(crate) fn new(seed: u64, name: &str) -> Self {
        Self(Sha256::digest(format!("{seed} {name}")).into())
    }

    /// The next bytes.
    pub(crate) fn bytes(&mut self) -> [u8; 32] {
        self.0 = Sha256::digest(self.0).into();
        self.0
    }

    /// The next number.
    pub(crate) fn number(&mut self) -> u128 {
        self.bytes().first_chunk().copied().map_or(0, u128::from_le_bytes)
    }

    /// A number below `count`, which is not 0.
    pub(crate) fn below(&mut self, count: usize) -> usize {
        (self.number() % count as u128) as usize
    }

    /// A new key.
    pub(crate) fn key(&mut self) -> Key {
        let seed = self.bytes();
        Key { seed, secret: Arc::new(SecretKey::from_bytes(&seed)) }
    }
}

impl Key {
    /// Its public half.
    pub(crate) fn public(&self) -> PublicKey {
        self.secret.public_key()
    }

    /// The node that has this key.
    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.public().0)
    }

    /// Writes it to the folder `keys` below `dir`, as `qb key new NAME --no-passphrase` does.
    pub(crate) fn save(&self, dir: &Path, name: &str, kind: Kind) -> Result<()> {
        let path = dir.join("keys").join(format!("{name}.key"));
        KeyFile::store(&path, kind, None, &self.seed.into()).map(drop).map_err(|error| anyhow!("{error:?}"))
    }
}
