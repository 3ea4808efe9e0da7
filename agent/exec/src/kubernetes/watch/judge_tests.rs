//! Lists as API servers of Kubernetes print them, and what is reported of them.
#![allow(clippy::unwrap_used)]
use serde_json::{Value, json};

use super::super::workloads::{Kind, classes, unbound, unready};
use super::*;

/// A table with these columns.
fn table(columns: &[&str], rows: Vec<Value>) -> Table {
    let columns: Vec<Value> = columns.iter().map(|name| json!({"name": name, "type": "string"})).collect();
    let rows: Vec<Value> = rows
        .into_iter()
        .map(|row| match row {
            Value::Array(cells) => json!({"cells": cells, "object": null}),
            row => row,
        })
        .collect();
    let table = json!({"kind": "Table", "metadata": {}, "columnDefinitions": columns, "rows": rows});
    serde_json::from_value(table).unwrap()
}

/// A row with its object, whose conditions are type, status and message.
fn whole(namespace: &str, cells: Value, conditions: &[[&str; 3]]) -> Value {
    let conditions: Vec<Value> = conditions
        .iter()
        .map(|[kind, status, text]| json!({"type": kind, "status": status, "message": text}))
        .collect();
    json!({"cells": cells, "object": {"metadata": {"namespace": namespace}, "status": {"conditions": conditions}}})
}

const NODES: [&str; 5] = ["Name", "Status", "Roles", "Age", "Version"];
const PODS: [&str; 7] = ["Name", "Ready", "Status", "Restarts", "Age", "IP", "Node"];
const DEPLOYMENTS: [&str; 5] = ["Name", "Ready", "Up-to-date", "Available", "Age"];
const DAEMON_SETS: [&str; 5] = ["Name", "Desired", "Current", "Ready", "Up-to-date"];
const STATEFUL_SETS: [&str; 3] = ["Name", "Ready", "Age"];
const CLAIMS: [&str; 7] = ["Name", "Status", "Volume", "Capacity", "Access Modes", "StorageClass", "Age"];

/// Nodes `cp` and `web`; `web` has this state.
fn nodes(web: &str) -> Lists {
    let mut lists = Lists::default();
    let rows =
        [("cp", "Ready"), ("web", web)].map(|(name, state)| json!([name, state, "<none>", "3d", "v1.33.4"]));
    lists.add_nodes(&table(&NODES, rows.into()));
    lists
}

/// A pod in the namespace `shop`, or another one before a slash.
fn pod(lists: &mut Lists, name: &str, ready: &str, status: &str, node: &str) {
    let (namespace, name) = name.split_once('/').unwrap_or(("shop", name));
    // Since 1.22 with the time of the last one, before that a number.
    let restarts = if status == "CrashLoopBackOff" { json!("5 (2m ago)") } else { json!(0) };
    let address = format!("10.244.1.{}", lists.pods());
    let row = json!([name, ready, status, restarts, "3d", address, node]);
    lists.add_pods(namespace, &table(&PODS, vec![row]));
}

fn deployment(lists: &mut Lists, namespace: &str, name: &str, ready: &str, conditions: &[[&str; 3]]) {
    let row = whole(namespace, json!([name, ready, 1, 1, "3d"]), conditions);
    lists.workloads.extend(unready(Kind::Deployment, &table(&DEPLOYMENTS, vec![row])));
}

/// What is reported if this was so at every reading for so many seconds.
fn reported(seconds: u64, make: impl Fn() -> Lists) -> Vec<String> {
    let (mut waiting, start) = (Waiting::new(), Instant::now());
    make().judge(&mut waiting, start, Millis(1));
    let health = make().judge(&mut waiting, start + Duration::from_secs(seconds), Millis(2)).0;
    health.troubles.iter().map(Trouble::to_string).collect()
}

#[test]
fn a_dns_pod_that_moves_does_not_make_the_cluster_start() {
    for (other, status, starts) in
        [("a-1", "Running", false), ("a-1", "Completed", true), ("old-1", "Running", true)]
    {
        let mut lists = nodes("Ready");
        pod(&mut lists, &format!("kube-system/coredns-{other}"), "1/1", status, "cp");
        let new = json!(["coredns-a-2", "0/1", "ContainerCreating", 0, "2s", "", "web"]);
        lists.add_pods(CORE, &table(&PODS, vec![new]));
        let health = lists.judge(&mut Waiting::new(), Instant::now(), Millis(1)).0;
        assert_eq!(health.starting.is_some(), starts, "{other} {status}");
    }
}

