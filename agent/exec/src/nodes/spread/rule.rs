//! Decides the next step for one Deployment: its budget, or a pod to move. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use qb_drivers::kube::{Budget, Node, ObjectMeta, Pod, Selector};
use serde_json::{Value, json};

use super::own_budget::{LABEL, is_own};
use crate::kubernetes::client::parts;
use crate::nodes::drain::preview::Cluster;

/// How long pods and nodes must stay as they are before each try to move a pod. The first is one round. The scheduler
/// may put the replacement on the same node, by rules that qb does not know, so the tries are limited.
const PAUSES: [Duration; 3] = [Duration::from_secs(8), Duration::from_secs(60), Duration::from_secs(600)];
/// The pause after a pod could not be evicted, or no node had room for it.
const RETRY: Duration = Duration::from_secs(60);
/// How long a budget holds drains for a replica that is not ready.
const UNREADY: Duration = Duration::from_secs(90);

parts! {
    Deployment { metadata: ObjectMeta, spec: DeploymentSpec, }
    DeploymentSpec { replicas: usize, selector: Selector, }
}

impl Deployment {
    fn budget_name(&self) -> String {
        format!("qb-{}", self.metadata.name)
    }

    /// Its budget, which Kubernetes deletes with it. The percentage is rounded up, so it allows an eviction at any
    /// scale. API servers before 1.27 drop the policy for unhealthy pods.
    pub(super) fn budget(&self) -> Value {
        let ObjectMeta { name, uid, .. } = &self.metadata;
        let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name, "uid": uid});
        json!({
            "metadata": {"name": self.budget_name(), "labels": {LABEL: "on"}, "ownerReferences": [owner]},
            "spec": {
                "maxUnavailable": "25%", "unhealthyPodEvictionPolicy": "AlwaysAllow",
                "selector": {"matchLabels": self.spec.selector.match_labels},
            },
        })
    }
}

/// What the API shows of one Deployment.
pub(super) struct Seen {
    pub(super) deployment: Deployment,
    /// False in a cluster of one, for a single replica, and in a namespace that has opted out.
    pub(super) is_enabled: bool,
    /// Its pods that have not ended and are not terminating, as those of a dead node may be for days.
    pub(super) pods: Vec<Pod>,
    /// The budgets of its namespace.
    pub(super) budgets: Vec<Budget>,
    /// The Nodes of the joined members; empty if no pod is to move now.
    pub(super) nodes: Vec<Node>,
}

/// What to do for a Deployment.
pub(super) enum Step<'a> {
    CreateBudget,
    /// With the reason.
    DeleteBudget(&'a Budget, &'static str),
    /// Evict the pod if one of these nodes has room for it, and then call [`Memory::evicted`].
    Move(&'a Pod, Vec<&'a Node>),
}

/// What one round leaves for the next.
#[derive(Default)]
pub(super) struct Memory {
    /// The UIDs of the ready pods, and whether one of them could move.
    state: (BTreeSet<String>, bool),
    /// Since when that is so.
    since: Option<Instant>,
    /// The nodes to which a pod could move, and how many evictions have brought none there.
    tries: (Vec<String>, usize),
    /// When a move was last decided.
    moved: Option<Instant>,
}

impl Seen {
    fn ready(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().filter(|pod| pod.is_ready())
    }

    /// Whether it has all its replicas ready, and no other pods.
    fn is_steady(&self) -> bool {
        [self.pods.len(), self.ready().count()] == [self.deployment.spec.replicas; 2]
    }

    /// The newest pod of the node with the most replicas, if that has several and the Deployment is steady.
    pub(super) fn surplus(&self) -> Option<&Pod> {
        let mut by_node = BTreeMap::<&str, Vec<&Pod>>::new();
        for pod in &self.pods {
            by_node.entry(&pod.spec.node_name).or_default().push(pod);
        }
        let most =
            by_node.into_values().max_by_key(Vec::len).filter(|pods| pods.len() > 1 && self.is_steady())?;
        most.into_iter().max_by_key(|&pod| &pod.metadata.creation_timestamp)
    }

