//! Grants, options and maintenance: what may be ordered, what it ends with, and whose turn it is.

use qb_model::action::{Action, RevokeReason};
use qb_model::board::{MaintenanceProgress, MaintenanceStep as Step};
use qb_model::care::{ClusterOptions, Maintenance, MaintenancePolicy, RoleGrant, Task};
use qb_model::command::Command;
use qb_model::ids::Digest;
use qb_model::limits::DAY_MS;
use qb_model::plan::maintenance::{CONSENT_MS, POWER_OFF_LIFE_MS, POWER_OFF_MS, Turns};

use crate::support::site::{Site, attach_explicit, delete, sorted};
use crate::support::{OLGA, OPAL, name};

const ALL: [u8; 7] = [101, 102, 103, 104, 105, 106, 107];

/// 101 votes, 102 is the control plane, 103 to 106 work, and 107 is in the pool.
fn blue() -> Site {
    let mut site = Site::with_blue(7, &[102], &[103, 104, 105, 106]);
    site.propose(Command::Level(2));
    site
}

fn order(site: &Site, called: &str, task: Task, seeds: &[u8], window: &str) -> Action {
    let (nodes, window, until_ms) = (sorted(seeds), window.to_owned(), site.now.plus(3_600_000));
    Action::NodeMaintain(Maintenance {
        name: name(called),
        task,
        nodes,
        batch: 2,
        window,
        until_ms,
        every_days: 0,
    })
}

fn ordered(site: &mut Site, called: &str, task: Task, seeds: &[u8], window: &str) -> Digest {
    let action = order(site, called, task, seeds, window);
    site.must("opal", action, &[OPAL]).digest()
}

/// Which of `seeds` may begin an order after all have reported these steps. Only the empty window is open.
fn may_begin(site: &mut Site, intent: Digest, seeds: &[u8], steps: &[(u8, Digest, Step)]) -> Vec<u8> {
    site.wait(10);
    for seed in ALL {
        let own = steps.iter().filter(|(of, ..)| *of == seed);
        let since = site.now;
        let own = own
            .map(|(_, cites, step)| MaintenanceProgress {
                cites: *cites,
                step: *step,
                since,
                text: String::new(),
            })
            .collect();
        site.report(seed, |report| report.maintenance = own);
    }
    let check_window = |text: &str| if text.is_empty() { Ok(()) } else { Err("for the window".to_owned()) };
    let turns = Turns { state: &site.state, board: &site.board, now: site.now, check_window: &check_window };
    let is_left = |seed: &u8| !steps.iter().any(|(of, cites, _)| of == seed && *cites == intent);
    seeds
        .iter()
        .copied()
        .filter(|seed| is_left(seed) && turns.check(site.record(*seed), &intent).is_ok())
        .collect()
}

#[test]
fn machines_go_in_waves_and_a_failure_halts_the_rest() {
    let (mut site, seeds) = (blue(), [101, 102, 103, 104, 105]);
    let m1 = ordered(&mut site, "m1", Task::Reboot, &seeds, "");
    for (steps, expected) in [
        (&[][..], &[101][..]),
        (&[Step::Rebooting], &[]),
        (&[Step::Done], &[102]),
        (&[Step::Done, Step::Failed], &[]),
        (&[Step::Done, Step::Done], &[103, 104]),
        (&[Step::Done, Step::Done, Step::Draining], &[104]),
        (&[Step::Done, Step::Done, Step::Returning, Step::Done], &[]),
        (&[Step::Done, Step::Done, Step::Done, Step::Done], &[105]),
    ] {
        let steps: Vec<_> = seeds.iter().zip(steps).map(|(seed, step)| (*seed, m1, *step)).collect();
        assert_eq!(may_begin(&mut site, m1, &seeds, &steps), expected, "{steps:?}");
    }
}

