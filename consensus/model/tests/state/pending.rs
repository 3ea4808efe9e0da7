//! Intents that wait for more admins to sign.

use qb_model::action::{Action, KeyClass, Role};
use qb_model::audit::verify_chain;
use qb_model::board::Board;
use qb_model::chain::AuditRecord;
use qb_model::command::Command;
use qb_model::ids::Digest;
use qb_model::intent::Intent;
use qb_model::judge::Verdict;
use qb_model::outcome::Outcome;
use qb_model::plan::why;
use qb_model::state::{Applied, SiteState};

use crate::support::site::{Site, create, revoke};
use crate::support::{
    HOUR, OLGA, OPAL, OTTO, VERA, add, charter, name, new_key, policy, rejection, remove, sign,
};

const OSKAR: u8 = 70;

/// Three owners, two of whom must sign.
pub(super) fn two_of_three() -> Site {
    let mut site = Site::with_pool(2);
    let keys = vec![new_key(OSKAR, KeyClass::Cli), new_key(OSKAR + 1, KeyClass::Cli)];
    site.must("olga", add("oskar", Role::Owner, keys), &[OLGA]);
    site.must("olga", policy(|p| p.owners_needed = 2), &[OLGA, OTTO]);
    site
}

fn is_pending(outcome: &Outcome, have: u8, need: u8) -> bool {
    *outcome == Outcome::Pending { have, need }
}

fn opened(site: &mut Site, by: &str, action: Action, seeds: &[u8]) -> Intent {
    let intent = site.intent(by, action);
    let outcome = site.send(&intent, seeds);
    assert!(matches!(outcome, Outcome::Pending { .. }), "{outcome:?}");
    assert!(site.state.pending().contains_key(&intent.digest()));
    intent
}

/// What became of an intent, as whoever sends it again is told.
pub(super) fn became(site: &mut Site, intent: &Intent, seeds: &[u8]) -> Outcome {
    match site.send(intent, seeds) {
        Outcome::Duplicate { first, .. } => *first,
        other => other,
    }
}

pub(super) fn audit_holds(site: &Site) {
    let records: Vec<AuditRecord> = site.state.audit().iter().map(|r| (**r).clone()).collect();
    let proof = verify_chain(site.id(), &charter(), &records).unwrap();
    assert_eq!((proof.head.index, proof.head.hash), site.state.chain_head());
    assert_eq!(proof.trust_head, site.state.trust().head());
}

#[test]
fn s22_signatures_come_one_by_one_and_nothing_is_rejected() {
    let mut site = two_of_three();
    let intent = site.intent("olga", remove("vera"));
    // The author's signature was left out on the way: nobody knows of it yet, and nothing is burnt.
    let stripped = site.propose(Command::Intent(sign(&intent, &[OTTO]).to_bytes()));
    assert!(matches!(stripped, Applied::Unsigned(_)), "{stripped:?}");
    assert!(is_pending(&site.send(&intent, &[OLGA]), 1, 2));
    let chained = site.state.chain_head();
    assert!(is_pending(&site.send(&intent, &[OLGA]), 1, 2), "the same again");
    let junk: Vec<u8> = (200..216).collect();
    let applied = site.propose(Command::Intent(sign(&intent, &junk).to_bytes()));
    assert!(matches!(applied, Applied::Intent { outcome: Outcome::Pending { have: 1, need: 2 }, .. }));
    assert_eq!(site.state.chain_head(), chained, "what adds nothing is not chained");
    assert!(site.state.trust().admins().contains_key(&name("vera")));
    assert!(matches!(site.send(&intent, &[OTTO]), Outcome::Accepted { .. }));
    assert!(!site.state.trust().admins().contains_key(&name("vera")));
    assert!(site.state.pending().is_empty());
    assert!(matches!(site.send(&intent, &[OLGA, OTTO]), Outcome::Duplicate { .. }));
    audit_holds(&site);
}

#[test]
fn a_viewer_takes_no_place_of_those_who_must_sign() {
    let mut site = two_of_three();
    let mut keys: Vec<u8> = (80..95).collect();
    for seed in &keys {
        let key = new_key(*seed, KeyClass::Cli);
        site.must("vera", Action::KeyAdd { admin: name("vera"), key }, &[VERA]);
    }
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA]);
    let chained = site.state.chain_head();
    assert!(is_pending(&site.send(&intent, &keys), 1, 2));
    assert_eq!(site.state.chain_head(), chained, "what cannot count is not kept");
    // Also where all come in one envelope.
    keys.push(OTTO);
    assert!(matches!(site.send(&intent, &keys), Outcome::Accepted { .. }));
    audit_holds(&site);
}

#[test]
fn s21_who_signed_and_may_no_more_counts_no_more() {
    let mut site = two_of_three();
    site.must("olga", policy(|p| p.owners_needed = 3), &[OLGA, OTTO, OSKAR]);
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA, OSKAR]);
    assert_eq!(site.state.pending()[&intent.digest()].have, 2);
    site.must("olga", policy(|_| {}), &[OLGA, OTTO, OSKAR]);
    // One signature was enough from then on: it did not have to be given again.
    assert!(site.state.pending().is_empty());
    assert!(matches!(became(&mut site, &intent, &[OLGA]), Outcome::Accepted { .. }));

    let mut site = two_of_three();
    site.must("olga", add("omar", Role::Owner, vec![new_key(75, KeyClass::Cli)]), &[OLGA, OTTO]);
    site.must("olga", policy(|p| p.owners_needed = 3), &[OLGA, OTTO, OSKAR]);
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA, OSKAR]);
    site.must("olga", remove("oskar"), &[OLGA, OTTO, 75]);
    assert_eq!(site.state.pending()[&intent.digest()].have, 1, "oskar's signature is gone");
    assert!(is_pending(&site.send(&intent, &[OTTO]), 2, 3));
    assert!(matches!(site.send(&intent, &[75]), Outcome::Accepted { .. }));
    audit_holds(&site);
}