#[test]
fn members_are_counted_and_each_difference_is_named() {
    let member = crate::JoinedMember {
        role: qb_model::action::NodeRole::Worker,
        attached_by: qb_model::ids::Digest([1; 32]),
    };
    let joined = ["cp", "deleted"].map(|name| (name.to_owned(), member.clone())).into();
    let mut lists = nodes("NotReady");
    lists.compare_nodes(&Membership {
        joined,
        changing: ["joins".to_owned()].into(),
        ..Membership::default()
    });
    pod(&mut lists, "cart", "0/1", "Error", "deleted");
    let (health, _) = lists.judge(&mut Waiting::new(), Instant::now(), Millis(1));
    assert_eq!((health.nodes_ready, health.nodes), (1, 2));
    let found: Vec<_> =
        health.troubles.iter().map(|t| (t.about.as_str(), t.reason.as_str(), t.core)).collect();
    assert_eq!(found, [("node deleted", NOT_REGISTERED, true), ("node web", NOT_A_MEMBER, false)]);
}

#[test]
fn workloads_are_told_when_their_deadline_has_passed() {
    let quota = ["ReplicaFailure", "True", "exceeded quota: small"];
    let late = ["Progressing", "False", "ReplicaSet \"cart-5d8\" has timed out progressing."];
    let moving = ["Progressing", "True", "ReplicaSet \"cart-5d8\" is progressing."];
    for (seconds, ready, conditions, expected) in [
        (599, "1/3", vec![moving], None),
        (600, "1/3", vec![moving], Some("deployment shop/cart: 1 of 3 pods ready")),
        (30, "1/3", vec![late], Some("deployment shop/cart: 1 of 3 pods ready")),
        (
            30,
            "0/3",
            vec![late, quota],
            Some("deployment shop/cart: 0 of 3 pods ready: exceeded quota: small"),
        ),
        (900, "3/3", vec![moving], None),
        (900, "0/0", vec![], None),
    ] {
        let lists = || {
            let mut lists = nodes("Ready");
            deployment(&mut lists, "shop", "cart", ready, &conditions);
            lists
        };
        assert_eq!(reported(seconds, lists), Vec::from_iter(expected), "{seconds} {ready}");
    }
    let lists = || {
        let mut lists = nodes("Ready");
        let row = whole("shop", json!(["logs", 4, 4, 3, 4]), &[]);
        lists.workloads.extend(unready(Kind::DaemonSet, &table(&DAEMON_SETS, vec![row])));
        let row = whole("shop", json!(["db", "0/1", "3d"]), &[]);
        lists.workloads.extend(unready(Kind::StatefulSet, &table(&STATEFUL_SETS, vec![row])));
        lists
    };
    let expected = ["daemonset shop/logs: 3 of 4 pods ready", "statefulset shop/db: 0 of 1 pods ready"];
    assert_eq!(reported(600, lists), expected);
}

#[test]
fn a_cluster_without_dns_is_told_after_a_minute_whoever_wanted_it() {
    for (seconds, ready, is_reported) in
        [(59, "0/2", false), (60, "0/2", true), (60, "0/0", true), (599, "1/2", false), (60, "2/2", false)]
    {
        let lists = || {
            let mut lists = nodes("Ready");
            deployment(&mut lists, "kube-system", "coredns", ready, &[]);
            // Somebody's own of that name.
            deployment(&mut lists, "shop", "coredns", "0/0", &[]);
            lists
        };
        let text = "deployment kube-system/coredns: the cluster's DNS has no pod that is ready";
        let expected: Vec<&str> = is_reported.then_some(text).into_iter().collect();
        assert_eq!(reported(seconds, lists), expected, "{seconds} {ready}");
    }
}

