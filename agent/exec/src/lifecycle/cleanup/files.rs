//! Reads files and directories of the host.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::service::progress::StepError;

pub(super) fn disk(path: &Path) -> impl FnOnce(io::Error) -> StepError {
    let path = path.display().to_string();
    move |error| StepError::disk(path, &error)
}

/// Reads a file of at most `most` bytes.
pub(super) fn read(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Err(io::Error::other(format!("larger than {most} bytes")));
    }
    Ok(bytes)
}

/// Paths in a directory, sorted; none if it does not exist.
pub(super) fn entries(dir: &Path) -> Result<Vec<PathBuf>, StepError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        Err(error) => return Err(disk(dir)(error)),
    };
    let mut all: Vec<_> =
        entries.map(|entry| entry.map(|e| e.path())).collect::<Result<_, _>>().map_err(disk(dir))?;
    all.sort();
    Ok(all)
}