#[test]
fn two_orders_never_take_machines_away_at_once() {
    let mut site = blue();
    let later = ordered(&mut site, "weekend", Task::Update, &[105], "sun 2-5 UTC");
    let m1 = ordered(&mut site, "m1", Task::Reboot, &[103], "");
    let m2 = ordered(&mut site, "m2", Task::Drain, &[104], "");
    let m3 = ordered(&mut site, "m3", Task::Cordon, &[103, 106], "");
    for (intent, seeds, steps, expected) in [
        (later, &[105][..], &[][..], &[][..]),
        (m1, &[103], &[], &[103]),
        (m1, &[103], &[(105, later, Step::Updating)], &[]),
        (m2, &[104], &[], &[]),
        (m2, &[104], &[(103, m1, Step::Done)], &[104]),
        (m2, &[104], &[(103, m1, Step::Failed)], &[104]),
        (m3, &[103, 106], &[], &[106]),
    ] {
        assert_eq!(may_begin(&mut site, intent, seeds, steps), expected, "{seeds:?} after {steps:?}");
    }
}

/// 102 is the control plane, 105 and 106 work, and these nodes have begun to join.
fn joining(control: &[u8], workers: &[u8]) -> Site {
    let mut site = Site::with_blue(7, &[102], &[105, 106]);
    site.propose(Command::Level(2));
    site.must("opal", attach_explicit("blue", control, workers), &[OPAL]);
    site
}

#[test]
fn a_worker_that_joins_is_skipped_and_follows_later() {
    let (mut site, seeds) = (joining(&[], &[103, 104]), [102, 103, 104, 105]);
    let m1 = ordered(&mut site, "m1", Task::Reboot, &seeds, "");
    let m2 = ordered(&mut site, "m2", Task::Drain, &[106], "");
    let after = |step| [(102, m1, Step::Done), (105, m1, step)];
    assert_eq!(may_begin(&mut site, m1, &seeds, &[]), [102]);
    assert_eq!(may_begin(&mut site, m1, &seeds, &[(102, m1, Step::Done)]), [105]);
    assert_eq!(check(&site, 103, m1), Err("until it has joined blue".to_owned()));
    assert_eq!(may_begin(&mut site, m2, &[106], &after(Step::Done)), [106]);
    site.settle();
    for (step, expected) in [(Step::Rebooting, &[][..]), (Step::Failed, &[]), (Step::Done, &[103, 104])] {
        assert_eq!(may_begin(&mut site, m1, &seeds, &after(step)), expected, "{step:?}");
    }
}

#[test]
fn the_cordon_of_a_node_that_joins_holds_up_nobody() {
    let mut site = joining(&[], &[103]);
    let m1 = ordered(&mut site, "m1", Task::Cordon, &[103], "");
    let m2 = ordered(&mut site, "m2", Task::Drain, &[105], "");
    assert_eq!(may_begin(&mut site, m2, &[105], &[(103, m1, Step::Draining)]), [105]);
}

#[test]
fn a_control_plane_node_that_joins_holds_up_restarts_of_the_control_plane_only() {
    for (task, seed, begins) in
        [(Task::Reboot, 102, false), (Task::Drain, 102, true), (Task::Reboot, 105, true)]
    {
        let mut site = joining(&[103, 104], &[]);
        let m1 = ordered(&mut site, "m1", task, &[seed], "");
        assert_eq!(may_begin(&mut site, m1, &[seed], &[]) == [seed], begins, "{task:?} of {seed}");
    }
}

#[test]
fn maintenance_needs_machines_that_it_can_be_done_to_and_ends() {
    let mut site = blue();
    let drain = order(&site, "m1", Task::Drain, &[107], "");
    site.must_not("opal", drain, &[OPAL], "no_cluster");
    let stranger = order(&site, "m1", Task::Reboot, &[120], "");
    site.must_not("opal", stranger, &[OPAL], "unknown_node");
    ordered(&mut site, "m1", Task::Reboot, &[107], "");
    assert_eq!(
        (site.state.maintenance(site.now).len(), site.state.maintenance(site.now.plus(3_600_000)).len()),
        (1, 0)
    );
    site.must("opal", Action::NodeMaintainStop { name: name("m1") }, &[OPAL]);
    site.must_not("opal", Action::NodeMaintainStop { name: name("m1") }, &[OPAL], "not_set");
}

fn check(site: &Site, seed: u8, intent: Digest) -> Result<(), String> {
    let check_window =
        |text: &str| if ["", "open"].contains(&text) { Ok(()) } else { Err(format!("for {text}")) };
    Turns { state: &site.state, board: &site.board, now: site.now, check_window: &check_window }
        .check(site.record(seed), &intent)
}

