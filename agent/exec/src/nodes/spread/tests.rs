#![allow(clippy::unwrap_used)]

use std::time::Duration;

use qb_drivers::kube::{Budget, Condition, Taint};
use serde_json::from_value;

use super::own_budget::is_own;
use super::*;

type Change = fn(&mut Seen);

fn budget(deployment: &Deployment) -> Budget {
    let mut budget: Budget = from_value(deployment.budget()).unwrap();
    budget.status.disruptions_allowed = 1;
    budget
}

/// Two ready replicas on node `a`, with their budget, and an empty node `b`.
fn crowded() -> Seen {
    let (labels, ready) = (json!({"app": "dns"}), json!([{"type": "Ready", "status": "True"}]));
    let spec = json!({"replicas": 2, "selector": {"matchLabels": labels}});
    let deployment: Deployment = from_value(json!({"metadata": {"name": "dns"}, "spec": spec})).unwrap();
    let owners = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "dns", "controller": true}]);
    let pods = ["1", "2"].map(|uid| {
        let metadata = json!({"uid": uid, "labels": labels, "ownerReferences": owners});
        json!({"metadata": metadata, "spec": {"nodeName": "a"}, "status": {"conditions": ready}})
    });
    let status = json!({"allocatable": {"pods": "9"}, "conditions": ready});
    let nodes = ["a", "b"].map(|name| json!({"metadata": {"name": name}, "status": status}));
    let budgets = vec![budget(&deployment)];
    let (pods, nodes) = (from_value(json!(pods)).unwrap(), from_value(json!(nodes)).unwrap());
    Seen { deployment, is_enabled: true, pods, budgets, nodes }
}

/// The steps of a day, with their seconds. Each replacement comes back to the same node.
fn steps(seen: &mut Seen, memory: &mut Memory) -> String {
    let (start, mut all) = (Instant::now(), Vec::new());
    for second in (0..86_400).step_by(10) {
        let word = match memory.decide(seen, start + Duration::from_secs(second)) {
            None => continue,
            Some(Step::CreateBudget) => "create",
            Some(Step::DeleteBudget(..)) => "delete",
            Some(Step::Move(..)) => "move",
        };
        match word {
            "create" => seen.budgets.push(budget(&seen.deployment)),
            "delete" => seen.budgets.retain(|budget| !is_own(budget)),
            _ => seen.pods[1].metadata.uid += &memory.evicted().to_string(),
        }
        all.push(format!("{word} {second}"));
    }
    all.join(", ")
}

#[test]
fn a_pod_is_moved_three_times_at_most_until_its_replicas_were_spread() {
    let mut memory = Memory::default();
    for _ in 0..2 {
        let mut seen = crowded();
        assert_eq!(steps(&mut seen, &mut memory), "move 10, move 80, move 690");
        seen.pods[1].spec.node_name = "b".into();
        assert_eq!(steps(&mut seen, &mut memory), "");
    }
}

#[test]
fn a_pod_stays_if_it_cannot_go_elsewhere_or_would_lose_something() {
    let cases: [Change; 8] = [
        |seen| seen.nodes[1].spec.unschedulable = true,
        |seen| seen.nodes[0].spec.unschedulable = true,
        |seen| seen.nodes[1].status.conditions.clear(),
        |seen| seen.nodes[1].spec.taints.push(Taint::new("gpu", "", "NoSchedule")),
        |seen| seen.pods[1].spec.node_selector.extend([("host".into(), "a".into())]),
        |seen| seen.pods[1].spec.volumes = from_value(json!([{"emptyDir": {}}])).unwrap(),
        |seen| seen.pods[1].metadata.owner_references.clear(),
        // A rollout.
        |seen| seen.pods.push(Pod::default()),
    ];
    for (at, change) in cases.into_iter().enumerate() {
        let mut seen = crowded();
        change(&mut seen);
        assert_eq!(steps(&mut seen, &mut Memory::default()), "", "case {at}");
    }
}

#[test]
fn a_budget_exists_only_while_it_cannot_block_a_drain_and_is_the_only_one() {
    let cases: [(&str, Change); 8] = [
        ("delete 90, create 100", |seen| seen.budgets[0].status.disruptions_allowed = 0),
        ("create 0", |seen| seen.budgets.clear()),
        ("delete 0", |seen| seen.is_enabled = false),
        ("delete 90", |seen| seen.pods[1].status.conditions.clear()),
        ("delete 0", |seen| {
            let (kind, status) = ("PodScheduled".into(), "False".into());
            seen.pods[1].status.conditions = vec![Condition { kind, status, ..Condition::default() }];
        }),
        ("delete 0", |seen| seen.budgets.push(from_value(json!({"spec": {"selector": {}}})).unwrap())),
        ("delete 0", |seen| {
            let mut copy = budget(&seen.deployment);
            copy.metadata.name.push_str("-copy");
            seen.budgets.push(copy);
        }),
        // Somebody has edited it.
        ("", |seen| (seen.budgets[0].metadata.generation, seen.is_enabled) = (2, false)),
    ];
    for (at, (expected, change)) in cases.into_iter().enumerate() {
        let mut seen = crowded();
        seen.pods[1].spec.node_name = "b".into();
        change(&mut seen);
        assert_eq!(steps(&mut seen, &mut Memory::default()), expected, "case {at}");
    }
}
