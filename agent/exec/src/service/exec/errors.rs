//! Why the executor does not start, or refuses an order.

use std::io;

use qb_model::assignment::AssignmentError;
use qb_model::ids::Generation;

use crate::service::exec::site::SiteError;

/// The file of the floor.
pub(super) const FLOOR_FILE: &str = "floor.json";
/// The file with the site's owners.
pub(super) const OWNERS_FILE: &str = "owners.json";

/// Why the executor cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ExecError {
    /// Its directory cannot be used.
    #[error(
        "the executor's directory {path} cannot be used: {source}; check owner and disk, then restart the agent"
    )]
    Root {
        /// The directory.
        path: String,
        /// The system's error.
        source: io::Error,
    },
    /// The floor cannot be used.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// The thread that runs units cannot be started.
    #[error("the thread that runs units cannot be started: {0}; restart the agent")]
    Thread(#[source] io::Error),
}

/// Why an order is refused.
#[derive(Debug, thiserror::Error)]
pub enum OrderError {
    /// The signed intents do not lead to this order.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The floor cannot be written, or forbids the order.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// The machine's site is not known.
    #[error(transparent)]
    Site(#[from] SiteError),
    /// The caller does not prove that it is this machine's node.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Why an order is refused before its first step.
#[derive(Debug, thiserror::Error)]
pub enum FloorError {
    /// The node accepted a newer order before.
    #[error(
        "the order has generation {order}, but this node accepted generation {floor} before: nothing to do, a newer order is on its way"
    )]
    Older {
        /// Generation of the order.
        order: Generation,
        /// The newest generation that the node accepted.
        floor: Generation,
    },
    /// Another order with the same generation was accepted.
    #[error(
        "another order with generation {0} was accepted before: see `qb node logs NODE qb-exec` and `qb audit verify`"
    )]
    Another(Generation),
    /// The file cannot be read or written. No order is accepted without it.
    #[error("{FLOOR_FILE} in the executor's directory cannot be {0}: check the disk, then restart the agent")]
    Io(&'static str, #[source] io::Error),
    /// The same for the file with the site's owners.
    #[error(
        "{OWNERS_FILE} in the executor's directory cannot be {0}: check the disk, then restart the agent"
    )]
    OwnersFile(&'static str, #[source] io::Error),
    /// A compacted trust log hides a change of the owners that this node has seen.
    #[error(
        "the compacted trust log lacks a change of the owners that this node has seen: see `qb site verify` and `qb admin list`"
    )]
    OtherOwners,
    /// A trust log moves a rotation of the identity provider's keys to a later record.
    #[error(
        "the trust log has new keys of the identity provider later than this node has seen them: see `qb site verify`"
    )]
    DelayedRotation,
}

/// Why a caller is not accepted as this machine's node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// Its seal key record does not prove it.
    #[error("the agent cannot prove its node identity: {0}; restart the agent")]
    Record(String),
    /// This machine accepted orders for another node before.
    #[error(
        "this machine is node {held}, but the agent is {got}: restore the agent's identity. If the machine is to become a new node, detach the old one first, then remove floor.json from the executor's directory and restart qb-exec"
    )]
    Another {
        /// Fingerprint of this machine's node.
        held: String,
        /// Fingerprint of the caller's node.
        got: String,
    },
    /// The node is not known before its first order.
    #[error("this machine's node is not known before its first order: attach it to a cluster")]
    Unknown,
}
