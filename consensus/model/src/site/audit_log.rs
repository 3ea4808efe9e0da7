//! Heads of an API server's audit log. The log itself stays on its node; the site's chain holds digests of it, so that
//! whoever changes or shortens it later is found out.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Name};

/// Most bytes of an event's id. Kubernetes makes UUIDs, and takes whatever a client sends in their place.
pub const EVENT_BYTES: usize = 64;

/// The digest of a file of the log, as far as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLogHead {
    /// The cluster.
    pub cluster: Name,
    /// The id of the file's first event. It names the file, which is renamed when it is full.
    pub first_event: String,
    /// How many bytes count.
    pub bytes: u64,
    /// Their SHA-256.
    pub sha256: Digest,
}

impl AuditLogHead {
    /// Whether a character may stand in [`Self::first_event`].
    pub fn is_of_id(c: char) -> bool {
        c.is_ascii_alphanumeric() || c == '-'
    }

    /// Whether its text can be shown as it is.
    pub fn is_well_formed(&self) -> bool {
        self.first_event.len() <= EVENT_BYTES && self.first_event.chars().all(Self::is_of_id)
    }
}

impl fmt::Display for AuditLogHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, first_event, bytes, sha256 } = self;
        // As `sha256sum` prints it.
        let digest = data_encoding::HEXLOWER.encode(&sha256.0);
        write!(f, "API audit log of {cluster} from event {first_event}: {bytes} bytes, SHA-256 {digest}")
    }
}
