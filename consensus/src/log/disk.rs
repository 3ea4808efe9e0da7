//! The interface to files and directories for everything that consensus stores. Tests implement it with faults, lost
//! writes and lost file names.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use crate::limits::SEGMENT_BYTES;

/// A file. Positions are explicit, so readers and the writer share it.
pub(crate) trait LogFile: Send + Sync {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize>;
    /// Returns when everything written is on stable storage. Never call it again after a failure: the kernel forgets what
    /// it could not write, and would report success.
    fn sync(&self) -> io::Result<()>;
    /// Makes the next reads come from the disk. The page cache may hold data that an earlier process failed to write.
    fn forget_cache(&self) -> io::Result<()>;
    fn size(&self) -> io::Result<u64>;
}

/// A directory.
pub(crate) trait Disk: Send + Sync {
    fn list(&self) -> io::Result<Vec<String>>;
    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>>;
    /// Makes an empty file, or empties the one of that name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn LogFile>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Returns when created, renamed and removed names are on stable storage.
    fn sync_names(&self) -> io::Result<()>;
    /// Frees at least this many reserved bytes. `false` if fewer are reserved.
    fn make_room(&self, bytes: u64) -> io::Result<bool>;
    /// The size of new segment files.
    fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES
    }
    /// How long the next batch takes on a simulated disk: a task writes to it, in the runtime's time. A
    /// real one takes its time in a thread.
    #[cfg(test)]
    fn simulated_latency(&self) -> Option<std::time::Duration> {
        None
    }
}

/// Writes a file of `parts`, then zeros up to `size` bytes. It exists durably and completely, or not at all. On a full
/// disk it uses reserved space.
pub(crate) fn install(
    disk: &dyn Disk,
    name: &str,
    parts: &[&[u8]],
    size: u64,
) -> io::Result<Arc<dyn LogFile>> {
    let temp = format!("{name}{TEMP}");
    let length = parts.iter().map(|part| part.len() as u64).sum::<u64>().max(size);
    let file = match fill(disk, &temp, parts, size) {
        Err(e) if is_full(&e) && disk.make_room(length)? => fill(disk, &temp, parts, size)?,
        filled => filled?,
    };
    disk.rename(&temp, name)?;
    disk.sync_names()?;
    Ok(file)
}

fn fill(disk: &dyn Disk, name: &str, parts: &[&[u8]], size: u64) -> io::Result<Arc<dyn LogFile>> {
    let file = disk.create(name)?;
    let mut at = 0;
    for part in parts {
        write_all_at(&*file, part, at)?;
        at += part.len() as u64;
    }
    // Zeros are written, not only reserved: overwriting them later needs no new metadata, which makes each
    // fdatasync cheaper, and no space, so that a full disk stops no append.
    let zeros = vec![0u8; size.saturating_sub(at).min(256 * 1024) as usize];
    while at < size {
        let n = (size - at).min(zeros.len() as u64);
        write_all_at(&*file, &zeros[..n as usize], at)?;
        at += n;
    }
    file.sync()?;
    Ok(file)
}

/// Whether an error says that the disk is full, not that it is broken.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Writes all of `buf`. Short writes go on, an interrupted one is repeated; no other error is.
pub(crate) fn write_all_at(file: &dyn LogFile, mut buf: &[u8], mut offset: u64) -> io::Result<()> {
    while !buf.is_empty() {
        match file.write_at(buf, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                buf = &buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Fills `buf` from `offset`.
pub(crate) fn read_exact_at(file: &dyn LogFile, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !buf.is_empty() {
        match file.read_at(buf, offset) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                buf = &mut buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Makes renames and removals in `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Writes a file so that it exists durably and completely or not at all.
pub(crate) fn install_file(
    dir: &Path,
    name: &str,
    write: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<File> {
    #[cfg(test)]
    crate::simulation::seam::powered(dir)?;
    let temp = dir.join(format!("{name}{TEMP}"));
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&temp)?;
    write(&file)?;
    file.sync_all()?;
    fs::rename(&temp, dir.join(name))?;
    sync_dir(dir)?;
    Ok(file)
}

/// The end of the name of a file that is not complete yet.
pub(crate) const TEMP: &str = ".tmp";

impl LogFile for File {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(self, buf, offset)
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(self, buf, offset)
    }
    fn sync(&self) -> io::Result<()> {
        super::sync_time::timed(|| self.sync_data())
    }
    fn forget_cache(&self) -> io::Result<()> {
        // Only clean pages are dropped: what a killed process left behind is written first.
        self.sync_data()?;
        rustix::fs::fadvise(self, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(())
    }
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
}
