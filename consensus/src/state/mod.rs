//! The applied state: the machine, how far it has applied, and its snapshot on disk.
//!
//! On a voter the consensus library applies entries (`raft`), on a follower the follower's task does. Both use the same
//! code, so a node can change from one to the other and keep its state.
//!
//! Invariants: the snapshot on disk is complete and checksummed or absent; what the log purges is
//! covered by it; an installed snapshot is durable before the installation returns.

mod file;
mod raft;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use qb_model::RaftId;
use tokio::sync::watch;

use crate::blocking::blocking;
use crate::limits::{COMMANDS, MEMBERSHIPS, SHARE_ANEW};
use crate::log::disk::Disk;
use crate::machine::{Machine, MachineError, Objector, SnapshotReader, Verified};
use crate::wire::{LogPos, WireMember, WireMembership, WirePayload, WireSnapshotMeta, WireStoredMembership};

pub use file::SnapshotError;
pub(crate) use file::SnapshotInfo;
pub(crate) use file::{OWN, write as write_snapshot};
pub(crate) use raft::{MachineStore, SnapshotBody};

#[cfg(any(test, fuzzing))]
pub(crate) use file::decodes;
#[cfg(test)]
pub(crate) use file::examples;

/// The snapshot of a directory, as a start reads it.
#[cfg(test)]
pub(crate) fn own_snapshot(disk: &dyn Disk) -> Result<Option<Bytes>, SnapshotError> {
    Ok(file::load(disk)?.map(|(_, body)| body))
}

/// Why an entry or a snapshot was not applied. All but `Refused` end the process.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error("entry {0} does not follow what is applied")]
    Order(u64),
    #[error("entry {index}: {source}")]
    Machine { index: u64, source: MachineError },
    #[error("snapshot refused: {0}")]
    Refused(String),
    #[error("snapshot not stored: {0}")]
    Disk(String),
}

struct Core {
    machine: Box<dyn Machine>,
    meta: WireSnapshotMeta,
    snapshot: Option<SnapshotInfo>,
    /// The snapshot for others, and when it was written.
    shared: Option<(SnapshotInfo, Instant)>,
    /// Positions of the latest commands and memberships: they tell what a slightly older state covers.
    commands: VecDeque<LogPos>,
    memberships: VecDeque<WireStoredMembership>,
}

/// Runs a reader outside the state's lock, and off the threads that answer heartbeats.
async fn read(reader: SnapshotReader, snapshot: Bytes) -> Result<Verified, ApplyError> {
    let verified = blocking(move || reader(&snapshot)).await;
    verified.map_err(|e| ApplyError::Refused(e.to_string()))?.map_err(|e| ApplyError::Refused(e.to_string()))
}

/// The applied state. Clones share it.
#[derive(Clone)]
pub(crate) struct State {
    core: Arc<Mutex<Core>>,
    applied: watch::Sender<Option<LogPos>>,
    /// Held while a snapshot file is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// Held while a snapshot for others is written.
    sharing: Arc<tokio::sync::Mutex<()>>,
    disk: Arc<dyn Disk>,
    objector: Objector,
}

