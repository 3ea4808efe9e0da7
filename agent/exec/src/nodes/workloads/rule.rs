//! Decides whether a control plane node takes workloads. Pure.
//!
//! kubeadm decides that for each node when it joins, by what the cluster has at that moment. So of three control plane
//! nodes two could take workloads, and the third not. Here a new one does as the oldest does. Afterwards the choice is
//! the administrators': an annotation says that it was made, and nothing is changed again.

use qb_drivers::kube::{Node, ROLE_LABELS, Taint};
use serde_json::json;

/// Says on a node that its taints were compared with those of the oldest.
const CHOSEN: &str = "qb-workloads";
/// Keeps a node out of load balancers. kubeadm sets it on each control plane node, also where no other nodes exist.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The minor version whose kubeadm sets that label again when it upgrades a cluster (kubernetes/kubernetes#98269).
const LABELS_AGAIN: u32 = 21;
/// What [`CHOSEN`] says of a node that takes workloads: before such an upgrade, and after it.
const TAKES: &str = "yes";
const TAKES_STILL: &str = "yes, since 1.21";

/// The node with this address.
pub(super) fn find<'a>(nodes: &'a [Node], address: &str) -> Option<&'a Node> {
    nodes.iter().find(|node| node.status.addresses.iter().any(|one| one.address == address))
}

/// A merge patch of a node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Patch {
    /// The node's name.
    pub(crate) node: String,
    /// The patch, JSON.
    pub(crate) body: serde_json::Value,
}

fn is_role_taint(taint: &Taint) -> bool {
    ROLE_LABELS.contains(&taint.key.as_str())
}

/// What changes on the control plane node with this address, which runs this minor version of Kubernetes 1. None once
/// that was decided, or if the node is not in the list.
pub(crate) fn patch(nodes: &[Node], own: &str, minor: u32) -> Option<Patch> {
    let node = find(nodes, own)?;
    let excluded = node.metadata.labels.contains_key(EXCLUDED);
    if let Some(chosen) = node.metadata.annotations.get(CHOSEN) {
        let again = minor == LABELS_AGAIN && chosen == TAKES && excluded;
        return again.then(|| {
            let body = json!({ "metadata": {
                "resourceVersion": node.metadata.resource_version,
                "annotations": { CHOSEN: TAKES_STILL }, "labels": { EXCLUDED: null },
            } });
            Patch { node: node.metadata.name.clone(), body }
        });
    }
    // Timestamps are in UTC, so they compare as texts.
    let oldest = nodes.iter().min_by_key(|other| (&other.metadata.creation_timestamp, &other.metadata.name));
    // In a cluster of a release without this rule, every node stays as it is.
    let leads = oldest.filter(|oldest| oldest.metadata.annotations.contains_key(CHOSEN)).unwrap_or(node);
    let mut taints: Vec<_> = node.spec.taints.iter().filter(|taint| !is_role_taint(taint)).cloned().collect();
    taints.extend(leads.spec.taints.iter().filter(|taint| is_role_taint(taint)).cloned());
    let takes = !taints.iter().any(is_role_taint);

    let word = match (takes, minor == LABELS_AGAIN) {
        (true, false) => TAKES,
        (true, true) => TAKES_STILL,
        (false, _) => "no",
    };
    // The patch applies only to the version of the node that was read: taints are a list, which others change as well.
    let mut body = json!({ "metadata": {
        "resourceVersion": node.metadata.resource_version, "annotations": { CHOSEN: word },
    } });
    if takes && excluded {
        body["metadata"]["labels"] = json!({ EXCLUDED: null });
    }
    if is_other(&taints, &node.spec.taints) {
        body["spec"] = json!({ "taints": taints });
    }
    Some(Patch { node: node.metadata.name.clone(), body })
}

