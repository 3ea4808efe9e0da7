//! The document with which this node's API proves its view of the site.

use std::sync::Arc;
use std::time::Duration;

use qb_model::attest::{Attestation, Proof, SignedBody};
use qb_model::state::SiteState;
use qb_portal::{Answer, compute};

use super::Attestor;
use super::leader::roster;
use super::store::{AttestationStore, read};
use super::voter::fetch_proof;

/// Number of voters that are asked for newer signatures before the API returns what this node has.
const MAX_ASKED: usize = 3;
/// How long this node's copy of the state may take to reach the signed index.
const CATCH_UP: Duration = Duration::from_secs(1);

/// The newest checkpoint that this node can get, with everything that is needed to verify it.
///
/// # Errors
/// The thread that copies the trust log was interrupted.
pub async fn document(attestor: &Arc<Attestor>) -> Answer<Attestation> {
    let mut why = None;
    if !attestor.node.raft().is_leader() {
        let leader = attestor.node.raft().leader;
        let others = attestor.node.voters().into_iter().filter(|v| *v != attestor.node.id());
        why = Some("no voter answers this node".to_owned());
        // The leader comes first, because it has the newest checkpoint.
        for voter in others.take(MAX_ASKED) {
            if let Err(error) = fetch_proof(attestor, voter, leader == Some(voter)).await {
                tracing::debug!(%voter, "attestation: {error}");
                continue;
            }
            why = None;
            break;
        }
        if leader.is_none() {
            why = Some("the site has no leader, because too few voters answer".to_owned());
        }
    }
    let checkpoint = attestor.store.checkpoint();
    if let Some(shown) = checkpoint.as_ref().and_then(read) {
        attestor.node.wait_state(CATCH_UP, |s| s.applied() >= shown.index).await;
    }
    let why = why.or_else(|| attestor.store.why());
    let (store, state) = (Arc::clone(&attestor.store), attestor.node.site());
    compute("Reading the attestation", move || Attestation { why, ..prove(&store, &state, checkpoint) }).await
}

/// Combines a checkpoint with everything that is needed to verify it, starting from the charter. This copies the whole
/// trust log.
pub fn prove(attest: &AttestationStore, state: &SiteState, checkpoint: Option<SignedBody>) -> Attestation {
    // The newest voter set may not have signed a checkpoint yet. Then the proof ends with the set that signed
    // this one.
    let signers = checkpoint.as_ref().and_then(read).and_then(|c| attest.chain_to(c.voters_seq));
    let reached = signers.or_else(|| attest.chain());
    let (mut links, mut stored, mut founding, mut nodes) = (Vec::new(), Vec::new(), None, Vec::new());
    if let Some(reached) = reached {
        nodes = reached.set.nodes;
        links = reached.chain.links;
        (stored, founding) = (reached.chain.roster, Some(reached.chain.founding));
    }
    Attestation::from(&Proof {
        charter: state.charter().to_vec(),
        trust: state.trust().log().to_vec(),
        founding,
        roster: roster(state, &nodes, &stored),
        voters: links,
        checkpoint,
        why: None,
    })
}
