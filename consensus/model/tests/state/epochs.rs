//! A new epoch is begun by an owner alone, once, and undoes no revocation; what was issued before it
//! is refused for good.

use qb_model::action::{Action, Survivor};
use qb_model::backup;
use qb_model::command::Command;
use qb_model::ids::{Digest, Generation, NodeId};
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, EpochError, NodePhase, SiteState};

use crate::support::actions::sorted;
use crate::support::site::{FIRST, Site, attach_explicit, create, revoke};
use crate::support::{OLGA, OPAL, authorized, key, name, node, rejection, sign};

pub(super) fn recover(epoch: u64, seed: u8, fenced: &[u8]) -> Action {
    let survivors = vec![Survivor { node: node(seed), term: 1, index: 9 }];
    Action::SiteRecover { epoch, node: node(seed), survivors, fenced: sorted(fenced), force: false }
}

fn restore(epoch: u64, seed: u8) -> Action {
    let host = authorized(seed).host;
    Action::SiteRestore { epoch, node: node(seed), host, backup: Digest([7; 32]), force: false }
}

fn begin(site: &Site, intent: &Intent, by: u8) -> Result<SiteState, EpochError> {
    site.state.begin_epoch(&sign(intent, &[by]).to_bytes(), site.now.plus(1_000))
}

/// The site as it goes on from a state.
fn carried(site: &Site, state: SiteState) -> Site {
    let mut next = site.clone();
    next.now = next.now.max(state.log_time());
    next.state = state;
    next
}

/// The code of the rule that an intent breaks.
fn code(error: EpochError) -> String {
    match error {
        EpochError::Rejected(reason) => reason.code().to_owned(),
        EpochError::Refused(refusal) => refusal.code().to_owned(),
        other => format!("{other:?}"),
    }
}

#[test]
fn one_member_carries_the_site_on() {
    let mut site = Site::with_blue(3, &[102], &[103]);
    site.propose(Command::Seat(node(102)));
    let intent = site.intent("olga", recover(1, FIRST, &[102]));
    let next = begin(&site, &intent, OLGA).unwrap();
    assert_eq!((next.epoch(), site.state.epoch()), (1, 0));
    assert_ne!(next.trust().epoch_tag(), site.state.trust().epoch_tag());
    let seats: Vec<(u64, NodeId)> = next.seats().iter().map(|(id, seat)| (id.0, seat.node)).collect();
    assert_eq!(seats, [((1 << 40) | site.state.applied(), node(FIRST))]);
    assert_eq!(next.node(&node(102)).unwrap().seat, None);
    assert_eq!(next.clusters(), site.state.clusters());
    assert!(next.observing().is_none(), "nothing is older than it was: it goes on at once");
    // Whoever held the state before takes it, and it is the same however it travels.
    assert!(SiteState::from_snapshot(&next.to_snapshot(), &site.state).unwrap() == next);
    // A seat of the new epoch has a number above all of the old one.
    let mut after = carried(&site, next);
    assert_eq!(after.propose(Command::Seat(node(102))), Applied::Done);
    assert!(after.record(102).seat.unwrap().0 > (1 << 40));
}

#[test]
fn a_site_is_recovered_or_restored_after_a_month_without_a_majority() {
    for action in [recover(1, FIRST, &[]), restore(1, FIRST)] {
        let mut site = Site::with_pool(2);
        site.now = site.now.plus(30 * 24 * 3_600_000);
        let mut intent = site.intent("olga", action);
        assert_eq!(begin(&site, &intent, OLGA).map(|next| next.epoch()), Ok(1));
        intent.anchor.hash = Digest([9; 32]);
        assert_eq!(begin(&site, &intent, OLGA).err().map(code).as_deref(), Some("anchor_unknown"));
    }
}

#[test]
fn s65_what_was_issued_before_is_refused() {
    let mut site = Site::with_pool(2);
    let before = site.intent("opal", create("blue"));
    site.now = site.now.plus(5_000);
    let intent = site.intent("olga", recover(1, FIRST, &[]));
    let mut after = carried(&site, begin(&site, &intent, OLGA).unwrap());
    assert_eq!(rejection(&after.send(&before, &[OPAL])), Some("issued_floor"));
    after.must("opal", create("blue"), &[OPAL]);
}

#[test]
fn who_may_not_begins_no_epoch() {
    let mut site = Site::with_pool(3);
    site.must("opal", revoke(104), &[OPAL]);
    let by_olga = |site: &mut Site, action| site.intent("olga", action);
    let rows: [(&str, Action, u8, &str); 5] = [
        ("an operator", recover(1, FIRST, &[]), OPAL, "role"),
        ("nobody", recover(1, FIRST, &[]), 99, "unsigned"),
        ("a revoked node", recover(1, 104, &[]), OLGA, "tombstone"),
        ("a stranger", recover(1, 120, &[]), OLGA, "unknown_node"),
        ("another order", create("blue"), OLGA, "Other(\"cluster.create\")"),
    ];
    for (what, action, by, want) in rows {
        let mut intent = by_olga(&mut site, action);
        if by == OPAL {
            intent.by = name("opal");
        }
        let error = begin(&site, &intent, by).unwrap_err();
        assert_eq!(code(error), want, "{what}");
    }
    // Through the log: then a majority answers.
    site.must_not("olga", recover(1, FIRST, &[]), &[OLGA], "site_answers");
    site.must_not("olga", restore(1, FIRST), &[OLGA], "site_answers");
    // A number that is not above the present one.
    let intent = site.intent("olga", recover(2, FIRST, &[]));
    let mut after = carried(&site, begin(&site, &intent, OLGA).unwrap());
    after.now = after.now.plus(10_000);
    let lower = after.intent("olga", recover(2, 102, &[]));
    assert_eq!(code(begin(&after, &lower, OLGA).unwrap_err()), "epoch");
}

