//! Writes the plain files of a bundle into a tree that has no name yet, side by side.
//!
//! Each byte is hashed once, for the digest of its file in the signed manifest. The table of chunks would not do instead: a
//! publisher who signs what a node has built compares only the digests of files.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use parking_lot::Mutex;
use qb_drivers::bundle::{Artifact, BundleError, Place};
use qb_drivers::hash::Hasher;
use qb_model::ids::Digest;

use super::error::UnpackError;
use super::meter::{Meter, PIECE};
use super::{Bundle, SYNC_EVERY};
use crate::host::dir::Dir;

/// Fewest and most threads. Even on one processor, one can hash while another waits for the disk.
const THREADS: (usize, usize) = (2, 4);

/// A plain file of a bundle.
pub(super) struct PlainFile<'a> {
    /// Its position in the manifest.
    pub(super) number: usize,
    pub(super) artifact: &'a Artifact,
    pub(super) place: &'a Place,
}

/// Writes files of a bundle. Their directories exist.
pub(super) struct Writer<'a> {
    pub(super) bundle: &'a Bundle,
    pub(super) target: &'a Dir,
    /// A tree whose equal files are linked.
    pub(super) earlier: Option<&'a Dir>,
    pub(super) meter: &'a Meter,
}

impl Writer<'_> {
    /// Writes and syncs all files, the largest first. After an error the tree must be deleted: it may hold unverified bytes.
    pub(super) fn write_all(&self, mut files: Vec<PlainFile<'_>>) -> Result<(), UnpackError> {
        files.sort_by_key(|file| file.artifact.size);
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let threads = processors.clamp(THREADS.0, THREADS.1).min(files.len());
        let (waiting, failure) = (Mutex::new(files), Mutex::new(None));
        let next = || waiting.lock().pop();
        let work = || {
            while let Some(file) = next() {
                if let Err(source) = self.write(&file) {
                    waiting.lock().clear();
                    *failure.lock() =
                        Some(UnpackError::Io { artifact: file.artifact.name.to_string(), source });
                }
            }
        };
        thread::scope(|scope| {
            for _ in 1..threads {
                // If the system has no thread left, the others do its share.
                drop(thread::Builder::new().spawn_scoped(scope, work));
            }
            work();
        });
        failure.into_inner().map_or(Ok(()), Err)
    }

    fn write(&self, file: &PlainFile<'_>) -> io::Result<()> {
        let PlainFile { number, artifact, place } = *file;
        if self.link(file).is_some() {
            self.meter.written.fetch_add(artifact.size, Relaxed);
            return Ok(());
        }
        let head = self.bundle.head();
        let before: u64 = head.manifest().artifacts.iter().take(number).map(|a| a.size).sum();
        let (mut to, mut written) = (self.target.create_new(&place.path, place.mode())?, 0_u64);
        let digest = self.read(&self.bundle.file(), head.start() + before, artifact.size, |piece| {
            to.write_all(piece)?;
            written += piece.len() as u64;
            self.meter.written.fetch_add(piece.len() as u64, Relaxed);
            if written.is_multiple_of(SYNC_EVERY) { to.sync_data() } else { Ok(()) }
        })?;
        if digest == artifact.sha256 {
            return to.sync_all();
        }
        // The table of chunks says where the damage is, if it can.
        let mut contents = self.bundle.contents();
        if let Some(reader) = contents.artifact(number) {
            reader.finish()?;
        }
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            BundleError::Digest { name: artifact.name.to_string() },
        ))
    }

    /// Links the file of the earlier tree if that has the same bytes and mode. None if it has to be written.
    fn link(&self, file: &PlainFile<'_>) -> Option<()> {
        let (earlier, path, size) = (self.earlier?, &file.place.path, file.artifact.size);
        let found = earlier.file(path).ok()??;
        let is_equal = found.metadata().ok()?.len() == size
            && earlier.mode(path).ok()? == Some(file.place.mode())
            && self.read(&found, 0, size, |_| Ok(())).ok()? == file.artifact.sha256;
        if is_equal { self.target.hard_link(path, earlier).ok() } else { None }
    }

    /// Hands `size` bytes of a file to `take` in pieces, and returns the digest of exactly these bytes.
    fn read(
        &self,
        from: &File,
        start: u64,
        size: u64,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<Digest> {
        let (mut hash, mut piece, mut done) = (Hasher::default(), Vec::new(), 0);
        while done < size {
            if self.meter.abandoned.load(Relaxed) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let length = PIECE.min(size - done);
            piece.resize(usize::try_from(length).map_err(io::Error::other)?, 0_u8);
            from.read_exact_at(&mut piece, start + done)?;
            hash.update(&piece);
            take(&piece)?;
            done += length;
        }
        Ok(hash.finish())
    }
}
