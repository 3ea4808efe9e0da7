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

use crate::context::node::Node;
use crate::messages::kind;
use crate::site::attestation;
use crate::site::attestation::prove;

/// Size of a piece in bytes.
const PIECE: usize = 1024 * 1024;
/// Deadline of a piece. Before the first one, the member has to encode the state.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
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
    #[serde(with = "qb_exec::raw")]
    pub bytes: Vec<u8>,
}

/// Answers a member that requests a state, or a piece of one.
///
/// # Errors
/// This node has no such state, or has begun to send another one in the meantime.
pub async fn serve(manager: &Arc<EpochManager>, request: StateRequest) -> Result<StatePiece, String> {
    let (whole, offset) = match request {
        StateRequest::More { of, offset } => {
            let current = manager.handed_out.lock().clone().filter(|whole| digest(whole) == of);
            (current.ok_or("the state changed during the transfer: start again")?, offset)
        }
        StateRequest::Proved => (proved(manager).await?, 0),
        StateRequest::Newest => {
            let state = manager.node.site();
            if !state.founded() {
                return Err("this node has no copy of the site's state".into());
            }
            let bytes = tokio::task::spawn_blocking(move || state.to_snapshot()).await;
            (Bytes::from(bytes.map_err(|e| e.to_string())?), 0)
        }
    };
    let at = usize::try_from(offset).unwrap_or(usize::MAX).min(whole.len());
    let piece = whole.slice(at..whole.len().min(at.saturating_add(PIECE)));
    let last = at + piece.len() >= whole.len();
    *manager.handed_out.lock() = (!last).then(|| whole.clone());
    Ok(StatePiece { of: digest(&whole), total: whole.len() as u64, bytes: piece.to_vec() })
}

fn digest(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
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
    let proof = prove(&manager.attestor.store, &signed.state, Some(signed.checkpoint));
    let written = tokio::task::spawn_blocking(move || backup::write(&proof, &signed.state)).await;
    written.map(Bytes::from).map_err(|e| e.to_string())
}

/// Fetches a state from a member, piece by piece.
///
/// # Errors
/// The member has no such state, does not answer, or has begun to send another one in the meantime.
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
    if digest(&whole) == first.of { Ok(whole) } else { Err("the state was damaged in transit".into()) }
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
