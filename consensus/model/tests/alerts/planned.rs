//! Planned restarts are not faults, and hide none. A member without a Node is one.

use qb_model::action::Action;
use qb_model::board::{
    MaintenanceProgress, MaintenanceStep, NOT_REGISTERED, NodeReport, PLANNED_RESTART, REBOOT_MS, SETTLE_MS,
};
use qb_model::care::{Maintenance, Task};
use qb_model::command::Command;
use qb_model::ids::Digest;
use qb_model::plan::{registration, why};

use super::*;
use crate::support::OLGA;
use crate::support::site::{detach, upgrade_cluster};

const WORKER: &str = "host-103.plant";

fn down(unit: &str, since: Millis) -> Unit {
    Unit {
        cluster: name("blue"),
        address: None,
        name: unit.into(),
        state: "silent".into(),
        well: false,
        since: Some(since),
    }
}

fn reading(report: &mut NodeReport, now: Millis, trouble: Trouble, pod_node: &str) {
    let pod_nodes = [(trouble.about.clone(), pod_node.to_owned())].into();
    let health =
        KubernetesHealth { read: now, nodes: 2, troubles: vec![trouble], pod_nodes, ..Default::default() };
    report.upkeep = Some(Upkeep {
        cluster: name("blue"),
        certificate: String::new(),
        ends: now,
        backups: Vec::new(),
        backups_signature: None,
        authorities: Vec::new(),
        replacement: None,
        trouble: Default::default(),
        kubernetes: Some(health),
    });
}

fn at_step(report: &mut NodeReport, step: MaintenanceStep, since: Millis) {
    report.started = since;
    report.maintenance =
        vec![MaintenanceProgress { cites: Digest([1; 32]), step, since, text: String::new() }];
}

impl Watch {
    fn is_degraded(&self) -> bool {
        why::Planned::new(&self.site.state, &self.site.board, self.site.blue(), self.site.now).is_degraded()
    }

    /// All report for so long. Returns whether the cluster is degraded then, and whether its alert fires.
    fn after(&mut self, ms: u64, say: impl Fn(u8, &mut NodeReport, Millis)) -> (bool, bool) {
        for _ in 0..ms / 1_000 {
            let now = self.site.now.plus(1_000);
            self.site.now = now;
            (101..=104).for_each(|seed| self.site.report(seed, |report| say(seed, report, now)));
            self.judge();
        }
        let fires =
            self.kept.list().iter().any(|one| one.rule == Rule::ClusterDegraded && one.resolved.is_none());
        (self.is_degraded(), fires)
    }
}

#[test]
fn a_machine_that_reboots_is_a_fault_only_when_it_is_overdue() {
    let mut watch = Watch::new();
    let shuts_down = |seed, report: &mut NodeReport, now| {
        if seed == 103 {
            at_step(report, MaintenanceStep::Rebooting, now);
            report.units = vec![down("kubelet", now)];
        }
    };
    assert_eq!(watch.after(10_000, shuts_down), (false, false));
    watch.pass(60_000, &[103]);
    let Site { state, board, now, .. } = &watch.site;
    let waits = why::of_cluster(state, board, watch.site.blue(), *now).unwrap();
    assert!(waits.text.starts_with("waits for a planned restart") && !watch.is_degraded(), "{waits:?}");
    watch.pass(REBOOT_MS, &[103]);
    assert!(watch.is_degraded());
}

#[test]
fn a_reboot_explains_only_what_follows_from_it() {
    for (about, reason, on, is_fault) in [
        ("node host-103.plant", "NotReady,SchedulingDisabled", "", false),
        ("pod kube-system/kube-proxy-a", "Unknown", WORKER, false),
        ("pod kube-system/kube-proxy-b", "Error", "host-102.plant", true),
        ("node host-103.plant", "DiskPressure", "", true),
        ("node host-102.plant", "NotReady", "", true),
        ("API server", "does not answer", "", true),
    ] {
        let mut watch = Watch::new();
        let done = watch.site.now;
        watch.site.propose(Command::Level(2));
        let order = Maintenance {
            name: name("m1"),
            task: Task::Reboot,
            nodes: vec![node(103)],
            batch: 1,
            window: String::new(),
            until_ms: done.plus(3_600_000),
            every_days: 0,
        };
        watch.site.must("opal", Action::NodeMaintain(order), &[OPAL]);
        let say = |seed, report: &mut NodeReport, now| match seed {
            102 => reading(report, now, Trouble::of_core(about, reason), on),
            103 => at_step(report, MaintenanceStep::Done, done),
            _ => {}
        };
        assert_eq!(watch.after(10_000, say), (is_fault, is_fault), "{about}: {reason}");
        assert_eq!(watch.after(SETTLE_MS, say), (true, true), "{about}: {reason}");
    }
}

