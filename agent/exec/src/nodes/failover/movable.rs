//! Decides when the pods of a silent machine are moved, which of them, and how its Node is marked before. Pure.

use std::time::{Duration, Instant};

use qb_drivers::kube::{Node, Pod, Taint, Volume, Workload};
use serde_json::{Value, json};

use super::rule;
use crate::kubernetes::client::{ObjectRef, Resource};

/// For how long a Node's Lease must stay the same. Its kubelet renews it every 10 s.
const CONFIRM: Duration = Duration::from_secs(12);
/// The longest time between two checks that count together. In a longer one the API may have been down for the kubelet, too.
const LONGEST_GAP: Duration = Duration::from_secs(10);
/// The taint of Nodes whose readiness is unknown.
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// For how many seconds pods tolerate that taint unless somebody has chosen otherwise.
const DEFAULT_TOLERATION_S: i64 = 300;

/// An unbroken series of checks in which a machine was silent and its Lease the same.
#[derive(Default)]
pub(super) struct Silence {
    /// The first and the last check.
    checks: Option<(Instant, Instant)>,
    renewed: Option<String>,
}

impl Silence {
    /// Adds a check at which the Lease had this `renewTime`, and returns whether the series is long enough. The time is only
    /// compared with itself, since it is from another machine's clock.
    pub(super) fn confirm(&mut self, renewed: Option<String>, now: Instant) -> bool {
        let unbroken = self.checks.filter(|(_, last)| renewed == self.renewed && now - *last <= LONGEST_GAP);
        let first = unbroken.map_or(now, |(first, _)| first);
        *self = Self { checks: Some((first, now)), renewed };
        now - first >= CONFIRM
    }
}

/// The next patches that bring a Node and its pods to where the node lifecycle controller would; none once they are there.
///
/// The pods come first, since that controller marks them only if it has changed the condition itself. The taint comes last,
/// since it removes that from a ready Node.
pub(super) fn marks(node: &Node, pods: &[Pod], now: &str) -> Vec<(ObjectRef, Value)> {
    let object = Resource::Nodes.named(&node.metadata.name);
    if node.is_ready() {
        let of_pod = |pod: &Pod| {
            let object = Resource::Pods.within(&pod.metadata.namespace).named(&pod.metadata.name);
            (object.status(), rule::readiness_patch(&pod.metadata, &pod.status.conditions, "False", now))
        };
        let mut patches = Vec::from_iter(pods.iter().filter(|pod| pod.is_ready()).map(of_pod));
        if patches.is_empty() {
            let patch = rule::readiness_patch(&node.metadata, &node.status.conditions, "Unknown", now);
            patches.push((object.status(), patch));
        }
        return patches;
    }
    let is_unknown = node.ready_condition().is_some_and(|ready| ready.status == "Unknown");
    let mut taints = node.spec.taints.clone();
    if !is_unknown || taints.iter().any(|taint| taint.key == UNREACHABLE && taint.effect == "NoSchedule") {
        return Vec::new();
    }
    taints.push(Taint::new(UNREACHABLE, "", "NoSchedule"));
    let version = &node.metadata.resource_version;
    vec![(object, json!({"metadata": {"resourceVersion": version}, "spec": {"taints": taints}}))]
}

/// The name of a pod's ReplicaSet, if nothing in the pod itself speaks against a move.
pub(super) fn replica_set(pod: &Pod) -> Option<&str> {
    let owner =
        pod.controller().filter(|owner| owner.api_version == "apps/v1" && owner.kind == "ReplicaSet")?;
    // Any other kind of volume, also a future one, may hold data.
    let is_known = |volume: &Volume| {
        let Volume { config_map, secret, projected, downward_api, image, empty_dir, .. } = volume;
        [config_map, secret, projected, downward_api, image, empty_dir].iter().any(|kind| kind.is_some())
    };
    let has_data = pod.has_empty_dir() || !pod.spec.volumes.iter().all(is_known);
    let asks_to_stay = pod.spec.tolerations.iter().any(|one| {
        ["", UNREACHABLE].contains(&one.key.as_str())
            && ["", "NoExecute"].contains(&one.effect.as_str())
            && one.toleration_seconds.is_none_or(|seconds| seconds > DEFAULT_TOLERATION_S)
    });
    let runs_once = crate::nodes::fencing::record::has_opted_in(pod);
    (!runs_once && !has_data && !asks_to_stay && !pod.has_finished()).then_some(owner.name.as_str())
}

