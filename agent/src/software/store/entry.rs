//! One bundle on this node's disk, complete or partial. Once a node only serves a bundle, it keeps the chunks compressed:
//!
//! ```text
//! .qbz = head, as in the bundle | u32 (big endian) length of each chunk | the chunks
//! ```
//! A chunk that is shorter than in the bundle is [`packed`], so it is sent to other nodes as it is.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use qb_drivers::bundle::limits::BACKUP_DRIVER;
use qb_drivers::bundle::{BundleError, CHUNK_BYTES, Contents, HEAD_BYTES, VerifiedHead, packed, peek};

use super::bitmap::{self, Bitmap};
use super::frames::Frames;
use crate::context::files::{self, FileError};

/// Number of chunks after which the bitmap is written and the data is flushed. A chunk that the bitmap misses
/// is fetched again. Without flushing, the kernel would collect hundreds of MiB, and the site's log on the
/// same disk would have to wait for them.
const FLUSH_INTERVAL: u32 = 16;
/// Bytes of the length of a chunk in a compressed file.
const LENGTH_BYTES: usize = 4;

/// Why a bundle cannot be stored.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// The disk cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The bundle is damaged or not signed by an accepted publisher.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// There is not enough free space.
    #[error(
        "the bundle needs {need} MiB more on the disk of {path}, {free} MiB are free: make room, `df -h {path}` shows where"
    )]
    Room {
        /// The required space in MiB, including a reserve.
        need: u64,
        /// The free space in MiB.
        free: u64,
        /// The folder.
        path: String,
    },
}

/// The head and the chunks of a bundle, to send them to other nodes.
#[derive(Debug)]
pub struct StoredBundle {
    file: File,
    /// Bytes before the first chunk.
    start: u64,
    /// Size of the whole bundle in bytes, not compressed.
    size: u64,
    have: Mutex<Bitmap>,
    /// In a compressed file: where each chunk begins, and where the last one ends.
    offsets: Option<Vec<u64>>,
    frames: OnceLock<Frames>,
}

impl StoredBundle {
    /// A complete bundle, which was verified when it was stored.
    pub(super) fn whole(file: File, is_compressed: bool) -> io::Result<Self> {
        let mut beginning = vec![0; HEAD_BYTES];
        let mut filled = 0;
        while filled < beginning.len() {
            match file.read_at(&mut beginning[filled..], filled as u64)? {
                0 => break,
                read => filled += read,
            }
        }
        beginning.truncate(filled);
        let (_, manifest) = peek(&beginning).map_err(io::Error::other)?;
        let length = beginning.first_chunk::<4>().map_or(0, |b| u32::from_be_bytes(*b));
        let start = 4 + u64::from(length) + manifest.chunks.size;
        // The manifest was checked to have at most 10,240 chunks.
        let chunks = u32::try_from(manifest.size().div_ceil(CHUNK_BYTES as u64)).map_err(io::Error::other)?;
        let have = Mutex::new(Bitmap::full(chunks));
        let offsets = is_compressed.then(|| compressed_offsets(&file, start, chunks)).transpose()?;
        Ok(Self { file, start, size: start + manifest.size(), have, offsets, frames: OnceLock::new() })
    }

    /// Size of the whole bundle in bytes, not compressed.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The chunks that are present.
    pub fn have(&self) -> Bitmap {
        self.have.lock().clone()
    }

    /// The bytes of the head: at most 416 KiB.
    pub fn head_bytes(&self) -> io::Result<Vec<u8>> {
        self.read(0, self.start)
    }

    /// The bytes of a chunk; none if it is missing.
    pub fn chunk(&self, chunk: u32) -> io::Result<Option<Vec<u8>>> {
        let Some((bytes, is_packed)) = self.stored_chunk(chunk)? else { return Ok(None) };
        let plain = if is_packed { packed::unpack(&bytes) } else { Some(bytes) };
        plain.map(Some).ok_or_else(|| io::Error::other(BundleError::Chunk { chunk }))
    }

