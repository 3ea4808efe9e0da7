//! Errors of the mesh. Messages name what failed, on what, and what to do about it.

use std::net::SocketAddr;
use std::time::Duration;

use qb_model::NodeId;
use qb_model::wire::WireError;

/// Why the mesh could not be started or a command failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MeshError {
    /// A port could not be opened.
    #[error("cannot listen on {address}: {reason}; free the port or set another listen address")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// What the system said.
        reason: String,
    },
    /// A part of the network stack refused its settings.
    #[error("cannot set up {part}: {reason}")]
    Setup {
        /// Which part.
        part: &'static str,
        /// What it said.
        reason: String,
    },
    /// A gossip message was not accepted.
    #[error("cannot gossip a fact: {0}")]
    Publish(String),
    /// A knock did not reach the other side.
    #[error("cannot ask to join at {address}: {reason}; check the address and that its agent runs")]
    Knock {
        /// The address.
        address: SocketAddr,
        /// Why.
        reason: String,
    },
    /// The mesh was shut down.
    #[error("the mesh is stopped")]
    Stopped,
}

/// Why there is no connection to a peer, or no stream on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectFailure {
    /// One of its addresses refused the TCP connection: a machine runs there, and nothing listens on the port.
    Refused,
    /// It answered that it knows none of the protocols.
    Incompatible,
    /// Anything else, such as a timeout or an unknown address.
    Other,
}

/// Why a request has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// There is no connection and none could be made.
    #[error("not connected to node {node}: {reason}")]
    NotConnected {
        /// The peer.
        node: NodeId,
        /// The kind of failure.
        cause: ConnectFailure,
        /// What the last dial said, for people.
        reason: String,
    },
    /// No answer came in time. The peer may still have acted.
    #[error("no answer within {0:?}; the peer may still have acted")]
    Deadline(Duration),
    /// The peer's handler refused; its text.
    #[error("refused by the peer: {0}")]
    Refused(String),
    /// The body is larger than the lane carries; nothing was sent.
    #[error("a body of {size} bytes is over the lane's limit of {limit}; send it in pieces")]
    TooLarge {
        /// Its size.
        size: usize,
        /// The lane's limit.
        limit: usize,
    },
    /// The request cannot be encoded. Nothing was sent.
    #[error(transparent)]
    Question(#[from] WireError),
    /// The connection ended before the answer. The peer may have acted.
    #[error("the connection closed before the answer; the peer may have acted")]
    Closed,
    /// The mesh was shut down.
    #[error("the mesh is stopped")]
    Stopped,
}

/// Why a knock's conversation ended early.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KnockError {
    /// The time of the knock is over.
    #[error("the request to join timed out after {0:?}; try again")]
    Deadline(Duration),
    /// A message over the limit, ours or theirs.
    #[error("a join message of {size} bytes is over the limit of {limit}")]
    TooLarge {
        /// Its size.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// The other side is gone.
    #[error("the peer closed the request to join: {0}")]
    Closed(String),
}