#[test]
fn the_only_api_server_may_be_down_for_five_minutes_of_planned_work() {
    for work in ["options", "upgrade", "restore", "none"] {
        let mut watch = Watch::new();
        let site = &mut watch.site;
        if work == "upgrade" {
            site.must("opal", upgrade_cluster("blue", "1.36.3", 1), &[OPAL]);
            site.now = site.now.plus(1_000);
            // Agents of this level are not waited for to import images.
            (102..=103).for_each(|seed| site.report(seed, |report| report.level = 1));
            site.lead(&[]);
            site.lead(&[]);
            assert_eq!(site.order_of(102).stage, Stage::Upgrade);
        } else if work == "restore" {
            let (cluster, backup) = (name("blue"), Digest([1; 32]));
            site.must(
                "olga",
                Action::ClusterRestore { cluster, node: node(102), backup, others: vec![] },
                &[OLGA],
            );
        }
        let since = site.now;
        assert_eq!(why::is_restoring(&site.state, &site.board, site.blue(), since), work == "restore");
        let say = |seed, report: &mut NodeReport, _| {
            report.units = vec![down(if seed == 102 { "API server" } else { POD_NETWORK }, since)];
            if (seed, work) == (102, "options") {
                report.units.push(Unit { well: true, ..down(PLANNED_RESTART, since) });
            }
        };
        assert_eq!(watch.after(290_000, say), (work == "none", work == "none"), "{work}");
        assert_eq!(watch.after(20_000, say), (true, true), "{work}");
        watch.pass(6_000, &[102]);
        let site = &watch.site;
        assert!(!why::is_restoring(&site.state, &site.board, site.blue(), site.now), "its node is dead");
    }
}

#[test]
fn a_planned_restart_does_not_end_an_alert() {
    let mut watch = Watch::new();
    let since = watch.site.now;
    let units = [down("kubelet", since), Unit { well: true, ..down(PLANNED_RESTART, since) }];
    assert!(watch.after(10_000, |_, report, _| report.units = units[..1].to_vec()).1);
    assert!(watch.after(60_000, |_, report, _| report.units = units.to_vec()).1);
}

#[test]
fn a_member_without_a_node_is_not_shown_as_well() {
    let mut watch = Watch::new();
    let trouble = Trouble::of_core(format!("node {WORKER}"), NOT_REGISTERED);
    assert_eq!(watch.after(5_000, |_, report, now| reading(report, now, trouble.clone(), "")), (true, true));
    let site = &watch.site;
    let waits =
        |seed| why::of_node(&site.state, &site.board, site.record(seed), site.now).map(|waits| waits.text);
    assert_eq!((waits(102), waits(103).as_deref()), (None, Some("is not registered in Kubernetes")));
}

#[test]
fn only_a_running_member_that_stays_is_registered_again() {
    let is_allowed = |change: fn(&mut Watch)| {
        let mut watch = Watch::new();
        change(&mut watch);
        registration::check(&watch.site.state, &watch.site.board, &name("blue"), WORKER, watch.site.now)
            .is_ok()
    };
    assert!(is_allowed(|_| ()));
    assert!(!is_allowed(|watch| _ = watch.site.must("opal", detach("blue", &[103]), &[OPAL])));
    assert!(!is_allowed(|watch| _ = watch.site.must("olga", revoke(103), &[OLGA])));
    assert!(!is_allowed(|watch| _ = watch.pass(6_000, &[103])));
    assert!(!is_allowed(
        |watch| _ = watch.after(1_000, |_, report, now| report.units = vec![down("kubelet", now)])
    ));
    assert!(!is_allowed(|watch| _ = watch.after(1_000, |_, report, _| report.applied = u64::MAX)));
}