/// Whether two pods of a ReplicaSet may run in place of one. `deployments` are those of its namespace. Of another
/// controller that is not known.
pub(super) fn may_run_twice(set: &Workload, deployments: &[Workload]) -> bool {
    set.metadata.owner_references.iter().filter(|owner| owner.controller).all(|owner| {
        let rolls =
            |one: &Workload| one.metadata.name == owner.name && one.spec.strategy.kind == "RollingUpdate";
        owner.api_version == "apps/v1" && owner.kind == "Deployment" && deployments.iter().any(rolls)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::from_value;

    use super::*;

    fn owned_by(kind: &str) -> Value {
        json!({"ownerReferences": [{"apiVersion": "apps/v1", "kind": kind, "name": "web", "controller": true}]})
    }

    #[test]
    fn a_renewed_lease_or_a_gap_starts_the_count_again() {
        let begun = Instant::now();
        for (checks, is_confirmed) in [
            ([(0, "a"), (6, "a"), (12, "a")], true),
            ([(0, "a"), (6, "a"), (11, "a")], false),
            ([(0, "a"), (6, "b"), (16, "b")], false),
            ([(0, "a"), (2, "a"), (60, "a")], false),
        ] {
            let mut silence = Silence::default();
            let verdicts = checks
                .map(|(at, lease)| silence.confirm(Some(lease.to_owned()), begun + Duration::from_secs(at)));
            assert_eq!(verdicts, [false, false, is_confirmed], "{checks:?}");
        }
    }

    #[test]
    fn only_pods_of_replica_sets_that_lose_nothing_are_moved() {
        let volume = |kind: &str| json!({"volumes": [{"projected": {}}, {kind: {}}]});
        let tolerates = |s: i64| json!({"tolerations": [{"key": UNREACHABLE, "effect": "NoExecute", "tolerationSeconds": s}]});
        let is_moved = |kind: &str, spec: &Value| {
            replica_set(&from_value(json!({"metadata": owned_by(kind), "spec": spec})).unwrap()).is_some()
        };
        for spec in [volume("configMap"), volume("secret"), volume("downwardAPI"), tolerates(300)] {
            assert!(is_moved("ReplicaSet", &spec), "{spec}");
            assert!(!is_moved("StatefulSet", &spec) && !is_moved("DaemonSet", &spec));
        }
        let mut fenced = owned_by("ReplicaSet");
        fenced["labels"] = json!({"qb.io/fence": "on"});
        assert_eq!(replica_set(&from_value(json!({"metadata": fenced})).unwrap()), None);
        let with_data =
            ["emptyDir", "hostPath", "persistentVolumeClaim", "ephemeral", "nfs", "csi"].map(volume);
        for spec in
            with_data.into_iter().chain([tolerates(301), json!({"tolerations": [{"operator": "Exists"}]})])
        {
            assert!(!is_moved("ReplicaSet", &spec), "{spec}");
        }
    }

    #[test]
    fn recreate_and_unknown_controllers_keep_their_pods() {
        for (metadata, name, strategy, may) in [
            (json!({}), "web", "Recreate", true),
            (owned_by("Deployment"), "web", "RollingUpdate", true),
            (owned_by("Deployment"), "web", "Recreate", false),
            (owned_by("Deployment"), "other", "RollingUpdate", false),
            (owned_by("Rollout"), "web", "RollingUpdate", false),
        ] {
            let set = from_value(json!({"metadata": metadata})).unwrap();
            let deployment = json!({"metadata": {"name": name}, "spec": {"strategy": {"type": strategy}}});
            assert_eq!(may_run_twice(&set, &[from_value(deployment).unwrap()]), may, "{metadata} {strategy}");
        }
    }

    #[test]
    fn pods_are_marked_before_their_node_and_the_taint_is_last() {
        let status =
            json!({"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": "then"}]});
        let mut node = json!({"spec": {"taints": [{"key": "theirs"}]}, "status": status});
        let next = |node: &Value, pod: &Value| {
            let mut all =
                marks(&from_value(node.clone()).unwrap(), &[from_value(pod.clone()).unwrap()], "now");
            assert!(all.len() <= 1);
            all.pop().map(|(_, patch)| patch)
        };
        let pod = next(&node, &json!({"status": status})).unwrap();
        assert_eq!(pod["status"]["conditions"][0]["status"], "False");
        node["status"] = next(&node, &pod).unwrap()["status"].take();
        assert_eq!(node["status"]["conditions"][0]["status"], "Unknown");
        assert_eq!(node["status"]["conditions"][0]["lastHeartbeatTime"], "then");
        node["spec"] = next(&node, &pod).unwrap()["spec"].take();
        assert_eq!(
            node["spec"]["taints"],
            json!([{"key": "theirs"}, {"key": UNREACHABLE, "effect": "NoSchedule"}])
        );
        assert_eq!(next(&node, &pod), None);
    }
}
