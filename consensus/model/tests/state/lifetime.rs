//! A site's state, and what a signer stores of it, do not grow with its age.

use qb_model::action::{Action, Role};
use qb_model::attest::{Standing, chain};
use qb_model::command::Command;
use qb_model::ids::{Digest, Millis};
use qb_model::intent::Intent;
use qb_model::limits::{AUDIT_LEAST, DAY_MS, HOUR_MS};
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::state::{Applied, SiteState};
use qb_model::statement::Checkpoint;
use qb_model::trust::revocation;

use crate::support::site::{Site, remove_addon, revoke, set_addon};
use crate::support::{OLGA, OPAL, charter, name, node, rejection, remove, sign};

fn at_level(level: u32) -> Site {
    let mut site = Site::with_blue(2, &[102], &[]);
    assert_eq!(site.propose(Command::Level(level)), Applied::Done);
    site
}

/// Adds so many records, one for each hour.
fn idle(site: &mut Site, hours: usize) {
    (0..hours).for_each(|_| site.wait(HOUR_MS));
}

/// Sets an add-on with a manifest of 26 KiB, by one of two people in turn.
fn deploy(site: &mut Site, addon: &str, number: usize) {
    let line = format!("v{number:06}: {}", "x".repeat(120));
    let (by, seed) = [("olga", OLGA), ("opal", OPAL)][number % 2];
    site.must(by, set_addon("blue", addon, &[line.as_str(); 200]), &[seed]);
}

fn prepared(site: &mut Site, action: Action) -> Intent {
    let mut intent = site.intent("olga", action);
    revocation::prepare(&mut intent, site.state.trust());
    intent
}

#[test]
fn the_state_keeps_the_records_of_two_weeks_or_a_segment_of_the_archive() {
    for (level, is_trimmed) in [(3, false), (4, true)] {
        let mut site = at_level(level);
        for _ in 0..AUDIT_LEAST + 100 {
            site.hello(102);
        }
        assert_eq!(site.state.audit()[0].index, 1, "all are anchors");
        site.wait(15 * DAY_MS);
        idle(&mut site, 3);
        let all = usize::try_from(site.state.chain_head().0).unwrap();
        assert_eq!(site.state.audit().len(), if is_trimmed { AUDIT_LEAST } else { all });
        let fresh = SiteState::new(charter().envelope()).unwrap();
        assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap() == site.state);
    }
}

#[test]
fn revocations_are_not_repeated_after_their_records_are_gone() {
    // They are judged before the site rises.
    let mut site = at_level(3);
    let applied = prepared(&mut site, revoke(103));
    assert!(matches!(site.send(&applied, &[OLGA]), Outcome::Accepted { .. }));
    let rejected = prepared(&mut site, revoke(104));
    assert!(rejection(&site.send(&rejected, &[OLGA])).is_some());
    site.must("olga", crate::support::site::authorize(&[104]), &[OLGA]);
    let withdrawn = prepared(&mut site, remove("opal"));
    site.must("olga", Action::IntentCancel { intent: withdrawn.digest() }, &[OLGA]);
    let late = prepared(&mut site, Action::AdminRole { admin: name("otto"), role: Role::Viewer });
    let last = site.state.chain_head().0;
    idle(&mut site, AUDIT_LEAST);
    assert_eq!(site.propose(Command::Level(4)), Applied::Done);
    idle(&mut site, 2);
    assert!(site.state.audit()[0].index > last);

    site.state = SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap();
    for intent in [&applied, &rejected] {
        assert!(matches!(site.send(intent, &[OLGA]), Outcome::Duplicate { .. }), "{intent:?}");
        assert!(site.state.past_outcome(&intent.digest()).is_some(), "a receipt needs it");
    }
    assert!(site.state.node(&node(104)).is_some());
    assert_eq!(rejection(&site.send(&withdrawn, &[OLGA])), Some("cancelled"));
    assert!(matches!(site.send(&late, &[OLGA]), Outcome::Accepted { .. }));

    site.wait(366 * DAY_MS);
    assert_eq!(rejection(&site.send(&rejected, &[OLGA])), Some("expired"));
}

