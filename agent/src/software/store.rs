//! Stores bundles on this node's disk, one file for each manifest digest. A bundle that is being fetched has
//! a file with the verified chunks and a bitmap that names them. If the agent is killed, only chunks in
//! transfer are lost.
//!
//! ```text
//! DIGEST.qbb        a complete bundle; each chunk was verified when it arrived
//! DIGEST.qbz        the same in its place, compressed; releases before 0.3.0 ignore it
//! compressing       what becomes such a file
//! DIGEST.part       the head, and the chunks that have arrived
//! DIGEST.map        which chunks have arrived; they are verified again after a restart
//! DIGEST.fetched    empty: it came from other nodes, so this one may let it go; stays when it has
//! uses.json         the current and the previous bundle of each cluster
//! backups.json      what was observed about the signer and the cluster of each copy of a backup
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `entry.rs` | one bundle: partial, complete or compressed |
//! | `frames.rs` | compressed chunks as they arrived, to pass them on |
//! | `bitmap.rs` | a set of chunks |
//! | `chunk_sources.rs` | decides which chunk to request from which source |
//! | `retention.rs` | decides which bundles to fetch and to delete |
//! | `placement.rs` | decides which nodes hold a large bundle, and which one a node gets ahead of an order |

pub mod bitmap;
pub mod chunk_sources;
mod entry;
mod frames;
pub mod placement;
pub mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use qb_drivers::bundle::{BACKUP_HEAD_BYTES, BUNDLE_BYTES, HEAD_BYTES, VerifiedHead};
use qb_model::{Digest, PublicKey};

use crate::context::files::{self, FileError};
pub use entry::{BlobError, Partial, StoredBundle};
use frames::Frames;
use retention::Uses;

/// Most bytes of `uses.json`: enough for 1,000 clusters.
const USES_BYTES: u64 = 256 * 1024;
/// Bytes that stay free for the agent's state and log, which are on the same disk.
const RESERVED_BYTES: u64 = 256 << 20;
/// The files of a bundle, of which the first that exists tells its age.
const AGING: [&str; 4] = ["qbb", "qbz", "part", "fetched"];
/// The file that [`Blobs::compress`] writes, and then renames.
const COMPRESSING: &str = "compressing";

