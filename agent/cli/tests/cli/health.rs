//! What `qb` says of a cluster's health, and of what ends it.

use qb_cli::cmd::cluster::detach::ends_control_plane;
use qb_cli::cmd::cluster::health::{self, State, assess};
use qb_cli::cmd::cluster::health_volumes::without_backup;
use qb_cli::cmd::cluster::show::page;
use qb_cli::out::paint::Paint;
use qb_cli::text::Clock;
use qb_model::action::NodeRole;
use qb_model::waiting::WaitingOn;
use qb_portal::view::{
    AlertView, ClusterState, ClusterView, KubernetesView, LossesView, TroubleView, VolumeBackupsView,
};

use crate::made::{NOW, ago};
use crate::texts::attached;

/// Two control plane nodes and a worker.
fn three() -> ClusterView {
    let mut made = attached();
    made.members[2].role = NodeRole::Worker;
    made
}

#[test]
fn a_cluster_ends_with_its_last_control_plane_node() {
    let mut prod = three();
    let [one, two, worker] = [0, 1, 2].map(|at: usize| prod.members[at].node);
    for (leaving, ends) in
        [(vec![one], false), (vec![worker], false), (vec![one, two], true), (vec![two, worker, one], true)]
    {
        assert_eq!(ends_control_plane(&prod, &leaving), ends, "{leaving:?}");
    }
    prod.members.clear();
    assert!(!ends_control_plane(&prod, &[one]));
}

#[test]
fn what_kubernetes_says_is_shown_with_its_age() {
    let trouble = |about: &str, reason: &str, restarts| TroubleView {
        about: about.into(),
        reason: reason.into(),
        restarts,
        remedy: "qb kubectl prod -- get pods".into(),
        core: false,
    };
    let health = KubernetesView {
        read: ago(12_000),
        nodes_ready: 2,
        nodes: 3,
        pods_ready: 8,
        pods: 9,
        troubles: vec![trouble("pod shop/cart", "CrashLoopBackOff", 1)],
        more: 0,
        allocatable: Default::default(),
        requested: Default::default(),
        losses: None,
    };
    let shown = |kubernetes| {
        page(
            &ClusterView { kubernetes, ..three() },
            &Clock { now: NOW, zone: jiff::tz::TimeZone::UTC, is_exact: false },
            &Paint::PLAIN,
        )
    };
    let text = shown(Some(health.clone()));
    assert!(text.contains("2 of 3 nodes ready, 8 of 9 pods healthy, read 12 s ago\n"), "{text}");
    assert!(
        text.contains("pod shop/cart  CrashLoopBackOff, 1 restart\n  qb kubectl prod -- get pods\n"),
        "{text}"
    );
    let silent =
        KubernetesView { nodes: 0, troubles: vec![trouble("API server", "does not answer", 0)], ..health };
    let text = shown(Some(silent));
    assert!(text.contains("API server  does not answer\n") && !text.contains("nodes ready"), "{text}");
    assert!(!shown(None).contains("nodes ready"));
}

/// A cluster of Kubernetes that is healthy: two control plane nodes and a worker.
fn well() -> ClusterView {
    let name = "prod".parse().unwrap();
    let mut prod = ClusterView { name, rehearsal: false, waiting_on: None, ..three() };
    prod.state = ClusterState::Ready;
    for member in &mut prod.members {
        (member.work, member.waiting_on) = (None, None);
        member.unwell.clear();
    }
    let (read, troubles) = (ago(12_000), Vec::new());
    let counts = KubernetesView {
        read,
        nodes_ready: 3,
        nodes: 3,
        pods_ready: 9,
        pods: 9,
        troubles,
        more: 0,
        allocatable: Default::default(),
        requested: Default::default(),
        losses: None,
    };
    ClusterView { kubernetes: Some(counts), ..prod }
}

/// Changes a cluster that is healthy, and tells its health.
fn health(site: &[WaitingOn], alerts: &[AlertView], change: impl Fn(&mut ClusterView)) -> (State, String) {
    let mut prod = well();
    change(&mut prod);
    let health = assess(&prod, site, alerts);
    let clock = Clock { now: NOW, zone: jiff::tz::TimeZone::UTC, is_exact: false };
    (health.state, health::page(&health, &clock, &Paint::PLAIN))
}