#[test]
fn a_checkpoint_from_before_the_oldest_record_is_not_another_history() {
    let mut site = at_level(4);
    let checkpoint = |state: &SiteState| Checkpoint {
        v: 1,
        site: state.site(),
        epoch: 0,
        index: state.applied(),
        term: 1,
        log_time: state.log_time(),
        chain_head: state.chain_head().1,
        trust_head: state.trust().head(),
        state_hash: state.digest(),
        voters_seq: 0,
    };
    let old = checkpoint(&site.state);
    idle(&mut site, AUDIT_LEAST + 1);
    assert_eq!(Standing::of(&site.state, &old), Standing::Apart);
    let other = Checkpoint { chain_head: Digest([1; 32]), ..checkpoint(&site.state) };
    assert_eq!(Standing::of(&site.state, &other), Standing::Differs);
}

#[test]
fn a_site_with_much_history_rises_once_all_agents_can() {
    let mut site = at_level(3);
    let report = |site: &mut Site, level| {
        (101..=103).for_each(|seed| site.report(seed, |report| report.level = level));
    };
    let rises = |site: &Site, uptime| site.state.should_drop_history(&site.board, Millis(uptime), site.now);
    report(&mut site, 4);
    (0..400).for_each(|number| deploy(&mut site, "shop", number));
    assert_eq!(site.state.history_burden(&site.board), 0, "its records are recent");
    idle(&mut site, AUDIT_LEAST);
    assert!((50..100).contains(&site.state.history_burden(&site.board)), "the alert comes first");
    assert!(!rises(&site, DAY_MS));
    (400..720).for_each(|number| deploy(&mut site, "shop", number));
    idle(&mut site, AUDIT_LEAST);
    assert!(rises(&site, DAY_MS) && !rises(&site, HOUR_MS));
    report(&mut site, 3);
    assert!(!rises(&site, DAY_MS));

    let before = site.state.to_snapshot().len();
    assert_eq!(site.propose(Command::Level(4)), Applied::Done);
    idle(&mut site, 40);
    assert!(site.state.to_snapshot().len() < before / 10);
}

#[test]
fn a_signer_stores_no_more_after_three_months_than_after_one() {
    let (mut site, mut known, mut sizes) = (at_level(4), VerifiedSite::new(&charter()), Vec::new());
    for day in 0..90 {
        deploy(&mut site, "shop", day);
        deploy(&mut site, &format!("preview-{day}"), day);
        site.must("opal", remove_addon("blue", &format!("preview-{day}")), &[OPAL]);
        site.wait(DAY_MS);
        let from = known.head.index;
        let new = site.state.audit().iter().filter(|record| record.index > from);
        new.for_each(|record| known.apply(record).unwrap());
        known.forget_old_values();
        sizes.push(postcard::to_vec(&known).unwrap().len());
    }
    assert!(sizes[89] < sizes[29] * 11 / 10, "{sizes:?}");
    let (blue, whole) = (name("blue"), VerifiedSite::from_state(&site.state).unwrap());
    assert_eq!(known.addons(&blue), whole.addons(&blue));
}

#[test]
fn a_recovered_site_proves_its_voters_without_the_founding_intent() {
    let mut site = at_level(4);
    assert!(chain(site.state.trust(), &[], &[], &[]).is_err());
    let intent = site.intent("olga", super::epochs::recover(1, 102, &[]));
    let next = site.state.begin_epoch(&sign(&intent, &[OLGA]).to_bytes(), site.now.plus(1_000)).unwrap();
    assert_eq!(chain(next.trust(), &[], &[], &[]).unwrap().nodes, [node(102)]);
}
