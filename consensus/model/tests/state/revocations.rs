//! Revocations that are valid until they are delivered.

use qb_model::action::{Action, KeyClass, RevokeReason, Role};
use qb_model::command::Command;
use qb_model::intent::{Expect, Intent, ObjectRef};
use qb_model::limits::DAY_MS;
use qb_model::outcome::Outcome;
use qb_model::state::Applied;
use qb_model::trust::{replay_log, required, revocation};

use crate::support::site::Site;
use crate::support::{
    OLGA, OPAL, OTTO, add, charter, every_action, label, name, new_key, policy, public, rejection, remove,
};

const MONTH: u64 = 30 * DAY_MS;

fn at_level(level: u32) -> Site {
    let mut site = Site::staffed();
    assert_eq!(site.propose(Command::Level(level)), Applied::Done);
    site
}

fn prepared(site: &mut Site, action: Action) -> Intent {
    let mut intent = site.intent("olga", action);
    revocation::prepare(&mut intent, site.state.trust());
    intent
}

#[track_caller]
fn assert_accepted(outcome: &Outcome) {
    assert!(matches!(outcome, Outcome::Accepted { .. }), "{outcome:?}");
}

#[test]
fn a_late_removal_is_accepted_once() {
    let mut site = at_level(3);
    let removal = prepared(&mut site, remove("opal"));
    site.wait(MONTH);
    assert_accepted(&site.send(&removal, &[OLGA]));
    site.must("olga", add("opal", Role::Operator, vec![new_key(OPAL, KeyClass::Cli)]), &[OLGA]);
    site.wait(MONTH);
    site.must("olga", remove("vera"), &[OLGA]);
    assert!(site.state.replay().get(&removal.digest()).is_none());
    assert!(matches!(site.send(&removal, &[OLGA]), Outcome::Duplicate { .. }));
    assert!(site.state.trust().admins().contains_key(&name("opal")));
    assert_eq!(&replay_log(&charter(), site.state.trust().log()).unwrap(), site.state.trust());
}

#[test]
fn everything_else_expires() {
    let promotion = Action::AdminRole { admin: name("vera"), role: Role::Operator };
    for (level, action, is_marked, wait) in [
        (2, remove("opal"), true, MONTH),
        (3, remove("opal"), false, MONTH),
        (3, remove("opal"), true, 13 * MONTH),
        (3, promotion, true, MONTH),
        (3, label(), true, MONTH),
    ] {
        let mut site = at_level(level);
        let mut intent = site.intent("olga", action);
        intent.note = is_marked.then(|| revocation::UNTIL_DELIVERED.to_owned());
        site.wait(wait);
        assert_eq!(rejection(&site.send(&intent, &[OLGA])), Some("expired"), "level {level}: {intent:?}");
    }
}

#[test]
fn an_admin_can_neither_withdraw_their_demotion_nor_make_it_stale() {
    let mut site = at_level(3);
    let mut demotion = prepared(&mut site, Action::AdminRole { admin: name("otto"), role: Role::Operator });
    let object = ObjectRef::Admin(name("otto"));
    let generation = site.state.trust().generation(&object).unwrap();
    demotion.expect.insert(0, Expect::Generation { object, generation });
    site.must("otto", Action::KeyAdd { admin: name("otto"), key: new_key(77, KeyClass::Cli) }, &[OTTO]);
    // It is signed over a view that is a month old.
    site.wait(MONTH);
    (demotion.issued_ms, demotion.expires_ms) = (site.now, site.now.plus(DAY_MS));
    site.must("otto", Action::IntentCancel { intent: demotion.digest() }, &[OTTO]);
    site.wait(2 * DAY_MS);
    assert_accepted(&site.send(&demotion, &[OLGA]));
    replay_log(&charter(), site.state.trust().log()).unwrap();
}

#[test]
fn a_withdrawal_lasts_as_long_as_the_revocation() {
    let mut site = at_level(3);
    let removal = prepared(&mut site, remove("opal"));
    site.must("olga", Action::IntentCancel { intent: removal.digest() }, &[OLGA]);
    site.wait(MONTH);
    site.must("olga", remove("vera"), &[OLGA]);
    assert_eq!(rejection(&site.send(&removal, &[OLGA])), Some("cancelled"));
}

#[test]
fn a_late_removal_waits_for_the_second_owner() {
    let mut site = at_level(3);
    site.must("olga", policy(|policy| policy.owners_needed = 2), &[OLGA, OTTO]);
    let removal = prepared(&mut site, remove("opal"));
    site.wait(MONTH);
    assert_eq!(site.send(&removal, &[OLGA]), Outcome::Pending { have: 1, need: 2 });
    site.wait(DAY_MS);
    assert_accepted(&site.send(&removal, &[OTTO]));
}

#[test]
fn a_review_by_a_stolen_key_does_not_count() {
    let mut site = at_level(3);
    let reason = RevokeReason::Compromised;
    site.must_not("otto", Action::KeyReview { key: public(OPAL) }, &[OTTO], "not_compromised");
    site.must("olga", Action::KeyRevoke { admin: name("opal"), key: public(OPAL), reason }, &[OLGA]);
    assert_eq!(site.state.unreviewed_keys(), [public(OPAL)]);
    site.must("otto", Action::KeyReview { key: public(OPAL) }, &[OTTO]);
    assert!(site.state.unreviewed_keys().is_empty());
    site.must("olga", Action::AdminRemove { admin: name("otto"), reason }, &[OLGA]);
    assert!(site.state.unreviewed_keys().contains(&public(OPAL)));
}

/// Fails for a new removal in the registry until it is listed here or in `takes_rights`.
#[test]
fn every_removal_is_classified() {
    let site = Site::staffed();
    let expires =
        |action: &Action| required(action).removal && !revocation::takes_rights(action, site.state.trust());
    let mut names: Vec<&str> =
        every_action().into_iter().filter(expires).map(|action| action.name()).collect();
    names.sort_unstable();
    assert_eq!(
        names.join(" "),
        "agent.upgrade.stop cluster.addon.remove cluster.upgrade.stop heal.pause node.maintain.stop time.assert time.reset"
    );
}
