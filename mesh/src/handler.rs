//! The interface that a node implements to receive requests, gossip and events of the mesh.

use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use libp2p::swarm::{ConnectionId, StreamProtocol};
use qb_model::NodeId;
use qb_model::wire::{Form, WireError};
use tokio::time::Instant;

use crate::instance::DuplicateAgent;
use crate::knock::KnockStream;
use crate::limits;

/// The stream that carries a request. Lanes never block one another. Bulk and blobs have a TCP connection of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Raft messages.
    Raft,
    /// Small messages: reports, proposals, queries, long polls.
    Control,
    /// Chunks of snapshots, pages of the log, tunnels.
    Bulk,
    /// Chunks of bundles: few at a time, and nothing else waits behind them.
    Blob,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 4] = [Self::Raft, Self::Control, Self::Bulk, Self::Blob];

    /// The largest body, of a request and of an answer.
    pub fn max_body(self) -> usize {
        match self {
            Self::Raft => limits::RAFT_BODY,
            Self::Control => limits::CONTROL_BODY,
            Self::Bulk => limits::BULK_BODY,
            Self::Blob => limits::BLOB_BODY,
        }
    }

    /// Requests that may wait for an answer on it, to one peer.
    pub fn outstanding(self) -> usize {
        match self {
            Self::Raft | Self::Control | Self::Bulk => limits::OUTSTANDING_PER_LANE,
            Self::Blob => limits::OUTSTANDING_BLOBS,
        }
    }

    /// Requests of one peer that are handled at a time: those of its streams, and as many that it has
    /// cancelled and that have not ended.
    pub(crate) fn inbound(self) -> usize {
        2 * self.outstanding()
    }

    /// Whether it rides the connection for bulk.
    pub(crate) fn is_bulk(self) -> bool {
        matches!(self, Self::Bulk | Self::Blob)
    }

    /// The protocol's name on the wire, which says in which form messages are.
    pub(crate) fn protocol(self, form: Form) -> &'static str {
        match (self, form) {
            (Self::Raft, Form::First) => "/qb/raft/1",
            (Self::Raft, Form::Sized) => "/qb/raft/2",
            (Self::Control, Form::First) => "/qb/rpc/1",
            (Self::Control, Form::Sized) => "/qb/rpc/2",
            (Self::Bulk, Form::First) => "/qb/bulk/1",
            (Self::Bulk, Form::Sized) => "/qb/bulk/2",
            (Self::Blob, Form::First) => "/qb/blob/1",
            (Self::Blob, Form::Sized) => "/qb/blob/2",
        }
    }

    /// The protocols of the lane, the newest form first: a peer takes the first that it knows.
    pub(crate) fn protocols(self) -> [StreamProtocol; Form::ALL.len()] {
        Form::ALL.map(|form| StreamProtocol::new(self.protocol(form)))
    }

    /// The lane with that protocol.
    pub(crate) fn of_protocol(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| Form::ALL.iter().any(|form| lane.protocol(*form) == name))
    }
}

/// Encodes a request in the form that the peer supports, which is known when there is a stream to it. The first byte
/// names the form, and the answer uses the same one.
pub type Question<'a> = &'a (dyn Fn(Form) -> Result<Bytes, WireError> + Send + Sync);

/// A peer connected or disconnected. For each peer the two alternate, starting with `Connected`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerEvent {
    /// Its first connection is up.
    Connected(NodeId),
    /// Its last connection closed.
    Closed(NodeId),
}

/// What is known of a connected peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    /// Since when there was always a connection.
    pub connected_since: Instant,
    /// Round trip of the latest ping; `None` until the first.
    pub rtt: Option<Duration>,
    /// The remote address of the connection that requests ride.
    pub address: SocketAddr,
    /// How many connections there are: one, and for a while one more for bulk, and one more if dials crossed.
    pub connections: usize,
    /// Whether this node dialled it; if not, the port of `address` is not where the peer listens.
    pub dialled: bool,
    /// Counts the times that the peer connected, to detect a reconnect.
    pub(crate) session: u64,
    /// The connection for requests.
    pub(crate) main: ConnectionId,
}

/// The node's side of the mesh. Every call runs on a task of its own, never on the swarm's loop;
/// a call is dropped at an await point when its caller gave up, its peer left, or at shutdown.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Answers a member's request. The text of an `Err` goes to the caller as a refusal.
    async fn request(&self, from: NodeId, lane: Lane, kind: u8, body: Bytes) -> Result<Bytes, String>;

    /// Receives a gossiped fact, signed by `from`, which is a member. Called for one fact at a time.
    async fn gossip(&self, from: NodeId, body: Bytes);

    /// Two machines use the key of one member, and the second one was refused. Called each time that it tries again.
    async fn duplicate_agent(&self, double: DuplicateAgent);

    /// A peer connected or disconnected. Called for one event at a time, in order.
    async fn peer(&self, event: PeerEvent);

    /// A machine that is no member knocks. The handshake has proved `from`; nothing else is known about it.
    async fn knock(&self, from: NodeId, address: SocketAddr, stream: KnockStream);
}
