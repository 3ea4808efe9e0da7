//! A directory of the machine as a [`Disk`], which takes reserved space when it is full.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::disk::{Disk, LogFile, TEMP, sync_dir};
use super::reserve::Reserve;

/// Opens the directory `dir`, creating it if needed. When the disk is full, `reserve` provides space.
pub(crate) fn open_disk(dir: PathBuf, reserve: Option<Arc<Reserve>>) -> io::Result<Arc<dyn Disk>> {
    let real = RealDisk { reserve, ..RealDisk::new(dir)? };
    #[cfg(test)]
    if let Some(simulated) = crate::simulation::seam::disk(&real.dir) {
        return Ok(simulated);
    }
    Ok(Arc::new(real))
}

/// A real directory.
pub(crate) struct RealDisk {
    dir: PathBuf,
    reserve: Option<Arc<Reserve>>,
}

impl RealDisk {
    /// Uses `dir`, making it if it does not exist. Unfinished files are removed.
    pub(crate) fn new(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            if path.to_string_lossy().ends_with(TEMP) {
                fs::remove_file(path)?;
            }
        }
        Ok(Self { dir, reserve: None })
    }
}

impl Disk for RealDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        Ok(Arc::new(OpenOptions::new().read(true).write(true).open(self.dir.join(name))?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn LogFile>> {
        let path = self.dir.join(name);
        Ok(Arc::new(OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.dir.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        sync_dir(&self.dir)
    }

    fn make_room(&self, bytes: u64) -> io::Result<bool> {
        self.reserve.as_ref().map_or(Ok(false), |reserve| reserve.release_bytes(bytes))
    }
}
