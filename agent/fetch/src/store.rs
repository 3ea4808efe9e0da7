//! The folder of downloads: what is complete lies there by its digest, what is not beside it with `.part`.
//!
//! ```text
//!   sha256-<digest>             complete; its bytes are compared again each time that it is used
//!   sha256-<digest>.sig         signatures of the image with this digest, once they were verified
//!   sha256-<digest>.part        what came so far; locked while somebody writes
//!   sha256-<digest>.part.tag    the server's name for that version of the file, for `If-Range`
//!   *.new                       written and not complete; locked while somebody writes
//! ```
//!
//! Nothing is synced to the disk: whatever a power cut damages is noticed by its digest, and downloaded again.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use ring::digest::{Context, SHA256};

use crate::checksum::Checksum;
use crate::error::FetchError;

/// The end of the name of a file that is being written.
const NEW: &str = "new";
/// Bytes of a server's name for a version.
const TAG_BYTES: u64 = 1024;

/// Files that this process began to write, for names that are unique.
static WRITTEN: AtomicU64 = AtomicU64::new(0);

/// See the module.
#[derive(Debug, Clone)]
pub(crate) struct Store(PathBuf);

/// What the store has of a file.
pub(crate) enum Slot {
    /// All of it.
    Complete { path: PathBuf, size: u64 },
    /// A part of it, or nothing yet. The download continues behind it.
    Partial(Partial),
}

/// A file that is not complete, locked against other processes.
pub(crate) struct Partial {
    file: File,
    path: PathBuf,
    target: PathBuf,
    checksum: Checksum,
    hasher: Box<Context>,
    /// Bytes that are there.
    pub(crate) len: u64,
    /// The server's name for this version of the file.
    pub(crate) tag: Option<String>,
}

/// Where the store in the folder `root` keeps a complete file.
pub(crate) fn path_in(root: &Path, checksum: &Checksum) -> PathBuf {
    root.join(format!("sha256-{}", checksum.hex()))
}

impl Store {
    /// Makes the folder, for this user alone: images can be private. Deletes what other runs left half written.
    pub(crate) fn open(root: &Path) -> Result<Self, FetchError> {
        let fail = |e: io::Error| FetchError::disk(root, &e);
        let mut folder = std::fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut folder, 0o700);
        folder.recursive(true).create(root).map_err(fail)?;
        for entry in std::fs::read_dir(root).map_err(fail)? {
            let path = entry.map_err(fail)?.path();
            let is_left = || File::open(&path).is_ok_and(|file| file.try_lock().is_ok());
            if path.extension().is_some_and(|end| end == NEW) && is_left() {
                remove(&path).map_err(fail)?;
            }
        }
        Ok(Self(root.to_owned()))
    }

    /// The folder.
    pub(crate) fn root(&self) -> &Path {
        &self.0
    }

    fn path(&self, checksum: &Checksum) -> PathBuf {
        path_in(&self.0, checksum)
    }

    /// The path of an image's signatures.
    pub(crate) fn signatures(&self, image: &Checksum) -> PathBuf {
        self.0.join(format!("sha256-{}.sig", image.hex()))
    }

    /// What is stored of a file; None while another process writes it. Hashes all that is stored.
    pub(crate) fn slot(&self, checksum: &Checksum) -> Result<Option<Slot>, FetchError> {
        let target = self.path(checksum);
        let path = self.0.join(format!("sha256-{}.part", checksum.hex()));
        let fail = |path: &Path| {
            let path = path.to_owned();
            move |e: io::Error| FetchError::disk(&path, &e)
        };
        loop {
            if let Some(size) = self.complete(&target, checksum).map_err(fail(&target))? {
                return Ok(Some(Slot::Complete { path: target, size }));
            }
            let opened = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&path);
            let mut file = opened.map_err(fail(&path))?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(e)) => return Err(fail(&path)(e)),
            }
            // Whoever held the lock before may have completed or deleted the file.
            let ours = file.try_clone().and_then(same_file::Handle::from_file).map_err(fail(&path))?;
            if same_file::Handle::from_path(&path).ok() != Some(ours) {
                continue;
            }
            // Or it was completed just before this one was opened, which is then a new and empty file.
            if target.exists() {
                std::fs::remove_file(&path).map_err(fail(&path))?;
                continue;
            }
            let (hasher, len) = hash(&mut file).map_err(fail(&path))?;
            let tag = read_tag(&tag_path(&path));
            let checksum = *checksum;
            let hasher = Box::new(hasher);
            return Ok(Some(Slot::Partial(Partial { file, path, target, checksum, hasher, len, tag })));
        }
    }

    /// The size of a complete file. One that was damaged since is deleted.
    fn complete(&self, path: &Path, checksum: &Checksum) -> io::Result<Option<u64>> {
        let mut file = match File::open(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let (hasher, size) = hash(&mut file)?;
        if Checksum::finish(hasher) == *checksum {
            return Ok(Some(size));
        }
        std::fs::remove_file(path)?;
        Ok(None)
    }

    /// A small file, if it is complete.
    pub(crate) fn read(&self, checksum: &Checksum) -> Option<Vec<u8>> {
        std::fs::read(self.path(checksum)).ok().filter(|bytes| Checksum::of(bytes) == *checksum)
    }

    /// Writes a small file whole.
    pub(crate) fn write(&self, bytes: &[u8]) -> Result<(), FetchError> {
        self.put(&self.path(&Checksum::of(bytes)), |file| file.write_all(bytes))
    }

    /// Writes a file that is there whole or not at all.
    pub(crate) fn put(
        &self,
        path: &Path,
        write: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<(), FetchError> {
        let mut name = path.file_name().unwrap_or_default().to_owned();
        let number = WRITTEN.fetch_add(1, Ordering::Relaxed);
        name.push(format!(".{}-{number}.{NEW}", std::process::id()));
        let temporary = path.with_file_name(name);
        let written = File::create(&temporary).and_then(|mut file| {
            file.lock()?;
            write(&mut file)?;
            std::fs::rename(&temporary, path)
        });
        written.map_err(|e| {
            // The first error is the one to report.
            let _ = std::fs::remove_file(&temporary);
            FetchError::disk(path, &e)
        })
    }
}

impl Partial {
    /// Adds what came.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), FetchError> {
        self.file.write_all(bytes).map_err(|e| FetchError::disk(&self.path, &e))?;
        self.hasher.update(bytes);
        self.len += bytes.len() as u64;
        Ok(())
    }

    /// Drops everything that is there.
    pub(crate) fn restart(&mut self) -> Result<(), FetchError> {
        let emptied = self.file.set_len(0).and_then(|()| self.file.seek(SeekFrom::Start(0)));
        emptied.map_err(|e| FetchError::disk(&self.path, &e))?;
        (*self.hasher, self.len) = (Context::new(&SHA256), 0);
        self.set_tag(None)
    }

    /// Stores the server's name for this version of the file.
    pub(crate) fn set_tag(&mut self, tag: Option<&str>) -> Result<(), FetchError> {
        if self.tag.as_deref() == tag {
            return Ok(());
        }
        let path = tag_path(&self.path);
        let written = match tag {
            Some(tag) => std::fs::write(&path, tag),
            None => remove(&path),
        };
        written.map_err(|e| FetchError::disk(&path, &e))?;
        self.tag = tag.map(str::to_owned);
        Ok(())
    }

    /// The digest of what is there.
    pub(crate) fn checksum(&self) -> Checksum {
        Checksum::finish(Context::clone(&self.hasher))
    }

    /// Whether everything is there.
    pub(crate) fn is_complete(&self) -> bool {
        self.checksum() == self.checksum
    }

    /// Deletes what is there.
    pub(crate) fn discard(self) -> Result<(), FetchError> {
        let deleted = remove(&self.path).and_then(|()| remove(&tag_path(&self.path)));
        deleted.map_err(|e| FetchError::disk(&self.path, &e))
    }

    /// Gives the complete file its name.
    pub(crate) fn finish(self) -> Result<PathBuf, FetchError> {
        let moved = std::fs::rename(&self.path, &self.target);
        moved.and_then(|()| remove(&tag_path(&self.path))).map_err(|e| FetchError::disk(&self.path, &e))?;
        Ok(self.target)
    }
}