#[test]
fn s21_what_a_removed_author_had_open_is_over() {
    let mut site = two_of_three();
    let intent = opened(&mut site, "oskar", remove("vera"), &[OSKAR]);
    site.must("olga", remove("oskar"), &[OLGA, OTTO]);
    assert!(site.state.pending().is_empty());
    // Who asks again is told; the bytes never pass.
    assert_eq!(rejection(&became(&mut site, &intent, &[OSKAR])), Some("author_gone"));
    audit_holds(&site);
}

#[test]
fn an_open_intent_ends_by_its_expiry_or_by_its_author() {
    let mut site = two_of_three();
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA]);
    let taken_back = opened(&mut site, "olga", remove("opal"), &[OLGA]);
    let others = opened(&mut site, "otto", remove("opal"), &[OTTO]);
    site.must("olga", Action::IntentCancel { intent: taken_back.digest() }, &[OLGA]);
    assert_eq!(rejection(&became(&mut site, &taken_back, &[OTTO])), Some("cancelled"));
    assert_eq!(site.state.pending().len(), 2);
    site.must("oskar", Action::IntentCancel { intent: others.digest() }, &[OSKAR]);
    assert_eq!(site.state.pending().len(), 1, "any owner may");
    site.wait(HOUR + 1);
    assert!(site.state.pending().is_empty());
    assert_eq!(rejection(&became(&mut site, &intent, &[OLGA, OTTO])), Some("expired"));
    audit_holds(&site);
}

#[test]
fn one_author_cannot_fill_the_table() {
    let mut site = two_of_three();
    for _ in 0..32 {
        opened(&mut site, "olga", remove("vera"), &[OLGA]);
    }
    let more = site.intent("olga", remove("vera"));
    let why = site.ignored(Command::Intent(sign(&more, &[OLGA]).to_bytes()));
    assert!(why.contains("olga"), "{why}");
    assert!(site.state.room_to_wait(&name("olga")).is_err());
    let others = opened(&mut site, "otto", remove("olga"), &[OTTO]);
    assert!(matches!(site.send(&others, &[OSKAR]), Outcome::Accepted { .. }));
    // All that the removed owner had open went with her.
    assert!(site.state.pending().is_empty());
    audit_holds(&site);
}

#[test]
fn a_policy_may_ask_for_two_operators() {
    let mut site = two_of_three();
    let listed = policy(|p| {
        p.owners_needed = 2;
        p.cosigned = vec!["node.revoke".into()];
    });
    site.must("olga", listed, &[OLGA, OTTO]);
    let intent = opened(&mut site, "opal", revoke(102), &[OPAL]);
    assert!(is_pending(&site.send(&intent, &[VERA]), 1, 2), "a viewer's signature is none");
    assert!(matches!(site.send(&intent, &[OTTO]), Outcome::Accepted { .. }));
    site.must("opal", create("blue"), &[OPAL]);
    for bad in ["intent.cancel", "site.found", "no.action"] {
        let action = policy(|p| p.cosigned = vec![bad.into()]);
        assert!(site.intent("olga", action).check().is_err(), "{bad}");
    }
}

#[test]
fn it_says_who_is_waited_for() {
    let mut site = two_of_three();
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA]);
    let wait = why::of_intent(&site.state, &Board::default(), &intent.digest(), site.now).unwrap();
    assert_eq!(wait.text, "needs 1 more signature (oskar, otto can sign)");
    assert_eq!(wait.command, Some(format!("qb intent approve {}", intent.digest())));
    assert_eq!((wait.role.as_deref(), wait.code.as_str()), (Some("owner"), "intent.signatures"));
    assert_eq!(why::signing::all(&site.state).len(), 1);
}

#[test]
fn open_intents_survive_a_snapshot() {
    let mut site = two_of_three();
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA]);
    let fresh = SiteState::new(charter().envelope()).unwrap();
    site.state = SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap();
    assert!(matches!(site.send(&intent, &[OTTO]), Outcome::Accepted { .. }));
}

#[test]
fn the_leader_judges_with_the_signatures_that_are_kept() {
    let mut site = two_of_three();
    let intent = opened(&mut site, "olga", remove("vera"), &[OLGA]);
    let again = site.state.judge(&sign(&intent, &[OLGA]).to_bytes());
    let Verdict::Pending { record, .. } = again else { panic!("{again:?}") };
    assert!(site.state.waits_as_before(&record).is_some());
    let whole = site.state.judge(&sign(&intent, &[OTTO]).to_bytes());
    assert!(matches!(whole, Verdict::Pass(_)), "{whole:?}");
    let other = site.state.judge(&sign(&site.clone().intent("otto", remove("vera")), &[OTTO]).to_bytes());
    let Verdict::Pending { record, .. } = other else { panic!("{other:?}") };
    assert!(site.state.waits_as_before(&record).is_none());
    assert_ne!(record.digest, Digest([0; 32]));
}
