//! The file with the certificate that a node made for its API.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::files;

/// The file, below the agent's state.
const FILE: &str = "identity/door";
/// Its largest size in bytes.
const MAX_BYTES: u64 = 16 * 1024;

/// A certificate with its key.
#[derive(Serialize, Deserialize)]
pub struct DoorCertificate {
    /// Site, node and address: with any other, a new one is needed.
    pub made_for: String,
    /// In DER.
    pub certificate: Vec<u8>,
    /// In PKCS #8.
    pub key: Vec<u8>,
}

impl DoorCertificate {
    /// The stored one; none if it is missing, damaged, or others could read it.
    pub fn load(state: &Path) -> Option<Self> {
        postcard::from_bytes(&files::read_secret(&state.join(FILE), MAX_BYTES).ok()??).ok()
    }

    /// Stores it.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, state: &Path) -> anyhow::Result<()> {
        Ok(files::write_atomic(&state.join(FILE), &postcard::to_vec(self)?, 0o600)?)
    }

    /// Its SHA-256, as browsers show it.
    pub fn fingerprint(&self) -> String {
        Sha256::digest(&self.certificate)
            .iter()
            .map(|byte| format!("{byte:02X}"))
            .collect::<Vec<_>>()
            .join(":")
    }
}