impl State {
    /// Loads the snapshot on `disk`, if there is one, into `machine`. A damaged one is moved aside if `others` can send
    /// another, and the state starts empty.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        mut machine: Box<dyn Machine>,
        others: bool,
    ) -> Result<Self, SnapshotError> {
        let mut meta = WireSnapshotMeta::default();
        let mut snapshot = None;
        let loaded = match file::load(&*disk) {
            Err(error @ SnapshotError::Damaged(_)) if others => {
                tracing::error!(%error, "the state is damaged: it is set aside and fetched from other nodes");
                file::set_aside(&*disk)?;
                None
            }
            loaded => loaded?,
        };
        if let Some((info, bytes)) = loaded {
            machine.load(&bytes).map_err(|e| SnapshotError::Refused(e.to_string()))?;
            machine.applied_batch(info.meta.last.map_or(0, |at| at.index));
            meta = info.meta.clone();
            snapshot = Some(info);
        }
        Ok(Self {
            applied: watch::Sender::new(meta.last),
            objector: machine.objector(),
            core: Arc::new(Mutex::new(Core::new(machine, meta, snapshot))),
            writing: Arc::default(),
            sharing: Arc::default(),
            disk,
        })
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        // A panic of the machine is caught inside and reported as poison, never swallowed.
        self.core.lock()
    }

    /// How far the state has applied.
    pub(crate) fn applied(&self) -> Option<LogPos> {
        *self.applied.borrow()
    }

    /// Follows [`State::applied`].
    pub(crate) fn watch_applied(&self) -> watch::Receiver<Option<LogPos>> {
        self.applied.subscribe()
    }

    /// What a snapshot taken now would cover.
    pub(crate) fn meta(&self) -> WireSnapshotMeta {
        self.core().meta.clone()
    }

    /// The last applied membership.
    pub(crate) fn membership(&self) -> WireStoredMembership {
        self.core().meta.membership.clone()
    }

    /// The snapshot on disk.
    pub(crate) fn snapshot_info(&self) -> Option<SnapshotInfo> {
        self.core().snapshot.clone()
    }

    /// Asks the machine whether it would install `snapshot`.
    pub(crate) async fn verify(&self, snapshot: &Bytes) -> Result<(), ApplyError> {
        let reader = self.core().machine.reader();
        match reader {
            Some(reader) => read(reader, snapshot.clone()).await.map(drop),
            None => self.core().machine.verify(snapshot).map_err(|e| ApplyError::Refused(e.to_string())),
        }
    }

    /// A member of `membership` whose seat the state has not granted to it. Current members are exempt, since a revoked seat
    /// stays in the membership for a moment.
    pub(crate) fn stranger(&self, membership: &WireMembership) -> Option<u64> {
        let core = self.core();
        let held = &core.meta.membership.membership.members;
        let granted = |member: &&(u64, WireMember)| {
            held.contains(member) || core.machine.grants(RaftId(member.0), member.1.node())
        };
        membership.members.iter().find(|member| !granted(member)).map(|(seat, _)| *seat)
    }

    /// Why the machine objects to a command that is not committed, if it does.
    pub(crate) fn objects(&self, command: &[u8]) -> Option<String> {
        (self.objector)(command)
    }

    /// Applies entries that follow one another and what is applied; returns an outcome for each.
    pub(crate) fn apply(&self, entries: Vec<(LogPos, WirePayload)>) -> Result<Vec<Vec<u8>>, ApplyError> {
        let mut core = self.core();
        let mut outcomes = Vec::with_capacity(entries.len());
        for (at, payload) in entries {
            outcomes.push(core.apply_one(at, payload)?);
        }
        if let Some(last) = core.meta.last.filter(|_| !outcomes.is_empty()) {
            core.machine.applied_batch(last.index);
            drop(core);
            self.applied.send_replace(Some(last));
        }
        Ok(outcomes)
    }

    /// Replaces the state by a peer's snapshot. Durable when it returns.
    pub(crate) async fn install(&self, meta: WireSnapshotMeta, bytes: Bytes) -> Result<(), ApplyError> {
        let _writing = self.writing.lock().await;
        let (before, reader) = {
            let core = self.core();
            (core.meta.last, core.machine.reader())
        };
        let verified = match reader {
            Some(reader) => Some(read(reader, bytes.clone()).await?),
            None => None,
        };
        {
            let mut core = self.core();
            let installed = match verified.filter(|_| core.meta.last == before) {
                Some(verified) => core.machine.install_verified(&bytes, verified),
                None => core.machine.install(&bytes),
            };
            installed.map_err(|e| ApplyError::Refused(e.to_string()))?;
            core.begin_at(meta.clone());
            core.machine.applied_batch(meta.last.map_or(0, |at| at.index));
        }
        self.applied.send_replace(meta.last);
        self.write(meta, move || bytes).await.map(drop).map_err(|e| ApplyError::Disk(e.to_string()))
    }

    /// Writes a snapshot of the state as it is now, unless the one on disk is it already.
    pub(crate) async fn persist(&self) -> Result<SnapshotInfo, SnapshotError> {
        let _writing = self.writing.lock().await;
        let (meta, encode) = {
            let core = self.core();
            if let Some(held) = core.snapshot.as_ref().filter(|info| info.meta == core.meta) {
                return Ok(held.clone());
            }
            (core.meta.clone(), core.machine.deferred_snapshot())
        };
        self.write(meta, move || Bytes::from(encode())).await
    }

    /// A snapshot that others accept and that covers at least `least`. None if there is no such state yet.
    pub(crate) async fn share(&self, least: Option<LogPos>) -> Result<Option<SnapshotInfo>, SnapshotError> {
        let _sharing = self.sharing.lock().await;
        let (meta, write) = {
            let core = self.core();
            let held = core.shared.as_ref();
            let held = held.filter(|(info, at)| info.meta.last >= least && at.elapsed() < SHARE_ANEW);
            if let Some((info, _)) = held {
                return Ok(Some(info.clone()));
            }
            let Some(shared) = core.machine.shared() else { return Ok(None) };
            let meta = core.covers(shared.index).filter(|meta| meta.last >= least);
            let Some(meta) = meta else { return Ok(None) };
            (meta, shared.write)
        };
        let disk = self.disk.clone();
        let write = blocking(move || file::write(&*disk, file::SHARED, meta, &write())).await;
        let info = write.map_err(|e| SnapshotError::Task(e.to_string()))??;
        self.core().shared = Some((info.clone(), Instant::now()));
        Ok(Some(info))
    }

    /// The current snapshot for others.
    pub(crate) fn shared_info(&self) -> Option<SnapshotInfo> {
        self.core().shared.as_ref().map(|(info, _)| info.clone())
    }

    /// Returns once no snapshot is being written.
    pub(crate) async fn settle(&self) {
        drop(self.writing.lock().await);
    }

    async fn write(
        &self,
        meta: WireSnapshotMeta,
        bytes: impl FnOnce() -> Bytes + Send + 'static,
    ) -> Result<SnapshotInfo, SnapshotError> {
        let disk = self.disk.clone();
        let write = blocking(move || file::write(&*disk, file::OWN, meta, &bytes())).await;
        let info = write.map_err(|e| SnapshotError::Task(e.to_string()))??;
        self.core().snapshot = Some(info.clone());
        Ok(info)
    }
}

