//! A seat: a Raft id bound to one storage on one node, and the Raft core that runs on it.
//!
//! On disk: `seat` names the id and the storage and is written last; `log-<storage>` is the log. A
//! seat whose log is gone or damaged is lost for good: its id must never be used with an empty log. So the highest id
//! that this node ever took is stored in a file beside the directory, which stays when the directory is deleted.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use qb_model::RaftId;
use qb_model::limits::FOUNDING_NODES;
use qb_model::state::FOUNDER_SEAT;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::assembly::Assembly;
use crate::blocking::blocking;
use crate::context::Context;
use crate::failover::suspicion::{Accepted, Reprieve, Suspicion};
use crate::limits::{KEEP_ENTRIES, MAX_ENTRIES_BYTES, PURGE_SLICE, SNAPSHOT_ENTRIES};
use crate::log::disk::{install_file, sync_dir};
use crate::log::real_disk::open_disk;
use crate::log::{LogError, LogStore};
use crate::network::Network;
use crate::objecting::Objecting;
use crate::state::MachineStore;
use crate::types::{Metrics, Raft};
use crate::wire::{StoreUuid, WireMember, decode, encode};

const MARKER: &str = "seat";
/// Ending of the file beside the directory with the highest seat that was ever taken.
const TAKEN: &str = "seat-taken";

/// Why a seat cannot be taken or opened.
#[derive(Debug, thiserror::Error)]
pub enum SeatError {
    /// The disk failed.
    #[error("cannot {what} the seat: {source}; check the disk")]
    Io {
        /// What was tried.
        what: &'static str,
        /// What the system said.
        source: io::Error,
    },
    /// The marker cannot be read.
    #[error("seat marker is damaged: {0}; the seat is lost, so this node cannot vote with its log")]
    Marker(String),
    /// The seat belongs to another site or epoch.
    #[error("seat belongs to another site or epoch; move {0} aside")]
    OtherSite(PathBuf),
    /// This node took it before, and has lost it.
    #[error("this node had seat {0} before, and its log is gone: it needs a new seat to vote")]
    Used(RaftId),
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The Raft core does not start on what is stored.
    #[error("raft does not start: {0}")]
    Raft(String),
}

impl SeatError {
    fn io(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { what, source }
    }

    /// Whether the seat is lost: the node must give it up and ask for a new one.
    pub fn is_lost(&self) -> bool {
        match self {
            Self::Marker(_) => true,
            Self::Log(error) => error.is_lost(),
            _ => false,
        }
    }
}

/// What the marker says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marker {
    pub(crate) seat: u64,
    pub(crate) store: StoreUuid,
    tag: [u8; 32],
}

impl Marker {
    /// The marker in `dir`, if this node holds a seat.
    pub(crate) fn load(dir: &Path, tag: &[u8; 32]) -> Result<Option<Self>, SeatError> {
        let bytes = match fs::read(dir.join(MARKER)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(SeatError::io("read"))?,
        };
        let marker: Self = decode(&bytes).map_err(|e| SeatError::Marker(e.to_string()))?;
        if marker.tag != *tag {
            return Err(SeatError::OtherSite(dir.to_owned()));
        }
        Ok(Some(marker))
    }

    /// Creates an empty log on a new storage, then the marker. A seat that was taken before is refused, since votes that
    /// were given under its id may be lost.
    pub(crate) fn create(dir: &Path, seat: u64, tag: [u8; 32]) -> Result<Self, SeatError> {
        let marker = Self::prepare(dir, seat, tag)?;
        marker.install(dir)?;
        Ok(marker)
    }

    /// The first half of [`Marker::create`]: the empty log on its new storage.
    pub(crate) fn prepare(dir: &Path, seat: u64, tag: [u8; 32]) -> Result<Self, SeatError> {
        let used = highest_seat(dir, &tag)?.is_some_and(|highest| rank(highest) >= rank(seat));
        #[cfg(mutant)]
        let used = used && !qb_model::mutant::planted("take-a-seat-twice");
        if used {
            return Err(SeatError::Used(RaftId(seat)));
        }
        store_highest_seat(dir, seat, &tag)?;
        let mut store = [0; 16];
        getrandom::fill(&mut store)
            .map_err(|e| SeatError::Io { what: "generate a storage id for", source: io::Error::other(e) })?;
        let marker = Self { seat, store, tag };
        let disk = open_disk(marker.log_dir(dir), None).map_err(SeatError::io("create"))?;
        LogStore::create(&*disk, store)?;
        Ok(marker)
    }

