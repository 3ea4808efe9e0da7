//! Messages between the stand-ins. Every answer says that it is a rehearsal.

use qb_model::action::NodeRole;
use qb_model::ids::{Digest, Millis, Name, NodeId};
use serde::{Deserialize, Serialize};

/// A request to join, with a credential that works once.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinRequest {
    pub(crate) node: NodeId,
    pub(crate) host: String,
    pub(crate) role: NodeRole,
    /// The bootstrap credential.
    pub(crate) bootstrap: String,
    /// The node's own credential from now on. The node makes and stores it before the request, so that a lost answer
    /// does not lock it out.
    pub(crate) credential: String,
}

/// A request of a node that has joined: heartbeat or leave.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeRequest {
    pub(crate) node: NodeId,
    pub(crate) credential: String,
}

/// The answer to everything but the list of nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Answer {
    /// Always true.
    pub(crate) rehearsal: bool,
    pub(crate) cluster: Name,
    pub(crate) ok: bool,
    /// The error; empty if `ok`.
    pub(crate) error: String,
}

/// The nodes that joined.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeList {
    /// Always true.
    pub(crate) rehearsal: bool,
    pub(crate) cluster: Name,
    /// Sorted by node.
    pub(crate) nodes: Vec<NodeLine>,
}

/// A node that joined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeLine {
    pub(crate) node: NodeId,
    pub(crate) host: String,
    pub(crate) role: NodeRole,
    /// Whether a heartbeat came lately.
    pub(crate) ready: bool,
    pub(crate) joined_ms: Millis,
}

/// An offer to let a node join with a credential, as a file of the API server. There is at most one for each node.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Offer {
    pub(crate) v: u16,
    pub(crate) node: NodeId,
    /// SHA-256 of the credential.
    pub(crate) credential: Digest,
    pub(crate) expires_ms: Millis,
}

/// The bootstrap credential at the joining node, as a file of mode 0600.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bootstrap {
    pub(crate) v: u16,
    pub(crate) credential: String,
}
