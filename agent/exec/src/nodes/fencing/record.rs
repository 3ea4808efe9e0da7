//! What fencing writes on a Node, and which pods it protects. Pure.

use std::collections::BTreeSet;

use qb_drivers::kube::{MIRROR, Node, Pod, Taint};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::rules::{Promise, Witnesses};

/// The label with which a pod opts in, with the value `on`. Also the annotation of a Node that holds its [`Record`].
pub(super) const FENCE: &str = "qb.io/fence";
/// The taint of a Node whose pods were taken over. Its value is the record's serial, or says that a person ordered it.
pub(crate) const FENCED: &str = "qb.io/fenced";
/// The taint for which Kubernetes deletes all pods of a Node and detaches its volumes, and the value that marks it as qb's.
const OUT_OF_SERVICE: (&str, &str) = ("node.kubernetes.io/out-of-service", "qb");

/// A node's statement that it stops these pods once its lease has expired, and that its watchdog is armed if it names any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// Differs in every write.
    pub(super) serial: String,
    /// The UID of the Node, since a Node that is created again gets the old annotations.
    node: String,
    /// The boot in which it holds.
    boot: String,
    pub(super) key: String,
    pub(super) witnesses: Witnesses,
    /// The UIDs of the protected pods.
    pub(super) pods: BTreeSet<String>,
    /// Whether it stops all other pods too, and leaves no volume mounted.
    pub(super) volumes: bool,
}

impl Record {
    /// The record, still without a serial, and the promise of a node that runs these pods.
    pub(super) fn new(node: &Node, key: &str, witnesses: &Witnesses, pods: &[&Pod]) -> (Self, Promise) {
        let is_movable = |pod: &&Pod| !pod.has_finished() && !pod.metadata.annotations.contains_key(MIRROR);
        let all = Vec::from_iter(pods.iter().copied().filter(is_movable));
        // Nothing would replace a pod without a controller.
        let is_protected =
            |pod: &&Pod| has_opted_in(pod) && pod.controller().is_some() && !pod.belongs_to_node();
        let protected = Vec::from_iter(all.iter().copied().filter(is_protected));
        let volumes = protected.iter().copied().any(has_claim);
        let record = Self {
            serial: String::new(),
            node: node.metadata.uid.clone(),
            boot: node.boot_id().to_owned(),
            key: key.to_owned(),
            witnesses: witnesses.clone(),
            pods: protected.iter().map(|pod| pod.metadata.uid.clone()).collect(),
            volumes,
        };
        let pods = if volumes { all } else { protected }.into_iter().map(log_name).collect();
        (record, Promise { key: key.to_owned(), witnesses: [witnesses.clone()].into(), pods, volumes })
    }

    pub(super) fn of(node: &Node) -> Option<Self> {
        let record: Self = serde_json::from_str(node.metadata.annotations.get(FENCE)?).ok()?;
        (record.node == node.metadata.uid).then_some(record)
    }

    /// Whether it protects pods. A kubelet that has reported from a later boot may run without the service.
    pub(super) fn is_armed(&self, node: &Node) -> bool {
        !self.pods.is_empty() && self.boot == node.boot_id()
    }

    /// Whether a takeover has yet to delete this pod.
    pub(super) fn covers(&self, pod: &Pod) -> bool {
        self.pods.contains(&pod.metadata.uid) && !is_deleted(pod)
    }
}

/// Whether a pod says that it must never run twice.
pub(crate) fn has_opted_in(pod: &Pod) -> bool {
    pod.metadata.labels.get(FENCE).is_some_and(|value| value == "on")
}

fn has_claim(pod: &Pod) -> bool {
    pod.spec.volumes.iter().any(|volume| volume.persistent_volume_claim.is_some())
}

/// Whether only a finalizer keeps the object.
fn is_deleted(pod: &Pod) -> bool {
    pod.is_terminating() && pod.metadata.deletion_grace_period_seconds == 0
}

/// The name of the directory in which the kubelet keeps a pod's logs.
pub(super) fn log_name(pod: &Pod) -> String {
    format!("{}_{}_{}", pod.metadata.namespace, pod.metadata.name, pod.metadata.uid)
}

/// The value of the taint [`FENCED`].
pub(super) fn fenced_by(node: &Node) -> Option<&str> {
    node.spec.taints.iter().find(|taint| taint.key == FENCED).map(|taint| taint.value.as_str())
}

/// Whether Kubernetes deletes this pod from a Node that is out of service.
pub(super) fn is_evicted(pod: &Pod) -> bool {
    let is_tolerated = pod.spec.tolerations.iter().any(|one| {
        ["", OUT_OF_SERVICE.0].contains(&one.key.as_str())
            && ["", "NoExecute"].contains(&one.effect.as_str())
            && (one.operator == "Exists" || one.value == OUT_OF_SERVICE.1)
    });
    !is_deleted(pod) && (pod.is_terminating() || !is_tolerated)
}

