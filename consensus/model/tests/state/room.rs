//! Tables that are full, and who may fill them: nobody keeps others from removing, recovering or going on.

use qb_model::action::{KeyClass, Role};
use qb_model::audit::{ChainFault, verify_chain};
use qb_model::chain::AuditRecord;
use qb_model::command::{Command, Place};
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};

use super::snapshots::{with_all_remembered, with_crowd, with_full_trust_log, with_tombstones};
use crate::support::site::{
    FIRST, Site, attach_auto, authorize, create, delete, detach, placed, revoke, set_addon,
};
use crate::support::{
    MINUTE, OLGA, OPAL, OTTO, VERA, add, charter, key, name, new_key, policy, rejection, sign,
};

/// The same order in signed bytes of which most are blanks.
fn padded(intent: &Intent, seed: u8) -> Command {
    let mut payload = sign(intent, &[seed]).payload().to_vec();
    drop(payload.splice(1..1, std::iter::repeat_n(b' ', 60_000)));
    Command::Intent(Envelope::sign(Purpose::Intent, payload, &[&key(seed)]).to_bytes())
}

fn records(site: &Site) -> Vec<AuditRecord> {
    site.state.audit().iter().map(|r| (**r).clone()).collect()
}

#[test]
fn what_a_viewer_is_refused_makes_no_state_large() {
    let mut site = Site::with_pool(1);
    let before = site.state.to_snapshot().len();
    for _ in 0..20 {
        let intent = site.intent("vera", create("blue"));
        let applied = site.propose(padded(&intent, VERA));
        let Applied::Intent { outcome, .. } = applied else { panic!("{applied:?}") };
        assert_eq!(rejection(&outcome), Some("role"));
    }
    let grown = site.state.to_snapshot().len() - before;
    assert!(grown < 20 * 2_000, "{grown} bytes more");
    // Whoever reads it accepts that and says so.
    let proof = verify_chain(site.id(), &charter(), &records(&site)).unwrap();
    assert_eq!((proof.rejected, proof.bare), (20, 20));
    assert_eq!((proof.head.index, proof.head.hash), site.state.chain_head());
    let fresh = SiteState::new(charter().envelope()).unwrap();
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap() == site.state);
    // What others rest on is proved with its bytes or not at all.
    let mut cut = records(&site);
    cut[1].body.clear();
    let broken = verify_chain(site.id(), &charter(), &cut).unwrap_err();
    assert_eq!((broken.at, broken.why), (2, ChainFault::Absent));
}

/// What a snapshot has of what was ordered.
fn ordered(state: &SiteState) -> usize {
    let nodes = (state.nodes(), state.tombstones(), state.agent_upgrade());
    postcard::to_vec(&(nodes, state.clusters(), state.intents(), state.tokens())).unwrap().len()
}

#[test]
fn a_site_that_is_full_lets_go_and_takes_no_more() {
    let mut site = Site::with_blue(5, &[102], &[103, 104]);
    site.must("opal", create("red"), &[OPAL]);
    let attach = site.must("opal", attach_auto("red", 1), &[OPAL]);
    assert!(ordered(&site.state) <= site.state.ordered_bytes());
    let warns = |site: &Site| {
        let watch = crate::alerts::Watch::of(site.clone());
        watch.kept.list().iter().any(|alert| alert.rule.word() == "site-nearly-full")
    };
    assert!(!warns(&site));
    // Few bytes yet. Orders to a thousand members that name a thousand would be many.
    site.state = with_crowd(&site.state, 1_000);
    assert!(warns(&site));
    for action in [create("green"), authorize(&[110]), set_addon("blue", "dns", &["kind: Service"])] {
        let planned = site.intent("opal", action.clone());
        assert_eq!(site.state.preview(&planned).map(drop).unwrap_err().code(), "site_full");
        site.must_not("opal", action, &[OPAL], "site_full");
    }
    let place = Place { cluster: name("red"), intent: attach.digest(), nodes: placed(&[105], &[]) };
    let why = site.ignored(Command::Place(place));
    assert!(why.contains("does not fit"), "{why}");
    // Whoever pads a removal has to find room for it.
    let blanks = site.intent("opal", revoke(105));
    let applied = site.propose(padded(&blanks, OPAL));
    let Applied::Intent { outcome, .. } = applied else { panic!("{applied:?}") };
    assert_eq!(rejection(&outcome), Some("site_full"));
    site.must("opal", revoke(105), &[OPAL]);
    site.must("opal", detach("blue", &[104]), &[OPAL]);
    site.must("olga", delete("blue"), &[OLGA]);
    site.must("opal", create("green"), &[OPAL]);
    assert!(!warns(&site));
}

