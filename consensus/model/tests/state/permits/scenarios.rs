//! One short test for each rule. 101 to 103 are the control plane, and 106 to 109 the workers.

use qb_model::action::{Action, MaintenancePolicy, RevokeReason, Task};
use qb_model::board::{
    KubernetesHealth, MaintenanceProgress, MaintenanceStep, NodeReport, REBOOT_MS, SILENT_MS, STORE, Upkeep,
};
use qb_model::command::Command;
use qb_model::plan::Effect;
use qb_model::plan::maintenance::Turns;
use qb_model::plan::permits::{Blocker, Schedule, Status};
use qb_model::site::permit::Operation::{Detach, Options, Reboot, Renewal, Upgrade};
use qb_model::site::permit::{Change, Component, LEVEL, Operation, PermitCommand, Phase, Request};
use qb_model::state::{Applied, SiteState};

use super::{MACHINES, WORKERS, maintenance, silent_unit, site, zone};
use crate::support::site::{Site, detach, report, revoke, upgrade_cluster};
use crate::support::{OLGA, OPAL, name, node, public};

const CONTROL: [u8; 3] = [101, 102, 103];

struct Scene {
    site: Site,
    /// What the machines that are up report.
    reports: Vec<(u8, NodeReport)>,
}

impl Scene {
    fn new(level: u32) -> Self {
        Self::of(site(&CONTROL, &CONTROL, level))
    }

    fn of(mut site: Site) -> Self {
        site.takes_out = false;
        let mut scene = Self { site, reports: MACHINES.map(|seed| (seed, report(seed, 0))).collect() };
        for (seed, report) in &mut scene.reports {
            report.facts.zone = zone(*seed).to_owned();
        }
        scene.hear();
        scene
    }

    fn hear(&mut self) {
        let now = self.site.now.plus(1);
        self.site.now = now;
        for (_, report) in &self.reports {
            assert!(self.site.board.hear(NodeReport { sequence: now.0, ..report.clone() }, now));
        }
    }

    fn report(&mut self, seed: u8) -> &mut NodeReport {
        &mut self.reports.iter_mut().find(|it| it.0 == seed).unwrap().1
    }

    fn crash(&mut self, seed: u8) {
        self.reports.retain(|it| it.0 != seed);
        self.site.wait(SILENT_MS);
    }

    /// Two rounds of the leader, since an upgrade begins with its preflight.
    fn lead(&mut self) {
        for _ in 0..2 {
            self.hear();
            self.site.lead(&[]);
        }
        self.hear();
    }

    fn order(&mut self, action: Action) {
        self.site.must("opal", action, &[OPAL]);
        self.lead();
    }

    /// Orders a reboot, and returns the first request of its machines.
    fn reboot(&mut self, seeds: &[u8], batch: u16) -> Request {
        let action = Action::NodeMaintain(maintenance(&self.site, Task::Reboot, seeds, batch));
        Request::new(Reboot, Phase::Drain, Some(self.site.must("olga", action, &[OLGA]).digest()))
    }

    fn set_requests(&mut self, seed: u8, requests: &[Request]) {
        for change in self.site.state.permit_changes(node(seed), requests, true) {
            assert_eq!(self.site.propose(Command::Permit(PermitCommand::Change(change))), Applied::Done);
        }
    }

    /// The status of a claim once the leader has decided.
    fn status(&mut self, seed: u8, operation: Operation) -> Status {
        self.lead();
        let schedule = Schedule::of(&self.site.state, &self.site.board, self.site.now);
        schedule.claim(&node(seed), operation).unwrap().status.clone()
    }

    fn ask(&mut self, seed: u8, request: Request) -> Status {
        self.set_requests(seed, &[request]);
        let status = self.status(seed, request.operation);
        assert_eq!(self.site.state.is_granted(&node(seed), &request), status == Status::Running);
        status
    }

    fn removes(&self, seed: u8) -> bool {
        self.site.plan().iter().any(|it| matches!(it, Effect::Remove { node: id, .. } if *id == node(seed)))
    }
}

fn restart(request: Request) -> Request {
    Request { phase: Phase::Restart, ..request }
}

fn options() -> Request {
    Request::new(Options, Phase::Restart, None)
}

fn upgrade() -> Action {
    upgrade_cluster("blue", "1.37.0", 1)
}

fn behind(seed: u8, operation: Operation) -> Status {
    Status::Waiting(Blocker::Behind { node: node(seed), operation })
}