#[test]
fn a_fault_is_told_once_with_its_cause() {
    // A pod has the cause, so its workload is not reported.
    let crashing = || {
        let mut lists = nodes("Ready");
        pod(&mut lists, "cart-5d8f7c9b4-x2x9k", "0/1", "CrashLoopBackOff", "web");
        deployment(&mut lists, "shop", "cart", "0/1", &[]);
        lists
    };
    assert_eq!(
        reported(900, crashing),
        ["pod shop/cart-5d8f7c9b4-x2x9k: CrashLoopBackOff, restarted 5 times"]
    );
    // What was on a node that is not ready follows from it; what is missing besides does not.
    for (ready, more) in [("1/2", None), ("0/2", Some("deployment shop/cart: 0 of 2 pods ready"))] {
        let dead = || {
            let mut lists = nodes("NotReady");
            pod(&mut lists, "cart-5d8f7c9b4-x2x9k", "1/1", "Terminating", "web");
            pod(&mut lists, "kube-system/kube-proxy-77zzp", "1/1", "Running", "web");
            deployment(&mut lists, "shop", "cart", ready, &[]);
            let row = whole("kube-system", json!(["kube-proxy", 2, 2, 1, 2]), &[]);
            lists.workloads.extend(unready(Kind::DaemonSet, &table(&DAEMON_SETS, vec![row])));
            lists
        };
        let expected: Vec<&str> = ["node web: NotReady"].into_iter().chain(more).collect();
        assert_eq!(reported(900, dead), expected);
    }
}

#[test]
fn volumes_are_told_unless_they_wait_for_their_first_pod() {
    let all = table(
        &["Name", "Provisioner", "ReclaimPolicy", "VolumeBindingMode", "AllowVolumeExpansion", "Age"],
        vec![
            json!(["fast (default)", "x", "Delete", "Immediate", true, "3d"]),
            json!(["local", "x", "Delete", "WaitForFirstConsumer", false, "3d"]),
        ],
    );
    let classes: BTreeMap<_, _> = classes(&all).collect();
    for (seconds, status, class, expected) in [
        (299, "Pending", "fast", None),
        (300, "Pending", "fast", Some("has no volume: StorageClass fast has not provisioned one")),
        (900, "Pending", "local", None),
        (300, "Pending", "gone", Some("has no volume: there is no StorageClass gone")),
        (300, "Pending", "", Some("has no volume: it names no StorageClass, and none is the default")),
        (30, "Lost", "fast", Some("its volume is lost")),
        (900, "Bound", "fast", None),
    ] {
        let lists = || {
            let mut lists = nodes("Ready");
            let row = whole("shop", json!(["data", status, "", "", "", class, "3d"]), &[]);
            lists.claims = unbound(&table(&CLAIMS, vec![row]), &classes);
            lists
        };
        let expected: Vec<String> =
            expected.map(|text| format!("pvc shop/data: {text}")).into_iter().collect();
        assert_eq!(reported(seconds, lists), expected, "{seconds} {status} {class}");
    }
}

#[test]
fn what_the_cluster_needs_stands_before_workloads_and_the_rest_is_counted() {
    let lists = || {
        let mut lists = nodes("Ready,SchedulingDisabled");
        for at in 0..MAX_TROUBLES {
            pod(&mut lists, &format!("job-{at}"), "0/1", "Error", "cp");
        }
        pod(&mut lists, "crash", "0/1", "CrashLoopBackOff", "cp");
        pod(&mut lists, "kube-system/proxy", "0/1", "ImagePullBackOff", "cp");
        pod(&mut lists, "well", "1/1", "Running", "web");
        lists
    };
    let health = lists().judge(&mut Waiting::new(), Instant::now(), Millis(1)).0;
    let first: Vec<&str> = health.troubles.iter().take(2).map(|trouble| trouble.about.as_str()).collect();
    assert_eq!(first, ["pod kube-system/proxy", "pod shop/crash"]);
    assert_eq!((health.troubles.len(), health.more), (MAX_TROUBLES, 2));
    assert_eq!((health.nodes_ready, health.nodes, health.pods_ready, health.pods), (2, 2, 1, 19));
}