impl Core {
    fn new(machine: Box<dyn Machine>, meta: WireSnapshotMeta, snapshot: Option<SnapshotInfo>) -> Self {
        let (commands, memberships) = (VecDeque::new(), VecDeque::from([meta.membership.clone()]));
        Self { machine, meta, snapshot, shared: None, commands, memberships }
    }

    /// Resets the recorded positions after the state was replaced.
    fn begin_at(&mut self, meta: WireSnapshotMeta) {
        self.commands.clear();
        self.memberships = VecDeque::from([meta.membership.clone()]);
        self.shared = None;
        self.meta = meta;
    }

    /// What a state covers whose last applied command is the one at `index`.
    fn covers(&self, index: Option<u64>) -> Option<WireSnapshotMeta> {
        let is_newest = |index: u64| self.commands.back().is_none_or(|last| last.index <= index);
        match index {
            Some(index) if !is_newest(index) => {
                let last = self.commands.iter().rev().find(|at| at.index == index).copied()?;
                let before = |m: &&WireStoredMembership| m.at.is_none_or(|at| at.index <= index);
                let membership = self.memberships.iter().rev().find(before)?.clone();
                Some(WireSnapshotMeta { last: Some(last), membership })
            }
            // What came after it, if anything, changed no state.
            _ => Some(self.meta.clone()),
        }
    }

    fn apply_one(&mut self, at: LogPos, payload: WirePayload) -> Result<Vec<u8>, ApplyError> {
        let index = at.index;
        // Positions are ordered by term and leader first: neither ever decreases. That no index is
        // left out is the library's promise to a voter, and checked by a follower on arrival.
        if self.meta.last.is_some_and(|last| index <= last.index || at < last) {
            return Err(ApplyError::Order(index));
        }
        let outcome = match payload {
            WirePayload::Blank => Vec::new(),
            WirePayload::Membership(membership) => {
                self.meta.membership = WireStoredMembership { at: Some(at), membership };
                self.memberships.push_back(self.meta.membership.clone());
                if self.memberships.len() > MEMBERSHIPS {
                    self.memberships.pop_front();
                }
                Vec::new()
            }
            WirePayload::Command(command) => {
                let outcome = self.command(index, &command)?;
                self.commands.push_back(at);
                if self.commands.len() > COMMANDS {
                    self.commands.pop_front();
                }
                outcome
            }
        };
        self.meta.last = Some(at);
        Ok(outcome)
    }

    fn command(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, ApplyError> {
        let machine = &mut self.machine;
        // A panic would stop every replica at the same entry without a word; this names the entry.
        catch_unwind(AssertUnwindSafe(|| machine.apply(index, command)))
            .unwrap_or_else(|_| Err(MachineError("panicked".into())))
            .map_err(|source| ApplyError::Machine { index, source })
    }
}

#[cfg(test)]
mod tests;
