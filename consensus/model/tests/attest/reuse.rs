//! A reader who has verified a trust log does not verify it again, and still accepts nothing that a new reader refuses.

use qb_model::action::{KeyClass, Role};
use qb_model::attest::{Proof, Unverified, Verifier};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind};
use qb_model::trust::{TrustEntry, replay_log};

use super::site::{A, B, Votes};
use crate::support::{OLGA, add, key, new_key, remove};

fn with_changes() -> Votes {
    let mut votes = Votes::three();
    for (name, seed) in [("uma", 72), ("udo", 73), ("uli", 74)] {
        votes.world.must("olga", add(name, Role::Operator, vec![new_key(seed, KeyClass::Cli)]), &[OLGA]);
    }
    votes.world.must("olga", remove("udo"), &[OLGA]);
    votes
}

/// The same entry, with a signature that names the owner's key and is not hers.
fn forged(entry: &TrustEntry) -> TrustEntry {
    use qb_model::dsse::Signer as _;
    let signed = Envelope::parse(&entry.envelope).unwrap();
    let mut envelope = Envelope::sign(signed.purpose(), signed.payload().to_vec(), &[]);
    envelope.add_signature(KeyId { kind: KeyKind::Ed25519, key: key(OLGA).public_key() }, vec![7; 64]);
    TrustEntry { envelope: envelope.to_bytes(), ..entry.clone() }
}

#[test]
fn a_forged_entry_is_refused_whatever_the_reader_knows() {
    let votes = with_changes();
    let (proof, log) = (votes.proof(&[A, B]), votes.world.trust.log());
    for known in 0..=log.len() {
        let knowing = Verifier::knowing(replay_log(&votes.world.charter, &log[..known]).unwrap());
        assert_eq!(knowing.clone().verify(&proof), votes.verify(&proof), "{known} known");
        for at in 0..log.len() {
            let mut trust = log.to_vec();
            trust[at] = forged(&log[at]);
            let shown = knowing.clone().verify(&Proof { trust, ..proof.clone() });
            assert!(matches!(shown, Err(Unverified::Trust(_))), "{known} known, {at} forged");
        }
    }
}

#[test]
fn the_voters_of_one_proof_do_not_count_for_another() {
    let votes = with_changes();
    let proof = votes.proof(&[A, B]);
    let mut verifier = Verifier::new(votes.world.site());
    let others =
        [Proof { roster: Vec::new(), ..proof.clone() }, Proof { voters: Vec::new(), ..proof.clone() }];
    for other in others {
        verifier.verify(&proof).unwrap();
        assert_eq!(verifier.verify(&other), votes.verify(&other));
    }
}

#[test]
fn the_past_is_the_same_in_any_order() {
    let votes = with_changes();
    let (trust, charter) = (&votes.world.trust, &votes.world.charter);
    let mut past = trust.past();
    for at in (0..trust.log().len()).chain((0..trust.log().len()).rev()) {
        let then = replay_log(charter, &trust.log()[..at]).unwrap();
        assert_eq!(past.before(trust.log()[at].index), Ok(&then), "{at}");
    }
    assert_eq!(past.before(u64::MAX), Ok(trust));
}
