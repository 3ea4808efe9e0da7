//! Creates the store of a group with one voter from a state, for a recovery or a restore.
//!
//! The library has no call for it. What it documents instead (its question 8, "restore from a snapshot
//! backup") is done here on disk: the state as a snapshot whose membership is the new seat alone, an empty log
//! after it, and as vote the one under which the snapshot's last entry was made, so that the next term is higher.

use std::path::Path;

use openraft::storage::RaftLogStorage as _;
use qb_model::{NodeId, RaftId};

use crate::blocking::blocking;
use crate::consensus::PromoteError;
use crate::log::LogStore;
use crate::log::real_disk::open_disk;
use crate::seat::{Marker, SeatError};
use crate::state::{OWN, write_snapshot};
use crate::types::vote_from_wire;
use crate::view::LogEnd;
use crate::wire::{LogPos, WireMember, WireMembership, WireSnapshotMeta, WireStoredMembership, WireVote};

/// What a new store is made of.
#[derive(Debug, Clone)]
pub struct NewStore {
    /// Names the site and its new epoch.
    pub site_epoch_tag: [u8; 32],
    /// This node.
    pub node: NodeId,
    /// Its seat: the only one.
    pub seat: RaftId,
    /// The last entry that the state has applied.
    pub last: LogEnd,
    /// The state.
    pub snapshot: Vec<u8>,
}

/// Creates the store in `dir`, after removing what an earlier attempt left there. It is durable when this returns.
/// [`crate::Consensus::enter`] continues with it.
pub async fn build_store(dir: &Path, new: NewStore) -> Result<(), PromoteError> {
    let at = dir.to_owned();
    let last = LogPos { term: new.last.term, leader: new.last.leader, index: new.last.index };
    let made = blocking(move || -> Result<Marker, PromoteError> {
        Marker::reset_directory(&at)?;
        let marker = Marker::prepare(&at, new.seat.0, new.site_epoch_tag)?;
        let member = WireMember { node: new.node.0, store: marker.store };
        let membership =
            WireMembership { configs: vec![vec![new.seat.0]], members: vec![(new.seat.0, member)] };
        let membership = WireStoredMembership { at: Some(last), membership };
        let disk = open_disk(at, None).map_err(io("open"))?;
        write_snapshot(&*disk, OWN, WireSnapshotMeta { last: Some(last), membership }, &new.snapshot)?;
        Ok(marker)
    });
    let marker = made.await.map_err(|e| PromoteError::Raft(e.to_string()))??;
    let disk = open_disk(marker.log_dir(dir), None).map_err(io("open"))?;
    let mut log = LogStore::open(disk, marker.store).map_err(SeatError::from)?;
    let vote = vote_from_wire(&WireVote { term: last.term, leader: last.leader, committed: true });
    let saved = log.save_vote(&vote).await;
    log.close().await;
    saved.map_err(io("write"))?;
    marker.install(dir)?;
    Ok(())
}

fn io(what: &'static str) -> impl FnOnce(std::io::Error) -> SeatError {
    move |source| SeatError::Io { what, source }
}
