//! This computer's copy of a fleet's log. Commands read only the entries in force; the others are kept for a relay that
//! has lost them. The files are listed in [`super::fleets`].

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use qb_model::fleet::checkpoint::Voucher;
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::{FleetLog, Retention};
use qb_model::{Digest, PublicKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::config::Paths;
use super::files;
use super::fleet_archive::{self, ARCHIVE};
use super::fleets::{self, CONFIG, CURRENT, FleetConfig, LOG_BYTES};
use crate::error::Error;
use crate::text::now;

const LOG: &str = "log.jsonl";
const CHECKPOINTS: &str = "checkpoints.json";
/// The checksum of the [`LOG`] that this computer has verified.
const VERIFIED: &str = "log.sha256";
/// The longest file of checkpoints, in bytes.
const CHECKPOINTS_BYTES: u64 = 256 * 1024;

/// What this computer has to do with checkpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoints {
    /// Who signed the one from which the copy began. None if this computer has verified every entry.
    pub(crate) basis: Option<Voucher>,
    /// The key that signed one last, and for which head.
    pub(crate) signed: Option<(PublicKey, u64)>,
}

/// The entries as a file has them: one envelope per line.
pub fn to_lines(entries: &[Arc<SignedEntry>]) -> Vec<u8> {
    Vec::from_iter(entries.iter().map(|entry| entry.to_bytes())).join(&b'\n')
}

/// It covers the release, since a later one may verify more.
fn checksum(lines: &[u8]) -> Vec<u8> {
    Digest(Sha256::new().chain_update(env!("CARGO_PKG_VERSION")).chain_update(lines).finalize().into())
        .to_string()
        .into_bytes()
}

/// Appends entries to a log, and compacts it. Those that it drops are added to `archived`.
///
/// # Errors
/// An entry does not follow.
pub fn extend(
    log: &mut FleetLog,
    entries: impl IntoIterator<Item = impl AsRef<[u8]>>,
    archived: &mut Vec<Arc<SignedEntry>>,
) -> Result<(), FleetError> {
    for entry in entries {
        archived.extend(log.append_and_compact(entry.as_ref(), Retention::USUAL)?);
    }
    Ok(())
}

/// The unverified entries that were archived from the copy at `path`. A file of another name is an export, and has none.
///
/// # Errors
/// The archive cannot be read.
pub fn archived_beside(path: &Path) -> Result<Vec<SignedEntry>, Error> {
    let mut archived = Vec::new();
    if path.ends_with(LOG) {
        fleet_archive::read_each(&path.with_file_name(ARCHIVE), |_, signed| archived.push(signed))?;
    }
    Ok(archived)
}

/// The text of a log. A regular file may have any size, since a whole log grows with the fleet's age.
///
/// # Errors
/// It cannot be read, or is not text.
pub fn read_text(path: &Path) -> Result<String, Error> {
    files::read_text(path, if path.is_file() { u64::MAX } else { LOG_BYTES })
}

impl FleetConfig {
    fn damaged(&self, path: &Path, why: impl std::fmt::Display) -> Error {
        self.with_remedy(Error::failed(format!("The file {} is damaged: {why}.", path.display())))
    }

    fn with_remedy(&self, error: Error) -> Error {
        let (name, id, url) = (&self.name, &self.id, &self.relay);
        error.remedy(format!("qb fleet forget {name}\nqb fleet use {id} --relay {url}"))
    }

    /// Reads the entries in force, and verifies them unless [`Self::save_log`] wrote exactly these. A whole log, as release 0.3 stored it, is compacted on the way.
    ///
    /// # Errors
    /// The copy is missing or damaged. Without it, a relay could roll the log back unnoticed.
    pub fn load_log(&self, paths: &Paths) -> Result<FleetLog, Error> {
        let path = self.folder(paths).join(LOG);
        let text = read_text(&path).map_err(|error| self.with_remedy(error))?;
        let last = text.lines().next_back().and_then(|line| SignedEntry::parse(line.as_bytes()).ok());
        let is_whole =
            last.is_some_and(|last| last.entry().seq.checked_add(1) == Some(text.lines().count() as u64));
        if !is_whole {
            let verified = files::read(&self.folder(paths).join(VERIFIED), 128);
            let is_verified = verified.is_ok_and(|stored| stored == checksum(text.as_bytes()));
            let read = if is_verified { FleetLog::retrace } else { FleetLog::resume };
            return read(self.id, text.lines()).map_err(|why| self.damaged(&path, why));
        }
        let (mut lines, mut archived) = (text.lines(), Vec::new());
        let mut log = FleetLog::replay(self.id, lines.next()).map_err(|why| self.damaged(&path, why))?;
        extend(&mut log, lines, &mut archived).map_err(|why| self.damaged(&path, why))?;
        if !archived.is_empty() {
            self.archive(paths, &archived)?;
            self.save_log(paths, &log)?;
        }
        Ok(log)
    }

