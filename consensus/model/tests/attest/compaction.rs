//! A checkpoint from before a compaction of the trust log does not prove the shorter log.

use qb_model::action::{Action, KeyClass, Role};
use qb_model::attest::{Proof, Unverified};
use qb_model::trust::{TrustEntry, TrustState, retrace};

use super::site::{A, B, Votes};
use crate::support::{OLGA, add, new_key, remove, sign};

const MALLORY: u8 = 72;

#[test]
fn a_former_owner_cannot_borrow_a_true_checkpoint() {
    let mut votes = Votes::three();
    votes.world.must("olga", add("mallory", Role::Owner, vec![new_key(MALLORY, KeyClass::Cli)]), &[OLGA]);
    votes.world.must("olga", remove("mallory"), &[OLGA]);
    let mut log = votes.world.trust.log().to_vec();
    let removal = log.last_mut().unwrap();
    removal.envelope = format!("dropped change {} provider ", removal.digest).into_bytes();
    let log_time = removal.log_time;
    let mut forged = TrustState::from_charter(&votes.world.charter);
    log.iter().for_each(|entry| retrace(&mut forged, entry).unwrap());
    let intent = votes.world.intent("mallory", Action::TrustCompact { summary: forged.summary_digest() });
    let (digest, envelope) = (intent.digest(), sign(&intent, &[MALLORY]).to_bytes());
    let compaction = TrustEntry { parent: forged.head(), digest, index: 1_000, log_time, envelope };
    retrace(&mut forged, &compaction).unwrap();

    let shown = |proof: Proof| votes.verify(&Proof { trust: forged.log().to_vec(), ..proof });
    assert!(matches!(shown(votes.proof(&[A, B])), Err(Unverified::Trust(_))));
    let mut confirmed = votes.checkpoint();
    confirmed.trust_head = forged.head();
    shown(votes.signed(&confirmed, &[A, B])).unwrap();
}
