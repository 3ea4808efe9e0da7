//! Following and watching: what ends it, and what does not.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Stdio};

use qb_cli::cmd::cluster::follow::{Goal, check_stopped, reached};
use qb_cli::error::Exit;
use qb_model::action::Action;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::settings::{Cni, Settings};
use qb_portal::view::{AddonState, ClusterState, ClusterView, IntentState, KubernetesView, NodeState};

use crate::door::{Lab, Ran, command, qb};
use crate::kept::addon;
use crate::made::{advance, ago, intent, preflight};
use crate::texts::{attached, made_up};

/// `qb` at work, and its lines on stdout as they come.
fn start(lab: &Lab, args: &[&str]) -> (Child, impl Iterator<Item = String>) {
    let mut child = command(lab.folder.path(), args).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    (child, lines)
}

/// A site with a cluster that has no node.
fn with_cluster(machines: u8) -> Lab {
    let lab = Lab::new(machines);
    assert_eq!(lab.qb(&["node", "authorize", "--waiting", "-y"]).code, 0);
    assert_eq!(lab.qb(&["cluster", "create", "clus101", "-y"]).code, 0);
    lab
}

#[test]
fn findings_stop_a_cluster_that_serves_too() {
    let action = Action::ClusterDelete { cluster: "c".parse().unwrap() };
    let ordered = intent(qb_model::Digest([1; 32]), &made_up(action), None);
    let mut c = attached();
    (c.state, c.findings) = (ClusterState::Ready, preflight().findings);
    c.members[0].done = "join".into();
    let stop = |goal: &Goal, c: &ClusterView| check_stopped(goal, Some(c), &ordered);
    for (goal, remedy) in [
        (Goal::Serves, "qb cluster detach clus101 lyon-r1-02 lyon-r1-03"),
        (Goal::Upgraded("1.37.0".parse().unwrap()), "qb cluster halt clus101"),
    ] {
        let error = stop(&goal, &c).unwrap_err();
        let remedy = format!("fix this, and it continues by itself, or: {remedy}");
        assert_eq!((error.exit, error.remedy), (Exit::Findings, Some(remedy)));
    }
    // The way out itself waits for no preflight.
    assert!(stop(&Goal::Left(vec![c.members[1].node]), &c).is_ok());
    c.findings.clear();
    assert!(stop(&Goal::Serves, &c).is_ok());
}

#[test]
fn an_attach_does_not_wait_for_a_pod_network_that_nobody_ordered() {
    for (cni, addons, nodes_ready, ends) in [
        (Cni::None, vec![], None, false),
        (Cni::None, vec![], Some(0), true),
        (Cni::None, vec![("metrics-server", false), ("flannel", true)], Some(0), true),
        (Cni::None, vec![("calico", false)], Some(0), false),
        (Cni::None, vec![], Some(2), false),
        (Cni::Qb, vec![], Some(0), false),
    ] {
        let mut c = attached();
        advance(&mut c, 5);
        (c.state, c.settings) = (ClusterState::Degraded, Some(Settings { cni, ..Settings::default() }));
        c.addons =
            addons.iter().map(|(name, removed)| addon(name, AddonState::Applied, *removed, "")).collect();
        c.kubernetes = nodes_ready.map(|nodes_ready| KubernetesView {
            read: ago(1_000),
            nodes_ready,
            nodes: 3,
            pods_ready: 0,
            pods: 0,
            troubles: Vec::new(),
            more: 0,
            allocatable: Default::default(),
            requested: Default::default(),
            losses: None,
        });
        assert_eq!(
            reached(&Goal::Serves, Some(&c), IntentState::Done),
            ends,
            "{cni} {addons:?} {nodes_ready:?}"
        );
        assert!(!reached(&Goal::Serves, Some(&c), IntentState::Doing));
    }
}

