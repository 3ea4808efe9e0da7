//! Saves and restores what `qb` remembers, so that all runs of a row begin in the same state.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// The folder in which `qb` caches what it has verified.
pub(super) const KNOWN: &str = "known";

/// Files with their content.
pub(super) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Reads the files that a run of `qb` may change.
pub(super) fn save(dir: &Path) -> Result<Files> {
    let mut paths = vec![dir.join("config.toml")];
    for folder in [KNOWN, "intents", "out"].map(|name| dir.join(name)) {
        fs::create_dir_all(&folder)?;
        for entry in fs::read_dir(folder)? {
            paths.push(entry?.path());
        }
    }
    paths.into_iter().map(|path| Ok((path.clone(), fs::read(path)?))).collect()
}

/// Restores the saved files and removes all others. Returns those that were new or changed.
pub(super) fn restore(dir: &Path, saved: &Files) -> Result<Files> {
    let mut changed = save(dir)?;
    changed.retain(|path, bytes| saved.get(path) != Some(bytes));
    changed.keys().try_for_each(fs::remove_file)?;
    saved.iter().filter(|(path, _)| !path.exists()).try_for_each(|(path, bytes)| fs::write(path, bytes))?;
    Ok(changed)
}
