//! Time moves by what a majority of voters attests.

use qb_model::action::{Action, KeyClass, NewKey};
use qb_model::audit::verify_chain;
use qb_model::chain::AuditRecord;
use qb_model::command::Command;
use qb_model::ids::{Millis, NodeId};
use qb_model::judge::Verdict;
use qb_model::limits::DAY_MS;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};
use qb_model::statement::{Clock, Statement as _};
use qb_model::ticks;

use crate::support::site::{FIRST, Site, create, stamp, tick_by};
use crate::support::{HOUR, MINUTE, OLGA, OPAL, charter, key, name, new_key, node, rejection, sign};

const YEAR: u64 = 365 * DAY_MS;

/// A site of three voters: 101, 102, 103.
fn three() -> Site {
    let mut site = Site::with_pool(2);
    for seed in [102, 103] {
        assert_eq!(site.propose(Command::Seat(node(seed))), Applied::Done);
    }
    site
}

pub(super) fn assert_time(state: &SiteState) -> Action {
    Action::TimeAssert { seen_ms: state.log_time() }
}

pub(super) fn reset_time(state: &SiteState) -> Action {
    Action::TimeReset { seen_ms: state.log_time() }
}

fn is_ignored(applied: &Applied) -> bool {
    matches!(applied, Applied::Ignored(_))
}

#[test]
fn only_ticks_move_time() {
    let mut site = three();
    let before = site.state.log_time();
    let intent = site.intent("opal", create("blue"));
    site.apply(&Command::Intent(sign(&intent, &[OPAL]).to_bytes()));
    site.apply(&Command::Seat(node(104)));
    assert_eq!(site.state.log_time(), before);
}

#[test]
fn s13_a_leader_that_leaves_the_honest_out_moves_nothing() {
    let mut site = three();
    let (honest, far) = (site.now.plus(5_000), site.now.plus(10 * YEAR));
    let time = site.state.log_time();
    let lie = stamp(&site.state, FIRST, far);
    let lies = [lie.clone(), lie.clone(), stamp(&site.state, FIRST, far.plus(1))];
    assert!(is_ignored(&site.apply(&Command::Tick(ticks::encode(&lies)))), "one voter, however often");
    // Somebody's key who does not vote, and a statement of a voter that another one signed.
    let stranger = site.state.clock(node(104), far).sign(&key(104));
    let forged = site.state.clock(node(102), far).sign(&key(FIRST));
    assert!(is_ignored(&site.apply(&Command::Tick(ticks::encode(&[lie.clone(), stranger, forged])))));
    assert_eq!(site.state.log_time(), time);
    // With one honest voter beside it the honest one's time counts.
    let both = [lie, stamp(&site.state, 102, honest)];
    assert_eq!(site.apply(&Command::Tick(ticks::encode(&both))), Applied::Done);
    assert_eq!(site.state.log_time(), honest);
}

#[test]
fn a_voter_sees_what_would_run_ahead_of_its_clock() {
    let site = three();
    let own = site.now;
    let by = |clocks: [u64; 2]| {
        let stamps =
            [(102, clocks[0]), (103, clocks[1])].map(|(seed, ms)| stamp(&site.state, seed, own.plus(ms)));
        site.state.runs_ahead(&Command::Tick(ticks::encode(&stamps)).encode().unwrap(), own)
    };
    assert_eq!(by([120_000, 10 * YEAR]), None, "a majority counts");
    assert_eq!(by([121_000, 10 * YEAR]), Some(121));
    assert_eq!(by([10 * YEAR, 300_000]), Some(300));
    assert_eq!(site.state.runs_ahead(&Command::Seat(node(104)).encode().unwrap(), Millis(0)), None);
    assert_eq!(site.state.runs_ahead(b"no command", Millis(0)), None);
}

