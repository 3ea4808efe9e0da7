//! A voter's side of attestation: signs its own state at the index that the leader names, and new sets of
//! voters that it sees itself.

use crate::site::attestation::Attestor;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use qb_consensus::RaftView;
use qb_model::NodeId;
use qb_model::attest::KeySignature;
use qb_model::dsse::{Purpose, Signer};
use qb_model::key::Signature;
use qb_model::limits::ATTEST_CLOCK_MS;
use qb_model::state::SiteState;
use qb_model::statement::{Checkpoint, Statement as _};

use crate::context::events;
use crate::context::node::Node;
use crate::messages::{
    AttestAnswer, AttestRequest, LinkAnswer, LinkRequest, ProofAnswer, ProofRequest, kind,
};

/// How long a voter may take to apply the index, or to see the voters, that it is asked to sign.
const CATCH_UP: Duration = Duration::from_millis(1_500);
/// Deadline of a request for another member's chain and checkpoint.
pub(super) const REQUEST_DEADLINE: Duration = Duration::from_secs(2);
/// Pause between two checks whether this node sees the voters that it is asked to sign.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The current voters; `None` while they are changing.
pub(super) fn members(raft: &RaftView) -> Option<BTreeSet<NodeId>> {
    (!raft.joint && !raft.voters.is_empty()).then(|| raft.voters.values().copied().collect())
}

/// Signs a body with this node's key.
pub(super) fn signature(node: &Node, purpose: Purpose, body: &[u8]) -> KeySignature {
    let key = &node.identity.key;
    KeySignature { key: key.public_key(), sig: Signature(key.sign(purpose, body)) }
}

/// Builds the checkpoint of a state, for a leader's request. Computing the hash takes milliseconds in a site
/// with a thousand nodes, so a thread for blocking work does it. `None` if the agent is ending.
pub(super) async fn checkpoint(state: Arc<SiteState>, asked: &AttestRequest) -> Option<Checkpoint> {
    let asked = asked.clone();
    let make = move || Checkpoint {
        v: 1,
        site: state.site(),
        epoch: state.epoch(),
        index: state.applied(),
        term: asked.term,
        log_time: state.log_time().max(asked.at),
        chain_head: state.chain_head().1,
        trust_head: state.trust().head(),
        state_hash: state.digest(),
        voters_seq: asked.seq,
    };
    tokio::task::spawn_blocking(make).await.ok()
}

/// Fetches chain and checkpoint of another member, and stores what is newer. For `preferred` see
/// [`super::AttestationStore::adopt`].
pub async fn fetch_proof(attestor: &Attestor, from: NodeId, preferred: bool) -> Result<(), String> {
    request_proof(attestor, from, preferred, 0).await
}

/// Like [`fetch_proof`], but also asks the leader to let the voters sign the state at `index` at once.
pub(super) async fn fetch_proof_for(attestor: &Attestor, leader: NodeId, index: u64) -> Result<(), String> {
    request_proof(attestor, leader, true, index).await
}

async fn request_proof(
    attestor: &Attestor,
    from: NodeId,
    preferred: bool,
    awaited_index: u64,
) -> Result<(), String> {
    let request = ProofRequest { voters: attestor.store.set().map(|s| s.digest), awaited_index };
    let answer: ProofAnswer = attestor
        .node
        .request(from, kind::PROOF, &request, REQUEST_DEADLINE)
        .await
        .map_err(|e| e.to_string())?;
    if let Some(chain) = answer.chain {
        attestor.store.adopt(chain, preferred).map_err(|e| e.to_string())?;
    }
    if let Some(checkpoint) = answer.checkpoint {
        attestor.store.store_checkpoint(checkpoint);
    }
    Ok(())
}

/// Answers the leader's request to sign the state at an index.
pub async fn sign_state(attestor: &Arc<Attestor>, from: NodeId, asked: AttestRequest) -> AttestAnswer {
    match try_sign(attestor, from, asked).await {
        Ok(answer) => answer,
        Err(why) => AttestAnswer::Refused(why),
    }
}

