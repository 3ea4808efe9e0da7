//! Access to the agent's files. Writes are atomic: after a crash a file has either its old or its new
//! content. Files with secrets have mode 0600.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek as _, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt as _, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use qb_model::text_file::{self, EncodingError};
use zeroize::Zeroizing;

/// Why a file could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("cannot {verb} {}: {error}{}", path.display(), remedy(error, path))]
    Io {
        /// What was attempted, for the message: read, write, make.
        verb: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// The system's error. It is part of the message, therefore it is not the `source` as well.
        error: io::Error,
    },
    /// Other users can read a file with a secret.
    #[error(
        "{} has mode {mode:o}, so other users of this machine can read the secret in it: run `chmod 0600 {}`; if \
        somebody may have read it, revoke the node and run `qb-agent identity reset`",
        path.display(),
        path.display()
    )]
    Mode {
        /// Path of the file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file is larger than allowed.
    #[error("{} is too long: at most {limit} bytes are allowed", path.display())]
    TooLarge {
        /// Path of the file.
        path: PathBuf,
        /// The largest allowed size in bytes.
        limit: u64,
    },
    /// The file is not text.
    #[error("{} {why}", path.display())]
    Encoding {
        /// Path of the file.
        path: PathBuf,
        /// Its first line that is not text.
        why: EncodingError,
    },
}

/// Turns a system error into a [`FileError`] that names the attempted action and the path.
pub(crate) fn io(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError + use<> {
    let path = path.to_owned();
    move |error| FileError::Io { verb, path, error }
}

/// The remedy for a system error, as the end of a sentence; empty if there is no specific one.
pub fn remedy(error: &io::Error, path: &Path) -> String {
    let on = path.parent().unwrap_or(path).display();
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            format!("; the disk is full: make room, `df -h {on}` shows where")
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            format!(
                "; the file system is read-only: `findmnt -T {on}` and `dmesg` say why; mount it writable"
            )
        }
        io::ErrorKind::PermissionDenied => {
            "; only root and the user that the agent runs as may do this: use sudo, or start the agent with \
            `systemctl start qb-agent`"
                .to_owned()
        }
        _ => String::new(),
    }
}

/// Creates a directory with mode 0700, and missing parent directories.
pub fn make_dir(path: &Path) -> Result<(), FileError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io("make", path))
}

/// Creates a directory that all users may read (mode 0755), and missing parent directories.
pub fn make_public_dir(path: &Path) -> Result<(), FileError> {
    fs::DirBuilder::new().recursive(true).mode(0o755).create(path).map_err(io("make", path))
}

/// Writes a file atomically and durably: temporary file, fsync, rename, fsync of the directory.
pub fn write_atomic(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temporary = dir.join(name);
    let write = || -> io::Result<()> {
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
        file.set_permissions(fs::Permissions::from_mode(mode))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(io("write", path))
}

/// Replaces all of a file from `offset` on by `bytes`, durably. A missing file is created with mode 0600.
pub fn write_from(path: &Path, offset: u64, bytes: &[u8]) -> Result<(), FileError> {
    let write = || -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
        file.set_len(offset)?;
        file.seek(io::SeekFrom::Start(offset))?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(io("write", path))
}

/// Renames a file within its directory, durably.
pub fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    let dir = to.parent().unwrap_or(Path::new("."));
    fs::rename(from, to).and_then(|()| File::open(dir)?.sync_all()).map_err(io("rename", from))
}

/// Free space on the disk of a directory, in bytes.
pub fn free_bytes(dir: &Path) -> Result<u64, FileError> {
    let disk = rustix::fs::statvfs(dir)
        .map_err(|errno| io("read the free space of the disk of", dir)(errno.into()))?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Free space on the disk of a directory, in percent of its size.
pub fn free_percent(dir: &Path) -> Result<u64, FileError> {
    let disk = rustix::fs::statvfs(dir)
        .map_err(|errno| io("read the free space of the disk of", dir)(errno.into()))?;
    Ok(disk.f_bavail.saturating_mul(100).checked_div(disk.f_blocks).unwrap_or(0))
}

/// Deletes a file. Returns false if it did not exist.
pub fn remove(path: &Path) -> Result<bool, FileError> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(io("delete", path)(e)),
    }
}