fn silence(cluster: &mut ClusterView, at: usize) {
    let host = cluster.members[at].host.to_string();
    let command = ("operator", "systemctl status qb-agent".to_owned());
    let waits = WaitingOn::person("node.silent", &host, "is silent: no report for 9 s", ago(9_000), command);
    cluster.members[at].waiting_on = Some(waits);
    cluster.members[at].unwell = vec!["kubelet: stopped".into()];
}

fn trouble(about: &str, core: bool) -> TroubleView {
    TroubleView { about: about.into(), reason: "bad".into(), restarts: 0, remedy: String::new(), core }
}

#[test]
fn what_nobody_can_tell_is_unknown_and_never_fine() {
    let text = "is shown as it was 3 h ago, because it is not connected to the relay";
    let stale = [WaitingOn::itself("relay.stale", "lyon", text, ago(0))];
    let (state, text) = health(&stale, &[], |_| {});
    assert_eq!(state, State::Unknown);
    assert!(text.starts_with("○ prod is unknown: lyon is shown as it was 3 h ago"), "{text}");
    let (_, text) = health(&stale, &[], |prod| prod.members[0].unwell.push("kubelet: stopped".into()));
    assert!(text.contains("Problems when it was last reachable:\n"), "{text}");
    type Change = fn(&mut ClusterView);
    let cases: [(State, &str, Change); 7] = [
        (State::Healthy, "prod is healthy. 3 of 3 nodes ready, 9 of 9 pods healthy, 12 s ago.", |_| {}),
        (State::Unknown, "there is no recent report from its API server", |prod| prod.kubernetes = None),
        (State::Healthy, "prod is healthy.", |prod| (prod.kubernetes, prod.rehearsal) = (None, true)),
        (State::Unknown, "none of its control plane nodes answers", |prod| {
            silence(prod, 0);
            silence(prod, 1);
        }),
        (State::Unhealthy, "prod has 1 problem.", |prod| silence(prod, 0)),
        (State::Changing, "prod is being built.", |prod| prod.state = ClusterState::Initializing),
        (State::Unhealthy, "prod has no nodes.", |prod| prod.state = ClusterState::Empty),
    ];
    for (state, expected, change) in cases {
        let (told, text) = health(&[], &[], change);
        assert_eq!(told, state, "{text}");
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn the_most_harmful_is_told_first_and_each_fault_once() {
    let alert = |rule: &str, subject: &str, severity: &str| AlertView {
        rule: rule.into(),
        severity: severity.into(),
        layer: "kubernetes".into(),
        subject: subject.into(),
        text: format!("has {rule}"),
        since: ago(60_000),
        resolved: None,
        remedy: None,
        acknowledged_by: None,
        silenced: None,
    };
    let prod = well();
    let [one, two, three] = [0, 1, 2].map(|at: usize| prod.members[at].host.to_string());
    let alerts = [
        alert("cluster-degraded", "prod", "critical"),
        alert("node-silent", &three, "warning"),
        alert("disk-nearly-full", &three, "warning"),
        alert("backup-late", "prod", "warning"),
        alert("certificates-expire", &one, "critical"),
        alert("disk-nearly-full", "elsewhere", "critical"),
        // `qb up` names the site after its first machine.
        alert("voters-too-few", &one, "warning"),
        AlertView { resolved: Some(NOW), ..alert("preflight-fails", "prod", "warning") },
    ];
    let (_, text) = health(&[], &alerts, |prod| {
        silence(prod, 2);
        prod.members[1].unwell = vec!["etcd: silent".into()];
        let health = prod.kubernetes.as_mut().unwrap();
        health.troubles = vec![trouble("node lyon", true), trouble("pod shop/cart", false)];
        health.more = 2;
    });
    let told: Vec<&str> = text.lines().skip(1).filter(|line| !line.starts_with("  ")).collect();
    let expected = [
        format!("✗ {two}  etcd: silent"),
        format!("✗ {one}  has certificates-expire"),
        format!("✗ {three}  is silent: no report for 9 s"),
        "✗ node lyon  bad".to_owned(),
        "◆ prod  has backup-late".to_owned(),
        "✗ pod shop/cart  bad".to_owned(),
    ];
    assert_eq!(told, expected, "{text}");
    assert!(text.contains("prod has 8 problems.") && text.ends_with("get pods -A\n"), "{text}");
}

#[test]
fn a_cluster_is_said_to_survive_a_loss_only_if_that_was_checked_and_nothing_is_down() {
    let checked =
        |prod: &mut ClusterView| prod.kubernetes.as_mut().unwrap().losses = Some(Default::default());
    let survives = |(_, text): (State, String)| text.contains("survives the loss");
    assert!(survives(health(&[], &[], checked)));
    assert!(!survives(health(&[], &[], |_| {})));
    assert!(!survives(health(&[WaitingOn::itself("relay.stale", "lyon", "is old", ago(0))], &[], checked)));
    assert!(!survives(health(&[], &[], |prod| {
        checked(prod);
        silence(prod, 2);
    })));
    let losses = r#"{"more": 0, "nodes": [{"node": "h1", "more": 2, "effects": [
        {"kind": "no-room", "about": "pod shop/cart", "text": "fits on no other node"}]}]}"#;
    let (state, text) = health(&[], &[], |prod| {
        prod.kubernetes.as_mut().unwrap().losses = serde_json::from_str(losses).unwrap();
    });
    assert_eq!(state, State::Healthy);
    assert!(
        text.ends_with("ago.\nIf h1 is lost:\n  pod shop/cart fits on no other node\n  and 2 more\n"),
        "{text}"
    );
    let partial = losses.replace(r#""more": 0"#, r#""more": 2, "partial": true"#);
    let (_, text) = health(&[], &[], |prod| {
        prod.kubernetes.as_mut().unwrap().losses = serde_json::from_str(&partial).unwrap();
    });
    assert!(text.contains("2 other machines.\nThis list is incomplete"), "{text}");
}

