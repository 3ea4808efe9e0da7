//! Verifies who votes now, for a member that was off while the voters changed.
//!
//! The mesh admits only the members in a node's own copy of the state, and that copy grows only by what voters send. So a node
//! that knows none of the present voters needs a proof of them first. It is the one that `qb` verifies, and must also continue
//! what the node knows.

use qb_model::NodeId;
use qb_model::attest::{Attestation, Unverified, Verifier, chain, continues, verify_checkpoint};
use qb_model::state::SiteState;

use crate::context::search::{Successors, position};
use crate::site::attestation::VerifiedChain;
use crate::site::epochs::under_own_trust;

/// Whether a state has this node neither as a member nor as a former one.
pub fn is_stranger(state: &SiteState, node: &NodeId) -> bool {
    state.node(node).is_none() && !state.tombstones().contains_key(node)
}

/// Verifies an attestation in JSON, which anybody may have sent, against this node's state and its chain of voter sets.
/// `None` if it proves nothing newer. Blocks while it verifies the signatures.
///
/// # Errors
/// Why it does not count, as a clause. It may quote the sender.
pub fn verify(
    json: &[u8],
    own: &SiteState,
    known: Option<&VerifiedChain>,
) -> Result<Option<Successors>, String> {
    let invalid = |why: Unverified| format!("its proof of the voters is not valid: {why}");
    let document = serde_json::from_slice::<Attestation>(json).map_err(|e| Unverified::Form(e.to_string()));
    let proof = document.and_then(|document| document.decode()).map_err(invalid)?;
    let trust = Verifier::knowing(own.trust().clone()).trust_of(&proof).map_err(invalid)?;
    let (Some(founding), Some(checkpoint)) = (&proof.founding, &proof.checkpoint) else {
        return Err("it has no checkpoint that a majority of the voters signed".to_owned());
    };
    let set = chain(&trust, founding, &proof.roster, &proof.voters).map_err(invalid)?;
    let attested = verify_checkpoint(&trust, set, checkpoint).map_err(invalid)?;
    let found =
        Successors { position: (attested.epoch, attested.index), voters: attested.voters.nodes.clone() };
    if attested.epoch < own.epoch() {
        return Err(format!("it is in epoch {}, and this node in epoch {}", attested.epoch, own.epoch()));
    }
    if found.position <= position(own) && trust.root() == own.trust().root() {
        return Ok(None);
    }
    let standing = attested.signed.iter().filter(|voter| !own.tombstones().contains_key(voter)).count();
    if standing < qb_model::attest::majority(attested.voters.nodes.len()) {
        return Err("its proof rests on voters that were revoked".to_owned());
    }
    if attested.epoch > own.epoch() {
        under_own_trust(own, &trust).map_err(|why| format!("its epoch is not valid: {why}"))?;
        return Ok(Some(found));
    }
    if !attested.knows_trust(&own.trust().head()) {
        return Err("its trust log does not continue this node's".to_owned());
    }
    let is_revoked = |node: &NodeId| own.tombstones().contains_key(node);
    if let Some(known) = known.filter(|known| known.set.epoch == attested.epoch)
        && !continues(&known.sets, &proof.voters, &attested.voters, is_revoked)
    {
        return Err("its chain of voters does not continue this node's".to_owned());
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use qb_model::attest::Proof;
    use serde_json::Value;

    use super::*;
    use crate::messages::VoterChain;

    fn vector(name: &str) -> (Vec<u8>, Proof) {
        let all: Value =
            serde_json::from_str(include_str!("../../../consensus/model/tests/golden/attest.json")).unwrap();
        let one = all["vectors"].as_array().unwrap().iter().find(|one| one["name"] == name).unwrap();
        let document: Attestation = serde_json::from_value(one["document"].clone()).unwrap();
        (serde_json::to_vec(&document).unwrap(), document.decode().unwrap())
    }

    fn chain_of(own: &SiteState, proof: Proof) -> VerifiedChain {
        let (founding, links) = (proof.founding.unwrap(), proof.voters);
        VerifiedChain::new(own.trust(), VoterChain { v: 1, founding, links, roster: proof.roster }).unwrap()
    }

    #[test]
    fn only_signed_voters_that_continue_the_known_chain_count() {
        let [(earlier, first), (later, second)] = ["three_voters", "replaced_voter"].map(vector);
        let own = SiteState::new(&first.charter).unwrap();
        let (first, second) = (chain_of(&own, first), chain_of(&own, second));
        assert_eq!(verify(&later, &own, Some(&first)).unwrap().unwrap().voters, second.set.nodes);
        assert_eq!(verify(&earlier, &own, None).unwrap().unwrap().voters, first.set.nodes);
        assert!(verify(&earlier, &own, Some(&second)).unwrap_err().contains("does not continue"));
        for name in
            ["one_voter_and_a_stranger", "invented_set", "links_cut_off", "body_changed", "other_trust_head"]
        {
            assert!(verify(&vector(name).0, &own, None).is_err(), "{name}");
        }
        assert!(verify(b"{}", &own, None).is_err());
    }
}
