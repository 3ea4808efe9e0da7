//! The site's epoch that this node is in, and the recovery that it has agreed to, both stored in the file
//! `epoch`. A site enters the next epoch when owners recover it after the loss of most voters, or restore a
//! backup.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use qb_model::charter::{Charter, CharterError};
use qb_model::state::SiteState;
use qb_model::trust::{TrustEntry, TrustState, replay_log};
use qb_model::{Digest, Millis};
use serde::{Deserialize, Serialize};

use super::files::{self, FileError};

/// The file's name in the state directory.
pub const FILE: &str = "epoch";
/// Largest size of the file in bytes: a trust log of the largest allowed size, and some room.
const MAX_BYTES: u64 = 16 * 1024 * 1024;
/// The directory in which consensus stores the first epoch. For later epochs, the number is appended.
const FOLDER: &str = "raft";

/// Identifies an epoch. Two recoveries may begin epochs with the same number, so the intent is part of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochId {
    /// Number of the epoch, from 0.
    pub number: u64,
    /// Digest of the intent that began the epoch; `None` for the site's first epoch.
    pub began: Option<Digest>,
}

impl EpochId {
    /// The epoch that a trust log belongs to.
    pub fn of(trust: &TrustState) -> Self {
        Self { number: trust.epoch(), began: trust.root().map(|root| root.digest) }
    }
}

/// A recovery that this node has agreed to. From then on the node does not vote in earlier epochs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedRecovery {
    /// Number of the epoch that the recovery begins.
    pub epoch: u64,
    /// Digest of the recovery's intent.
    pub digest: Digest,
    /// Envelope of the recovery's intent.
    pub envelope: Vec<u8>,
    /// When this node agreed, by its clock. The intent is judged as of this time, however late the recovery
    /// completes.
    pub at: Millis,
}

#[derive(Clone, Serialize, Deserialize)]
struct EpochFile {
    /// Version of the format: 1.
    v: u8,
    /// The trust log up to the intent that began the epoch; empty in the first epoch.
    log: Vec<TrustEntry>,
    accepted: Option<AcceptedRecovery>,
}

struct Inner {
    file: EpochFile,
    trust: TrustState,
    /// The member that is in a different epoch with the same number, which happens if two owners recovered
    /// the site at the same time.
    conflict: Option<String>,
}

/// What this node knows of the site's epochs.
pub struct Epochs {
    state: PathBuf,
    charter: Vec<u8>,
    inner: Mutex<Inner>,
    halted: AtomicBool,
}

/// Why this node does not agree to a recovery.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The node has already agreed to another recovery for the same or a later epoch.
    #[error(
        "this node has already agreed to another recovery, for epoch {0}: run `qb site recover` again, which signs one for a later epoch"
    )]
    Taken(u64),
    /// The agreement cannot be written to disk.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The directory in which consensus stores an epoch.
fn folder(state: &Path, epoch: u64) -> PathBuf {
    state.join(if epoch == 0 { FOLDER.to_owned() } else { format!("{FOLDER}-{epoch}") })
}

/// All directories of consensus, of any epoch, and the `.seat-taken` files that it writes next to them.
pub fn folders(state: &Path) -> Vec<PathBuf> {
    let names = files::names(state).ok().flatten().unwrap_or_default();
    let ours = |name: &str| {
        let rest = name.strip_prefix(FOLDER).map(|rest| rest.trim_end_matches(".seat-taken"));
        rest.is_some_and(|rest| {
            rest.is_empty() || rest.strip_prefix('-').is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()))
        })
    };
    names.iter().filter(|name| ours(name)).map(|name| state.join(name)).collect()
}

