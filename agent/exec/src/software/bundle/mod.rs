//! Bundles of software for clusters. The agent opens the bundle's file and hands it to the executor; it could still
//! change the file. Therefore the head is verified and kept in memory, and all other bytes are verified whenever they
//! are read.
//!
//! | file | what |
//! |---|---|
//! | `unpack.rs` | makes the tree of a bundle |
//! | `plain_files.rs` | writes its plain files, side by side |
//! | `meter.rs`, `error.rs` | what both count, and why they fail |
//! | `progress.rs` | one unpacking at a time, and how far it is |
//! | `ahead.rs` | a tree that is made before an order needs it; removes stale trees |
//! | `layers.rs` | compresses the layers of image archives in a tree |

pub(crate) mod ahead;
mod error;
mod layers;
mod meter;
mod plain_files;
pub(crate) mod progress;
pub(crate) mod unpack;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use qb_drivers::bundle::{BACKUP_HEAD_BYTES, BundleError, Contents, VerifiedHead};
use qb_model::ids::{Digest, PublicKey};

use crate::host::dir::Dir;
pub use error::UnpackError;

/// Bytes that stay free on the disk for the rest of the machine.
const SPARE_BYTES: u64 = 512 << 20;

/// A growing file is synced after this many bytes. Otherwise hundreds of MiB would queue in the kernel, and others
/// that sync, such as the site's log, would wait for all of it.
pub(crate) const SYNC_EVERY: u64 = 16 << 20;

/// Why a bundle was refused.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// It is not valid, or not the ordered one.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The disk failed.
    #[error(
        "the bundle cannot be written to this machine's disk: {0}; `df -h /var/lib/qb` shows how full it is"
    )]
    Disk(#[from] io::Error),
    /// The disk has not enough room.
    #[error(
        "the bundle needs {need} MiB on this machine's disk, {free} MiB are free: make room, `df -h /var/lib/qb` shows where"
    )]
    Room {
        /// Needed MiB, with some reserve.
        need: u64,
        /// Free MiB.
        free: u64,
    },
}

/// A bundle with a verified head. Its other bytes are in a file that is not trusted.
#[derive(Debug, Clone)]
pub struct Bundle {
    head: Arc<VerifiedHead>,
    /// The verified bytes of the head. Those in the file may have changed since.
    beginning: Arc<[u8]>,
    file: Arc<File>,
}

impl Bundle {
    /// Opens a bundle: one of these publishers must have signed it, and it must be the ordered one.
    ///
    /// # Errors
    /// It is not that, or cannot be read.
    pub fn open(file: Arc<File>, publishers: &[PublicKey], ordered: &Digest) -> Result<Self, TakeError> {
        let mut beginning = Vec::new();
        let (mut at, mut part) = (0u64, vec![0; 64 * 1024]);
        while beginning.len() < BACKUP_HEAD_BYTES {
            let most = part.len().min(BACKUP_HEAD_BYTES - beginning.len());
            match file.read_at(&mut part[..most], at)? {
                0 => break,
                read => beginning.extend_from_slice(&part[..read]),
            }
            at = beginning.len() as u64;
        }
        let head = VerifiedHead::verify(&beginning, publishers)?;
        head.is(ordered)?;
        if file.metadata()?.len() != head.file_size() {
            return Err(BundleError::Damaged("its size does not match its manifest").into());
        }
        // At most 416 KiB.
        beginning.truncate(usize::try_from(head.start()).map_err(io::Error::other)?);
        Ok(Self { head: Arc::new(head), beginning: beginning.into(), file })
    }

    /// Its manifest and table of chunks.
    pub fn head(&self) -> &VerifiedHead {
        &self.head
    }

    /// Its file.
    pub(crate) fn file(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// The verified bytes of its head.
    pub(crate) fn head_bytes(&self) -> &[u8] {
        &self.beginning
    }

    /// Bytes of its files for this machine.
    fn unpacked_bytes(&self) -> u64 {
        self.head.manifest().artifacts_for(std::env::consts::ARCH).map(|(_, a)| a.unpacked).sum()
    }

    /// Checks that the disk of this directory has room for its files.
    pub(crate) fn fits(&self, dir: &Dir) -> Result<(), TakeError> {
        self.leaves_free(dir, SPARE_BYTES)
    }

    /// Checks that so many bytes of that disk stay free besides its files.
    fn leaves_free(&self, dir: &Dir, spare: u64) -> Result<(), TakeError> {
        let (need, free) = (self.unpacked_bytes().saturating_add(spare), dir.free_bytes()?);
        if need > free {
            return Err(TakeError::Room { need: need >> 20, free: free >> 20 });
        }
        Ok(())
    }

    /// Its artifacts. Each chunk is verified when it is read.
    pub fn contents(&self) -> Contents<'_> {
        let file = Arc::clone(&self.file);
        Contents::new(&self.head, Box::new(move |to, at| file.read_exact_at(to, at)))
    }
}

/// A file in memory with these bytes, for small bundles.
///
/// # Errors
/// The system has no memory for it.
pub fn file_of(bytes: &[u8]) -> io::Result<Arc<File>> {
    let flags = rustix::fs::MemfdFlags::CLOEXEC;
    let file = File::from(rustix::fs::memfd_create("bundle", flags)?);
    file.write_all_at(bytes, 0)?;
    Ok(Arc::new(file))
}
