//! Epochs: how a site continues after it has lost a majority of its voters, or from a backup, and how other
//! members learn of that.
//!
//! ```text
//!  API: an owner signs site.recover or site.restore ──> the member that the intent names
//!    recovery.rs  members say where their logs end; choice.rs     restore.rs  merges a backup with the newest
//!                 picks one; the surviving voters agree and stop              state that any member has
//!                          └──> first state of the new epoch ──> new directory for consensus ──> enter the epoch
//!  every node (exchange.rs): compares epochs with others ── a higher one ──> verify it, enter it, copy its state
//! ```
//!
//! | file | content |
//! |---|---|
//! | `context/epochs.rs` | the epoch that this node is in, on disk, and the recovery that it has agreed to |
//! | `standing.rs` | collects the epochs and log ends of members, and shows what a recovery would do |
//! | `choice.rs` | decides which member continues the site, and which voters are given up |
//! | `recovery.rs` | `site.recover`, from the signed intent to the first leader |
//! | `restore.rs` | `site.restore`, from an uploaded backup |
//! | `transfer.rs` | backups, and copies of the state that members send to one another |
//! | `exchange.rs` | learns of a higher epoch and enters it |
//!
//! Invariants:
//! - Only an intent that an owner signed can begin an epoch.
//! - A node is in exactly one epoch, whose number only rises. Of two intents for the same number it obeys the
//!   first.
//! - The file `epoch` is written after the new directory is complete. So a node that crashes at any moment is
//!   either in the old epoch or in the new one.
//! - The data of earlier epochs is never deleted.

mod choice;
mod exchange;
mod recovery;
mod restore;
mod standing;
mod transfer;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::attestation::Attestor;
use super::seats::SeatStatus;
use super::state_machine::StateMachineFactory;
use crate::context::node::Node;

pub use choice::{Choice, NotRecoverable, Respondent, choose};
pub(crate) use exchange::under_own_trust;
pub use exchange::{EpochAnswer, answer, exchange, run};
pub use recovery::{RecoveryRequest, accept, lead, recover, resume};
pub use restore::{StagedBackup, restore, stage_backup};
pub use standing::{MemberStatus, member_status, view};
pub use transfer::{StatePiece, StateRequest, backup, serve};

/// Moves this node from one epoch of the site to the next.
pub struct EpochManager {
    /// The node.
    pub node: Arc<Node>,
    /// What voters have signed. It is cleared when an epoch begins.
    pub attestor: Arc<Attestor>,
    /// Creates the state machine of an epoch.
    pub machines: StateMachineFactory,
    /// What is known about this node's seat. It is cleared, too.
    pub seats: Arc<SeatStatus>,
    /// Wakes the task that compares epochs with other members.
    pub changed: Notify,
    /// Locked while this node moves from one epoch to the next.
    moving: tokio::sync::Mutex<()>,
    /// An uploaded backup that waits for an owner's signature.
    staged: Mutex<Option<StagedBackup>>,
    /// The copies of the state that other members are fetching in pieces.
    transfers: Mutex<transfer::Transfers>,
}

impl EpochManager {
    /// Creates the part. No recovery or restore is running.
    pub fn new(
        node: Arc<Node>,
        attestor: Arc<Attestor>,
        machines: StateMachineFactory,
        seats: Arc<SeatStatus>,
    ) -> Self {
        Self {
            node,
            attestor,
            machines,
            seats,
            changed: Notify::new(),
            moving: tokio::sync::Mutex::default(),
            staged: Mutex::default(),
            transfers: Mutex::default(),
        }
    }
}