impl Epochs {
    /// Reads the file and verifies it, starting from the charter. If there is no file, the site is in its
    /// first epoch.
    ///
    /// # Errors
    /// The file is damaged. The agent must not start then: it could vote in an epoch that the site has left.
    pub fn open(state: &Path, charter: &[u8]) -> anyhow::Result<Self> {
        let parsed = Charter::verify(charter)?;
        let path = state.join(FILE);
        let file = match files::read_bounded(&path, MAX_BYTES)? {
            None => EpochFile { v: 1, log: Vec::new(), accepted: None },
            Some(bytes) => {
                let read: Option<EpochFile> = postcard::from_bytes(&bytes).ok();
                read.filter(|file| file.v == 1).ok_or_else(|| {
                    anyhow::anyhow!(
                        "{} is damaged, so this node does not know the site's epoch: revoke the node, run `qb-agent identity reset`, then authorize it as a new node",
                        path.display()
                    )
                })?
            }
        };
        let trust = replay_log(&parsed, &file.log)?;
        Ok(Self {
            state: state.to_owned(),
            charter: charter.to_vec(),
            inner: Mutex::new(Inner { file, trust, conflict: None }),
            halted: AtomicBool::new(false),
        })
    }

    /// The trust state with which this epoch began.
    pub fn trust(&self) -> TrustState {
        self.inner.lock().trust.clone()
    }

    /// The node that began the current epoch, if a recovery or restore did.
    pub fn founder(&self) -> Option<qb_model::NodeId> {
        self.inner.lock().trust.root().map(|root| root.node)
    }

    /// Identifies the epoch that this node is in.
    pub fn current(&self) -> EpochId {
        EpochId::of(&self.inner.lock().trust)
    }

    /// The trust log up to the intent that began this epoch.
    pub fn log(&self) -> Vec<TrustEntry> {
        self.inner.lock().file.log.clone()
    }

    /// The highest epoch number that this node knows of, including that of a recovery that it has agreed to.
    pub fn highest(&self) -> u64 {
        let inner = self.inner.lock();
        inner.file.accepted.as_ref().map_or(0, |a| a.epoch).max(inner.trust.epoch())
    }

    /// Identifies site and epoch for consensus.
    pub fn tag(&self) -> [u8; 32] {
        self.inner.lock().trust.epoch_tag()
    }

    /// The directory in which consensus stores the current epoch.
    pub fn dir(&self) -> PathBuf {
        folder(&self.state, self.inner.lock().trust.epoch())
    }

    /// The directory in which consensus stores the epoch with this number.
    pub fn dir_of(&self, epoch: u64) -> PathBuf {
        folder(&self.state, epoch)
    }

    /// The state with which this epoch begins on a node that has not received anything else of it yet.
    ///
    /// # Errors
    /// The charter is not valid, which [`Self::open`] has ruled out.
    pub fn beginning(&self) -> Result<SiteState, CharterError> {
        SiteState::knowing(&self.charter, self.trust())
    }

    /// The recovery that this node has agreed to, until the node enters its epoch.
    pub fn accepted(&self) -> Option<AcceptedRecovery> {
        let inner = self.inner.lock();
        inner.file.accepted.clone().filter(|a| a.epoch > inner.trust.epoch())
    }

    /// Agrees to a recovery. A node agrees to only one recovery for an epoch, and never takes that back by
    /// itself.
    ///
    /// # Errors
    /// The node has already agreed to another one, or the file cannot be written.
    pub fn accept(&self, new: AcceptedRecovery) -> Result<(), AcceptError> {
        let mut inner = self.inner.lock();
        if let Some(earlier) = &inner.file.accepted
            && earlier.digest != new.digest
            && earlier.epoch >= new.epoch
        {
            return Err(AcceptError::Taken(earlier.epoch));
        }
        if inner.file.accepted.as_ref().is_some_and(|earlier| earlier.digest == new.digest) {
            return Ok(());
        }
        let file = EpochFile { accepted: Some(new), ..inner.file.clone() };
        self.write(&file)?;
        inner.file = file;
        Ok(())
    }

