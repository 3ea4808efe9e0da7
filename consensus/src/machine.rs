//! What this crate replicates: a state machine over opaque command bytes.

use std::any::Any;
use std::sync::Arc;

use qb_model::{NodeId, RaftId};

/// The machine refused a command or a snapshot for a reason that must never occur. The process
/// stops: applying on would make this replica differ from the others.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("state machine: {0}")]
pub struct MachineError(pub String);

/// A state for others to take over.
pub struct Shared {
    /// The last command that it has applied; none if it is the present state.
    pub index: Option<u64>,
    /// Writes it out. Called without holding up the machine.
    pub write: Box<dyn FnOnce() -> Vec<u8> + Send>,
}

/// A peer's state that was decoded and verified. Only the machine that made its [`SnapshotReader`] knows the type.
pub type Verified = Box<dyn Any + Send>;

/// Decodes and verifies a peer's snapshot without holding up the machine.
pub type SnapshotReader = Box<dyn FnOnce(&[u8]) -> Result<Verified, MachineError> + Send>;

/// Returns why this node delays a command, if it does. Called before an uncommitted command is stored, also while the
/// machine applies others.
pub type Objector = Arc<dyn Fn(&[u8]) -> Option<String> + Send + Sync>;

/// The replicated state machine. Pure in memory: this crate persists snapshots of it and replays
/// the log after them, so `apply` sees a command again after a restart.
pub trait Machine: Send + 'static {
    /// Applies one committed command and returns its outcome, as a function of the state, `index` and `command` only. An
    /// `Err` stops the process, so an invalid command must return an outcome that says so.
    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, MachineError>;
    /// The complete state as bytes.
    fn snapshot(&self) -> Vec<u8>;
    /// The same as a function that is called without holding up the machine.
    fn deferred_snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let bytes = self.snapshot();
        Box::new(move || bytes)
    }
    /// The newest state that other nodes accept, with its proof. None if there is none yet.
    fn shared(&self) -> Option<Shared> {
        Some(Shared { index: None, write: self.deferred_snapshot() })
    }
    /// Loads a state that this node wrote itself or had installed before.
    fn load(&mut self, own: &[u8]) -> Result<(), MachineError> {
        self.install(own)
    }
    /// Checks whether `snapshot` may be installed, without changing anything. Called before a peer's snapshot reaches the
    /// consensus library, where a refusal would end the process.
    fn verify(&self, snapshot: &[u8]) -> Result<(), MachineError> {
        let _ = snapshot;
        Ok(())
    }
    /// Replaces the state by a peer's. Verifies the whole snapshot before it swaps.
    fn install(&mut self, snapshot: &[u8]) -> Result<(), MachineError>;
    /// Does the work of [`Machine::verify`] against the present state, for a machine where that takes long.
    fn reader(&self) -> Option<SnapshotReader> {
        None
    }
    /// The same as [`Machine::install`], with what [`Machine::reader`] has made of `snapshot`. Nothing was applied since.
    fn install_verified(&mut self, snapshot: &[u8], verified: Verified) -> Result<(), MachineError> {
        drop(verified);
        self.install(snapshot)
    }
    /// Whether the state granted this seat to this node. Called before a leader's membership reaches the consensus library,
    /// where it takes effect at once.
    fn grants(&self, seat: RaftId, node: NodeId) -> bool {
        let _ = (seat, node);
        true
    }
    /// Returns the function that decides which commands this node delays. Called once. It is no rule of the state: other
    /// nodes may decide differently, and the command is accepted after a while.
    fn objector(&self) -> Objector {
        Arc::new(|_| None)
    }
    /// Called after each batch of commands and after an installation, to publish the new state.
    fn applied_batch(&mut self, last_index: u64);
}