#[test]
fn two_intents_for_one_number_are_two_epochs() {
    let mut site = Site::with_pool(2);
    let (one, other) = (recover(1, FIRST, &[102]), recover(1, 102, &[FIRST]));
    let tags = [one, other].map(|action| {
        let intent = site.intent("olga", action);
        begin(&site, &intent, OLGA).unwrap().trust().epoch_tag()
    });
    assert_ne!(tags[0], tags[1]);
}

#[test]
fn s65_a_restore_brings_nobody_back() {
    let mut site = Site::with_blue(4, &[102], &[103, 104]);
    let backup = site.state.clone();
    site.must("opal", revoke(104), &[OPAL]);
    site.must("olga", crate::support::remove("vera"), &[OLGA]);
    site.must("opal", create("green"), &[OPAL]);
    site.must("opal", attach_explicit("green", &[105], &[]), &[OPAL]);
    site.settle();

    let merged = SiteState::over_backup(&backup, Some(&site.state)).unwrap();
    assert!(merged.node(&node(104)).is_none() && merged.tombstones().contains_key(&node(104)));
    assert!(!merged.trust().admins().contains_key(&name("vera")));
    assert!(merged.cluster(&name("green")).is_none() && merged.cluster(&name("blue")).is_some());
    assert_eq!(merged.node(&node(105)).unwrap().phase, NodePhase::Pool);
    let undone = merged.undone(&site.state).join("\n");
    assert!(undone.contains("- cluster green") && undone.contains("green > the pool"), "{undone}");

    site.now = site.now.plus(10_000);
    let mut at = carried(&site, merged);
    let intent = at.intent("olga", restore(1, FIRST));
    let restored = begin(&at, &intent, OLGA).unwrap();
    assert!(SiteState::from_snapshot(&restored.to_snapshot(), &site.state).unwrap() == restored);
    assert!(restored.tombstones().contains_key(&node(104)), "still out");
}

#[test]
fn a_restored_site_looks_before_it_acts() {
    let mut site = Site::with_pool(3);
    site.must("opal", create("blue"), &[OPAL]);
    site.must("opal", attach_explicit("blue", &[102], &[103]), &[OPAL]);
    site.lead(&[]);
    site.lead(&[]);
    let given = site.record(102).assignments;
    assert!(site.record(102).assignment.is_some() && given > Generation(0));

    site.now = site.now.plus(10_000);
    let intent = site.intent("olga", restore(3, FIRST));
    let mut after = carried(&site, begin(&site, &intent, OLGA).unwrap());
    assert!(after.state.observing().is_some());
    assert_eq!(after.plan(), [], "nothing is ordered");
    assert!(after.busy().is_empty(), "nothing is open");
    after.must_not("olga", Action::SiteResume { epoch: 2 }, &[OLGA], "no_change");
    after.must("olga", Action::SiteResume { epoch: 3 }, &[OLGA]);
    after.settle();
    assert_eq!(after.blue().phase.word(), "ready");
    assert!(after.record(102).assignments.0 > 3 << 32, "above whatever a node has seen");
    after.must_not("olga", Action::SiteResume { epoch: 3 }, &[OLGA], "no_change");
}

#[test]
fn a_machine_that_nobody_knew_may_begin_again() {
    let mut site = Site::with_pool(1);
    site.now = site.now.plus(10_000);
    let intent = site.intent("olga", restore(1, 130));
    let mut after = carried(&site, begin(&site, &intent, OLGA).unwrap());
    assert_eq!(after.record(130).host, authorized(130).host);
    let taken = SiteState::from_snapshot(&after.state.to_snapshot(), &site.state).unwrap();
    assert!(taken == after.state, "its place rests on the restore");
    // It speaks in the new epoch alone.
    let mut order = after.command(130, None, &crate::support::site::hello(site.id(), 130, 1));
    order.epoch = 0;
    use qb_model::statement::Statement as _;
    let said = order.sign(&key(130)).to_bytes();
    assert!(matches!(after.propose(Command::Node(said)), Applied::Ignored(_)));
}

#[test]
fn a_history_of_somebody_else_is_no_backup() {
    let mut one = Site::with_pool(1);
    let mut other = one.clone();
    one.must("olga", crate::support::remove("vera"), &[OLGA]);
    other.must("olga", crate::support::remove("opal"), &[OLGA]);
    assert_eq!(SiteState::over_backup(&one.state, Some(&other.state)).err(), Some(EpochError::History));
    // A member that knows less has nothing to say.
    let before = Site::with_pool(1);
    assert!(SiteState::over_backup(&one.state, Some(&before.state)).unwrap() == one.state);
}

#[test]
fn bytes_that_are_no_backup() {
    let site = Site::with_pool(1);
    for bytes in [&b""[..], b"qb-site", b"qb-site\0\x02\0\0\0\0", b"qb-site\0\x01\xff\xff\xff\xff"] {
        assert!(backup::read(site.id(), bytes).is_err());
    }
}

#[test]
fn outcomes_of_before_are_still_known() {
    let mut site = Site::with_pool(2);
    let first = site.must("opal", create("blue"), &[OPAL]);
    let intent = site.intent("olga", recover(1, FIRST, &[]));
    let mut after = carried(&site, begin(&site, &intent, OLGA).unwrap());
    assert!(matches!(after.send(&first, &[OPAL]), Outcome::Duplicate { .. }));
}