#[test]
fn a_pod_that_a_shutdown_ended_is_neither_reported_nor_counted() {
    let mut lists = nodes("Ready");
    pod(&mut lists, "ended", "0/1", "ContainerStatusUnknown", "web");
    pod(&mut lists, "till/ended", "0/1", "Error", "web");
    pod(&mut lists, "next", "0/1", "ContainerCreating", "web");
    assert_eq!(lists.failed_pods().len(), 2);
    lists.remove_pods(&[("shop".to_owned(), "ended".to_owned())].into());
    assert_eq!(lists.failed_pods(), [("till".to_owned(), "ended".to_owned())].into());
    let (health, workloads) = lists.judge(&mut Waiting::new(), Instant::now(), Millis(1));
    assert_eq!(health.troubles.iter().map(Trouble::to_string).collect::<Vec<_>>(), ["pod till/ended: Error"]);
    assert_eq!(health.pods, 2);
    assert_eq!(workloads.namespaces.iter().map(|namespace| namespace.pods).collect::<Vec<_>>(), [1, 1]);
}

#[test]
fn pods_of_a_node_that_just_came_back_get_time_to_start_again() {
    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:10:00Z"});
    let node = json!({"metadata": {"name": "web"}, "status": {"conditions": [ready]}});
    let node: qb_drivers::kube::Node = serde_json::from_value(node).unwrap();
    for (status, on, seconds, is_reported) in [
        ("Error", "web", 119, false),
        ("Unknown", "web", 0, false),
        ("Init:Unknown", "web", 0, false),
        ("Terminated", "web", 0, false),
        ("NodeShutdown", "web", 0, false),
        ("Terminated", "web", 120, true),
        ("Error", "web", 120, true),
        ("Error", "cp", 0, true),
        ("CrashLoopBackOff", "web", 0, true),
    ] {
        let mut lists = nodes("Ready");
        pod(&mut lists, "kube-system/kube-proxy-a", "0/1", status, on);
        lists.ready_since.extend(crate::kubernetes::watch::objects::ready_since(&node));
        let health = lists.judge(&mut Waiting::new(), Instant::now(), Millis((600 + seconds) * 1_000)).0;
        let seen = (!health.troubles.is_empty(), health.starting.is_some());
        assert_eq!(seen, (is_reported, !is_reported), "{status} on {on} after {seconds} s");
    }
}

#[test]
fn a_pod_that_is_newer_than_the_start_of_its_node_is_reported_at_once() {
    for (age, is_reported) in
        [("0s", true), ("59s", true), ("60s", false), ("2m3s", false), ("<invalid>", false)]
    {
        let mut lists = nodes("Ready");
        lists
            .add_pods("shop", &table(&PODS, vec![json!(["a", "0/1", "Error", 1, age, "10.244.1.2", "web"])]));
        lists.ready_since.insert("web".to_owned(), Millis(600_000));
        let health = lists.judge(&mut Waiting::new(), Instant::now(), Millis(660_000)).0;
        assert_eq!(!health.troubles.is_empty(), is_reported, "{age}");
    }
}

#[test]
fn two_pods_of_each_node_are_asked() {
    let mut lists = nodes("Ready");
    for at in 0..9 {
        pod(&mut lists, &format!("a-{at}"), "1/1", "Running", "web");
    }
    pod(&mut lists, "done", "0/1", "Completed", "cp");
    let asked = lists.pods_to_ask(|_| true);
    assert_eq!(asked.iter().map(|pod| pod.node.as_str()).collect::<Vec<_>>(), ["web", "web"]);
    assert_eq!(lists.pods_to_ask(|_| false), []);
}

#[test]
fn a_node_without_kube_proxy_is_not_ready_and_the_webhook_is_named() {
    let lists = |created: u32| {
        let mut lists = nodes("Ready");
        let row = whole("kube-system", json!(["kube-proxy", 2, created, 1, 1]), &[]);
        lists.workloads.extend(unready(Kind::DaemonSet, &table(&DAEMON_SETS, vec![row])));
        let [about, reason, message, last] =
            ["daemonset kube-system/kube-proxy", "FailedCreate", "failed calling webhook x", ""]
                .map(String::from);
        lists.add_causes(&[Warning { about, reason, message, count: 1, last }]);
        lists
    };
    assert!(lists(1).judge(&mut Waiting::new(), Instant::now(), Millis(1)).0.starting.is_some());
    assert_eq!(
        reported(60, || lists(1)),
        ["daemonset kube-system/kube-proxy: 1 of 2 pods ready: failed calling webhook x"]
    );
    assert!(reported(60, || lists(2)).is_empty(), "the event is from before the pod was created");
}