#[test]
fn s14_old_stamps_are_void() {
    let mut site = three();
    let ahead = site.now.plus(HOUR);
    // Clocks that were wrong for a moment: the leader keeps what they signed.
    let kept: Vec<_> = [102, 103].map(|seed| stamp(&site.state, seed, ahead)).to_vec();
    for _ in 0..2 {
        site.now = site.now.plus(1_000);
        site.tick();
    }
    let time = site.state.log_time();
    assert!(is_ignored(&site.apply(&Command::Tick(ticks::encode(&kept)))));
    // The same tick again does not move it either, nor one of the past.
    let now = tick_by(&site.state, &[FIRST, 102], site.now.plus(1_000));
    assert_eq!(site.apply(&now), Applied::Done);
    assert!(is_ignored(&site.apply(&now)));
    assert!(is_ignored(&site.apply(&tick_by(&site.state, &[FIRST, 102, 103], time))));
    assert!(site.state.log_time() > time);
}

#[test]
fn stamps_of_another_site_or_epoch_are_void() {
    let mut site = three();
    let soon = site.now.plus(5_000);
    let change = |site: &Site, seed: u8, change: &dyn Fn(&mut Clock)| {
        let mut clock = site.state.clock(node(seed), soon);
        change(&mut clock);
        clock.sign(&key(seed))
    };
    type Row<'a> = &'a dyn Fn(&mut Clock);
    let rows: [Row<'_>; 2] = [&|c| c.site = qb_model::SiteId(qb_model::Digest([1; 32])), &|c| c.epoch += 1];
    for row in rows {
        let stamps = [change(&site, FIRST, row), change(&site, 102, row)];
        assert!(is_ignored(&site.apply(&Command::Tick(ticks::encode(&stamps)))));
    }
    let good = [change(&site, FIRST, &|_| {}), change(&site, 102, &|_| {})];
    assert_eq!(site.apply(&Command::Tick(ticks::encode(&good))), Applied::Done);
}

#[test]
fn who_was_revoked_is_not_waited_for() {
    let mut site = three();
    site.must("opal", crate::support::site::revoke(103), &[OPAL]);
    let soon = site.now.plus(5_000);
    assert!(is_ignored(&site.apply(&tick_by(&site.state, &[FIRST, 103], soon))));
    assert_eq!(site.apply(&tick_by(&site.state, &[FIRST, 102], soon)), Applied::Done);
}

#[test]
fn an_idle_site_gets_a_fresh_anchor_and_a_busy_one_no_record_of_each_second() {
    let mut site = three();
    let (index, _) = site.state.chain_head();
    for _ in 0..5 {
        site.wait(1_000);
    }
    assert_eq!(site.state.chain_head().0, index);
    site.wait(HOUR);
    assert_eq!(site.state.chain_head().0, index + 1);
}

fn audit_holds(site: &Site) {
    let records: Vec<AuditRecord> = site.state.audit().iter().map(|r| (**r).clone()).collect();
    let proof = verify_chain(site.id(), &charter(), &records).unwrap();
    assert_eq!(proof.trust_head, site.state.trust().head());
    let fresh = SiteState::new(charter().envelope()).unwrap();
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap() == site.state);
}

#[test]
fn s15_all_clocks_are_behind() {
    let mut site = three();
    // A month without power. The clocks say 1970, the admins' computers do not.
    let (stuck, today) = (site.state.log_time(), site.now.plus(30 * DAY_MS));
    assert!(is_ignored(&site.apply(&tick_by(&site.state, &[FIRST, 102, 103], Millis(1_000)))));
    site.now = today;
    let wanted = site.intent("opal", create("blue"));
    let early = site.state.judge(&sign(&wanted, &[OPAL]).to_bytes());
    assert!(matches!(early, Verdict::Hold { .. }), "{early:?}");
    let action = assert_time(&site.state);
    let assert = site.intent("olga", action);
    let bytes = Command::Intent(sign(&assert, &[OLGA]).to_bytes());
    let applied = site.apply(&bytes);
    assert!(matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }), "{applied:?}");
    assert!(site.state.log_time() == today && today > stuck);
    let next = site.intent("opal", create("blue"));
    assert!(matches!(site.send(&next, &[OPAL]), Outcome::Accepted { .. }));
    // It moves nothing twice, and nobody but an owner does it.
    assert!(matches!(site.send(&assert, &[OLGA]), Outcome::Duplicate { .. }));
    let again = assert_time(&site.state);
    site.must_not("opal", again.clone(), &[OPAL], "role");
    site.must_not("olga", again, &[OLGA], "site_time");
    audit_holds(&site);
}