    /// Withdraws the agreement to a recovery that was cancelled. Returns false if this node had agreed to
    /// another one or to none. Only the member that leads the recovery may request this, because only it
    /// knows that the epoch did not begin.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn forget(&self, digest: &Digest) -> Result<bool, FileError> {
        let mut inner = self.inner.lock();
        if inner.file.accepted.as_ref().is_none_or(|earlier| earlier.digest != *digest) {
            return Ok(false);
        }
        let file = EpochFile { accepted: None, ..inner.file.clone() };
        self.write(&file)?;
        inner.file = file;
        Ok(true)
    }

    /// Moves this node to another epoch. Consensus's directory for that epoch must be complete.
    ///
    /// # Errors
    /// The file cannot be written. The node then stays in its current epoch.
    pub fn begin(&self, trust: TrustState) -> Result<(), FileError> {
        let mut inner = self.inner.lock();
        let file = EpochFile { v: 1, log: trust.log().to_vec(), accepted: None };
        self.write(&file)?;
        *inner = Inner { file, trust, conflict: None };
        self.halted.store(false, Ordering::Relaxed);
        Ok(())
    }

    fn write(&self, file: &EpochFile) -> Result<(), FileError> {
        let bytes = postcard::to_vec(file).unwrap_or_default();
        files::write_atomic(&self.state.join(FILE), &bytes, 0o600)
    }

    /// Whether consensus is stopped on this node because the next epoch is about to begin.
    pub fn halted(&self) -> bool {
        self.halted.load(Ordering::Relaxed)
    }

    /// Records whether consensus is stopped for that reason.
    pub fn set_halted(&self, halted: bool) {
        self.halted.store(halted, Ordering::Relaxed);
    }

    /// Records that a member is in a different epoch with the same number. Returns true if this was not known
    /// yet.
    pub fn record_conflict(&self, who: String) -> bool {
        self.inner.lock().conflict.replace(who.clone()).as_ref() != Some(&who)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use qb_model::action::{KeyClass, NewKey};
    use qb_model::charter::{CharterBody, Founder};
    use qb_model::dsse::{SecretKey, Signer as _};

    fn charter() -> Vec<u8> {
        let key = SecretKey::from_bytes(&[1; 32]);
        let keys = vec![NewKey { key: key.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let body = CharterBody {
            v: 1,
            name: "lyon".parse().unwrap(),
            nonce: qb_model::Nonce16([3; 16]),
            founders: vec![Founder { admin: "mira".parse().unwrap(), name: "Mira".into(), keys }],
            recovery: None,
            relays: Vec::new(),
            issued_ms: Millis(1),
        };
        body.sign(&[&key]).to_bytes()
    }

    #[test]
    fn the_first_recovery_of_an_epoch_counts() {
        let dir = std::env::temp_dir().join(format!("qb-epoch-{}", std::process::id()));
        files::make_dir(&dir).unwrap();
        let epochs = Epochs::open(&dir, &charter()).unwrap();
        assert_eq!((epochs.current(), epochs.dir()), (EpochId::default(), dir.join("raft")));
        let accepted = |epoch, digest| AcceptedRecovery {
            epoch,
            digest: Digest([digest; 32]),
            envelope: vec![digest],
            at: Millis(5),
        };
        epochs.accept(accepted(1, 1)).unwrap();
        epochs.accept(accepted(1, 1)).unwrap();
        assert!(matches!(epochs.accept(accepted(1, 2)), Err(AcceptError::Taken(1))));
        let again = Epochs::open(&dir, &charter()).unwrap();
        assert_eq!(again.accepted(), Some(accepted(1, 1)), "the agreement is on disk");
        assert!(matches!(again.accept(accepted(1, 2)), Err(AcceptError::Taken(1))));
        again.accept(accepted(2, 2)).unwrap();
        assert_eq!(again.highest(), 2);
        std::fs::write(dir.join(FILE), b"odd").unwrap();
        assert!(Epochs::open(&dir, &charter()).is_err(), "a damaged file is not ignored");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn folders_of_all_epochs_are_found_and_nothing_else() {
        let dir = std::env::temp_dir().join(format!("qb-folders-{}", std::process::id()));
        for name in ["raft", "raft-1", "raft-12", "raftery", "raft-x", "blobs"] {
            files::make_dir(&dir.join(name)).unwrap();
        }
        std::fs::write(dir.join("raft-1.seat-taken"), b"").unwrap();
        let mut found: Vec<String> =
            folders(&dir).iter().map(|p| p.file_name().unwrap().to_string_lossy().into_owned()).collect();
        found.sort();
        assert_eq!(found, ["raft", "raft-1", "raft-1.seat-taken", "raft-12"]);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