#[test]
fn a_full_trust_log_takes_removals_and_recoveries() {
    let mut site = Site::with_pool(1);
    site.state = with_full_trust_log(&site.state);
    site.must_not("olga", add("nina", Role::Viewer, vec![new_key(90, KeyClass::Cli)]), &[OLGA], "cap");
    let recovery = Some(crate::support::recovery(&[200, 201], 2));
    site.must("olga", qb_model::action::Action::RecoverySet { recovery }, &[OLGA]);
    site.must("olga", crate::support::remove("vera"), &[OLGA]);
    let intent = site.intent("olga", super::epochs::recover(1, FIRST, &[]));
    let begun = site.state.begin_epoch(&sign(&intent, &[OLGA]).to_bytes(), site.now.plus(1_000));
    assert_eq!(begun.unwrap().epoch(), 1);
}

#[test]
fn every_node_that_is_in_can_be_revoked() {
    let mut site = Site::with_pool(2);
    site.state = with_tombstones(&site.state, 20_000 - 3);
    site.must_not("opal", authorize(&[110]), &[OPAL], "cap");
    site.must("opal", revoke(102), &[OPAL]);
    site.must("opal", revoke(103), &[OPAL]);
    site.must_not("opal", authorize(&[110]), &[OPAL], "cap");
}

#[test]
fn padded_intents_that_wait_take_nobody_elses_room() {
    let mut site = Site::with_pool(0);
    site.must("olga", policy(|p| p.owners_needed = 2), &[OLGA, OTTO]);
    let mut waits = || {
        let intent = site.intent("olga", crate::support::remove("vera"));
        matches!(site.propose(padded(&intent, OLGA)), Applied::Intent { .. })
    };
    let opened = (0..32).take_while(|_| waits()).count();
    assert!((10..16).contains(&opened), "{opened} of 80 KiB each");
    let others = site.intent("otto", crate::support::remove("vera"));
    assert!(matches!(site.send(&others, &[OTTO]), Outcome::Pending { .. }));
}

#[test]
fn an_open_intent_outlives_a_table_that_is_full() {
    let mut site = Site::with_pool(0);
    site.must("olga", add("oskar", Role::Owner, vec![new_key(70, KeyClass::Cli)]), &[OLGA]);
    site.must("olga", policy(|p| p.owners_needed = 2), &[OLGA, OTTO]);
    let intent = site.intent("olga", add("nina", Role::Viewer, vec![new_key(90, KeyClass::Cli)]));
    assert!(matches!(site.send(&intent, &[OLGA]), Outcome::Pending { .. }));
    site.state = with_all_remembered(&site.state, "olga", site.now.plus(MINUTE));
    // It is judged again, since it changed who may sign what.
    let other = policy(|p| (p.owners_needed, p.anchor_max_age_ms) = (2, 2 * crate::support::HOUR));
    site.must("otto", other, &[OTTO, 70]);
    assert!(site.state.pending().contains_key(&intent.digest()));
    // Each entry forgets some of what is over.
    for _ in 0..70 {
        site.wait(2_000);
    }
    assert!(matches!(site.send(&intent, &[OTTO]), Outcome::Accepted { .. }));
    assert!(site.state.trust().admins().contains_key(&name("nina")));
}