#[test]
fn an_order_follows_the_window_of_the_policy_and_waits_for_consent() {
    let mut site = blue();
    let early = order(&site, "m1", Task::Reboot, &[107], "site");
    site.must_not("opal", early, &[OPAL], "no_window");
    let policy = |window: &str| {
        Action::MaintenanceSet(MaintenancePolicy {
            window: window.into(),
            consent: true,
            drain_upgrades: true,
        })
    };
    site.must("olga", policy("sunday"), &[OLGA]);
    let m1 = ordered(&mut site, "m1", Task::Reboot, &[107], "site");
    assert_eq!(check(&site, 107, m1), Err("for sunday".to_owned()));
    site.must("olga", policy("open"), &[OLGA]);
    for (ago, ahead, counts) in [(CONSENT_MS + 1, 0, false), (0, DAY_MS, false), (1_000, 0, true)] {
        site.wait(10);
        let at = qb_model::Millis(site.now.0 - ago + ahead);
        site.report(103, |report| report.consent = Some(at));
        assert_eq!(check(&site, 107, m1).is_ok(), counts, "{ago} {ahead}");
    }
}

#[test]
fn an_order_that_repeats_begins_anew_in_each_round() {
    let mut site = blue();
    let Action::NodeMaintain(once) = order(&site, "m1", Task::Update, &[103, 104], "") else {
        unreachable!()
    };
    let weekly = Maintenance { batch: 1, every_days: 7, until_ms: site.now.plus(700 * DAY_MS), ..once };
    let m1 = site.must("opal", Action::NodeMaintain(weekly.clone()), &[OPAL]).digest();
    let done = [(103, weekly.round(&m1, site.now), Step::Done)];
    assert_eq!(may_begin(&mut site, m1, &[104], &done), [104]);
    site.wait(6 * DAY_MS);
    assert_eq!(may_begin(&mut site, m1, &[104], &done), [104]);
    site.wait(DAY_MS);
    assert_eq!(may_begin(&mut site, m1, &[103, 104], &done), [103]);
}

#[test]
fn workers_are_switched_off_first_and_voters_last() {
    let mut site = blue();
    ordered(&mut site, "m1", Task::Drain, &[103], "");
    let Action::NodeMaintain(long) = order(&site, "off", Task::PowerOff, &ALL, "") else { unreachable!() };
    site.must_not("opal", Action::NodeMaintain(long.clone()), &[OPAL], "maintenance_end");
    let short = Maintenance { until_ms: site.now.plus(POWER_OFF_LIFE_MS), ..long };
    let off = site.must("opal", Action::NodeMaintain(short), &[OPAL]).digest();
    assert_eq!(may_begin(&mut site, off, &ALL, &[]), ALL[2..]);
    site.wait(6_000);
    for seed in [101, 102] {
        site.report(seed, |_| {});
    }
    assert!(check(&site, 102, off).is_ok() && check(&site, 101, off).is_err(), "the workers are silent");
    site.wait(2 * POWER_OFF_MS);
    assert_eq!(may_begin(&mut site, off, &ALL, &[]), ALL, "nobody is waited for until the battery is empty");
    site.wait(10);
    let now = site.now;
    site.report(103, |report| report.started = now);
    assert!(check(&site, 103, off).is_err(), "it was switched on since");
}

#[test]
fn an_upgrade_drains_a_node_if_another_can_take_its_pods() {
    let drained = |site: &Site| {
        [102, 103].map(|seed| qb_model::plan::cluster_upgrade::drains(&site.state, &site.record(seed).node))
    };
    let mut site = blue();
    assert_eq!(drained(&site), [false, true]);
    site.must(
        "olga",
        Action::MaintenanceSet(MaintenancePolicy { drain_upgrades: false, ..Default::default() }),
        &[OLGA],
    );
    assert_eq!(drained(&site), [false, false]);
}

#[test]
fn the_plan_of_a_first_upgrade_expects_drains_if_all_agents_can_drain() {
    let mut site = Site::with_blue(6, &[102], &[103, 104]);
    for level in [1, 2] {
        site.wait(10);
        for seed in ALL {
            site.report(seed, |report| report.level = level);
        }
        let drains =
            qb_model::plan::cluster_upgrade::would_drain(&site.state, &site.board, &site.record(103).node);
        assert_eq!((site.state.feature_level(), drains), (1, level == 2));
    }
}

