//! An open directory that no path leads out of: every path is opened part by part without following links. (`openat2`
//! could do that in one call, but kernels before 5.6, such as that of RHEL 8, do not have it.) The exception are
//! the administrator's [`links`] at a few places of the host, whose targets are then opened in the same way.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use qb_drivers::RelPath;
use rustix::fs::{AtFlags, CWD, Mode, OFlags};
use rustix::io::Errno;

use crate::host::links;

const DIR_FLAGS: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
const DIR_MODE: Mode = Mode::RWXU;
const OPEN_DIR_MODE: Mode = Mode::from_raw_mode(0o755);

/// An open directory.
#[derive(Debug)]
pub(crate) struct Dir {
    fd: OwnedFd,
    path: PathBuf,
}

impl Dir {
    /// Opens a directory. It must exist and must not be a link, unless it is one of the host's [`links`].
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let fd = match path.strip_prefix("/").ok().filter(|place| links::is_movable(place)) {
            Some(place) => Self::open(Path::new("/"))?.walk(place)?,
            None => rustix::fs::openat(CWD, path, DIR_FLAGS, Mode::empty())?,
        };
        Ok(Self { fd, path: path.to_owned() })
    }

    /// Opens a directory, and makes it with mode 0700 if it does not exist. An existing one loses all rights of
    /// others, except entering it: programs below it may be running.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let made = !path.try_exists()?;
        std::fs::create_dir_all(path)?;
        let dir = Self::open(path)?;
        let through = if made { 0 } else { rustix::fs::fstat(&dir.fd)?.st_mode & 0o011 };
        rustix::fs::fchmod(&dir.fd, DIR_MODE | Mode::from_raw_mode(through))?;
        Ok(dir)
    }

    /// Its path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens a directory below this one.
    pub(crate) fn sub(&self, at: &RelPath) -> io::Result<Self> {
        Ok(Self { fd: self.walk(at.as_str())?, path: self.path.join(at.as_str()) })
    }

    /// Makes a directory and its parents with mode 0700.
    pub(crate) fn make_dirs(&self, at: &RelPath) -> io::Result<()> {
        let (mut here, mut path) = (self.fd.try_clone()?, PathBuf::new());
        for part in at.parts() {
            path.push(part);
            match rustix::fs::mkdirat(&here, part, DIR_MODE) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(errno) => return Err(errno.into()),
            }
            here = self.enter(&here, &path)?;
        }
        Ok(())
    }

    /// Lets everybody enter and list it.
    pub(crate) fn open_to_all(&self) -> io::Result<()> {
        Ok(rustix::fs::fchmod(&self.fd, OPEN_DIR_MODE)?)
    }

    /// Lets its owner alone into it.
    pub(crate) fn close_to_others(&self) -> io::Result<()> {
        Ok(rustix::fs::fchmod(&self.fd, Mode::RWXU)?)
    }

    /// Syncs everything on its file system.
    pub(crate) fn sync_all(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.fd)?)
    }

    /// Syncs the names in it.
    pub(crate) fn sync_names(&self) -> io::Result<()> {
        Ok(rustix::fs::fsync(&self.fd)?)
    }

    /// Gives a file of another directory the same path in this one, too. That is not synced.
    pub(crate) fn hard_link(&self, at: &RelPath, of: &Self) -> io::Result<()> {
        let (from, name) = of.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        let (to, _) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(rustix::fs::linkat(&from, name, &to, name, AtFlags::empty())?)
    }

    /// Free bytes on its file system.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.fd)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Makes a new file for writing. It is not synced: that is for trees that are synced and renamed as a whole.
    pub(crate) fn create_new(&self, at: &RelPath, mode: u32) -> io::Result<File> {
        let (parent, name) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(File::from(create_new(&parent, name, mode)?))
    }

    /// Whether a directory exists.
    pub(crate) fn has_dir(&self, at: &RelPath) -> bool {
        self.walk(at.as_str()).is_ok()
    }

    /// Reads a regular file of at most `most` bytes; none if it does not exist.
    pub(crate) fn read(&self, at: &RelPath, most: u64) -> io::Result<Option<Vec<u8>>> {
        self.file(at)?.map(|file| read_all(file, most)).transpose()
    }

    /// Reads a regular file of at most `most` bytes that a program of root names. Its path may have [`links`] anywhere.
    pub(crate) fn read_named(&self, path: &str, most: u64) -> io::Result<Vec<u8>> {
        let real = links::resolve(&self.path, path)?;
        let (above, name) = real.parent().zip(real.file_name()).ok_or(io::ErrorKind::IsADirectory)?;
        let file = open_regular(&self.walk_without_links(above)?, name)?;
        read_all(file.ok_or(io::ErrorKind::NotFound)?, most)
    }

    /// The first bytes of a file, at most `most`.
    pub(crate) fn read_beginning(&self, at: &RelPath, most: usize) -> io::Result<Vec<u8>> {
        let (parent, name) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let file = File::from(rustix::fs::openat(&parent, name, flags, Mode::empty())?);
        let mut bytes = Vec::new();
        file.take(most as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Permission bits of a file; none if it does not exist.
    pub(crate) fn mode(&self, at: &RelPath) -> io::Result<Option<u32>> {
        let Some((parent, name)) = self.parent(at)? else {
            return Ok(None);
        };
        match rustix::fs::statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(Some(stat.st_mode & 0o7777)),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Writes a file atomically: readers see the old or the new content, also after a crash. The directory must exist.
    pub(crate) fn write(&self, at: &RelPath, bytes: &[u8], mode: u32) -> io::Result<()> {
        self.replace(at, mode, &mut |file| file.write_all(bytes))
    }

    /// Like [`Self::write`], with the rest of an open file, which the kernel copies where it can.
    pub(crate) fn copy(&self, at: &RelPath, from: &mut File, mode: u32) -> io::Result<()> {
        self.replace(at, mode, &mut |file| io::copy(from, file).map(drop))
    }

    fn replace(
        &self,
        at: &RelPath,
        mode: u32,
        fill: &mut dyn FnMut(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        let (parent, name) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        let temporary = format!(".{name}.new");
        match rustix::fs::unlinkat(&parent, &temporary, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno.into()),
        }
        let mut file = File::from(create_new(&parent, &temporary, mode)?);
        crate::host::selinux_label::inherit(&file, &parent)?;
        fill(&mut file)?;
        file.sync_all()?;
        rustix::fs::renameat(&parent, &temporary, &parent, name)?;
        rustix::fs::fsync(&parent)?;
        Ok(())
    }

    /// Opens a file for appending, mode 0600.
    pub(crate) fn append(&self, at: &RelPath) -> io::Result<File> {
        let (parent, name) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mode = Mode::RUSR | Mode::WUSR;
        Ok(File::from(rustix::fs::openat(&parent, name, flags, mode)?))
    }

    /// Deletes a file, if it exists.
    pub(crate) fn remove(&self, at: &RelPath) -> io::Result<()> {
        let Some((parent, name)) = self.parent(at)? else {
            return Ok(());
        };
        match rustix::fs::unlinkat(&parent, name, AtFlags::empty()) {
            Ok(()) => Ok(rustix::fs::fsync(&parent)?),
            Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Deletes a directory with its contents, if it exists. Links in it are deleted, not followed.
    pub(crate) fn remove_tree(&self, at: &RelPath) -> io::Result<()> {
        let Some((parent, _)) = self.parent(at)? else {
            return Ok(());
        };
        match std::fs::remove_dir_all(self.path.join(at.as_str())) {
            Ok(()) => Ok(rustix::fs::fsync(&parent)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Renames a path inside this directory, and syncs that.
    pub(crate) fn rename(&self, from: &RelPath, to: &RelPath) -> io::Result<()> {
        let (from_dir, from_name) = self.parent(from)?.ok_or(io::ErrorKind::NotFound)?;
        let (to_dir, to_name) = self.parent(to)?.ok_or(io::ErrorKind::NotFound)?;
        rustix::fs::renameat(&from_dir, from_name, &to_dir, to_name)?;
        rustix::fs::fsync(&to_dir)?;
        Ok(())
    }

    /// The names in it, sorted. Names that are not clean paths are left out.
    pub(crate) fn names(&self) -> io::Result<Vec<RelPath>> {
        let mut names = Vec::new();
        for entry in rustix::fs::Dir::read_from(&self.fd)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            names.extend(name.parse::<RelPath>());
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Makes a directory and its parents with this mode. Existing ones keep theirs.
    pub(crate) fn make_dirs_for(&self, at: &RelPath, mode: u32) -> io::Result<()> {
        let (mut here, mode) = (self.fd.try_clone()?, Mode::from_raw_mode(mode));
        let mut path = PathBuf::new();
        for part in at.parts() {
            path.push(part);
            match rustix::fs::mkdirat(&here, part, mode) {
                Ok(()) => {
                    let made = rustix::fs::openat(&here, part, DIR_FLAGS, Mode::empty())?;
                    // The umask may have removed rights.
                    rustix::fs::fchmod(&made, mode)?;
                    rustix::fs::fsync(&here)?;
                    here = made;
                }
                Err(Errno::EXIST) => here = self.enter(&here, &path)?,
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// The target of a link; none if it does not exist.
    pub(crate) fn link(&self, at: &RelPath) -> io::Result<Option<String>> {
        let Some((parent, name)) = self.parent(at)? else {
            return Ok(None);
        };
        match rustix::fs::readlinkat(&parent, name, Vec::new()) {
            Ok(target) => Ok(Some(target.to_string_lossy().into_owned())),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Sets a link atomically. It replaces a link or a file, never a directory.
    pub(crate) fn point(&self, at: &RelPath, target: &str) -> io::Result<()> {
        let (parent, name) = self.parent(at)?.ok_or(io::ErrorKind::NotFound)?;
        let temporary = format!(".{name}.new");
        match rustix::fs::unlinkat(&parent, &temporary, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno.into()),
        }
        rustix::fs::symlinkat(target, &parent, &temporary)?;
        rustix::fs::renameat(&parent, &temporary, &parent, name)?;
        Ok(rustix::fs::fsync(&parent)?)
    }

    /// Opens a regular file for reading; none if it does not exist.
    pub(crate) fn file(&self, at: &RelPath) -> io::Result<Option<File>> {
        let Some((parent, name)) = self.parent(at)? else {
            return Ok(None);
        };
        open_regular(&parent, name.as_ref())
    }

    fn walk(&self, to: impl AsRef<Path>) -> io::Result<OwnedFd> {
        let (mut here, mut path) = (self.fd.try_clone()?, PathBuf::new());
        for part in to.as_ref() {
            path.push(part);
            here = self.enter(&here, &path)?;
        }
        Ok(here)
    }

    /// Opens the directory at `path`, given the one above it.
    fn enter(&self, above: &OwnedFd, path: &Path) -> io::Result<OwnedFd> {
        let name = path.file_name().unwrap_or_default();
        match rustix::fs::openat(above, name, DIR_FLAGS, Mode::empty()) {
            Err(Errno::NOTDIR | Errno::LOOP) if rustix::fs::readlinkat(above, name, Vec::new()).is_ok() => {
                if !links::is_movable(path) {
                    return Err(links::misplaced(&self.path.join(path)));
                }
                self.walk_without_links(&links::resolve(&self.path, path)?)
            }
            opened => Ok(opened?),
        }
    }

    fn walk_without_links(&self, to: &Path) -> io::Result<OwnedFd> {
        let mut here = self.fd.try_clone()?;
        for part in to {
            here = rustix::fs::openat(&here, part, DIR_FLAGS, Mode::empty())?;
        }
        Ok(here)
    }

    /// The parent directory and the last part of a path; none if the parent does not exist.
    fn parent<'a>(&self, at: &'a RelPath) -> io::Result<Option<(OwnedFd, &'a str)>> {
        let (above, name) = at.as_str().rsplit_once('/').unwrap_or(("", at.as_str()));
        match self.walk(above) {
            Ok(fd) => Ok(Some((fd, name))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn open_regular(parent: &OwnedFd, name: &OsStr) -> io::Result<Option<File>> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NONBLOCK;
    let file = match rustix::fs::openat(parent, name, flags, Mode::empty()) {
        Ok(fd) => File::from(fd),
        Err(Errno::NOENT) => return Ok(None),
        Err(errno) => return Err(errno.into()),
    };
    if file.metadata()?.is_file() { Ok(Some(file)) } else { Err(io::Error::other("not a regular file")) }
}

fn read_all(file: File, most: u64) -> io::Result<Vec<u8>> {
    // Most files then need one read, and one that finds the end.
    let mut bytes = Vec::with_capacity(1_024);
    file.take(most.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Err(io::Error::other(format!("larger than {most} bytes")));
    }
    Ok(bytes)
}

fn create_new(parent: &OwnedFd, name: &str, mode: u32) -> io::Result<OwnedFd> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(mode);
    let fd = rustix::fs::openat(parent, name, flags, mode)?;
    // The umask may have removed rights.
    rustix::fs::fchmod(&fd, mode)?;
    Ok(fd)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn files_are_written_whole_and_read_back() {
        let temp = tempfile::tempdir().unwrap();
        let dir = Dir::create(&temp.path().join("d")).unwrap();
        let path: RelPath = "a/b/file".parse().unwrap();
        assert_eq!(dir.read(&path, 10).unwrap(), None);
        assert!(dir.write(&path, b"x", 0o600).is_err());
        dir.make_dirs(&"a/b".parse().unwrap()).unwrap();
        dir.write(&path, b"one", 0o600).unwrap();
        dir.write(&path, b"two", 0o640).unwrap();
        assert_eq!(dir.read(&path, 3).unwrap().unwrap(), b"two");
        assert!(dir.read(&path, 2).is_err());
        assert_eq!(dir.mode(&path).unwrap(), Some(0o640));
        dir.remove(&path).unwrap();
        dir.remove(&path).unwrap();
        dir.remove_tree(&"a".parse().unwrap()).unwrap();
        assert_eq!(dir.names().unwrap(), []);
    }

    #[test]
    fn links_are_not_followed() {
        let temp = tempfile::tempdir().unwrap();
        let outside = temp.path().join("outside");
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(outside.join("file"), "secret").unwrap();
        let dir = Dir::create(&temp.path().join("d")).unwrap();
        std::os::unix::fs::symlink(&outside, dir.path().join("link")).unwrap();
        std::os::unix::fs::symlink(outside.join("file"), dir.path().join("file")).unwrap();
        assert!(dir.read(&"link/file".parse().unwrap(), 100).is_err());
        assert!(dir.read(&"file".parse().unwrap(), 100).is_err());
        assert!(dir.write(&"link/new".parse().unwrap(), b"x", 0o600).is_err());
        assert!(dir.append(&"file".parse().unwrap()).is_err());
        assert!(dir.make_dirs(&"link/sub".parse().unwrap()).is_err());
        // A write replaces the link and leaves what it pointed to.
        dir.write(&"file".parse().unwrap(), b"new", 0o600).unwrap();
        assert_eq!(std::fs::read(outside.join("file")).unwrap(), b"secret");
    }
}
