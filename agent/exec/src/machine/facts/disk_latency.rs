//! How long disks take until written data is safe (fsync).

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use qb_model::preflight::survey::Sync;

/// The directory of a cluster's store.
const ETCD: &str = "var/lib/etcd";
/// Writes on one disk, and how long all of them may take.
const TRIES: u16 = 24;
const LIMIT: Duration = Duration::from_millis(250);
/// Bytes of a write: about the size of an entry in the store's log.
const WRITE: [u8; 2_300] = [7; 2_300];

/// Measures the disks of the cluster's store and of the executor's own directory, which is beside qb's log. If both are
/// on one disk, it is measured once.
pub(super) fn measure(root: &Path, own: &Path) -> Vec<Sync> {
    let mut measured = Vec::new();
    let mut all = Vec::new();
    for wanted in [root.join(ETCD), own.to_owned()] {
        // The store's directory may not exist yet: then its parent is on the same disk.
        let folder = wanted.ancestors().find(|folder| folder.is_dir()).map(Path::to_owned);
        let Some((folder, disk)) = folder.and_then(|f| Some((f.clone(), fs::metadata(f).ok()?.dev()))) else {
            continue;
        };
        if measured.contains(&disk) {
            continue;
        }
        measured.push(disk);
        all.extend(measure_in(&folder, &wanted));
    }
    all
}

fn measure_in(folder: &Path, wanted: &Path) -> Option<Sync> {
    let file = folder.join(format!(".qb-preflight-{}", std::process::id()));
    let mut took = write(&file).ok()?;
    took.sort_unstable();
    let us = |time: &Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    Some(Sync {
        path: PathBuf::from("/").join(wanted).display().to_string(),
        median_us: took.get(took.len() / 2).map(us)?,
        worst_us: took.last().map(us)?,
        tries: took.len() as u16,
    })
}

fn write(path: &Path) -> io::Result<Vec<Duration>> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    // The open file works without a name, and nothing is left if this process is killed.
    fs::remove_file(path)?;
    // Like etcd, allocate the space first: then only the data has to be synced.
    file.write_all(&vec![0; WRITE.len() * usize::from(TRIES)])?;
    file.sync_all()?;
    io::Seek::rewind(&mut file)?;
    let (start, mut took) = (Instant::now(), Vec::new());
    while took.len() < usize::from(TRIES) && (took.is_empty() || start.elapsed() < LIMIT) {
        let one = Instant::now();
        file.write_all(&WRITE)?;
        file.sync_data()?;
        took.push(one.elapsed());
    }
    Ok(took)
}