#[test]
fn local_claims_without_a_backup_are_named_and_the_cluster_stays_healthy() {
    let effects = ["pvc a/failed", "pvc a/new", "pvc a/safe", "deployment a/till"]
        .map(|about| serde_json::json!({"kind": "local-volume", "about": about, "text": "is lost"}));
    let losses = serde_json::json!({"more": 0, "nodes": [{"node": "h1", "more": 0, "effects": effects}]});
    let losses: LossesView = serde_json::from_value(losses).unwrap();
    let shown = |backups: Option<&VolumeBackupsView>| {
        let mut health = assess(&well(), &[], &[]);
        health.without_backup = without_backup(&well(), &losses, backups);
        let clock = Clock { now: NOW, zone: jiff::tz::TimeZone::UTC, is_exact: false };
        let text = health::page(&health, &clock, &Paint::PLAIN);
        assert!(text.contains("prod is healthy."), "{text}");
        text
    };
    let off = shown(Some(&VolumeBackupsView::default()));
    assert!(off.contains("pvc a/failed, a/new, a/safe  no backup, since"), "{off}");
    assert!(off.ends_with("\n  qb backup volumes enable prod\n"), "{off}");

    let on = r#"{"v": 1, "enabled": ["prod"], "repositories": [], "unknown": [], "nodes": [
        {"host": "h1", "cluster": "prod", "volumes": [
            {"claim": "a/failed", "copies": [], "problem": "the disk is full"},
            {"claim": "a/safe", "copies": [{"place": "target nas", "taken": 1}], "problem": null}]}]}"#;
    let mut backups: VolumeBackupsView = serde_json::from_str(on).unwrap();
    let on = shown(Some(&backups));
    assert!(on.contains("pvc a/failed  no backup: the disk is full\n"), "{on}");
    assert!(on.contains("pvc a/new  no backup: newer") && !on.contains("a/safe"), "{on}");

    backups.nodes[0].volumes.clear();
    backups.nodes[0].problems.push("the node cannot be asked".to_owned());
    for unknown in [shown(Some(&backups)), shown(None)] {
        assert!(unknown.contains("a/safe  no known backup") && !unknown.contains("enable"), "{unknown}");
    }
}