    /// A chunk, [`packed`] if that makes it shorter, and whether it is; none if it is missing.
    pub fn packed_chunk(&self, chunk: u32) -> io::Result<Option<(Vec<u8>, bool)>> {
        if self.offsets.is_some() {
            return self.stored_chunk(chunk);
        }
        if let Some(frames) = self.frames.get()
            && let Some(frame) = frames.get(chunk)?
        {
            return Ok(Some((frame, true)));
        }
        let Some(plain) = self.chunk(chunk)? else { return Ok(None) };
        Ok(Some(packed::pack(&plain).map_or((plain, false), |frame| (frame, true))))
    }

    /// The bytes from this offset of the bundle to the end of its head or chunk; empty at the end of the bundle.
    pub fn part_at(&self, offset: u64) -> io::Result<Vec<u8>> {
        let Some(behind_head) = offset.checked_sub(self.start) else { return self.read(offset, self.start) };
        let chunk = u32::try_from(behind_head / CHUNK_BYTES as u64).map_err(io::Error::other)?;
        let mut bytes = self.chunk(chunk)?.unwrap_or_default();
        bytes.drain(..bytes.len().min((behind_head % CHUNK_BYTES as u64) as usize));
        Ok(bytes)
    }

    /// Writes a complete bundle compressed into an empty file, and syncs that. Each chunk is decompressed again and verified,
    /// since the original is deleted afterwards.
    pub(super) fn write_compressed(&self, head: &VerifiedHead, mut to: &File) -> io::Result<()> {
        let mut lengths = Vec::new();
        to.write_all(&self.head_bytes()?)?;
        to.seek(io::SeekFrom::Start(head.start() + u64::from(head.chunks()) * LENGTH_BYTES as u64))?;
        for chunk in 0..head.chunks() {
            let (bytes, is_packed) = self.packed_chunk(chunk)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            let unpacked = is_packed.then(|| packed::unpack(&bytes).unwrap_or_default());
            head.check_chunk(chunk, unpacked.as_ref().unwrap_or(&bytes)).map_err(io::Error::other)?;
            to.write_all(&bytes)?;
            lengths.extend_from_slice(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes());
            if (chunk + 1).is_multiple_of(FLUSH_INTERVAL) {
                to.sync_data()?;
            }
        }
        to.write_all_at(&lengths, head.start())?;
        to.sync_all()
    }

    /// A chunk as it is in the file, and whether that is [`packed`].
    fn stored_chunk(&self, chunk: u32) -> io::Result<Option<(Vec<u8>, bool)>> {
        let from = self.start + u64::from(chunk) * CHUNK_BYTES as u64;
        let to = (from + CHUNK_BYTES as u64).min(self.size);
        if from >= to || !self.have.lock().has(chunk) {
            return Ok(None);
        }
        let bytes = match self.offsets.as_ref().and_then(|offsets| offsets.get(chunk as usize..)) {
            Some([begin, end, ..]) => self.read(*begin, *end)?,
            _ => self.read(from, to)?,
        };
        let is_packed = (bytes.len() as u64) < to - from;
        Ok(Some((bytes, is_packed)))
    }

    fn read(&self, from: u64, to: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(to - from).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, from)?;
        Ok(bytes)
    }
}