#[test]
fn a_grant_ends_at_its_time() {
    let mut site = blue();
    let until = site.now.plus(60_000);
    let grant = RoleGrant {
        cluster: name("blue"),
        admin: name("vera"),
        namespace: None,
        role: "edit".into(),
        until_ms: Some(until),
    };
    site.must("olga", Action::ClusterGrant(grant), &[OLGA]);
    let at = |time| site.state.grants(&name("blue"), time).len();
    assert_eq!((at(site.now), at(until)), (1, 0));
}

#[test]
fn nobody_inherits_grants_or_options() {
    let mut site = blue();
    let grant = |admin: &str| {
        let (cluster, namespace) = (name("blue"), Some("shop".to_owned()));
        Action::ClusterGrant(RoleGrant {
            cluster,
            admin: name(admin),
            namespace,
            role: "edit".into(),
            until_ms: None,
        })
    };
    site.must_not("olga", grant("nobody"), &[OLGA], "unknown_admin");
    site.must("olga", grant("vera"), &[OLGA]);
    site.must("olga", grant("opal"), &[OLGA]);
    site.must(
        "opal",
        Action::ClusterConfigure(ClusterOptions { cluster: name("blue"), options: Vec::new() }),
        &[OPAL],
    );
    let left = |site: &Site| {
        (site.state.grants(&name("blue"), site.now).len(), site.state.options(&name("blue")).is_some())
    };
    assert_eq!(left(&site), (2, true));
    site.must("olga", Action::AdminRemove { admin: name("vera"), reason: RevokeReason::Retired }, &[OLGA]);
    assert_eq!(left(&site), (1, true));
    site.must("olga", delete("blue"), &[OLGA]);
    site.settle();
    assert_eq!(left(&site), (0, false));
}

#[test]
fn a_rejection_is_stored_as_released_and_displayed_in_plain_words() {
    let mut site = blue();
    let (cluster, admin) = (name("blue"), name("eve"));
    let grant = RoleGrant { cluster, admin, namespace: None, role: "edit".into(), until_ms: None };
    let intent = site.intent("olga", Action::ClusterGrant(grant));
    let reason = site.state.preview(&intent).unwrap_err();
    assert_eq!(serde_json::json!(reason)["precondition"]["text"], "eve is no admin of this site");
    assert_eq!(reason.to_string(), "eve is not an admin of this site");
}

#[test]
fn a_machine_knows_how_near_its_turn_is_while_the_order_advances() {
    let mut site = blue();
    let m1 = ordered(&mut site, "m1", Task::Reboot, &ALL, "");
    let waves = {
        let orders = site.state.maintenance(site.now);
        qb_model::plan::maintenance::waves(&site.state, orders[0].0)
    };
    let seed =
        |wave: usize| ALL.into_iter().find(|seed| site.record(*seed).node == waves[wave][0].node).unwrap();
    let (first, third) = (seed(0), waves[2][0].node);
    for (step, age, expected) in [
        (None, 0, None),
        (Some(Step::Rebooting), 0, Some(4)),
        (Some(Step::Done), 0, Some(3)),
        (Some(Step::Failed), 0, None),
        (Some(Step::Draining), qb_model::board::REBOOT_MS, None),
    ] {
        may_begin(&mut site, m1, &[], &Vec::from_iter(step.map(|step| (first, m1, step))));
        let now = site.now.plus(age);
        let turns = Turns { state: &site.state, board: &site.board, now, check_window: &|_| Ok(()) };
        assert_eq!(turns.place(&third, &m1), expected, "{step:?}");
    }
}

#[test]
fn a_queue_reads_an_order_once_for_all_its_machines() {
    let mut site = blue();
    let m1 = ordered(&mut site, "m1", Task::Reboot, &ALL, "");
    let reads = std::cell::Cell::new(0);
    let check_window = |_: &str| {
        reads.set(reads.get() + 1);
        Ok(())
    };
    let turns = Turns { state: &site.state, board: &site.board, now: site.now, check_window: &check_window };
    let queue = qb_model::plan::maintenance::Queue::of(&turns, &m1);
    let free = Vec::from_iter(ALL.into_iter().filter(|seed| queue.check(site.record(*seed)).is_ok()));
    assert_eq!((free, reads.get()), (vec![101], 1));
}