async fn try_sign(
    attestor: &Arc<Attestor>,
    from: NodeId,
    asked: AttestRequest,
) -> Result<AttestAnswer, String> {
    let raft = attestor.node.raft();
    if raft.leader != Some(from) || raft.term != asked.term {
        return Err("it sees another leader".into());
    }
    let apart = events::now().0.abs_diff(asked.at.0);
    if apart > ATTEST_CLOCK_MS {
        return Err(format!("its clock and the leader's clock differ by {} s", apart / 1_000));
    }
    if attestor.store.set().is_some_and(|s| s.seq > asked.seq) {
        return Ok(AttestAnswer::Longer);
    }
    if attestor.store.set().is_none_or(|s| s.digest != asked.voters) {
        fetch_proof(attestor, from, true).await?;
    }
    let set = attestor.store.set().filter(|s| s.digest == asked.voters);
    let set = set.ok_or("the leader's chain does not contain the voter set that the leader names")?;
    if !set.nodes.contains(&attestor.node.id()) {
        return Err("it is not in the set of voters".into());
    }
    if let Some(last) = asked.last.clone() {
        attestor.store.store_checkpoint(last);
    }
    let state = match attestor.store.captures.at(asked.index, || attestor.node.site(), CATCH_UP).await {
        Ok(state) => state,
        Err(applied) if applied > asked.index => return Ok(AttestAnswer::Past(applied)),
        Err(applied) => {
            return Err(format!("it has applied the log only up to {applied} of {}", asked.index));
        }
    };
    let mine =
        checkpoint(state.clone(), &asked).await.ok_or("computing the hash of the state was interrupted")?;
    attestor.store.signed(mine.state_hash, state);
    attestor.store.record_reason(None);
    let sig = signature(&attestor.node, Purpose::Checkpoint, &mine.to_body());
    Ok(AttestAnswer::Signed { state_hash: mine.state_hash, sig })
}

/// Answers the leader's request to sign the next set of voters.
pub async fn sign_link(attestor: &Arc<Attestor>, from: NodeId, asked: LinkRequest) -> LinkAnswer {
    match try_link(attestor, from, &asked.body).await {
        Ok(answer) => answer,
        Err(why) => LinkAnswer::Refused(why),
    }
}

async fn try_link(attestor: &Arc<Attestor>, from: NodeId, body: &[u8]) -> Result<LinkAnswer, String> {
    if attestor.node.raft().leader != Some(from) {
        return Err("it sees another leader".into());
    }
    let follows = |attestor: &Attestor| {
        attestor.store.set().and_then(|set| set.follow(body).ok().map(|next| (set, next)))
    };
    if follows(attestor).is_none() {
        fetch_proof(attestor, from, true).await?;
    }
    let Some((set, next)) = follows(attestor) else { return Ok(LinkAnswer::Longer) };
    if !set.nodes.contains(&attestor.node.id()) {
        return Err("it is not in the set of voters".into());
    }
    wait_for_voters(attestor, &next.nodes).await?;
    // The node encodes the set itself instead of signing the received bytes. The result is identical, because
    // the bytes were checked to be the encoding of this set.
    let own = set.link_to(&next.nodes.iter().copied().collect()).to_body();
    Ok(LinkAnswer::Signed(signature(&attestor.node, Purpose::Voters, &own)))
}

/// Returns once this node sees these voters itself: it signs no others. It may learn of a change a moment later than the leader.
pub(super) async fn wait_for_voters(attestor: &Attestor, nodes: &[NodeId]) -> Result<(), String> {
    let until = tokio::time::Instant::now() + CATCH_UP;
    loop {
        match members(&attestor.node.raft()) {
            Some(voters) if voters.iter().eq(nodes) => return Ok(()),
            _ if tokio::time::Instant::now() > until => {
                return Err("it sees a different set of voters".into());
            }
            _ => tokio::time::sleep(CHECK_INTERVAL).await,
        }
    }
}