/// Where each chunk begins in a compressed file, whose head has `start` bytes, and then where the last one ends.
fn compressed_offsets(file: &File, start: u64, chunks: u32) -> io::Result<Vec<u64>> {
    let mut lengths = vec![0; chunks as usize * LENGTH_BYTES];
    file.read_exact_at(&mut lengths, start)?;
    let mut at = start + lengths.len() as u64;
    let mut offsets = vec![at];
    for length in lengths.as_chunks::<LENGTH_BYTES>().0 {
        // A wrong length must not make a reader allocate more than a chunk.
        at += u64::from(u32::from_be_bytes(*length)).min(CHUNK_BYTES as u64);
        offsets.push(at);
    }
    if at == file.metadata()?.len() { Ok(offsets) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// A bundle that is being fetched. Chunks are verified before they are written.
#[derive(Debug)]
pub struct Partial {
    head: Arc<VerifiedHead>,
    stored: Arc<StoredBundle>,
    path: PathBuf,
    map: PathBuf,
    /// Bytes that [`Self::complete`] has read so far.
    verified: AtomicU64,
    /// The flush that runs while the next chunks are written.
    flush: Mutex<Option<JoinHandle<io::Result<()>>>>,
    is_pushed: AtomicBool,
}

impl Partial {
    /// Creates the file with the head. Space for the chunks is allocated when they arrive.
    pub(super) fn create(
        head: Arc<VerifiedHead>,
        bytes: &[u8],
        path: &Path,
        map: PathBuf,
    ) -> Result<Self, FileError> {
        files::remove(&map)?;
        let open = || {
            let mut options = OpenOptions::new();
            let file = options.read(true).write(true).create(true).truncate(true).mode(0o600).open(path)?;
            let beginning = bytes.get(..usize::try_from(head.start()).unwrap_or(usize::MAX));
            file.write_all_at(beginning.ok_or(io::ErrorKind::InvalidInput)?, 0)?;
            file.set_len(head.file_size())?;
            Ok(file)
        };
        let file = open().map_err(files::io("write", path))?;
        let have = Bitmap::empty(head.chunks());
        Ok(Self::of(head, file, have, path, map))
    }

    /// Opens an existing file. All chunks in the bitmap are verified again, since it may be wrong after a
    /// power failure.
    pub(super) fn resume(head: Arc<VerifiedHead>, path: &Path, map: PathBuf) -> Result<Self, FileError> {
        let file = OpenOptions::new().read(true).write(true).open(path).map_err(files::io("read", path))?;
        file.set_len(head.file_size()).map_err(files::io("write", path))?;
        let hint =
            files::read_bounded(&map, bitmap::BYTES as u64)?.and_then(Bitmap::from_bytes).unwrap_or_default();
        let partial = Self::of(Arc::clone(&head), file, hint, path, map);
        let mut good = Bitmap::empty(head.chunks());
        for chunk in 0..head.chunks() {
            let read = partial.stored.chunk(chunk).map_err(files::io("read", path))?;
            if read.is_some_and(|bytes| head.check_chunk(chunk, &bytes).is_ok()) {
                good.set(chunk);
            }
        }
        *partial.stored.have.lock() = good;
        Ok(partial)
    }

    fn of(head: Arc<VerifiedHead>, file: File, have: Bitmap, path: &Path, map: PathBuf) -> Self {
        let (start, size) = (head.start(), head.file_size());
        let (have, frames) = (Mutex::new(have), OnceLock::new());
        let stored = Arc::new(StoredBundle { file, start, size, have, offsets: None, frames });
        Self {
            head,
            stored,
            path: path.to_owned(),
            map,
            verified: AtomicU64::new(0),
            flush: Mutex::default(),
            is_pushed: AtomicBool::new(false),
        }
    }

    /// Records that it is being pushed to this node, which may be fetching it at the same time.
    pub fn mark_pushed(&self) {
        self.is_pushed.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::mark_pushed`] was called.
    pub fn is_pushed(&self) -> bool {
        self.is_pushed.load(Ordering::Relaxed)
    }

    /// From now on, keeps what [`Self::write_packed`] gets in these [`Frames`].
    pub(super) fn keep_frames(&self, frames: Frames) {
        self.stored.frames.get_or_init(|| frames);
    }

    /// The manifest and the table of chunks.
    pub fn head(&self) -> &Arc<VerifiedHead> {
        &self.head
    }

    /// The same bundle, to send its chunks to other nodes.
    pub fn stored(&self) -> Arc<StoredBundle> {
        Arc::clone(&self.stored)
    }

    /// The chunks that are present.
    pub fn have(&self) -> Bitmap {
        self.stored.have()
    }

    /// Whether all chunks are present.
    pub fn is_complete(&self) -> bool {
        self.stored.have.lock().count() == self.head.chunks()
    }

    /// How far the last verification of the whole bundle has come, in chunks.
    pub fn verified_chunks(&self) -> u32 {
        let chunks = self.verified.load(Ordering::Relaxed) / CHUNK_BYTES as u64;
        u32::try_from(chunks).unwrap_or(u32::MAX).min(self.head.chunks())
    }

    /// Verifies and writes a chunk.
    ///
    /// # Errors
    /// The bytes do not match the chunk's hash, or the disk cannot be written.
    pub fn write_chunk(&self, chunk: u32, bytes: &[u8]) -> Result<(), BlobError> {
        self.head.check_chunk(chunk, bytes)?;
        self.write_received(chunk, bytes)
    }

    /// Decompresses, verifies and writes a chunk.
    ///
    /// # Errors
    /// As for [`Self::write_chunk`].
    pub fn write_packed(&self, chunk: u32, frame: &[u8]) -> Result<(), BlobError> {
        self.write_chunk(chunk, &packed::unpack(frame).ok_or(BundleError::Chunk { chunk })?)?;
        if let Some(Err(error)) = self.stored.frames.get().map(|frames| frames.keep(chunk, frame)) {
            tracing::debug!(chunk, "a chunk will be compressed again for other nodes: {error}");
        }
        Ok(())
    }

    /// Writes a chunk that [`Intake`](qb_drivers::bundle::Intake) has verified, without hashing it again.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub fn write_received(&self, chunk: u32, bytes: &[u8]) -> Result<(), BlobError> {
        let at = self.head.chunk(chunk).ok_or(BundleError::Chunk { chunk })?.start;
        self.stored.file.write_all_at(bytes, at).map_err(files::io("write", &self.path))?;
        let (count, bits) = {
            let mut bits = self.stored.have.lock();
            bits.set(chunk);
            (bits.count(), bits.clone())
        };
        if count % FLUSH_INTERVAL == 0 && count < self.head.chunks() {
            // The lock also keeps two writers from replacing the bitmap's file at once.
            let mut flush = self.flush.lock();
            self.await_flush(flush.take())?;
            let stored = self.stored();
            let next = std::thread::Builder::new().spawn(move || stored.file.sync_data());
            *flush = Some(next.map_err(files::io("write", &self.path))?);
            files::write_unsynced(&self.map, bits.bytes())?;
        }
        Ok(())
    }

    /// Waits for a flush. If it failed, nobody knows which chunks are on the disk, and all count as missing.
    fn await_flush(&self, flush: Option<JoinHandle<io::Result<()>>>) -> Result<(), FileError> {
        let Some(flush) = flush else { return Ok(()) };
        let flushed = flush.join().unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()));
        flushed.inspect_err(|_| self.forget_chunks()).map_err(files::io("write", &self.path))
    }

    fn forget_chunks(&self) {
        *self.stored.have.lock() = Bitmap::empty(self.head.chunks());
    }

    /// Flushes the bundle to the disk. After an error, all chunks count as missing.
    ///
    /// A copy of a backup is also read and verified again, since its next reader is a restore. Software is verified by
    /// the executor when it is unpacked.
    pub(super) fn complete(&self) -> Result<(), BlobError> {
        let mut flush = self.flush.lock();
        self.await_flush(flush.take())?;
        if !self.is_complete() {
            return Err(BundleError::Damaged("some of its chunks are missing").into());
        }
        let read = |to: &mut [u8], at: u64| {
            self.verified.store(at, Ordering::Relaxed);
            self.stored.file.read_exact_at(to, at)
        };
        let is_backup = self.head.manifest().driver.as_str() == BACKUP_DRIVER;
        let verified = if is_backup { Contents::new(&self.head, Box::new(read)).verify() } else { Ok(()) };
        let synced = verified.and_then(|()| self.stored.file.sync_all());
        Ok(synced.inspect_err(|_| self.forget_chunks()).map_err(files::io("verify", &self.path))?)
    }
}