/// Whether two lists hold other taints, in whatever order.
fn is_other(one: &[Taint], other: &[Taint]) -> bool {
    one.len() != other.len() || one.iter().any(|taint| !other.contains(taint))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn node(number: u8, taints: &[&str], chosen: bool) -> Value {
        let taints: Vec<_> = taints.iter().map(|key| json!({ "key": key, "effect": "NoSchedule" })).collect();
        let annotations = if chosen { json!({ CHOSEN: "yes" }) } else { json!({}) };
        json!({
            "metadata": {
                "name": format!("h{number}"), "resourceVersion": "7", "annotations": annotations,
                "creationTimestamp": format!("2026-12-24T10:00:0{number}Z"), "labels": { EXCLUDED: "" },
            },
            "spec": { "taints": taints },
            "status": { "addresses": [{ "type": "InternalIP", "address": format!("10.0.0.{number}") }] },
        })
    }

    /// What changes on h3.
    fn third(nodes: &[Value]) -> Option<Value> {
        let nodes: Vec<Node> = serde_json::from_value(json!(nodes)).unwrap();
        let patch = patch(&nodes, "10.0.0.3", 33)?;
        assert_eq!(patch.node, "h3");
        Some(patch.body)
    }

    #[test]
    fn a_new_control_plane_node_does_as_the_oldest() {
        let role = ROLE_LABELS[0];
        let free = third(&[node(2, &[role], true), node(1, &[], true), node(3, &["gpu", role], false)]);
        let free = free.unwrap();
        assert_eq!(free["spec"]["taints"], json!([{ "key": "gpu", "effect": "NoSchedule" }]));
        assert_eq!(free["metadata"]["annotations"], json!({ CHOSEN: "yes" }));
        assert_eq!(free["metadata"]["labels"], json!({ EXCLUDED: null }), "load balancers may use it");

        let kept = third(&[node(1, &[ROLE_LABELS[1]], true), node(3, &[], false)]).unwrap();
        assert_eq!(kept["spec"]["taints"], json!([{ "key": ROLE_LABELS[1], "effect": "NoSchedule" }]));
        assert_eq!(kept["metadata"]["annotations"], json!({ CHOSEN: "no" }));
        assert_eq!(kept["metadata"].get("labels"), None);
    }

    /// The first upgrade to 1.21 brings the label back, and whoever sets it later means it.
    #[test]
    fn load_balancers_may_use_a_node_also_after_an_upgrade_to_1_21() {
        let mut node = node(3, &[], true);
        let mut changed = |word: &str, minor| {
            node["metadata"]["annotations"] = json!({ CHOSEN: word });
            let nodes: Vec<Node> = serde_json::from_value(json!([node])).unwrap();
            patch(&nodes, "10.0.0.3", minor).map(|patch| patch.body)
        };
        let metadata = changed(TAKES, 21).unwrap()["metadata"].clone();
        assert_eq!(metadata["labels"], json!({ EXCLUDED: null }));
        assert_eq!(metadata["annotations"], json!({ CHOSEN: TAKES_STILL }));
        for (word, minor) in [(TAKES_STILL, 21), ("no", 21), (TAKES, 20), (TAKES, 22)] {
            assert_eq!(changed(word, minor), None, "{word} {minor}");
        }
    }

    #[test]
    fn what_was_chosen_before_stays() {
        let role = ROLE_LABELS[0];
        assert_eq!(third(&[node(1, &[], true), node(3, &[role], true)]), None, "an administrator's choice");
        assert_eq!(third(&[node(1, &[], true)]), None, "the node is not there yet");
        let old = third(&[node(1, &[], false), node(3, &[role], false)]).unwrap();
        assert_eq!(old.get("spec"), None, "a cluster of an older release");
        let late = third(&[node(3, &[], false), node(4, &[role], true)]).unwrap();
        assert_eq!(late.get("spec"), None, "the oldest does not follow a node that decided before it");
        let first = third(&[node(3, &[], false)]).unwrap();
        assert_eq!((first.get("spec"), &first["metadata"]["annotations"]), (None, &json!({ CHOSEN: "yes" })));
    }
}
