//! Backups of clusters as files that leave their machine. Each is sealed to keys of people: the site's recovery keys, or
//! its owners' keys while it has none. Whoever has one of these keys opens the file without a site, years later.
//!
//! ```text
//! qb-backup/1 LF | one line of JSON: what is in it, and its key, sealed to each person | LF | pieces of 1 MiB
//! ```
//!
//! The pieces are encrypted with AES-256-GCM. Each is bound to its place and to both lines, so that none can be changed,
//! left out or put elsewhere. Decrypted, they are the length of the cluster's identity in four bytes, the identity, and
//! the snapshot of its store (etcd).
//!
//! | file | what |
//! |---|---|
//! | `lib.rs` | what a backup says of itself; where an opened one waits for the cluster to begin again |
//! | `sealed.rs` | writes and reads the format |
//! | `keys.rs` | seals the file's key to a person |
//! | `secret.rs`, `data_key.rs` | secrets that are sealed to machines; the keys of a cluster's secrets |
//! | `password.rs` | the password of a node's restic repository |
//! | `segment.rs` | the files of a site's audit archive |
//! | `shell/` | encrypts and records shell sessions, for `qb` and the executor |

mod data_key;
mod keys;
mod password;
mod sealed;
mod secret;
mod segment;
pub mod shell;

use qb_model::ids::{Digest, Millis, Name, SiteId, Version};
use qb_model::settings::Subnet;
use serde::{Deserialize, Serialize};

pub use data_key::{DataKey, EncryptError, data_lines, encrypted_data, secret_check};
pub use keys::{KeyError, open_bytes, recipients, seal_bytes};
pub use password::{PasswordDescription, describe_password, open_password, seal_password};
pub use sealed::{Header, OpenError, Opener, SealError, is_sealed, seal};
pub use secret::{open_secret, seal_secret};
pub use segment::{SEGMENT_BYTES, Segment, SegmentDescription, SegmentError, Span};

/// The driver that the manifest of a sealed backup names. Nothing can be installed from it.
pub const DRIVER: &str = "backup";
/// Where `qb backup adopt` puts opened backups, below the executor's directory: one folder for each cluster.
pub const ADOPTED: &str = "adopted";
/// The executor's directory on a machine where qb was installed from a package.
pub const EXECUTOR: &str = "/var/lib/qb/exec";
/// In that folder: what the backup is. It is written last.
pub const DESCRIPTION: &str = "backup.json";
/// In that folder: the snapshot of the store.
pub const SNAPSHOT: &str = "snapshot.db";
/// In that folder: keys and certificates of the cluster's authorities.
pub const IDENTITY: &str = "identity.json";
/// In that folder, if root has put it there: an `EncryptionConfiguration` with keys for Secrets that the backup lacks.
pub const ENCRYPTION: &str = "encryption.yaml";

/// What a backup is of. It is readable without a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The site that it was taken in.
    pub site: SiteId,
    /// The cluster.
    pub cluster: Name,
    /// When it was taken, by the clock of the node that took it.
    pub taken: Millis,
    /// The version of Kubernetes that ran.
    pub version: Version,
    /// SHA-256 of the snapshot.
    pub digest: Digest,
    /// Bytes of the snapshot.
    pub bytes: u64,
    /// The store's revision in it.
    pub revision: u64,
    /// Number of keys in the store.
    pub keys: u64,
    /// The network of the cluster's pods.
    pub pods: Subnet,
    /// The network of its Services; none if the node that took it did not know it.
    pub services: Option<Subnet>,
}

/// What a sealed backup of a site says of itself. Its content is the file of `qb site backup`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteDescription {
    /// The site.
    pub site: SiteId,
    /// Its name.
    pub name: Name,
    /// When it was taken.
    pub taken: Millis,
    /// SHA-256 of the content.
    pub digest: Digest,
}

/// What a sealed file is a backup of.
pub trait Kind: Serialize + serde::de::DeserializeOwned {
    /// The first line of such a file.
    const MAGIC: &'static [u8];
    /// SHA-256 of the content.
    fn digest(&self) -> Digest;
}

impl Kind for Description {
    const MAGIC: &'static [u8] = sealed::MAGIC;
    fn digest(&self) -> Digest {
        self.digest
    }
}

impl Kind for SiteDescription {
    const MAGIC: &'static [u8] = b"qb-backup-of-site/1\n";
    fn digest(&self) -> Digest {
        self.digest
    }
}