/// Whether the machine of a tainted Node is back and has cleaned up. Terminating pods with claims do not count: they may wait
/// for a volume driver that the taint keeps away.
pub(super) fn is_back(node: &Node, pods: &[Pod]) -> bool {
    let record = Record::of(node).unwrap_or_default();
    let is_left =
        |pod: &Pod| record.covers(pod) || (pod.is_terminating() && !is_deleted(pod) && !has_claim(pod));
    node.is_ready() && !record.is_armed(node) && !pods.iter().any(is_left)
}

/// The patch that sets [`FENCED`] to a value or lifts it, and does the same to qb's taint `out-of-service`. Taints of others
/// stay. It fails if the Node has changed since it was read.
pub(super) fn taint_patch(node: &Node, fenced: Option<&str>, out_of_service: bool) -> Value {
    let taint = |key: &str, value: &str, effect: &str| Taint {
        key: key.to_owned(),
        value: value.to_owned(),
        effect: effect.to_owned(),
        ..Taint::default()
    };
    let mut taints = node.spec.taints.clone();
    taints.retain(|one| one.key != FENCED && (one.key.as_str(), one.value.as_str()) != OUT_OF_SERVICE);
    taints.extend(fenced.map(|value| taint(FENCED, value, "NoSchedule")));
    if out_of_service && !taints.iter().any(|one| one.key == OUT_OF_SERVICE.0) {
        taints.push(taint(OUT_OF_SERVICE.0, OUT_OF_SERVICE.1, "NoExecute"));
    }
    json!({"metadata": {"resourceVersion": node.metadata.resource_version}, "spec": {"taints": taints}})
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn pod(uid: &str, label: &str, owner: &str, volumes: &Value) -> Pod {
        let owners = [json!({"apiVersion": "apps/v1", "kind": owner, "controller": !owner.is_empty()})];
        let metadata = json!({"namespace": "n", "name": "p", "uid": uid, "labels": {FENCE: label}, "ownerReferences": owners});
        serde_json::from_value(json!({"metadata": metadata, "spec": {"volumes": volumes}})).unwrap()
    }

    #[test]
    fn volumes_are_promised_only_together_with_all_pods() {
        let claim = json!([{"persistentVolumeClaim": {"claimName": "c"}}]);
        let others = [
            pod("b", "off", "StatefulSet", &claim),
            pod("c", "on", "", &claim),
            pod("d", "on", "DaemonSet", &claim),
        ];
        for (volumes, stopped) in [(&Value::Null, 1), (&claim, 4)] {
            let own = pod("a", "on", "StatefulSet", volumes);
            let pods = Vec::from_iter(others.iter().chain([&own]));
            let (record, promise) = Record::new(&Node::default(), "k", &Witnesses::new(), &pods);
            assert_eq!(Vec::from_iter(&record.pods), ["a"]);
            assert!(promise.pods.contains("n_p_a"));
            assert_eq!(
                (promise.pods.len(), promise.volumes, record.volumes),
                (stopped, stopped > 1, stopped > 1)
            );
        }
    }

    #[test]
    fn a_node_that_still_counts_as_ready_is_back_only_after_a_boot_or_a_new_record() {
        let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        let mut node: Node = serde_json::from_value(ready).unwrap();
        let own = pod("a", "on", "StatefulSet", &Value::Null);
        assert!(is_back(&node, &[]) && !is_back(&Node::default(), &[]));
        let (record, _) = Record::new(&node, "k", &Witnesses::new(), &[&own]);
        node.metadata.annotations.insert(FENCE.to_owned(), json!(record).to_string());
        assert!(!is_back(&node, &[]));
        node.status.node_info.boot_id.push('2');
        assert!(is_back(&node, &[]) && !is_back(&node, &[own]));
        node.metadata.uid.push('2');
        assert_eq!(Record::of(&node), None);
    }

    #[test]
    fn a_taint_that_a_person_has_set_stays() {
        let theirs = json!([{"key": OUT_OF_SERVICE.0, "value": "nodeshutdown", "effect": "NoExecute"}]);
        for before in [json!([]), theirs] {
            let node: Node = serde_json::from_value(json!({"spec": {"taints": before}})).unwrap();
            let tainted: Node = serde_json::from_value(taint_patch(&node, Some("7"), true)).unwrap();
            assert_eq!((fenced_by(&tainted), tainted.spec.taints.len()), (Some("7"), 2));
            assert_eq!(taint_patch(&tainted, None, false)["spec"]["taints"], before);
        }
    }
}