#[test]
fn who_watches_goes_on_when_the_door_forgot_the_session() {
    let lab = Lab::new(2);
    let (mut child, mut lines) = start(&lab, &["node", "list", "--watch", "-o", "json"]);
    assert_eq!(lines.by_ref().take(2).count(), 2);
    {
        let mut state = lab.site.lock();
        (state.forgot, state.nodes[0].state) = (true, NodeState::Pool);
    }
    let changed = lines.next();
    let _ = child.kill();
    child.wait().unwrap();
    assert!(changed.as_ref().is_some_and(|line| line.contains("\"pool\"")), "{changed:?}");
    assert!(!lab.site.lock().forgot);
}

#[test]
fn events_go_on_when_the_door_forgot_the_session() {
    let lab = Lab::new(1);
    let (mut child, mut lines) = start(&lab, &["events", "--max", "5", "-o", "json"]);
    assert_eq!(lines.by_ref().take(3).count(), 3);
    lab.site.lock().forgot = true;
    assert_eq!(lines.count(), 2);
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert!(!lab.site.lock().forgot);
}

#[test]
fn who_follows_goes_on_when_the_door_forgot_the_session() {
    let lab = with_cluster(3);
    let attach = ["cluster", "attach", "clus101", "-n", "3", "-y"];
    let mut child = command(lab.folder.path(), &attach).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("preflight started")));
    lab.site.lock().forgot = true;
    let rest = lines.collect::<Vec<String>>().join("\n");
    assert_eq!(child.wait().unwrap().code(), Some(0), "{rest}");
    assert!(rest.contains("clus101 is ready") && !lab.site.lock().forgot, "{rest}");
}

#[test]
fn a_cluster_that_is_gone_is_shown_as_it_was_last() {
    let lab = with_cluster(1);
    let ran = lab.qb(&["cluster", "delete", "clus101", "--confirm", "clus101", "-o", "json"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let last: ClusterView = serde_json::from_str(&ran.out).unwrap();
    assert_eq!((last.name.as_str(), last.state), ("clus101", ClusterState::Deleting));
}

#[test]
fn not_waiting_wins_over_the_environment() {
    let lab = with_cluster(3);
    let attach = ["cluster", "attach", "clus101", "-n", "3", "-y", "--no-wait"];
    let ran: Ran = command(lab.folder.path(), &attach).env("QB_WAIT", "10m").output().unwrap().into();
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(
        ran.err.contains("The change continues. To watch it: qb cluster show clus101 --watch"),
        "{}",
        ran.err
    );
}

#[test]
fn what_recovery_keys_signed_is_kept_until_it_is_in_force() {
    let folder = tempfile::tempdir().unwrap();
    let made = qb(folder.path(), &["key", "new", "safe", "--kind", "recovery", "--no-passphrase"]);
    assert_eq!(made.code, 0, "{made:?}");
    let public = qb(folder.path(), &["key", "export-public", "safe"]).out;
    std::fs::write(folder.path().join("safe.pub"), public).unwrap();
    let lab = Lab::with(folder, 1, &["--recovery-key", "safe.pub"]);
    let owner = format!("ana={}", SecretKey::from_bytes(&[60; 32]).public_key());
    let replace = ["recovery", "use", &owner, "--with", "safe", "--confirm", "lyon", "-o", "new.json"];
    let file = lab.folder.path().join("new.json");

    lab.site.lock().refuse = Some(("away", "away"));
    let ran = lab.qb(&replace);
    assert_eq!(ran.code, 4, "{ran:?}");
    assert!(
        ran.err.contains("the signed document is stored; to send it again: qb intent send new.json"),
        "{}",
        ran.err
    );
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    lab.site.lock().refuse = None;
    let sent = lab.qb(&["intent", "send", "new.json"]);
    assert_eq!(sent.code, 0, "{sent:?}");
    let ran = lab.qb(&replace);
    assert_eq!((ran.code, file.exists()), (0, false), "{ran:?}");
}