/// Overwrites the first `limit` bytes of a secret file with zeros and deletes it. Returns false if it did not
/// exist. Flash storage may still hold the old bytes.
pub fn erase(path: &Path, limit: u64) -> Result<bool, FileError> {
    let file = match OpenOptions::new().write(true).open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(io("erase", path)(e)),
    };
    let overwrite = |mut file: File| -> io::Result<()> {
        let length = file.metadata()?.len().min(limit);
        io::copy(&mut io::repeat(0).take(length), &mut file)?;
        file.sync_all()
    };
    overwrite(file).map_err(io("erase", path))?;
    remove(path)
}

/// Deletes everything in a directory, beginning with the entries named in `first`, in that order. Returns
/// false if the directory does not exist.
pub fn empty_dir(dir: &Path, first: &[&str]) -> Result<bool, FileError> {
    let Some(names) = names(dir)? else { return Ok(false) };
    let rest = names.iter().map(String::as_str).filter(|n| !first.contains(n));
    for name in first.iter().copied().filter(|f| names.iter().any(|n| n == f)).chain(rest) {
        let path = dir.join(name);
        let is_dir = fs::symlink_metadata(&path).is_ok_and(|m| m.is_dir());
        let gone = if is_dir { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        gone.map_err(io("delete", &path))?;
    }
    File::open(dir).and_then(|d| d.sync_all()).map_err(io("write", dir))?;
    Ok(true)
}

/// Deletes a directory with everything in it, if it exists.
pub fn remove_dir(dir: &Path) -> Result<(), FileError> {
    if empty_dir(dir, &[])? { fs::remove_dir(dir).map_err(io("delete", dir)) } else { Ok(()) }
}

/// The names of all entries of a directory; `None` if the directory does not exist.
pub fn names(dir: &Path) -> Result<Option<Vec<String>>, FileError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io("read", dir)(e)),
    };
    let read: io::Result<Vec<String>> =
        entries.map(|e| Ok(e?.file_name().to_string_lossy().into_owned())).collect();
    read.map(Some).map_err(io("read", dir))
}

/// The files in a directory with this extension; an empty list if the directory does not exist.
pub fn with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let names = names(dir).ok().flatten().unwrap_or_default();
    let ends = |name: &&String| Path::new(name).extension().is_some_and(|e| e == extension);
    names.iter().filter(ends).map(|name| dir.join(name)).collect()
}

/// Size of a regular file in bytes, and when it was last modified; `None` if there is no such file.
pub fn mark(path: &Path) -> Option<(u64, Option<std::time::SystemTime>)> {
    let meta = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
    Some((meta.len(), meta.modified().ok()))
}

/// The user id of a directory's owner; `None` if the directory does not exist.
pub fn owner(dir: &Path) -> Result<Option<u32>, FileError> {
    match fs::metadata(dir) {
        Ok(meta) => Ok(Some(meta.uid())),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(io("read", dir)(e)),
    }
}

/// Why the state directory cannot be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// The lock file cannot be opened or locked.
    #[error(transparent)]
    File(#[from] FileError),
    /// Another process holds the lock.
    #[error(
        "another agent uses the state directory {}{}: stop that agent first (systemctl stop qb-agent), or start this one \
        with another --state",
        state.display(),
        holder.as_ref().map_or(String::new(), |pid| format!(" (process {pid})"))
    )]
    Held {
        /// The state directory.
        state: PathBuf,
        /// Id of the other process, if it has written it into the lock file.
        holder: Option<String>,
    },
}

/// The lock on a state directory. Dropping it releases the lock.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

/// Locks a state directory for this process, because two agents with the same identity could vote twice. The
/// kernel releases the lock when the process ends, even if it was killed.
pub fn lock(state: &Path) -> Result<Lock, LockError> {
    let path = state.join("lock");
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .mode(0o600)
        .open(&path)
        .map_err(io("open", &path))?;
    if let Err(errno) = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        let locked_by_other = errno == rustix::io::Errno::WOULDBLOCK;
        if !locked_by_other {
            return Err(io("lock", &path)(errno.into()).into());
        }
        let mut text = String::new();
        // The other process may not have written its id yet.
        let read = file.take(16).read_to_string(&mut text).is_ok();
        let pid = text.trim();
        let holder = (read && pid.parse::<u32>().is_ok()).then(|| pid.to_owned());
        return Err(LockError::Held { state: state.to_owned(), holder });
    }
    // The process id only improves the error of a second agent, so a full disk is no reason to fail here.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(Lock { _file: file })
}

/// Writes a file atomically but without fsync: faster than [`write_atomic`], but the content may be lost when
/// the machine loses power.
pub fn write_unsynced(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    let temporary = path.with_extension("new");
    let write = || -> io::Result<()> {
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(bytes)?;
        fs::rename(&temporary, path)
    };
    write().map_err(io("write", path))
}