fn for_etcd(seed: u8) -> Status {
    Status::Waiting(Blocker::Redundancy { component: Component::Etcd, failed: node(seed) })
}

#[test]
fn an_upgrade_waits_for_a_reboot_that_drains() {
    for level in [3, LEVEL] {
        let mut scene = Scene::new(level);
        let reboot = scene.reboot(&[103], 1);
        if level == LEVEL {
            assert_eq!(scene.ask(103, reboot), Status::Running);
        }
        let (cites, step, since) = (reboot.order.unwrap(), MaintenanceStep::Draining, scene.site.now);
        scene.report(103).maintenance = vec![MaintenanceProgress { cites, step, since, text: String::new() }];
        scene.order(upgrade());
        assert_eq!(scene.status(101, Upgrade), behind(103, Reboot), "level {level}");
        assert!(scene.site.busy().is_empty());
        scene.report(103).maintenance[0].step = MaintenanceStep::Done;
        scene.set_requests(103, &[]);
        scene.lead();
        assert_eq!(scene.site.busy(), [101], "level {level}");
    }
}

#[test]
fn a_drained_node_does_not_restart_until_a_dead_member_is_removed() {
    let mut scene = Scene::of(site(&CONTROL, &[101], LEVEL));
    let reboot = scene.reboot(&[103], 1);
    assert_eq!(scene.ask(103, reboot), Status::Running);
    scene.crash(102);
    assert_eq!(scene.ask(103, restart(reboot)), for_etcd(102));
    scene.order(revoke(102));
    assert!(scene.removes(102), "the removal overtakes");
    assert_eq!(scene.site.released(101, 102), Applied::Done);
    assert_eq!(scene.status(103, Reboot), Status::Running);
}

#[test]
fn the_reboot_of_a_broken_machine_overtakes() {
    let mut scene = Scene::new(LEVEL);
    let (reboot, repair) = (scene.reboot(&[103], 1), scene.reboot(&[102], 1));
    assert_eq!(scene.ask(103, reboot), Status::Running);
    assert_eq!(scene.ask(102, repair), behind(103, Reboot));
    scene.report(102).units = vec![silent_unit(STORE, None)];
    assert_eq!(scene.ask(103, restart(reboot)), for_etcd(102));
    assert_eq!(scene.status(102, Reboot), Status::Running);
    assert_eq!(scene.ask(102, restart(repair)), Status::Running);
    scene.report(102).units.clear();
    assert_eq!(scene.status(103, Reboot), behind(102, Reboot));
    scene.set_requests(102, &[]);
    assert_eq!(scene.status(103, Reboot), Status::Running);
}

#[test]
fn the_removal_of_a_dead_member_overtakes_an_upgrade() {
    for level in [3, LEVEL] {
        let mut scene = Scene::of(site(&CONTROL, &[101], level));
        scene.order(upgrade());
        assert_eq!(scene.site.busy(), [101]);
        scene.crash(103);
        scene.order(revoke(103));
        assert!(scene.removes(103), "level {level}");
    }
}

#[test]
fn voters_restart_one_at_a_time() {
    let mut scene = Scene::of(site(&CONTROL, &[101, 104, 105], LEVEL));
    let (one, other) = (scene.reboot(&[104], 1), scene.reboot(&[105], 1));
    assert_eq!(scene.ask(104, restart(one)), Status::Running);
    assert_eq!(scene.ask(105, restart(other)), behind(104, Reboot));
}

#[test]
fn failed_workers_use_up_the_budget() {
    let mut scene = Scene::new(LEVEL);
    let reboot = scene.reboot(&WORKERS, 2);
    scene.crash(109);
    assert_eq!(scene.ask(106, reboot), Status::Running);
    assert_eq!(scene.ask(107, reboot), behind(106, Reboot));
    scene.report(108).units = vec![silent_unit("kubelet", None)];
    scene.set_requests(106, &[]);
    let failed = node(108).min(node(109));
    assert_eq!(scene.status(107, Reboot), Status::Waiting(Blocker::Workers { failed, count: 2, budget: 2 }));
    assert_eq!(scene.ask(108, reboot), Status::Running, "it is down already");
}