    /// Writes the marker: from then on the seat is this node's.
    pub(crate) fn install(&self, dir: &Path) -> Result<(), SeatError> {
        let bytes = encode(self);
        let written = install_file(dir, MARKER, |mut file| file.write_all(&bytes));
        written.map(drop).map_err(SeatError::io("create"))
    }

    /// Empties a directory that never had a running seat, with the record of its highest seat, which an interrupted attempt
    /// may have written.
    pub(crate) fn reset_directory(dir: &Path) -> Result<(), SeatError> {
        match fs::remove_dir_all(dir) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(SeatError::io("prepare")(e)),
            _ => fs::create_dir_all(dir).map_err(SeatError::io("prepare"))?,
        }
        let (parent, name) = highest_seat_file(dir);
        match fs::remove_file(parent.join(name)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(SeatError::io("prepare")(e)),
            _ => sync_dir(&parent).map_err(SeatError::io("prepare")),
        }
    }

    /// Stores this seat as the highest one, if an older release has not done so.
    pub(crate) fn record_seat(&self, dir: &Path) -> Result<(), SeatError> {
        if highest_seat(dir, &self.tag)?.is_some_and(|highest| rank(highest) >= rank(self.seat)) {
            return Ok(());
        }
        store_highest_seat(dir, self.seat, &self.tag)
    }

    pub(crate) fn log_dir(&self, dir: &Path) -> PathBuf {
        dir.join(format!("log-{}", hex(&self.store)))
    }
}

/// Orders seats by when they were granted. Those of founders come first, although their ids are above every log index.
fn rank(seat: u64) -> (bool, u64) {
    let founders = FOUNDER_SEAT..FOUNDER_SEAT + FOUNDING_NODES as u64;
    (!founders.contains(&seat), seat)
}

/// The folder and the name of the file with the highest seat.
fn highest_seat_file(dir: &Path) -> (PathBuf, String) {
    let name = dir.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    (parent.unwrap_or(Path::new(".")).to_owned(), format!("{name}.{TAKEN}"))
}

/// The highest seat that this machine ever took of the site with this tag.
fn highest_seat(dir: &Path, tag: &[u8; 32]) -> Result<Option<u64>, SeatError> {
    let (parent, name) = highest_seat_file(dir);
    let text = match fs::read_to_string(parent.join(&name)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(SeatError::io("read the record of"))?,
    };
    let (seat, of) = text.trim().split_once(' ').unwrap_or_default();
    if of.len() == hex(tag).len() && of != hex(tag) {
        // The file is of another site.
        return Ok(None);
    }
    // The file is written atomically. If its content is invalid, refuse every seat.
    Ok(Some(seat.parse().unwrap_or(u64::MAX)))
}

