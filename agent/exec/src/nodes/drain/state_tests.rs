//! The decisions of a drain, on objects as the API sends them.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use qb_drivers::kube::Pod;
use qb_model::board::REPORT_TEXT_BYTES;
use qb_model::drain::OnTimeout;
use qb_model::ids::Millis;
use serde_json::{Value, json};

use super::blockers::{self, Options};
use super::state::{
    Action, BLOCKED_MS, Drain, REPLACEMENTS_MS, RETRY_MS, Replacements, Snapshot, Status, UNREADY_MS,
};

const LIMIT: u64 = Options::MAINTENANCE.timeout_ms;

/// The object with the changes of a merge patch.
pub(super) fn patched(mut object: Value, patch: &Value) -> Value {
    let Some(fields) = patch.as_object() else { return patch.clone() };
    for (key, value) in fields {
        object[key] = patched(object[key].take(), value);
    }
    object
}

/// A ready pod of the ReplicaSet `app`.
pub(super) fn pod(app: &str, number: u32) -> Value {
    json!({
        "metadata": {
            "namespace": "shop", "name": format!("{app}-{number}"), "uid": format!("uid-{app}-{number}"), "labels": {"app": app},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": app, "controller": true}],
        },
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

/// A budget for `app`, whose pods are all healthy.
pub(super) fn budget(app: &str, desired: i64, expected: i64) -> Value {
    json!({
        "metadata": {"namespace": "shop", "name": app, "generation": 1},
        "spec": {"selector": {"matchLabels": {"app": app}}},
        "status": {
            "observedGeneration": 1, "disruptionsAllowed": (expected - desired).max(0),
            "currentHealthy": expected, "desiredHealthy": desired, "expectedPods": expected,
        },
    })
}

pub(super) fn node(cordoned: bool) -> Value {
    let taints = Vec::from_iter(
        cordoned.then(|| json!({"key": qb_drivers::kube::CORDON_TAINT, "effect": "NoSchedule"})),
    );
    json!({
        "metadata": {"name": "h2"}, "spec": {"unschedulable": cordoned, "taints": taints},
        "status": {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kubeletVersion": "v1.36.2"}},
    })
}

pub(super) fn empty_dir() -> Value {
    json!({"spec": {"volumes": [{"name": "a", "configMap": {}}, {"name": "b", "emptyDir": {}}]}})
}

pub(super) fn unmanaged() -> Value {
    json!({"metadata": {"ownerReferences": []}})
}

pub(super) fn tolerant() -> Value {
    json!({"spec": {"tolerations": [{"operator": "Exists"}]}})
}

fn owner(api_version: &str, kind: &str) -> Value {
    json!({"metadata": {"ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": "a", "controller": true}]}})
}

fn terminating() -> Value {
    json!({"metadata": {"deletionTimestamp": "1970-01-01T02:00:00Z"}})
}

fn snapshot(cordoned: bool, pods: &[Value], budgets: &[Value]) -> Snapshot {
    let (node, pods, budgets) = serde_json::from_value(json!([node(cordoned), pods, budgets])).unwrap();
    Snapshot { node, pods, budgets, renewal: None }
}

/// One decision as a word. Evictions are all refused.
fn step(drain: &mut Drain, seen: &Snapshot, options: &Options, now: u64) -> String {
    match drain.decide(seen, options, Millis(now)) {
        Action::SetCordoned(cordoned) => if cordoned { "cordon" } else { "uncordon" }.to_owned(),
        Action::Evict(pods) => {
            let running = pods.iter().filter(|pod| !pod.is_terminating());
            let refusals = running.map(|pod| (pod.metadata.uid.clone(), "no room".to_owned())).collect();
            drain.record_evictions(&pods, &refusals, options, Millis(now));
            format!("evict {}", Vec::from_iter(pods.iter().map(|pod| pod.metadata.name.as_str())).join(" "))
        }
        Action::Report(Status::Drained) => "drained".to_owned(),
        Action::Report(Status::Blocked(_)) => "blocked".to_owned(),
        Action::Report(Status::TakenBack(_)) => "taken back".to_owned(),
        Action::Report(Status::Waiting(text)) => text,
    }
}

/// The time, whether the node is cordoned, its pods, and the decision.
type Row<'a> = (u64, bool, &'a [Value], &'a str);

fn play(options: &Options, rows: &[Row<'_>]) {
    let mut drain = Drain::default();
    for (row, (now, cordoned, pods, expected)) in rows.iter().enumerate() {
        assert_eq!(step(&mut drain, &snapshot(*cordoned, pods, &[]), options, *now), *expected, "row {row}");
    }
}

#[test]
fn each_kind_of_pod_stays_leaves_or_blocks_by_the_options() {
    let (stays, leaves, blocks) = ("drained", "evict web-1", "blocked");
    let failed = json!({"status": {"phase": "Failed"}});
    let finalizer = patched(terminating(), &json!({"metadata": {"finalizers": ["a/b"]}}));
    let forced = Options { force: true, delete_empty_dir_data: true, ..Options::DETACH };
    for (patch, expected) in [
        (json!({}), [leaves; 4]),
        (owner("batch/v1", "Job"), [leaves; 4]),
        (empty_dir(), [leaves, leaves, blocks, leaves]),
        (unmanaged(), [blocks, stays, blocks, leaves]),
        (patched(patched(unmanaged(), &empty_dir()), &terminating()), [leaves; 4]),
        (patched(owner("apps/v1", "DaemonSet"), &empty_dir()), [stays; 4]),
        (
            patched(unmanaged(), &json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": ""}}})),
            [stays; 4],
        ),
        (patched(patched(unmanaged(), &empty_dir()), &failed), [stays; 4]),
        (patched(terminating(), &failed), [leaves; 4]),
        (patched(finalizer, &failed), [stays; 4]),
    ] {
        let seen = snapshot(true, &[patched(pod("web", 1), &patch)], &[]);
        let decided = [Options::MAINTENANCE, Options::UPGRADE, Options::DETACH, forced]
            .map(|options| step(&mut Drain::default(), &seen, &options, 0));
        assert_eq!(decided, expected, "{patch}");
    }
}

#[test]
fn only_budgets_that_can_never_allow_an_eviction_block() {
    let (none, unready) = (json!({}), json!({"status": {"conditions": []}}));
    let strict = |patch: Value| vec![patched(budget("web", 2, 2), &patch)];
    let selector = |selector: Value| {
        let mut budget = budget("web", 2, 2);
        budget["spec"]["selector"] = selector;
        vec![budget]
    };
    let degraded = json!({"status": {"currentHealthy": 1, "disruptionsAllowed": 0}});
    let always = patched(degraded.clone(), &json!({"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}}));
    let broken = json!({"status": {"conditions": [{"reason": "SyncFailed"}]}});
    for (case, patch, budgets, blocks) in [
        ("needs all pods", &none, strict(json!({})), true),
        ("needs more than all", &none, vec![budget("web", 3, 2)], true),
        ("has room", &none, vec![budget("web", 1, 2)], false),
        ("has room once a pod recovers", &none, vec![patched(budget("web", 1, 2), &degraded)], false),
        ("is not computed yet", &none, strict(json!({"metadata": {"generation": 2}})), false),
        ("cannot be computed", &none, vec![patched(budget("web", 0, 0), &broken)], true),
        ("is for other pods", &none, vec![budget("db", 1, 1)], false),
        ("is in another namespace", &none, strict(json!({"metadata": {"namespace": "a"}})), false),
        ("selects all", &none, selector(json!({})), true),
        ("selects none", &none, selector(Value::Null), false),
        (
            "has an expression",
            &none,
            selector(json!({"matchExpressions": [{"key": "app", "operator": "Exists"}]})),
            true,
        ),
        ("guards an unready pod", &unready, strict(degraded.clone()), true),
        ("lets unready pods go", &unready, strict(always), false),
        ("is met without the unready pod", &unready, strict(json!({})), false),
        ("is ignored for a pending pod", &json!({"status": {"phase": "Pending"}}), strict(json!({})), false),
        ("belongs to an operator", &none, strict(owner("ceph.rook.io/v1", "CephCluster")), false),
        (
            "guards an operator's pod",
            &owner("longhorn.io/v1beta2", "InstanceManager"),
            strict(json!({})),
            false,
        ),
        ("is one of two", &none, vec![budget("web", 1, 2); 2], true),
    ] {
        let seen = snapshot(true, &[patched(pod("web", 1), patch)], &budgets);
        let decided = step(&mut Drain::default(), &seen, &Options::MAINTENANCE, 0);
        assert_eq!(decided, if blocks { "blocked" } else { "evict web-1" }, "the budget {case}");
    }
}

#[test]
fn every_cause_and_remedy_fits_into_a_report_however_many_pods_block() {
    for (count, length) in [(1, 1), (250, 20), (3, 240)] {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|letter| letter.repeat(length));
        let four = |n| {
            [patched(pod(&a, n), &unmanaged()), pod(&b, n), pod(&c, n), patched(pod(&d, n), &empty_dir())]
        };
        let pods = Vec::from_iter((0..count).flat_map(four));
        let seen = snapshot(true, &pods, &[budget(&b, 1, 1), budget(&c, 0, 1), budget(&c, 0, 1)]);
        let pods: Vec<&Pod> = seen.pods.iter().collect();
        let report = blockers::find("h2", &pods, &seen.budgets, &Options::DETACH).unwrap();
        for text in [report.cause(), report.text()] {
            assert!(text.len() <= REPORT_TEXT_BYTES, "{text}");
            for cause in ["no controller", "never allows", "several", "an emptyDir"] {
                assert!(text.contains(cause), "{text}");
            }
        }
        assert!(report.text().ends_with("detach CLUSTER h2 --delete-emptydir-data --force`"));
        assert_eq!(report.full_cause().matches("shop/").count(), pods.len());
        let (cause, named) = (report.cause(), report.cause().matches("shop/").count());
        match count {
            1 => assert!(named == 4 && cause.contains("shop/b-0 (budget b)"), "{cause}"),
            250 => assert!(named >= 3 && cause.contains("and 249 more"), "{cause}"),
            _ => assert!(cause.contains("each of 3 pods has several"), "{cause}"),
        }
    }
}

#[test]
fn only_the_pods_of_the_first_list_after_the_cordon_are_waited_for() {
    let both = [pod("web", 1), pod("db", 0)];
    let namesake = patched(pod("db", 0), &json!({"metadata": {"uid": "another"}}));
    play(
        &Options::MAINTENANCE,
        &[
            (0, false, &both[..1], "cordon"),
            (0, true, &both, "evict web-1 db-0"),
            (1, true, &[pod("web", 2), pod("db", 0)], "evict db-0"),
            (2, true, &[pod("web", 2), namesake], "drained"),
            // Somebody has uncordoned it, so the list is old.
            (3, false, &[pod("web", 2)], "cordon"),
            (3, true, &[pod("web", 2)], "evict web-2"),
        ],
    );
}

#[test]
fn a_blocked_drain_evicts_nothing_lifts_only_its_own_cordon_and_resumes() {
    let pods = [pod("web", 1), patched(patched(pod("cache", 1), &empty_dir()), &tolerant())];
    let begin: [Row<'_>; 5] = [
        (0, false, &pods, "cordon"),
        (0, true, &pods, "blocked"),
        (BLOCKED_MS - 1, true, &pods, "blocked"),
        (BLOCKED_MS, true, &pods, "uncordon"),
        (BLOCKED_MS, false, &pods, "taken back"),
    ];
    let (later, new) = (2 * BLOCKED_MS, [pod("web", 1), pod("web", 2)]);
    let returned = [patched(patched(pod("cache", 2), &empty_dir()), &tolerant())];
    let endings: [&[Row<'_>]; 3] = [
        // The pod that blocks is deleted.
        &[(later, false, &new, "cordon"), (later, true, &new, "evict web-1 web-2")],
        // Somebody cordons the node, then drains it by hand.
        &[(later, true, &pods, "taken back"), (later, true, &returned, "drained")],
        // A pod has come between the last check and that cordon.
        &[(later, true, &new, "evict web-1 web-2")],
    ];
    for ending in endings {
        play(&Options::DETACH, &[&begin[..], ending].concat());
    }
    play(&Options::DETACH, &[(0, true, &pods, "blocked"), (BLOCKED_MS, true, &pods, "taken back")]);
    play(&Options::DETACH, &[(0, true, &pods, "blocked"), (1, true, &pods[..1], "evict web-1")]);
}

#[test]
fn a_drain_without_progress_is_taken_back_and_tried_again_much_later() {
    let both = [pod("web", 1), pod("web", 2)];
    let (one, end) = (&both[..1], 2 * LIMIT);
    play(
        &Options::UPGRADE,
        &[
            (0, false, &both, "cordon"),
            (0, true, &both, "evict web-1 web-2"),
            (LIMIT, true, one, "evict web-1"),
            (end - 1, true, one, "evict web-1"),
            (end, true, one, "evict web-1"),
            (end, true, one, "uncordon"),
            (end + RETRY_MS - 1, false, one, "taken back"),
            (end + RETRY_MS, false, one, "cordon"),
        ],
    );
    // Its grace period ends after two hours.
    let (slow, end) = ([patched(pod("db", 0), &terminating())], 7_200_000 + LIMIT);
    play(
        &Options::UPGRADE,
        &[
            (0, true, &slow, "evict db-0"),
            (end - 1, true, &slow, "evict db-0"),
            (end, true, &slow, "evict db-0"),
            (end, true, &slow, "taken back"),
            (end, true, &[], "drained"),
        ],
    );
}

#[test]
fn a_drain_that_deletes_leaves_stuck_pods_behind_but_no_running_ones() {
    let deletes = Options { on_timeout: OnTimeout::Delete, ..Options::DETACH };
    let (stuck, end) = ([patched(pod("db", 0), &terminating())], 7_200_000 + LIMIT);
    let waits = [0, end - 1, end].map(|now| (now, true, &stuck[..], "evict db-0"));
    play(&deletes, &[&waits[..], &[(end, true, &stuck, "drained")]].concat());
    // A webhook refuses the deletion, too.
    let running = [pod("db", 0)];
    let waits = [0, LIMIT, 2 * LIMIT].map(|now| (now, true, &running[..], "evict db-0"));
    play(&deletes, &[&waits[..], &[(2 * LIMIT, true, &running, "taken back")]].concat());
}

#[test]
fn new_choices_resume_a_drain_that_was_taken_back() {
    for (patch, new) in [
        (empty_dir(), Options { delete_empty_dir_data: true, ..Options::DETACH }),
        (unmanaged(), Options { force: true, ..Options::DETACH }),
        (json!({}), Options { on_timeout: OnTimeout::Delete, ..Options::DETACH }),
    ] {
        let (mut drain, seen) = (Drain::default(), snapshot(true, &[patched(pod("web", 1), &patch)], &[]));
        let before = [0, LIMIT, LIMIT].map(|now| step(&mut drain, &seen, &Options::DETACH, now));
        assert_eq!(before[2], "taken back");
        assert_eq!(step(&mut drain, &seen, &new, LIMIT), "evict web-1");
    }
}

#[test]
fn a_restart_of_the_node_does_not_unblock_its_detach() {
    let pods = [patched(pod("cache", 1), &empty_dir())];
    let down = patched(node(true), &json!({"status": {"conditions": []}}));
    let down = Snapshot { node: serde_json::from_value(down).unwrap(), ..snapshot(true, &pods, &[]) };
    let (up, mut drain) = (snapshot(true, &pods, &[]), Drain::default());
    let decided =
        [(&up, 0), (&down, 1), (&up, 2), (&down, 3), (&down, 2 + UNREADY_MS), (&down, 3 + UNREADY_MS)]
            .map(|(seen, now)| step(&mut drain, seen, &Options::DETACH, now));
    assert_eq!(decided, ["blocked", "blocked", "blocked", "blocked", "taken back", "drained"]);
}

#[test]
fn a_remedy_repeats_the_choices_that_are_in_effect() {
    let seen = snapshot(true, &[patched(patched(pod("web", 1), &empty_dir()), &unmanaged())], &[]);
    for (options, expected) in [
        (Options::MAINTENANCE, "order it with --force"),
        (
            Options { force: true, timeout_ms: 60_000, ..Options::DETACH },
            "`qb cluster detach CLUSTER h2 --delete-emptydir-data --force --timeout 60s`",
        ),
        (
            Options { is_revoked: true, ..Options::DETACH },
            "`qb kubectl CLUSTER -- drain h2 --ignore-daemonsets --delete-emptydir-data --force`",
        ),
    ] {
        let remedy = blockers::find("h2", &[&seen.pods[0]], &[], &options).unwrap().remedy();
        assert!(remedy.ends_with(expected), "{remedy}");
    }
}

#[test]
fn replacements_are_awaited_up_to_the_number_that_was_ready_before() {
    for (before, now, is_ready) in [
        (3, Some((3, 3)), true),
        (3, Some((3, 2)), false),
        (2, Some((3, 2)), true),
        (0, Some((3, 0)), true),
        (3, Some((1, 1)), true),
        (3, Some((9, 3)), true),
        (3, None, true),
    ] {
        let (mut drain, name) = (Drain::default(), "shop/replicasets/web".to_owned());
        drain.ready_before.insert(name.clone(), before);
        let workloads = BTreeMap::from_iter(now.map(|(replicas, ready)| {
            let workload = json!({"spec": {"replicas": replicas}, "status": {"readyReplicas": ready}});
            (name, serde_json::from_value(workload).unwrap())
        }));
        let judged = [5, 4 + REPLACEMENTS_MS, 5 + REPLACEMENTS_MS]
            .map(|at| drain.judge_replacements(&workloads, Millis(at)));
        match judged {
            [Replacements::Ready, Replacements::Ready, Replacements::Ready] if is_ready => {}
            [Replacements::Waiting(_), Replacements::Waiting(_), Replacements::TimedOut(text)]
                if !is_ready =>
            {
                assert!(text.contains("shop/replicasets/web (2 of 3 ready)"), "{text}");
            }
            other => panic!("{before} {now:?}: {other:?}"),
        }
    }
}