    /// A pod that loses nothing by a move, with the nodes that have no replica and would take it if they were empty.
    fn movable(&self) -> Option<(&Pod, Vec<&Node>)> {
        let pod = self.surplus().filter(|pod| pod.workload().is_some() && !pod.has_empty_dir())?;
        let has_claim = pod.spec.volumes.iter().any(|volume| volume.persistent_volume_claim.is_some());
        let source = self.nodes.iter().find(|node| node.metadata.name == pod.spec.node_name)?;
        let targets = Vec::from_iter(self.nodes.iter().filter(|&node| {
            self.pods.iter().all(|pod| pod.spec.node_name != node.metadata.name)
                && Cluster::of_nodes(vec![node.clone()]).has_room_for(pod)
        }));
        // A cordon leaves the node's pods alone, and a drain moves them itself.
        (!has_claim && !source.is_cordoned() && !targets.is_empty()).then_some((pod, targets))
    }
}

fn is_unschedulable(pod: &Pod) -> bool {
    pod.status.conditions.iter().any(|one| one.kind == "PodScheduled" && one.status == "False")
}

impl Memory {
    /// The next step, if there is one.
    pub(super) fn decide<'a>(&mut self, seen: &'a Seen, now: Instant) -> Option<Step<'a>> {
        let movable = seen.movable().filter(|_| seen.is_enabled);
        let state =
            (BTreeSet::from_iter(seen.ready().map(|pod| pod.metadata.uid.clone())), movable.is_some());
        if self.state != state {
            (self.state, self.since, self.moved) = (state, None, None);
        }
        let unchanged = now.duration_since(*self.since.get_or_insert(now));
        if seen.is_steady() && seen.surplus().is_none() {
            self.tries.1 = 0;
        }

        let is_complete = seen.ready().count() >= seen.deployment.spec.replicas;
        let named = seen.budgets.iter().find(|budget| budget.metadata.name == seen.deployment.budget_name());
        let is_other = |budget: &Budget| !is_own(budget) && seen.pods.iter().any(|pod| budget.selects(pod));
        // Without a controller manager, nothing updates its status.
        let is_stuck = named.is_some_and(|budget| budget.status.disruptions_allowed < 1);
        let objections = [
            (!seen.is_enabled, "its pods are not to be spread"),
            // The API server refuses to evict a pod that has two.
            (seen.budgets.iter().any(is_other), "another budget covers its pods"),
            (!is_complete && seen.pods.iter().any(is_unschedulable), "no node takes one of its pods"),
            (!is_complete && unchanged >= UNREADY, "one of its pods does not become ready"),
            (is_stuck && unchanged >= UNREADY, "it allows no eviction"),
        ];
        match (named, objections.into_iter().find(|(holds, _)| *holds)) {
            (Some(budget), Some((_, why))) if is_own(budget) => return Some(Step::DeleteBudget(budget, why)),
            (None, None) if is_complete => {
                self.since = Some(now);
                return Some(Step::CreateBudget);
            }
            _ => {}
        }

        let (pod, targets) = movable?;
        let names = Vec::from_iter(targets.iter().map(|node| node.metadata.name.clone()));
        if self.tries.0 != names {
            self.tries = (names, 0);
        }
        if unchanged < *PAUSES.get(self.tries.1)?
            || self.moved.is_some_and(|at| now.duration_since(at) < RETRY)
        {
            return None;
        }
        self.moved = Some(now);
        Some(Step::Move(pod, targets))
    }

    /// Counts an eviction. Returns how many tries are left.
    pub(super) fn evicted(&mut self) -> usize {
        self.tries.1 += 1;
        PAUSES.len().saturating_sub(self.tries.1)
    }
}
