//! The bundle format: a signed manifest, a table of chunks and the artifacts, in one file.
//!
//! ```text
//! .qbb = u32 (big endian) length of the envelope
//!      | envelope   DSSE, payload type application/vnd.qb.bundle.v2+json, signed by a publisher
//!      | table      a SHA-256 for each MiB of the artifacts; the manifest names its size and digest
//!      | artifacts  one after the other, in the manifest's order, nothing behind the last
//! ```
//!
//! Intents name a bundle by the digest of its manifest (over its PAE), so that signatures can be added without
//! changing it. A bundle is never in memory as a whole: it is received, stored and read in chunks, and each is
//! verified with the table before it is used. Rule for changes: the manifest is signed, so that a new member needs a
//! new payload type.
//!
//! | file | what |
//! |---|---|
//! | `manifest.rs` | what is signed, and its rules |
//! | `head.rs` | manifest and table, verified |
//! | `intake.rs` | a bundle as it comes |
//! | `contents.rs` | a bundle that is there, read and verified |
//! | `components.rs` | containerd, runc and the CNI plugins in one, and what an upgrade changes of them |
//! | `build.rs` | a new one |
//! | `merge.rs` | one for both architectures, made of two |
//! | `packed.rs` | a chunk, compressed |
//! | `piece.rs` | the body of one request of a push |
//! | `reuse.rs` | the chunks that can be copied from stored bundles |

mod build;
pub mod components;
mod contents;
mod error;
mod head;
mod intake;
pub mod limits;
mod manifest;
mod merge;
#[cfg(not(target_arch = "wasm32"))]
pub mod packed;
#[cfg(not(target_arch = "wasm32"))]
pub mod piece;
pub mod reuse;

pub use build::{Label, Tally, Unsigned};
pub use contents::{ArtifactReader, Contents, ReadAt, from_memory, verify_bundle};
pub use error::BundleError;
pub use head::{VerifiedHead, claimed_keys, peek, signed_by};
pub use intake::{Intake, Received};
pub use limits::{BACKUP_BYTES, BACKUP_HEAD_BYTES, BUNDLE_BYTES, CHUNK_BYTES, CHUNKS, HEAD_BYTES};
pub use manifest::{
    ANY_ARCH, Artifact, ArtifactKind, BOTH_ARCHES, Chunks, FORMAT, Manifest, Place, manifest_digest,
    parse_manifest,
};
pub use merge::{ARCHITECTURES, merge, merged_label};

use qb_model::ids::Digest;

/// The directory into which a bundle is unpacked: `sha256-` and the digest in hexadecimal.
pub fn directory_name(digest: &Digest) -> String {
    let mut name = String::from("sha256-");
    for byte in digest.as_bytes() {
        name.push_str(&format!("{byte:02x}"));
    }
    name
}