    /// Replaces this computer's copy of the entries in force. Of a log with history, only the new entries are added.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save_log(&self, paths: &Paths, log: &FleetLog) -> Result<(), Error> {
        let path = self.folder(paths).join(LOG);
        if !log.has_history() {
            let lines = to_lines(log.entries());
            files::write(&path, &lines, 0o600, false)?;
            return files::write(&self.folder(paths).join(VERIFIED), &checksum(&lines), 0o600, false);
        }
        let (mut stored, mut archived) = (self.load_log(paths)?, Vec::new());
        let new = (stored.head().seq + 1..).map_while(|seq| log.get(seq)).map(SignedEntry::to_bytes);
        extend(&mut stored, new, &mut archived).map_err(|why| self.damaged(&path, why))?;
        self.archive(paths, &archived)?;
        self.save_log(paths, &stored)
    }

    /// Adds entries to this computer's archive. Call it before the log is saved without them.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn archive(&self, paths: &Paths, entries: &[Arc<SignedEntry>]) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        let path = self.folder(paths).join(ARCHIVE);
        if !path.exists() {
            // It fails if another command was faster. Any other cause shows below.
            let _ = files::write(&path, b"", 0o600, true);
        }
        // The line break comes first, so that it ends a line that a crash has cut short.
        let lines = [&b"\n"[..], &to_lines(entries)].concat();
        let appended = OpenOptions::new().append(true).open(&path).and_then(|mut file| {
            file.write_all(&lines)?;
            file.sync_all()
        });
        appended.map_err(|e| Error::file("write", &path, &e))
    }

    /// The log with the archived entries that this computer has, as far back as none is missing.
    ///
    /// # Errors
    /// The archive cannot be read, or see [`FleetLog::with_history`].
    pub fn with_archive(&self, paths: &Paths, log: &FleetLog) -> Result<FleetLog, Error> {
        let path = self.folder(paths).join(LOG);
        log.with_history(&archived_beside(&path)?).map_err(|why| self.damaged(&path, why))
    }

    /// Replaces the copy by a log that was verified from its first entry on, so that it no longer rests on a checkpoint.
    /// Returns the entries in force.
    pub(crate) fn replace_log(&self, paths: &Paths, whole: &FleetLog) -> Result<FleetLog, Error> {
        files::write(&self.folder(paths).join(LOG), &to_lines(whole.entries()), 0o600, false)?;
        files::remove(&self.folder(paths).join(ARCHIVE))?;
        self.save_checkpoints(paths, &Checkpoints::default())?;
        self.load_log(paths)
    }

    /// Whether the holder of `key` may rely on this computer's copy, whose people are those of `log`. They may not if it began
    /// at the checkpoint of somebody with fewer rights.
    ///
    /// # Errors
    /// The file that says so is damaged.
    pub fn is_vouched_for(&self, paths: &Paths, log: &FleetLog, key: &PublicKey) -> Result<bool, Error> {
        Ok(self.load_checkpoints(paths)?.basis.is_none_or(|basis| basis.suits(log.people(), key, now())))
    }

    pub(crate) fn load_checkpoints(&self, paths: &Paths) -> Result<Checkpoints, Error> {
        let path = self.folder(paths).join(CHECKPOINTS);
        if !path.exists() {
            return Ok(Checkpoints::default());
        }
        serde_json::from_slice(&files::read(&path, CHECKPOINTS_BYTES)?)
            .map_err(|why| self.damaged(&path, why))
    }

    pub(crate) fn save_checkpoints(&self, paths: &Paths, checkpoints: &Checkpoints) -> Result<(), Error> {
        let path = self.folder(paths).join(CHECKPOINTS);
        if *checkpoints == Checkpoints::default() {
            return files::remove(&path);
        }
        files::write(&path, &serde_json::to_vec(checkpoints).map_err(Error::json)?, 0o600, false)
    }

    /// Removes the fleet from this computer, and returns the new path of its log, if there was one. Log and parts stay,
    /// because they may be the only copy after a restore of the relay.
    ///
    /// # Errors
    /// A file cannot be renamed or deleted.
    pub fn forget(&self, paths: &Paths) -> Result<Option<PathBuf>, Error> {
        let folder = self.folder(paths);
        let log = folder.join(LOG);
        let mut candidates = (1..=u32::MAX).map(|number| folder.join(format!("forgotten-{number}.jsonl")));
        let copy = candidates.find(|path| !path.exists()).filter(|_| log.exists());
        if let Some(copy) = &copy {
            let has_archive = folder.join(ARCHIVE).exists();
            let whole =
                has_archive.then(|| self.with_archive(paths, &self.load_log(paths).ok()?).ok()).flatten();
            std::fs::rename(&log, copy).map_err(|e| Error::file("rename", &log, &e))?;
            // The archive of a damaged log stays where it is.
            if let Some(whole) = whole {
                files::write(copy, &to_lines(whole.entries()), 0o600, false)?;
                files::remove(&folder.join(ARCHIVE))?;
            }
        }
        files::remove(&folder.join(CHECKPOINTS))?;
        files::remove(&folder.join(VERIFIED))?;
        for cache in [folder.join("sites"), self.downloads(paths)].iter().filter(|cache| cache.exists()) {
            std::fs::remove_dir_all(cache).map_err(|e| Error::file("delete", cache, &e))?;
        }
        if fleets::current(paths).as_ref() == Some(&self.name) {
            files::remove(&paths.fleets().join(CURRENT))?;
        }
        files::remove(&folder.join(CONFIG))?;
        Ok(copy)
    }
}
