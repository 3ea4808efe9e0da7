//! What one leader or one voter puts into a log.

use qb_model::attest::Standing;
use qb_model::command::Command;
use qb_model::limits::DAY_MS;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};
use qb_model::statement::Checkpoint;

use super::time::reset_time;
use crate::support::site::{Site, create, revoke};
use crate::support::{HOUR, OLGA, OPAL, sign};

fn signed(state: &SiteState) -> Checkpoint {
    Checkpoint {
        v: 1,
        site: state.site(),
        epoch: state.epoch(),
        index: state.applied(),
        term: 1,
        log_time: state.log_time(),
        chain_head: state.chain_head().1,
        trust_head: state.trust().head(),
        state_hash: state.digest(),
        voters_seq: 0,
    }
}

#[test]
fn s01_what_no_admin_signed_changes_no_replica_whoever_logs_it() {
    let mut site = Site::with_pool(1);
    let intent = site.intent("opal", create("blue"));
    let why = site.ignored(Command::Intent(sign(&intent, &[99]).to_bytes()));
    assert!(why.contains("sign"), "{why}");
}

#[test]
fn s39_another_history_is_told_from_the_one_that_a_majority_signed() {
    let mut site = Site::with_pool(2);
    let common = site.state.clone();
    site.must("opal", create("blue"), &[OPAL]);
    let checkpoint = signed(&site.state);
    assert_eq!(Standing::of(&site.state, &checkpoint), Standing::Covered);
    assert_eq!(Standing::of(&common, &checkpoint), Standing::Apart);
    site.must("opal", create("red"), &[OPAL]);
    assert_eq!(Standing::of(&site.state, &checkpoint), Standing::Covered);

    // One voter feeds a node what the others never had: orders that wipe, each validly signed.
    site.state = common;
    site.must("olga", revoke(103), &[OLGA]);
    site.must("opal", create("green"), &[OPAL]);
    assert!(site.state.applied() >= checkpoint.index);
    assert_eq!(Standing::of(&site.state, &checkpoint), Standing::Differs);
}

#[test]
fn what_was_signed_stays_known_when_the_time_is_set_back_or_goes_far_ahead() {
    let mut site = Site::with_pool(2);
    let today = site.now;
    site.must("opal", create("blue"), &[OPAL]);
    let before = signed(&site.state);
    // All anchors are too old at once.
    site.now = today.plus(365 * DAY_MS);
    site.tick();
    assert_ne!(site.state.chain_head().1, before.chain_head);
    assert_eq!(Standing::of(&site.state, &before), Standing::Covered, "far ahead");

    let ahead = signed(&site.state);
    site.now = today.plus(HOUR);
    let action = reset_time(&site.state);
    let reset = site.intent("olga", action);
    let applied = site.apply(&Command::Intent(sign(&reset, &[OLGA]).to_bytes()));
    assert!(matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }), "{applied:?}");
    for checkpoint in [&before, &ahead] {
        assert_eq!(Standing::of(&site.state, checkpoint), Standing::Covered, "set back");
    }
}
