//! Copies of the replicated state that members send to one another in pieces: one that a majority of the
//! voters has signed, for a backup, or the newest that a member has, for a restore.

use crate::site::epochs::EpochManager;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use qb_mesh::Lane;
use qb_model::backup::{self, MAX_BYTES};
use qb_model::{Digest, NodeId};
use qb_portal::view::Problem;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::context::node::Node;
use crate::messages::kind;
use crate::site::attestation;
use crate::site::attestation::prove;

/// Size of a piece in bytes.
const PIECE: usize = 1024 * 1024;
/// Deadline of a piece. Before the first one, the member has to encode the state.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// The most transfers at a time. Each can hold a copy of the state.
const MAX_TRANSFERS: usize = 4;
/// How long a state is kept after its last piece was requested.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Number of voters that are asked for a backup.
const MAX_ASKED: usize = 3;
/// Pause between two checks whether a majority has signed a state.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Number of those checks before a request for a backup fails.
const MAX_CHECKS: u32 = 30;

/// The state that a member requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateRequest {
    /// The newest state that a majority of the voters has signed, in the format of a backup.
    Proved,
    /// The member's current state, without signatures. The receiver has to verify what it uses of it.
    Newest,
    /// Another piece of the state that the member is already sending.
    More {
        /// SHA-256 of the complete state.
        of: Digest,
        /// Offset of the piece in bytes.
        offset: u64,
    },
}

/// A piece of a state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StatePiece {
    /// SHA-256 of the complete state.
    pub of: Digest,
    /// Size of the complete state in bytes.
    pub total: u64,
    /// The bytes of this piece.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

/// The states that members are fetching, newest last.
#[derive(Debug, Default)]
pub(super) struct Transfers(Vec<Transfer>);

#[derive(Debug)]
struct Transfer {
    to: NodeId,
    of: Digest,
    whole: Bytes,
    last_piece: Instant,
}

impl Transfers {
    /// Stores a state with the digest `of` for a member. If there are too many, the oldest ends.
    fn begin(&mut self, to: NodeId, of: Digest, whole: Bytes, now: Instant) {
        // Several members share one copy of the same state.
        let whole = self.0.iter().find(|other| other.of == of).map_or(whole, |other| other.whole.clone());
        self.0.drain(..self.0.len().saturating_sub(MAX_TRANSFERS - 1));
        self.0.push(Transfer { to, of, whole, last_piece: now });
    }

    /// The piece at `offset`. The last one ends the transfer.
    fn piece(&mut self, to: NodeId, of: Digest, offset: u64, now: Instant) -> Option<StatePiece> {
        let at = self.0.iter().position(|one| (one.to, one.of) == (to, of))?;
        let Transfer { whole, last_piece, .. } = &mut self.0[at];
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(whole.len());
        let end = whole.len().min(start.saturating_add(PIECE));
        let piece = StatePiece { of, total: whole.len() as u64, bytes: whole[start..end].to_vec() };
        *last_piece = now;
        if end == whole.len() {
            self.0.remove(at);
        }
        Some(piece)
    }

    /// Frees the states whose members have stopped asking. Returns whether any is left.
    fn expire(&mut self, now: Instant) -> bool {
        self.0.retain(|one| now.duration_since(one.last_piece) < ABANDONED_AFTER);
        !self.0.is_empty()
    }
}

/// Answers the member `from`, which requests a state or a piece of one. The state is hashed once, and not on a thread that
/// Raft needs.
///
/// # Errors
/// This node has no such state, or no longer keeps it.
pub async fn serve(
    manager: &Arc<EpochManager>,
    from: NodeId,
    request: StateRequest,
) -> Result<StatePiece, String> {
    let (of, offset) = match request {
        StateRequest::More { of, offset } => (of, offset),
        StateRequest::Proved => (begin(manager, from, proved(manager).await?).await?, 0),
        StateRequest::Newest => {
            let state = manager.node.site();
            if !state.founded() {
                return Err("this node has no copy of the site's state".into());
            }
            let bytes = tokio::task::spawn_blocking(move || state.to_snapshot()).await;
            (begin(manager, from, Bytes::from(bytes.map_err(|e| e.to_string())?)).await?, 0)
        }
    };
    let piece = manager.transfers.lock().piece(from, of, offset, Instant::now());
    piece.ok_or_else(|| "the node no longer keeps the state that it began to send: start again".into())
}

async fn begin(manager: &Arc<EpochManager>, to: NodeId, whole: Bytes) -> Result<Digest, String> {
    let (of, whole) = hashed(whole).await?;
    manager.transfers.lock().begin(to, of, whole, Instant::now());
    let weak = Arc::downgrade(manager);
    tokio::spawn(async move {
        while weak.upgrade().is_some_and(|manager| manager.transfers.lock().expire(Instant::now())) {
            tokio::time::sleep(ABANDONED_AFTER).await;
        }
    });
    Ok(of)
}