#[test]
fn cordoned_workers_use_up_the_budget_unless_they_have_returned_since() {
    for (age, has_returned, counts) in [(0, false, true), (0, true, false), (2 * REBOOT_MS, true, true)] {
        let mut scene = Scene::new(LEVEL);
        let (reboot, now) = (scene.reboot(&WORKERS, 1), scene.site.now);
        let cordon = |seed| (scene.site.record(seed).host.to_string(), qb_model::Millis(now.0 - age));
        let cordoned = [106, 107].map(cordon).into();
        scene.report(101).upkeep = Some(Upkeep {
            cluster: name("blue"),
            certificate: String::new(),
            ends: now,
            backups: Vec::new(),
            backups_signature: None,
            authorities: Vec::new(),
            replacement: None,
            trouble: Default::default(),
            kubernetes: Some(KubernetesHealth { read: now, cordoned, ..Default::default() }),
        });
        let (cites, step) = (reboot.order.unwrap(), MaintenanceStep::Done);
        let done = MaintenanceProgress { cites, step, since: now, text: String::new() };
        scene.report(107).maintenance.extend(has_returned.then_some(done));
        scene.hear();
        let schedule = Schedule::of(&scene.site.state, &scene.site.board, scene.site.now);
        let blocker = Blocker::Cordoned { node: node(106).min(node(107)), budget: 2 };
        assert_eq!(schedule.check(&node(108), Reboot, 1).err(), counts.then_some(blocker));
        for (seed, operation, batch) in [(106, Reboot, 1), (108, Reboot, 3), (108, Operation::Drain, 1)] {
            assert_eq!(schedule.check(&node(seed), operation, batch), Ok(()));
        }
    }
}

#[test]
fn an_uncordon_overtakes_the_reboot_that_may_wait_for_it() {
    let mut scene = Scene::new(LEVEL);
    scene.reboot(&WORKERS, 1);
    let action = Action::NodeMaintain(maintenance(&scene.site, Task::Uncordon, &[107], 1));
    let intent = scene.site.must("olga", action, &[OLGA]).digest();
    let Site { state, board, now, .. } = &scene.site;
    let turns = Turns { state, board, now: *now, check_window: &|_| Ok(()) };
    assert_eq!(turns.check(scene.site.record(107), &intent), Ok(()));
}

#[test]
fn beside_a_failed_zone_the_others_keep_a_worker() {
    let mut scene = Scene::new(LEVEL);
    let reboot = scene.reboot(&WORKERS, 4);
    scene.report(108).facts.zone = "north".to_owned();
    scene.crash(109);
    assert_eq!(scene.ask(108, reboot), Status::Waiting(Blocker::Zone { failed: node(109) }));
    assert_eq!(scene.ask(106, reboot), Status::Running);
    assert_eq!(scene.ask(107, reboot), behind(106, Reboot));
}

#[test]
fn a_batch_stays_in_one_zone() {
    let mut scene = Scene::new(LEVEL);
    let reboot = scene.reboot(&WORKERS, 4);
    assert_eq!(scene.ask(106, reboot), Status::Running);
    assert_eq!(scene.ask(109, reboot), behind(106, Reboot));
    assert_eq!(scene.ask(107, reboot), Status::Running);
    scene.set_requests(107, &[]);
    scene.crash(106);
    scene.site.board.retain(|_| false);
    assert_eq!(scene.status(109, Reboot), behind(106, Reboot), "a new leader does not know its zone");
    scene.set_requests(106, &[]);
    assert_eq!(scene.status(109, Reboot), Status::Running);
}

#[test]
fn maintenance_needs_window_and_consent_to_begin_and_holds_up_nothing_until_then() {
    let mut scene = Scene::new(LEVEL);
    let policy = MaintenancePolicy { consent: true, ..Default::default() };
    scene.site.must("olga", Action::MaintenanceSet(policy), &[OLGA]);
    let reboot = scene.reboot(&[106], 1);
    let closed = Request { is_outside_window: true, ..reboot };
    assert_eq!(scene.ask(106, closed), Status::Waiting(Blocker::Window));
    assert_eq!(scene.ask(106, reboot), Status::Waiting(Blocker::Consent));
    assert_eq!(scene.ask(107, options()), Status::Running);
    scene.set_requests(107, &[]);
    scene.report(104).consent = Some(scene.site.now);
    assert_eq!(scene.status(106, Reboot), Status::Running);
    scene.report(104).consent = None;
    assert_eq!(scene.ask(106, restart(closed)), Status::Running);
}

#[test]
fn a_batch_is_not_refilled_while_another_order_waits() {
    let mut scene = Scene::new(LEVEL);
    let reboot = scene.reboot(&WORKERS, 2);
    assert_eq!(scene.ask(106, reboot), Status::Running);
    assert_eq!(scene.ask(101, options()), behind(106, Reboot));
    assert_eq!(scene.ask(107, reboot), behind(101, Options));
    scene.set_requests(106, &[]);
    assert_eq!(scene.status(101, Options), Status::Running);
}