/// The folder with the bundles. Clones share it.
#[derive(Debug, Clone)]
pub struct Blobs(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    /// The bundles that were used since the start, with their open files.
    open: Mutex<Open>,
    changes: AtomicU64,
    /// Held while one form of a bundle replaces the other, so that two such changes cannot delete both.
    replacing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Open {
    whole: BTreeMap<Digest, Arc<StoredBundle>>,
    partial: BTreeMap<Digest, Arc<Partial>>,
}

impl Blobs {
    /// Opens the folder; creates it if it is missing.
    pub fn open(dir: PathBuf) -> Result<Self, FileError> {
        files::make_dir(&dir)?;
        let (open, replacing) = (Mutex::default(), Mutex::default());
        let blobs = Self(Arc::new(Inner { dir, open, changes: AtomicU64::new(0), replacing }));
        // Both forms exist after a crash, and after an older release has fetched the bundle again.
        let doubles = blobs.of_kinds(&["qbb"]).into_iter().map(|digest| blobs.file(&digest, "qbz"));
        // An expansion or a second push that broke off would stay for as long as the bundle is in use.
        let begun =
            blobs.list().into_iter().flat_map(|digest| ["part", "map"].map(|kind| blobs.file(&digest, kind)));
        for leftover in doubles.chain(begun).chain([blobs.0.dir.join(COMPRESSING)]) {
            if let Err(error) = files::remove(&leftover) {
                tracing::warn!("{error}");
            }
        }
        Ok(blobs)
    }

    fn file(&self, digest: &Digest, kind: &str) -> PathBuf {
        self.0.dir.join(format!("{digest}.{kind}"))
    }

    /// The path of a complete bundle's file, unless that is compressed.
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.file(digest, "qbb")
    }

    /// Whether a bundle is complete, compressed or not.
    pub fn has(&self, digest: &Digest) -> bool {
        self.path(digest).exists() || self.file(digest, "qbz").exists()
    }

    /// A complete bundle whose file is compressed.
    pub fn compressed(&self, digest: &Digest) -> Option<Arc<StoredBundle>> {
        if self.file(digest, "qbz").exists() { self.get(digest) } else { None }
    }

    /// The path of the file with the records about copies of backups.
    pub fn backups_file(&self) -> PathBuf {
        self.0.dir.join("backups.json")
    }

    /// The file of a complete bundle; none if it is missing or compressed.
    pub fn open_file(&self, digest: &Digest) -> Result<Option<Arc<File>>, FileError> {
        files::open_read(&self.path(digest)).map(|file| file.map(Arc::new))
    }

    /// The first bytes of a complete bundle, enough for the largest manifest with its table, and the size of
    /// the bundle. None if it is missing.
    pub fn head(&self, digest: &Digest) -> Result<Option<(Vec<u8>, u64)>, FileError> {
        match files::read_part(&self.path(digest), 0, HEAD_BYTES)? {
            Some((_, size)) if size > BUNDLE_BYTES => {
                files::read_part(&self.path(digest), 0, BACKUP_HEAD_BYTES)
            }
            None => {
                let Some(stored) = self.compressed(digest) else { return Ok(None) };
                let bytes = stored.head_bytes().map_err(files::io("read", &self.file(digest, "qbz")))?;
                Ok(Some((bytes, stored.size())))
            }
            head => Ok(head),
        }
    }

    /// A bundle, complete or partial; none if it is missing.
    pub fn get(&self, digest: &Digest) -> Option<Arc<StoredBundle>> {
        let mut open = self.0.open.lock();
        let compressed = self.file(digest, "qbz");
        if let Some(partial) = open.partial.get(digest).filter(|_| !compressed.exists()) {
            return Some(partial.stored());
        }
        if let Some(stored) = open.whole.get(digest) {
            return Some(Arc::clone(stored));
        }
        let stored = match files::open_read(&self.path(digest)).ok()? {
            Some(file) => StoredBundle::whole(file, false),
            None => StoredBundle::whole(files::open_read(&compressed).ok()??, true),
        };
        let stored = Arc::new(stored.ok()?);
        open.whole.insert(*digest, Arc::clone(&stored));
        Some(stored)
    }

    /// A bundle that is being fetched.
    pub fn partial(&self, digest: &Digest) -> Option<Arc<Partial>> {
        self.0.open.lock().partial.get(digest).cloned()
    }

    /// Creates a partial bundle, or continues the one that exists.
    pub fn create(&self, head: Arc<VerifiedHead>, bytes: &[u8]) -> Result<Arc<Partial>, BlobError> {
        let digest = head.digest();
        if let Some(partial) = self.partial(&digest) {
            return Ok(partial);
        }
        let (part, map) = (self.file(&digest, "part"), self.file(&digest, "map"));
        if part.exists()
            && let Ok(partial) = Partial::resume(Arc::clone(&head), &part, map.clone())
        {
            return Ok(self.insert_partial(digest, partial));
        }
        self.has_room(head.file_size(), RESERVED_BYTES)?;
        let partial = Partial::create(head, bytes, &part, map)?;
        Ok(self.insert_partial(digest, partial))
    }

    /// Continues a partial bundle from before this process started; none if there is none.
    pub fn resume(&self, digest: &Digest, publishers: &[PublicKey]) -> Option<Arc<Partial>> {
        if let Some(partial) = self.partial(digest) {
            return Some(partial);
        }
        let (part, map) = (self.file(digest, "part"), self.file(digest, "map"));
        let (bytes, _) = files::read_part(&part, 0, BACKUP_HEAD_BYTES).ok()??;
        let head = VerifiedHead::verify(&bytes, publishers).ok().filter(|head| head.digest() == *digest)?;
        let partial = Partial::resume(Arc::new(head), &part, map).ok()?;
        Some(self.insert_partial(*digest, partial))
    }

    fn insert_partial(&self, digest: Digest, partial: Partial) -> Arc<Partial> {
        Arc::clone(self.0.open.lock().partial.entry(digest).or_insert_with(|| Arc::new(partial)))
    }

    /// Checks that `spare` bytes stay free if `size` more are written.
    pub fn has_room(&self, size: u64, spare: u64) -> Result<(), BlobError> {
        let free = files::free_bytes(&self.0.dir)?;
        let need = size.saturating_add(spare);
        if need <= free {
            return Ok(());
        }
        let path = self.0.dir.display().to_string();
        Err(BlobError::Room { need: need >> 20, free: free >> 20, path })
    }

    /// Flushes a bundle that has all chunks, and renames its file. After an error, its chunks are fetched again.
    pub fn finish(&self, partial: &Partial) -> Result<(), BlobError> {
        let digest = partial.head().digest();
        if self.path(&digest).exists() {
            self.0.open.lock().partial.remove(&digest);
            // It arrived a second time meanwhile.
            files::remove(&self.file(&digest, "part"))?;
            files::remove(&self.file(&digest, "map"))?;
            return Ok(());
        }
        partial.complete()?;
        let _replacing = self.0.replacing.lock();
        // A push and a fetch share a partial bundle, and the other may have finished it. A file with its name is then that of
        // a later expansion, which must not replace the compressed one before it is complete.
        let is_open = self.partial(&digest).is_some_and(|open| std::ptr::eq(Arc::as_ptr(&open), partial));
        if !is_open && self.has(&digest) {
            return Ok(());
        }
        files::rename(&self.file(&digest, "part"), &self.path(&digest))?;
        self.0.changes.fetch_add(1, Ordering::Relaxed);
        self.0.open.lock().partial.remove(&digest);
        files::remove(&self.file(&digest, "map"))?;
        files::remove(&self.file(&digest, "qbz"))?;
        self.close(&digest);
        if partial.is_pushed() {
            files::remove(&self.file(&digest, "fetched"))?;
        }
        Ok(())
    }

    /// Forgets the open file of a bundle. Closing a deleted one frees its blocks, which is done without the lock.
    fn close(&self, digest: &Digest) {
        let stored = self.0.open.lock().whole.remove(digest);
        drop(stored);
    }

    /// Lets a partial bundle pass chunks on as they arrived, if the disk has room for both forms.
    pub fn keep_frames(&self, partial: &Partial) -> Result<(), BlobError> {
        self.has_room(2 * partial.head().file_size(), RESERVED_BYTES)?;
        partial.keep_frames(Frames::new(&self.0.dir).map_err(files::io("write to", &self.0.dir))?);
        Ok(())
    }

    /// Replaces the file of a complete bundle by a compressed one of the same age, if there is one to replace. Takes seconds
    /// of a processor. Only one call may run at a time.
    ///
    /// # Errors
    /// The file is damaged, or `spare` bytes would not stay free. It stays as it is then.
    pub fn compress(&self, head: &VerifiedHead, spare: u64) -> Result<(), BlobError> {
        let (digest, temporary) = (head.digest(), self.0.dir.join(COMPRESSING));
        let plain = self.path(&digest);
        let Some(file) = files::open_read(&plain)? else { return Ok(()) };
        self.has_room(head.file_size(), RESERVED_BYTES.saturating_add(spare))?;
        let write = || -> io::Result<()> {
            let arrived = file.metadata()?.modified()?;
            let to =
                OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            StoredBundle::whole(file, false)?.write_compressed(head, &to)?;
            to.set_modified(arrived)
        };
        if let Err(error) = write() {
            files::remove(&temporary)?;
            return Err(files::io("compress", &plain)(error).into());
        }
        let _replacing = self.0.replacing.lock();
        files::rename(&temporary, &self.file(&digest, "qbz"))?;
        files::remove(&plain)?;
        self.close(&digest);
        Ok(())
    }

    /// Fills a partial bundle from its own compressed file, if there is one. Chunks that are damaged there stay missing.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub fn expand(&self, partial: &Partial) -> Result<(), BlobError> {
        let Some(stored) = self.compressed(&partial.head().digest()) else { return Ok(()) };
        let have = partial.have();
        for chunk in (0..partial.head().chunks()).filter(|chunk| !have.has(*chunk)) {
            let bytes = stored.chunk(chunk).ok().flatten().unwrap_or_default();
            match partial.write_chunk(chunk, &bytes) {
                Err(BlobError::Bundle(error)) => tracing::debug!("a compressed file is damaged: {error}"),
                written => written?,
            }
        }
        Ok(())
    }

    /// The digests of all complete bundles.
    pub fn list(&self) -> Vec<Digest> {
        self.of_kinds(&["qbb", "qbz"]).into_iter().collect()
    }

    /// A number that rises whenever this agent changes [`Self::list`]. Asks no disk.
    pub fn changes(&self) -> u64 {
        self.0.changes.load(Ordering::Relaxed)
    }

    fn of_kinds(&self, kinds: &[&str]) -> BTreeSet<Digest> {
        let names = files::names(&self.0.dir).ok().flatten().unwrap_or_default();
        let parts = names.iter().filter_map(|name| name.split_once('.'));
        parts.filter(|(_, kind)| kinds.contains(kind)).filter_map(|(digest, _)| digest.parse().ok()).collect()
    }

    /// All bundles with their age in milliseconds: complete ones, partial ones, and those that were let go.
    pub fn ages(&self) -> Vec<(Digest, u64)> {
        self.of_kinds(&AGING).into_iter().map(|digest| (digest, self.age(&digest))).collect()
    }

    fn age(&self, digest: &Digest) -> u64 {
        let age = AGING.into_iter().find_map(|kind| self.file_age(digest, kind));
        // If the age is unknown, the bundle counts as new and is not deleted.
        age.and_then(|age| u64::try_from(age.as_millis()).ok()).unwrap_or_default()
    }

    /// The time since a file was written; zero if that is in the future. None if it is missing.
    fn file_age(&self, digest: &Digest, kind: &str) -> Option<Duration> {
        let written = std::fs::metadata(self.file(digest, kind)).and_then(|meta| meta.modified()).ok()?;
        Some(SystemTime::now().duration_since(written).unwrap_or_default())
    }

    /// Deletes a bundle.
    pub fn remove(&self, digest: &Digest) -> Result<(), FileError> {
        let mut open = self.0.open.lock();
        open.whole.remove(digest);
        open.partial.remove(digest);
        for kind in ["qbb", "qbz", "map", "part", "fetched"] {
            files::remove(&self.file(digest, kind))?;
            self.0.changes.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Records that a bundle came from other nodes or a mirror. Only such a bundle is let go while it is in use.
    pub fn mark_fetched(&self, digest: &Digest) -> Result<(), FileError> {
        files::write_atomic(&self.file(digest, "fetched"), &[], 0o600)
    }

    /// The time since [`Self::mark_fetched`]; none if the bundle was pushed to this node, or never was here.
    pub fn since_fetched(&self, digest: &Digest) -> Option<Duration> {
        self.file_age(digest, "fetched")
    }

    /// Deletes the file of a bundle that other nodes hold. Its mark stays, so that it is only fetched again for an order.
    pub fn let_go(&self, digest: &Digest) -> Result<(), FileError> {
        let mut open = self.0.open.lock();
        files::remove(&self.path(digest))?;
        files::remove(&self.file(digest, "qbz"))?;
        open.whole.remove(digest);
        self.0.changes.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// The current and the previous bundle of each cluster.
    pub fn uses(&self) -> Uses {
        let stored = files::read_bounded(&self.0.dir.join("uses.json"), USES_BYTES).ok().flatten();
        stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Writes the current and the previous bundle of each cluster.
    pub fn write_uses(&self, uses: &Uses) -> Result<(), FileError> {
        // Maps of text and digests always serialize.
        let bytes = serde_json::to_vec(uses).unwrap_or_default();
        files::write_atomic(&self.0.dir.join("uses.json"), &bytes, 0o600)
    }
}

#[cfg(test)]
#[path = "store/tests.rs"]
mod tests;
