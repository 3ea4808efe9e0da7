//! A stolen owner's key does not lock the company out.

use qb_model::action::{Action, KeyClass, NewKey, Role};
use qb_model::audit::verify_chain;
use qb_model::chain::AuditRecord;
use qb_model::charter::{Founder, Recovery};
use qb_model::command::Command;
use qb_model::document::{Document as _, TrustRecover};
use qb_model::ids::Millis;
use qb_model::limits::DAY_MS;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};

use super::time::{assert_time, reset_time};
use crate::support::site::{Site, create};
use crate::support::{
    HOUR, MINUTE, OLGA, OPAL, OTTO, add, charter, key, name, new_key, policy, recovery, rejection, remove,
    sign,
};

/// Recovery keys of the company, of which two must sign; a thief's; a new owner's key.
const OURS: [u8; 3] = [200, 201, 202];
const THEIRS: u8 = 210;
const NINA: u8 = 80;

fn set(seeds: &[u8], threshold: u8) -> Action {
    Action::RecoverySet { recovery: Some(recovery(seeds, threshold)) }
}

/// A site with recovery keys, and an owner's key in wrong hands: olga's.
fn site() -> Site {
    let mut site = Site::with_pool(2);
    site.must("olga", set(&OURS, 2), &[OLGA]);
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)), "where there was none, at once");
    site
}

fn standing(site: &Site) -> Option<Recovery> {
    site.state.trust().recovery(site.state.log_time()).cloned()
}

fn owner(admin: &str, seed: u8) -> Founder {
    Founder { admin: name(admin), name: admin.to_uppercase(), keys: vec![new_key(seed, KeyClass::Cli)] }
}

fn recover(site: &Site, owners: Vec<Founder>) -> TrustRecover {
    TrustRecover {
        v: 1,
        site: site.id(),
        trust: site.state.trust().head(),
        owners,
        recovery: Some(recovery(&OURS, 2)),
        issued_ms: site.now,
    }
}

fn signed(document: &TrustRecover, seeds: &[u8]) -> Command {
    let keys: Vec<_> = seeds.iter().map(|seed| key(*seed)).collect();
    let signers: Vec<&dyn qb_model::dsse::Signer> = keys.iter().map(|k| k as _).collect();
    Command::Recover(document.sign(&signers).to_bytes())
}

fn is_accepted(applied: &Applied) -> bool {
    matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. })
}

fn owners(site: &Site) -> Vec<String> {
    let admins = site.state.trust().admins().iter().filter(|(_, a)| a.role == Role::Owner);
    admins.map(|(name, _)| name.to_string()).collect()
}

fn all_holds(site: &Site) {
    let records: Vec<AuditRecord> = site.state.audit().iter().map(|r| (**r).clone()).collect();
    let proof = verify_chain(site.id(), &charter(), &records).unwrap();
    assert_eq!(proof.trust_head, site.state.trust().head());
    let fresh = SiteState::new(charter().envelope()).unwrap();
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap() == site.state);
}

#[test]
fn s25_old_recovery_keys_win_for_three_days() {
    let mut site = site();
    // The thief throws everybody out and puts in recovery keys of their own.
    site.must("olga", set(&[THEIRS], 1), &[OLGA]);
    site.must("olga", remove("otto"), &[OLGA]);
    site.wait(71 * HOUR);
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)));
    let mine = recover(&site, vec![owner("eve", 99)]);
    assert!(matches!(site.propose(signed(&mine, &[THEIRS])), Applied::Unsigned(_)));
    let ours = recover(&site, vec![owner("nina", NINA), owner("otto", OTTO + 90)]);
    assert!(matches!(site.propose(signed(&ours, &[OURS[0]])), Applied::Unsigned(_)), "one of two");
    assert!(is_accepted(&site.propose(signed(&ours, &[OURS[0], OURS[2]]))));
    assert_eq!(owners(&site), ["nina", "otto"]);
    assert!(site.state.trust().admins().contains_key(&name("opal")), "operators stay");
    site.wait(3 * DAY_MS);
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)), "the thief's never come to stand");
    // Her key signs nothing any more, and cannot return.
    let late = site.intent("olga", create("blue"));
    assert!(matches!(site.propose(Command::Intent(sign(&late, &[OLGA]).to_bytes())), Applied::Unsigned(_)));
    site.must_not(
        "nina",
        add("olga", Role::Viewer, vec![new_key(OLGA, KeyClass::Cli)]),
        &[NINA],
        "key_revoked",
    );
    all_holds(&site);
}

#[test]
fn after_three_days_the_new_ones_stand() {
    let mut site = site();
    site.must("olga", set(&[THEIRS], 1), &[OLGA]);
    site.must_not("olga", set(&[THEIRS], 1), &[OLGA], "no_change");
    site.wait(73 * HOUR);
    assert_eq!(standing(&site), Some(recovery(&[THEIRS], 1)));
    let ours = recover(&site, vec![owner("nina", NINA)]);
    assert!(matches!(site.propose(signed(&ours, &OURS)), Applied::Unsigned(_)));
    assert!(is_accepted(&site.propose(signed(&ours, &[THEIRS]))));
    all_holds(&site);
}