/// Its signature would be proved at a time at which the key is none, for ever.
#[test]
fn a_key_that_has_ended_by_a_time_does_not_set_it() {
    let mut site = three();
    let ends = NewKey { expires_ms: Some(site.now.plus(10 * DAY_MS)), ..new_key(90, KeyClass::Cli) };
    site.must("olga", Action::KeyAdd { admin: name("olga"), key: ends }, &[OLGA]);
    site.now = site.now.plus(30 * DAY_MS);
    for (seed, code) in [(90, Some("key_ends")), (OLGA, None)] {
        let action = assert_time(&site.state);
        let intent = site.intent("olga", action);
        let applied = site.apply(&Command::Intent(sign(&intent, &[seed]).to_bytes()));
        let Applied::Intent { outcome, .. } = applied else { panic!("{applied:?}") };
        assert_eq!(rejection(&outcome), code, "{outcome:?}");
        audit_holds(&site);
    }
}

#[test]
fn s15_the_year_2100_is_taken_back_and_what_was_signed_before_is_void() {
    let mut site = three();
    let today = site.now;
    let before = site.must("opal", create("blue"), &[OPAL]);
    let waits = site.intent("opal", create("green"));
    site.now = today.plus(74 * YEAR);
    site.tick();
    // In the future everything is forgotten that was remembered.
    for _ in 0..3 {
        site.wait(1_000);
    }
    assert!(site.state.replay().get(&before.digest()).is_none());
    let kept: Vec<_> = [FIRST, 102, 103].map(|seed| stamp(&site.state, seed, site.now.plus(9))).to_vec();
    site.now = today.plus(MINUTE);
    let action = reset_time(&site.state);
    let reset = site.intent("olga", action);
    let applied = site.apply(&Command::Intent(sign(&reset, &[OLGA]).to_bytes()));
    assert!(matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }), "{applied:?}");
    assert_eq!(site.state.log_time(), today.plus(MINUTE));
    assert!(is_ignored(&site.apply(&Command::Tick(ticks::encode(&kept)))), "stamps of the future are void");
    for old in [&before, &waits] {
        assert_eq!(rejection(&site.send(old, &[OPAL])), Some("issued_floor"));
    }
    site.must("opal", create("green"), &[OPAL]);
    let again = reset_time(&site.state);
    site.must_not("olga", again, &[OLGA], "site_time");
    audit_holds(&site);
}

#[test]
fn time_is_set_by_as_many_owners_as_must_sign() {
    let mut site = three();
    let two = crate::support::policy(|p| p.owners_needed = 2);
    site.must("olga", two, &[OLGA, crate::support::OTTO]);
    let today = site.now;
    site.now = today.plus(74 * YEAR);
    site.tick();
    site.now = today.plus(MINUTE);
    let action = reset_time(&site.state);
    let reset = site.intent("olga", action);
    let apply = |site: &mut Site, seeds: &[u8]| site.apply(&Command::Intent(sign(&reset, seeds).to_bytes()));
    let first = apply(&mut site, &[OLGA]);
    assert!(matches!(first, Applied::Intent { outcome: Outcome::Pending { .. }, .. }), "{first:?}");
    // By the wrong clock it had expired long before it came: it waits all the same.
    site.apply(&Command::Seat(node(140)));
    assert_eq!(site.state.pending().len(), 1);
    let second = apply(&mut site, &[crate::support::OTTO]);
    assert!(matches!(second, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }), "{second:?}");
    assert_eq!(site.state.log_time(), reset.issued_ms);
    audit_holds(&site);
}

#[test]
fn one_voter_is_the_clock_of_its_site() {
    let mut site = Site::staffed();
    let voters: Vec<NodeId> = site.state.seats().values().map(|s| s.node).collect();
    assert_eq!(voters, [node(FIRST)]);
    site.now = site.now.plus(YEAR);
    site.tick();
    assert_eq!(site.state.log_time(), site.now);
}