async fn hashed<B: AsRef<[u8]> + Send + 'static>(bytes: B) -> Result<(Digest, B), String> {
    let hash = move || (Digest(Sha256::digest(&bytes).into()), bytes);
    tokio::task::spawn_blocking(hash).await.map_err(|e| e.to_string())
}

/// The newest state of this voter that a majority has signed, in the format of a backup. Waits for signatures
/// if there are none yet.
async fn proved(manager: &Arc<EpochManager>) -> Result<Bytes, String> {
    let mut checks = 0;
    let signed = loop {
        if let Some(leader) = manager.node.raft().leader.filter(|leader| *leader != manager.node.id()) {
            // The leader collects the signatures, so it has them first.
            if let Err(why) = attestation::fetch_proof(&manager.attestor, leader, true).await {
                tracing::debug!("backup: {why}");
            }
        }
        if let Some(signed) = manager.attestor.store.proved() {
            break signed;
        }
        checks += 1;
        if checks > MAX_CHECKS {
            return Err("this node has no state that a majority of the voters has signed".into());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    };
    let store = manager.attestor.store.clone();
    let write = move || backup::write(&prove(&store, &signed.state, Some(signed.checkpoint)), &signed.state);
    let written = tokio::task::spawn_blocking(write).await;
    written.map(Bytes::from).map_err(|e| e.to_string())
}

/// Fetches a state from a member, piece by piece.
///
/// # Errors
/// The member has no such state, does not answer, or no longer keeps it.
pub(super) async fn fetch(node: &Arc<Node>, from: NodeId, request: StateRequest) -> Result<Vec<u8>, String> {
    let ask = async |request: StateRequest| {
        let answer = node
            .request_on::<_, Result<StatePiece, String>>(
                Lane::Bulk,
                from,
                kind::STATE,
                &request,
                REQUEST_DEADLINE,
            )
            .await;
        answer.map_err(|e| e.to_string())?
    };
    let first = ask(request).await?;
    let total = usize::try_from(first.total).unwrap_or(usize::MAX);
    if total > MAX_BYTES {
        return Err(format!(
            "the member announces a state of {total} bytes, but at most {MAX_BYTES} are possible"
        ));
    }
    let mut whole = first.bytes;
    while whole.len() < total {
        let piece = ask(StateRequest::More { of: first.of, offset: whole.len() as u64 }).await?;
        if piece.bytes.is_empty() || whole.len() + piece.bytes.len() > total {
            return Err("the pieces of the state do not match its announced size".into());
        }
        whole.extend_from_slice(&piece.bytes);
    }
    let (of, whole) = hashed(whole).await?;
    if of == first.of { Ok(whole) } else { Err("the state was damaged in transit".into()) }
}

/// A backup of the site, from the first voter that can make one.
///
/// # Errors
/// The site is not founded, or no voter that answers has a signed state.
pub async fn backup(manager: &Arc<EpochManager>) -> Result<Bytes, Problem> {
    let unavailable =
        |why: &str| Problem::unavailable("A backup", why, "qb site status shows which voters are reachable");
    if !manager.node.site().founded() {
        return Err(unavailable("the site is not founded yet"));
    }
    let me = manager.node.id();
    let mut reasons = Vec::new();
    for voter in manager.node.voters().into_iter().take(MAX_ASKED) {
        let backup = if voter == me {
            proved(manager).await
        } else {
            fetch(&manager.node, voter, StateRequest::Proved).await.map(Bytes::from)
        };
        match backup {
            Ok(bytes) => return Ok(bytes),
            Err(why) => reasons.push(why),
        }
    }
    Err(unavailable(&reasons.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(transfers: &mut Transfers, seed: u8, now: Instant) -> (NodeId, Digest) {
        let (to, of) = (NodeId([seed; 32]), Digest([seed; 32]));
        transfers.begin(to, of, Bytes::from(vec![seed; PIECE + 1]), now);
        (to, of)
    }

    #[test]
    fn members_fetch_states_at_the_same_time() {
        let (mut transfers, now) = (Transfers::default(), Instant::now());
        let all = [1, 2].map(|seed| begin(&mut transfers, seed, now));
        for (offset, length) in [(0, PIECE), (PIECE, 1)] {
            for (to, of) in all {
                let piece = transfers.piece(to, of, offset as u64, now).unwrap();
                assert!(piece.bytes == vec![to.0[0]; length] && piece.total == PIECE as u64 + 1);
            }
        }
        assert!(!transfers.expire(now), "a finished transfer keeps nothing");
    }

    #[test]
    fn states_that_nobody_fetches_are_freed() {
        let (mut transfers, now) = (Transfers::default(), Instant::now());
        let [first, second, .., last] = [1, 2, 3, 4, 5].map(|seed| begin(&mut transfers, seed, now));
        assert!(transfers.piece(first.0, first.1, 0, now).is_none());
        assert!(transfers.piece(last.0, last.1, 0, now + ABANDONED_AFTER / 2).is_some());
        assert!(transfers.expire(now + ABANDONED_AFTER));
        assert!(transfers.piece(second.0, second.1, 0, now).is_none());
        assert!(!transfers.expire(now + ABANDONED_AFTER * 2));
    }
}