#[test]
fn an_upgrade_lets_others_go_between_its_nodes() {
    let mut scene = Scene::new(LEVEL);
    scene.order(upgrade());
    assert_eq!(scene.ask(106, options()), behind(101, Upgrade));
    scene.site.done(101);
    assert_eq!(scene.status(102, Upgrade), behind(106, Options));
}

#[test]
fn a_dead_holder_only_counts_as_failed_after_a_while() {
    let mut scene = Scene::new(LEVEL);
    let reboot = scene.reboot(&[102, 103, 106], 1);
    assert_eq!(scene.ask(103, restart(reboot)), Status::Running);
    scene.crash(103);
    assert_eq!(scene.ask(102, reboot), behind(103, Reboot));
    assert_eq!(scene.ask(106, reboot), behind(103, Reboot));
    scene.site.wait(REBOOT_MS);
    assert_eq!(
        [102, 103, 106].map(|it| scene.status(it, Reboot)),
        [for_etcd(103), Status::Stalled, Status::Running]
    );
}

#[test]
fn an_order_on_hold_that_has_not_begun_holds_up_nothing() {
    let mut scene = Scene::new(LEVEL);
    scene.order(upgrade());
    assert_eq!(scene.ask(106, options()), behind(101, Upgrade));
    let stolen =
        Action::KeyRevoke { admin: name("opal"), key: public(OPAL), reason: RevokeReason::Compromised };
    scene.site.must("olga", stolen, &[OLGA]);
    assert_eq!(scene.status(106, Options), Status::Running);
}

#[test]
fn a_removal_keeps_its_permit_while_the_control_plane_is_silent() {
    let mut scene = Scene::of(site(&[102], &[101], LEVEL));
    scene.order(detach("blue", &[106]));
    assert!(scene.removes(106));
    scene.crash(102);
    let reboot = scene.reboot(&[107], 1);
    assert_eq!(scene.ask(107, reboot), behind(106, Detach));
}

#[test]
fn stale_grants_and_changes_do_nothing() {
    let mut scene = Scene::new(LEVEL);
    scene.set_requests(102, &[options()]);
    let Some(Effect::Propose(grant)) = scene.site.plan().pop() else { panic!("nothing is granted") };
    let change = Change { node: node(102), old: None, new: Some(options()) };
    scene.site.ignored(Command::Permit(PermitCommand::Change(change)));
    let before = scene.site.clone();
    scene.set_requests(103, &[Request { has_begun: true, ..Request::new(Renewal, Phase::Restart, None) }]);
    scene.site.ignored(grant.clone());
    for (ticket, is_granted) in [(0, true), (1, false)] {
        scene.site = before.clone();
        scene.set_requests(102, &[Request { ticket, ..options() }]);
        scene.site.apply(&grant);
        assert_eq!(scene.site.state.permit(&node(102), Options).unwrap().is_granted, is_granted);
    }
}

#[test]
fn permits_are_in_snapshots_and_change_nothing_that_released_programs_read() {
    let mut scene = Scene::new(3);
    scene.order(upgrade());
    let change = Change { node: node(106), old: None, new: Some(options()) };
    scene.site.ignored(Command::Permit(PermitCommand::Change(change)));
    scene.site.ignored(Command::Permit(PermitCommand::Grant { decided_at: u64::MAX, requests: Vec::new() }));
    let old = scene.site.state.to_snapshot();
    assert!(SiteState::from_own_snapshot(&old).unwrap() == scene.site.state);
    let index = scene.site.state.applied();
    let digest = scene.site.state.digest();
    scene.site.state.apply(index, &Command::Permit(PermitCommand::Enable).encode().unwrap()).unwrap();
    assert!(scene.site.state.to_snapshot().ends_with(&old));
    assert_eq!((scene.site.state.digest(), scene.site.state.feature_level()), (digest, 3));

    assert_eq!(scene.ask(101, Request::new(Upgrade, Phase::Restart, None)), Status::Running);
    assert_eq!(scene.ask(106, options()), behind(101, Upgrade));
    let state = &scene.site.state;
    let read = SiteState::from_snapshot(&state.to_snapshot(), state).unwrap();
    assert!(read == *state && read.digest() == state.digest());
}
