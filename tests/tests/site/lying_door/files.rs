//! Saves and restores what `qb` remembers, so that all runs of a row begin in the same state.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// The folder in which `qb` caches what it has verified.
pub(super) const KNOWN: &str = "known";

/// The folder in which it caches the reports of a fleet.
pub(super) const CACHE: &str = "cache";

/// Files with their content.
pub(super) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Reads the files that a run of `qb` may change.
pub(super) fn save(dir: &Path) -> Result<Files> {
    let mut paths = vec![dir.join("config.toml")];
    let mut folders = Vec::from([KNOWN, CACHE, "intents", "out", "fleets"].map(|name| dir.join(name)));
    while let Some(folder) = folders.pop() {
        fs::create_dir_all(&folder)?;
        for entry in fs::read_dir(folder)? {
            match entry?.path() {
                // Downloads and charts stay.
                path if path.is_dir() => folders.extend((!path.starts_with(dir.join(CACHE))).then_some(path)),
                path => paths.push(path),
            }
        }
    }
    paths.into_iter().map(|path| Ok((path.clone(), fs::read(path)?))).collect()
}

/// Restores the saved files and removes all others. Returns those that were new or changed.
pub(super) fn restore(dir: &Path, saved: &Files) -> Result<Files> {
    let mut changed = save(dir)?;
    changed.retain(|path, bytes| saved.get(path) != Some(bytes));
    changed.keys().try_for_each(fs::remove_file)?;
    for (path, bytes) in saved.iter().filter(|(path, _)| !path.exists()) {
        fs::File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(bytes)?;
    }
    Ok(changed)
}
