//! Shared by all parts of the crate: this node's identity, its transport, its state.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use qb_model::NodeId;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use crate::limits::HOLD_BACK;
use crate::log::failures;
use crate::log::reserve::Reserve;
use crate::peer::{PeerTransport, RpcKind, TransportError};
use crate::state::State;
use crate::wire::decode;

/// Timers of the group, the same on every node of a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// How often a leader sends heartbeats.
    pub heartbeat: Duration,
    /// After this silence a voter checks whether its leader is still there.
    pub silence: Duration,
    /// A follower that hears nothing waits at least this long beyond the lease.
    pub election_min: Duration,
    /// The lease, and the longest such wait.
    pub election_max: Duration,
    /// How long a voter keeps out what its machine objects to.
    pub hold_back: Duration,
}

impl Default for Timing {
    /// For a LAN. Lower values would buy only deaths that close no connection, and a stalled fsync
    /// or a paused machine easily costs 200 ms. Heartbeats are most of what a small site sends while nothing happens, so
    /// there are no more than it takes to miss two of them before a leader is checked. A leader that answers probes is
    /// checked sooner, when one is late.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(280),
            silence: Duration::from_millis(600),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            hold_back: HOLD_BACK,
        }
    }
}

/// Why the process must end.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalReason {
    /// The disk under the log failed.
    #[error("{0}")]
    Disk(String),
    /// The Raft core ended.
    #[error("raft core ended: {0}")]
    Core(String),
    /// The Raft core does not answer.
    #[error("raft core has not answered for {0:?}")]
    Hung(Duration),
    /// The state cannot go on.
    #[error("the state machine failed: {0}")]
    State(String),
}

/// Shared by all parts.
pub(crate) struct Context {
    pub(crate) me: NodeId,
    pub(crate) tag: [u8; 32],
    pub(crate) dir: PathBuf,
    pub(crate) timing: Timing,
    pub(crate) transport: Arc<dyn PeerTransport>,
    pub(crate) state: State,
    pub(crate) reserve: Arc<Reserve>,
    pub(crate) hints: watch::Sender<Vec<NodeId>>,
    /// The highest index that a voter of this epoch is known to have applied. 0 at first.
    pub(crate) known: AtomicU64,
    /// Milliseconds that a follower lets entries gather after it got some.
    pub(crate) gather_ms: AtomicU64,
    pub(crate) fatal: watch::Sender<Option<FatalReason>>,
}

impl Context {
    /// Reports why the process must end. Later reasons are ignored.
    pub(crate) fn fail(&self, reason: FatalReason) {
        self.fatal.send_if_modified(|first| {
            let new = first.is_none();
            if new {
                tracing::error!(%reason, "consensus must stop");
                if let FatalReason::Disk(why) = &reason {
                    failures::record(&self.dir, why);
                }
                *first = Some(reason);
            }
            new
        });
    }

    /// Sends a request to a peer and decodes its answer.
    pub(crate) async fn request<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        to: NodeId,
        kind: RpcKind,
        question: &Q,
        deadline: Duration,
    ) -> Result<A, TransportError> {
        let write = |form| qb_model::wire::encode(form, question).map(Bytes::from);
        let request = self.transport.request(to, kind, &write, deadline);
        let answer = tokio::time::timeout(deadline, request).await.map_err(|_| TransportError::Timeout)??;
        decode(&answer).map_err(|e| TransportError::Refused(e.to_string()))
    }
}
