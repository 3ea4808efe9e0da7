//! Permits to disrupt a machine, as the log has them. [`crate::plan::permits`] decides who gets one.
//!
//! A permit only delays. What a machine does still follows from a signed intent, which its executor verifies.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Millis, NodeId};
pub use crate::orders::operation::{Component, Operation};

/// Agents that report this feature level know permits. The site's own level does not rise for them: an ordinary reboot would
/// then lock out a released `qb`, which reads the state.
pub const LEVEL: u32 = 4;

/// The part of an operation that a permit covers. A drain can take hours, so a machine asks again before it restarts
/// anything. The order of the variants is a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Only pods are evicted.
    Drain,
    /// Everything that the operation [takes](Operation::takes).
    Restart,
}

/// A machine's request for a permit. Its fields are a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// What the machine is about to do. It has at most one request for each operation.
    pub operation: Operation,
    /// Which part of it.
    pub phase: Phase,
    /// The intent; for maintenance its [round](crate::action::Maintenance::round). None for settings, which add up from
    /// several intents.
    pub order: Option<Digest>,
    /// Differs for each request of a machine, so that an earlier grant is never taken for this one.
    pub ticket: u64,
    /// Whether no other node of the cluster may do the same meanwhile.
    pub is_alone: bool,
    /// Whether the order's window is closed. The agent keeps this current, since the state has no time zones.
    pub is_outside_window: bool,
    /// Whether the work is under way. The request is then recorded as granted, so that others wait for it.
    pub has_begun: bool,
}

impl Request {
    /// A request with ticket 0 for work that has not begun.
    pub fn new(operation: Operation, phase: Phase, order: Option<Digest>) -> Self {
        Self {
            operation,
            phase,
            order,
            ticket: 0,
            is_alone: false,
            is_outside_window: false,
            has_begun: false,
        }
    }
}

/// A request in the state. Its fields are a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// What was asked for.
    pub request: Request,
    /// Whether the machine may go ahead.
    pub is_granted: bool,
    /// When it was requested or granted, by log time.
    pub since: Millis,
    /// The log index of the request.
    pub index: u64,
}

/// A machine makes, changes or returns a request. Its fields are a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The machine.
    pub node: NodeId,
    /// The request that the state must have, so that a late or repeated change does nothing.
    pub old: Option<Request>,
    /// What takes its place.
    pub new: Option<Request>,
}

/// Body of [`crate::command::Command::Permit`]. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PermitCommand {
    /// From the leader: all agents know permits, and use them from now on.
    Enable,
    /// From a machine.
    Change(Change),
    /// From the leader.
    Grant {
        /// The index of the state on which it decided. Nothing is granted if another disruption has begun since.
        decided_at: u64,
        /// The machines and their requests.
        requests: Vec<(NodeId, Request)>,
    },
}