#[test]
fn s25_setting_the_clock_is_no_way_around_the_delay() {
    let mut site = site();
    site.must("olga", set(&[THEIRS], 1), &[OLGA]);
    let true_time = site.now;
    site.now = site.now.plus(80 * HOUR);
    let jump = assert_time(&site.state);
    let jump = site.intent("olga", jump);
    assert!(is_accepted(&site.apply(&Command::Intent(sign(&jump, &[OLGA]).to_bytes()))));
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)));
    // Nor is saying that the site had seen that time before.
    let lie = Action::TimeAssert { seen_ms: site.now.plus(80 * HOUR) };
    site.now = site.now.plus(81 * HOUR);
    let lie = site.intent("olga", lie);
    assert!(!is_accepted(&site.apply(&Command::Intent(sign(&lie, &[OLGA]).to_bytes()))));
    // Back again, to a moment after which nothing that is signed today is valid.
    site.now = site.now.plus(74 * 365 * DAY_MS);
    let jump = assert_time(&site.state);
    let jump = site.intent("olga", jump);
    assert!(is_accepted(&site.apply(&Command::Intent(sign(&jump, &[OLGA]).to_bytes()))));
    site.now = Millis(site.now.0 - DAY_MS);
    let back = reset_time(&site.state);
    let back = site.intent("olga", back);
    assert!(is_accepted(&site.apply(&Command::Intent(sign(&back, &[OLGA]).to_bytes()))));
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)));
    site.now = true_time.plus(MINUTE);
    let ours = recover(&site, vec![owner("nina", NINA)]);
    assert!(is_accepted(&site.apply(&signed(&ours, &OURS))));
    // With the new owners came the true time.
    assert_eq!(site.state.log_time(), site.now);
    site.must("nina", add("otto", Role::Owner, vec![new_key(85, KeyClass::Cli)]), &[NINA]);
    all_holds(&site);
}

#[test]
fn it_works_once_and_not_a_year_later() {
    let mut site = site();
    let first = recover(&site, vec![owner("nina", NINA)]);
    let other = recover(&site, vec![owner("otto", OTTO)]);
    // The thief changes the log all the time: that is no veto.
    site.must("olga", Action::KeyAdd { admin: name("olga"), key: new_key(90, KeyClass::Cli) }, &[OLGA]);
    assert!(is_accepted(&site.propose(signed(&first, &OURS))));
    let again = site.propose(signed(&first, &OURS));
    assert!(matches!(again, Applied::Intent { outcome: Outcome::Duplicate { .. }, .. }), "{again:?}");
    assert!(matches!(site.propose(signed(&other, &OURS)), Applied::Unsigned(_)), "it names what was before");
    // One that was withheld is over when the site went on without it.
    let withheld = recover(&site, vec![owner("otto", 86)]);
    site.must("nina", add("omar", Role::Owner, vec![new_key(87, KeyClass::Cli)]), &[NINA]);
    site.wait(8 * DAY_MS);
    assert!(matches!(site.propose(signed(&withheld, &OURS)), Applied::Unsigned(_)));
    assert_eq!(owners(&site), ["nina", "omar"]);
    all_holds(&site);
}

#[test]
fn owners_intents_under_way_are_void() {
    let mut site = site();
    site.must("olga", policy(|p| p.owners_needed = 2), &[OLGA, OTTO]);
    let open = site.intent("otto", remove("opal"));
    assert!(matches!(site.send(&open, &[OTTO]), Outcome::Pending { .. }));
    let on_its_way = site.intent("otto", remove("opal"));
    // Otto stays an owner with the same key, alone: the rule of two would lock him out.
    let ours = recover(&site, vec![owner("otto", OTTO)]);
    assert!(is_accepted(&site.propose(signed(&ours, &OURS))));
    assert!(site.state.pending().is_empty());
    assert_eq!(site.state.trust().policy().owners_needed, 1);
    assert_eq!(rejection(&site.send(&on_its_way, &[OTTO])), Some("stale_trust"));
    site.must("otto", remove("opal"), &[OTTO]);
    all_holds(&site);
}

#[test]
fn a_refused_recovery_changes_nothing() {
    let mut site = site();
    let before = crate::support::site::picture(&site.state);
    let weak =
        NewKey { expires_ms: Some(Millis(u64::from(u32::MAX) * 1_000)), ..new_key(NINA, KeyClass::Cli) };
    let only = |key: NewKey| vec![Founder { keys: vec![key], ..owner("nina", NINA) }];
    let taken = recover(&site, vec![owner("nina", OPAL)]);
    for (document, seeds) in [
        (recover(&site, only(weak)), &OURS[..]),
        (recover(&site, only(new_key(NINA, KeyClass::Browser))), &OURS),
        (taken, &OURS),
        (
            TrustRecover {
                site: qb_model::SiteId(qb_model::Digest([3; 32])),
                ..recover(&site, vec![owner("nina", NINA)])
            },
            &OURS,
        ),
        (TrustRecover { v: 2, ..recover(&site, vec![owner("nina", NINA)]) }, &OURS),
        (recover(&site, vec![]), &OURS),
        (recover(&site, vec![owner("nina", NINA)]), &[OLGA, OTTO, 99]),
    ] {
        let applied = site.propose(signed(&document, seeds));
        assert!(matches!(applied, Applied::Unsigned(_)), "{applied:?}");
        assert!(crate::support::site::picture(&site.state) == before);
    }
}

#[test]
fn owners_may_think_better_of_it() {
    let mut site = site();
    site.must("olga", Action::RecoverySet { recovery: None }, &[OLGA]);
    assert!(site.state.trust().next_recovery(site.state.log_time()).is_some());
    site.must("otto", set(&OURS, 2), &[OTTO]);
    assert!(site.state.trust().next_recovery(site.state.log_time()).is_none());
    site.wait(80 * HOUR);
    assert_eq!(standing(&site), Some(recovery(&OURS, 2)));
    // A recovery key has one use.
    site.must_not(
        "olga",
        add("rex", Role::Viewer, vec![new_key(OURS[0], KeyClass::Cli)]),
        &[OLGA],
        "key_in_use",
    );
    all_holds(&site);
}
