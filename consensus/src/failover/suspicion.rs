//! What a seat remembers about its leader.

use tokio::time::Instant;

use super::judge::Breaker;
use crate::wire::WireVote;

/// The last append that the Raft core accepted: the vote of its leader, and when it arrived.
pub(crate) type Accepted = Option<(WireVote, Instant)>;

/// The vote whose leader runs behind a lossy network, and until when this voter does not help to replace it.
pub(crate) type Reprieve = Option<(WireVote, Instant)>;

/// What this node knows about a leader that may be gone.
#[derive(Debug, Default)]
pub(crate) struct Suspicion {
    /// The vote whose leader is being checked.
    pub(super) pursuing: Option<WireVote>,
    /// The vote whose leader did not answer this node's echo requests.
    pub(super) lost: Option<WireVote>,
    /// The vote whose leader announced a transfer.
    pub(super) transfer: Option<WireVote>,
    /// When a leader was heard last, or its silence was checked.
    pub(super) heard: Option<Instant>,
    /// When the last append arrived.
    pub(super) appended: Option<Instant>,
    pub(super) breaker: Breaker,
}