/// Opens a file for reading; `None` if it does not exist.
pub fn open_read(path: &Path) -> Result<Option<File>, FileError> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(io("read", path)(e)),
    }
}

/// Reads a file of at most `limit` bytes; `None` if it does not exist.
pub fn read_bounded(path: &Path, limit: u64) -> Result<Option<Vec<u8>>, FileError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io("read", path)(e)),
    };
    text_file::read_limited(file, limit).map(Some).map_err(|e| match e.kind() {
        io::ErrorKind::FileTooLarge => FileError::TooLarge { path: path.to_owned(), limit },
        _ => io("read", path)(e),
    })
}

/// Reads a text file that a person wrote, however it was saved; `None` if it does not exist.
pub fn read_text(path: &Path, limit: u64) -> Result<Option<String>, FileError> {
    read_bounded(path, limit)?.map(|bytes| decode(path, &bytes)).transpose()
}

/// Like [`read_text`], for certificates in PEM, whose comments may have any encoding.
pub fn read_pem(path: &Path, limit: u64) -> Result<Option<String>, FileError> {
    let text = |bytes: Vec<u8>| {
        text_file::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned())
    };
    Ok(read_bounded(path, limit)?.map(text))
}

/// Like [`read_text`], for a secret. Refuses the file if other users can read it.
pub fn read_secret_text(path: &Path, limit: u64) -> Result<Option<Zeroizing<String>>, FileError> {
    let bytes = read_secret(path, limit)?.map(Zeroizing::new);
    bytes.map(|bytes| decode(path, &bytes).map(Zeroizing::new)).transpose()
}

fn decode(path: &Path, bytes: &[u8]) -> Result<String, FileError> {
    text_file::decode(bytes).map_err(|why| FileError::Encoding { path: path.to_owned(), why })
}

/// Reads at most `length` bytes from `offset` on. Also returns the file's size; `None` if the file does not
/// exist.
pub fn read_part(path: &Path, offset: u64, length: usize) -> Result<Option<(Vec<u8>, u64)>, FileError> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io("read", path)(e)),
    };
    let mut read = || -> io::Result<(Vec<u8>, u64)> {
        let size = file.metadata()?.len();
        file.seek(io::SeekFrom::Start(offset))?;
        let mut bytes = Vec::new();
        (&mut file).take(length as u64).read_to_end(&mut bytes)?;
        Ok((bytes, size))
    };
    read().map(Some).map_err(io("read", path))
}

/// Reads a file with a secret. Refuses it if other users can read it.
pub fn read_secret(path: &Path, limit: u64) -> Result<Option<Vec<u8>>, FileError> {
    match fs::metadata(path) {
        Ok(meta) if meta.permissions().mode() & 0o077 != 0 => {
            Err(FileError::Mode { path: path.to_owned(), mode: meta.permissions().mode() & 0o777 })
        }
        _ => read_bounded(path, limit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_in_pem_may_have_any_encoding() {
        let path = std::env::temp_dir().join(format!("qb-pem-{}", std::process::id()));
        fs::write(&path, b"friendlyName: Soci\xe9t\xe9\n-----BEGIN CERTIFICATE-----\n").unwrap();
        let read = read_pem(&path, 100);
        fs::remove_file(&path).unwrap();
        assert!(read.unwrap().unwrap().ends_with("\n-----BEGIN CERTIFICATE-----\n"));
    }

    #[test]
    fn secrets_that_others_may_read_are_refused() {
        let dir = std::env::temp_dir().join(format!("qb-files-{}", std::process::id()));
        make_dir(&dir).unwrap();
        let path = dir.join("key");
        write_atomic(&path, b"x", 0o600).unwrap();
        assert_eq!(read_secret(&path, 10).unwrap().as_deref(), Some(&b"x"[..]));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(read_secret(&path, 10), Err(FileError::Mode { mode: 0o640, .. })));
        assert!(matches!(read_bounded(&path, 0), Err(FileError::TooLarge { .. })));
        write_atomic(&path, b"0123456789", 0o600).unwrap();
        assert_eq!(read_part(&path, 7, 2).unwrap(), Some((b"78".to_vec(), 10)));
        assert_eq!(read_part(&path, 7, 9).unwrap(), Some((b"789".to_vec(), 10)));
        assert_eq!(read_part(&path, 99, 9).unwrap(), Some((Vec::new(), 10)));
        assert_eq!(read_part(&dir.join("none"), 0, 9).unwrap(), None);
        fs::remove_dir_all(&dir).unwrap();
    }
}