fn store_highest_seat(dir: &Path, seat: u64, tag: &[u8; 32]) -> Result<(), SeatError> {
    let (parent, name) = highest_seat_file(dir);
    let written = install_file(&parent, &name, |mut file| writeln!(file, "{seat} {}", hex(tag)));
    written.map(drop).map_err(SeatError::io("note"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// Gives up the seat in `dir`: renames its marker and leaves its log for inspection. The node is a follower from then on
/// and votes again only with a new Raft id.
pub fn give_up_seat(dir: &Path) -> Result<(), SeatError> {
    match fs::rename(dir.join(MARKER), dir.join("seat-given-up")) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.and_then(|()| sync_dir(dir)).map_err(SeatError::io("give up")),
    }
}

/// A running seat.
pub(crate) struct Seat {
    pub(crate) context: Arc<Context>,
    pub(crate) marker: Marker,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) assembly: Mutex<Option<Assembly>>,
    /// The objections of this node's machine to what the leader sends.
    pub(crate) objecting: Mutex<Option<Objecting>>,
    pub(crate) suspicion: Mutex<Suspicion>,
    /// Tells [`crate::failover`] that the leader was heard.
    pub(crate) accepted: watch::Sender<Accepted>,
    /// Tells [`crate::timers`] that the leader's heartbeats are held back by lost packets.
    pub(crate) reprieve: watch::Sender<Reprieve>,
    /// Ends the tasks that belong to this seat.
    pub(crate) cancel: CancellationToken,
}

impl Seat {
    /// Opens the log and starts the Raft core.
    pub(crate) async fn open(context: Arc<Context>, marker: Marker) -> Result<Self, SeatError> {
        let dir = marker.log_dir(&context.dir);
        if !dir.exists() {
            return Err(LogError::Missing.into());
        }
        let disk = open_disk(dir, Some(context.reserve.clone())).map_err(SeatError::io("open"))?;
        let log = blocking(move || LogStore::open(disk, marker.store))
            .await
            .map_err(|e| SeatError::Raft(e.to_string()))??;
        let applied = context.state.applied().map(|at| at.index);
        if let Some(purged) = log.purged().map(|at| at.index).filter(|purged| Some(*purged) > applied) {
            log.close().await;
            return Err(LogError::NoState { purged }.into());
        }
        let config = Arc::new(config(&context)?);
        let network = Network { context: context.clone(), seat: marker.seat };
        let machine = MachineStore::new(context.state.clone(), Some(log.clone()));
        let started = Raft::new(marker.seat, config, network, log.clone(), machine).await;
        let raft = match started {
            Ok(raft) => raft,
            Err(error) => {
                log.close().await;
                return Err(SeatError::Raft(error.to_string()));
            }
        };
        Ok(Self {
            context,
            marker,
            raft,
            log,
            assembly: Mutex::new(None),
            objecting: Mutex::new(None),
            suspicion: Mutex::default(),
            accepted: watch::Sender::default(),
            reprieve: watch::Sender::default(),
            cancel: CancellationToken::new(),
        })
    }

    /// This node as a member.
    pub(crate) fn member(&self) -> WireMember {
        WireMember { node: self.context.me.0, store: self.marker.store }
    }

    /// Founds the group with this node alone. Does nothing if that was done before.
    pub(crate) async fn found(&self) -> Result<(), String> {
        use openraft::errors::{InitializeError, RaftError};
        let members = BTreeMap::from([(self.marker.seat, self.member())]);
        match self.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The library's metrics, now.
    pub(crate) fn metrics(&self) -> Metrics {
        use openraft::async_runtime::WatchReceiver;
        self.raft.metrics().borrow_watched().clone()
    }

    /// Ends the core, applies what the log holds beyond the last applied entry, and ends the log.
    pub(crate) async fn finish(&self) -> Result<(), String> {
        self.cancel.cancel();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft core did not end cleanly");
        }
        let finished = self.apply_rest();
        self.log.close().await;
        finished
    }

    fn apply_rest(&self) -> Result<(), String> {
        let state = &self.context.state;
        loop {
            let next = state.applied().map_or(0, |at| at.index + 1);
            let entries = self.log.read(next, u64::MAX, MAX_ENTRIES_BYTES).map_err(|e| e.to_string())?;
            let mut rest = Vec::with_capacity(entries.len());
            for entry in entries {
                rest.push((entry.at, decode(&entry.payload).map_err(|e| e.to_string())?));
            }
            if rest.is_empty() {
                return Ok(());
            }
            state.apply(rest).map_err(|e| e.to_string())?;
        }
    }

    /// Ends the core and the log, in this order: what was accepted is written.
    pub(crate) async fn stop(&self) {
        self.cancel.cancel();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft core did not end cleanly");
        }
        self.log.close().await;
    }
}

fn config(context: &Context) -> Result<Config, SeatError> {
    let millis = |d: std::time::Duration| d.as_millis() as u64;
    let election_max = millis(context.timing.election_max);
    let config = Config {
        cluster_name: "qb".into(),
        heartbeat_interval: millis(context.timing.heartbeat),
        election_timeout_min: millis(context.timing.election_min),
        election_timeout_max: election_max,
        install_snapshot_timeout: millis(crate::limits::INSTALL_DEADLINE),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        max_in_snapshot_log_to_keep: KEEP_ENTRIES,
        purge_batch_size: PURGE_SLICE,
        backoff: Some("20ms 40ms ...100ms".into()),
        // A node that cannot win must not raise the term.
        enable_pre_vote: Some(true),
        // A leader that comes back waits for its timer like everybody: others may have moved on.
        enable_leader_restore: Some(false),
        // A leader that nobody answers falls silent, so that the others can elect.
        quorum_loss_probe_interval: Some(2 * election_max),
        broadcast_submitted_on_append: Some(true),
        ..Config::default()
    };
    #[cfg(test)]
    let config = crate::simulation::seam::config(config);
    config.validate().map_err(|e| SeatError::Raft(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_founder_takes_later_seats_but_none_twice() {
        let dir = tempfile::tempdir().expect("a directory");
        let raft = dir.path().join("raft");
        fs::create_dir(&raft).expect("a directory");
        let founder = FOUNDER_SEAT + 1;
        for (seat, is_free) in
            [(founder, true), (founder, false), (104, true), (founder, false), (104, false), (116, true)]
        {
            let taken = Marker::create(&raft, seat, [7; 32]);
            assert_eq!(taken.is_ok(), is_free, "seat {seat}: {taken:?}");
        }
    }
}