fn tag_path(path: &Path) -> PathBuf {
    path.with_extension("part.tag")
}

fn read_tag(path: &Path) -> Option<String> {
    let mut tag = String::new();
    File::open(path).ok()?.take(TAG_BYTES).read_to_string(&mut tag).ok()?;
    Some(tag).filter(|tag| !tag.is_empty())
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

/// Reads a file to its end.
fn hash(file: &mut File) -> io::Result<(Context, u64)> {
    let (mut hasher, mut size) = (Context::new(&SHA256), 0);
    let mut piece = vec![0; 256 * 1024];
    loop {
        let read = file.read(&mut piece)?;
        if read == 0 {
            return Ok((hasher, size));
        }
        hasher.update(&piece[..read]);
        size += read as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partial(store: &Store, checksum: &Checksum) -> Partial {
        match store.slot(checksum).unwrap() {
            Some(Slot::Partial(partial)) => partial,
            _ => panic!("the file is complete or locked"),
        }
    }

    #[test]
    fn a_file_grows_over_several_runs() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("a/b")).unwrap();
        let checksum = Checksum::of(b"hello world");
        let mut first = partial(&store, &checksum);
        first.append(b"hello").unwrap();
        first.set_tag(Some("\"1\"")).unwrap();
        assert!(store.slot(&checksum).unwrap().is_none());
        drop(first);
        let mut second = partial(&store, &checksum);
        assert_eq!((second.len, second.tag.as_deref(), second.is_complete()), (5, Some("\"1\""), false));
        second.append(b" world").unwrap();
        assert!(second.is_complete());
        let path = second.finish().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"hello world");
        assert!(matches!(store.slot(&checksum).unwrap(), Some(Slot::Complete { size: 11, .. })));
        assert_eq!(std::fs::read_dir(store.root()).unwrap().count(), 1);
    }

    #[test]
    fn a_damaged_file_is_downloaded_anew() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path()).unwrap();
        let checksum = Checksum::of(b"good");
        store.write(b"good").unwrap();
        assert_eq!(store.read(&checksum).unwrap(), b"good");
        std::fs::write(store.path(&checksum), b"evil").unwrap();
        assert_eq!(store.read(&checksum), None);
        assert_eq!(partial(&store, &checksum).len, 0);
    }

    #[test]
    fn what_other_runs_left_half_written_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let (left, used) = (folder.path().join("a.1.new"), folder.path().join("b.2.new"));
        std::fs::write(&left, "half").unwrap();
        let file = File::create(&used).unwrap();
        file.lock().unwrap();
        Store::open(folder.path()).unwrap();
        assert_eq!((left.exists(), used.exists()), (false, true));
    }

    #[test]
    fn nothing_stays_of_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path()).unwrap();
        let mut file = partial(&store, &Checksum::of(b"new"));
        file.append(b"older").unwrap();
        file.set_tag(Some("\"1\"")).unwrap();
        file.restart().unwrap();
        assert_eq!((file.len, &file.tag), (0, &None));
        file.append(b"new").unwrap();
        assert_eq!(std::fs::read(file.finish().unwrap()).unwrap(), b"new");
    }
}
