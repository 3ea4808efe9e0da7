//! Decides whether silent nodes lose their place in Services, and what changes for that. Pure.
//!
//! Every patch names the resource version that was read, so it fails if a kubelet or controller has written since.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_drivers::kube::{Condition, EndpointSlice, Node, ObjectMeta, Pod};
use serde_json::{Value, json};

/// The label with which a Node keeps its pods in their Services for as long as Kubernetes waits, and its value.
const OPT_OUT: (&str, &str) = ("qb.io/failover", "off");
/// The label of an EndpointSlice that names its Service.
const SERVICE: &str = "kubernetes.io/service-name";
/// The reason in the condition `Ready` of a pod that was taken out, and of its Node.
const REASON: &str = "MachineUnreachable";
const MESSAGE: &str = "The machine does not answer the control plane.";

pub(crate) fn has_opted_out(node: &Node) -> bool {
    node.metadata.labels.get(OPT_OUT.0).is_some_and(|value| value == OPT_OUT.1)
}

pub(super) fn is_among(node: &Node, machines: &[Ipv4Addr]) -> bool {
    node.address().is_some_and(|address| machines.contains(&address))
}

/// Whether an executor has marked a pod as not ready.
pub(super) fn is_taken_out(pod: &Pod) -> bool {
    pod.ready_condition().is_some_and(|condition| condition.reason == REASON)
}

/// The namespace and name of a slice's Service.
pub(super) fn service_of(slice: &EndpointSlice) -> (&str, &str) {
    (&slice.metadata.namespace, slice.metadata.labels.get(SERVICE).map_or("", String::as_str))
}

/// The UIDs of the pods that get requests.
fn ready_pods(slice: &EndpointSlice) -> impl Iterator<Item = &str> {
    slice.endpoints.iter().filter_map(ready_pod)
}

/// The UID of an endpoint's pod, if it gets requests. An endpoint without the condition does.
fn ready_pod(endpoint: &Value) -> Option<&str> {
    endpoint["targetRef"]["uid"].as_str().filter(|_| endpoint["conditions"]["ready"] != false)
}

/// Whether so many silent nodes are few enough: at most a third. Otherwise the fault is more likely in the network, or in
/// the cable of the node that asks. So that node acts only if another one answers it.
pub(super) fn are_few(silent: usize, nodes: usize) -> bool {
    silent * 3 <= nodes
}

/// The patches that mark pods of lost nodes as not ready at the time `now`. A pod stays unless one of its Services has a ready
/// pod on another node: no request would be saved, and a short loss would last until the kubelet's next check.
pub(super) fn pod_patches<'a>(
    lost: &'a [Pod],
    slices: &[EndpointSlice],
    now: &str,
) -> Vec<(&'a ObjectMeta, Value)> {
    let uids: BTreeSet<&str> = lost.iter().map(|pod| pod.metadata.uid.as_str()).collect();
    let has_others = |slice: &&EndpointSlice| ready_pods(slice).any(|uid| !uids.contains(uid));
    let served: BTreeSet<(&str, &str)> = slices.iter().filter(has_others).map(service_of).collect();
    let replaceable: BTreeSet<&str> =
        slices.iter().filter(|slice| served.contains(&service_of(slice))).flat_map(ready_pods).collect();
    let mut patches = Vec::new();
    for pod in lost {
        let Pod { metadata, status, .. } = pod;
        if !pod.is_ready() || !replaceable.contains(metadata.uid.as_str()) {
            continue;
        }
        patches.push((metadata, readiness_patch(metadata, &status.conditions, "False", now)));
    }
    patches
}

/// The patch that gives the condition `Ready` of a pod or Node this `status` at the time `now`.
pub(super) fn readiness_patch(of: &ObjectMeta, conditions: &[Condition], status: &str, now: &str) -> Value {
    let mut conditions = conditions.to_vec();
    for ready in conditions.iter_mut().filter(|one| one.kind == "Ready") {
        [ready.status, ready.reason, ready.message, ready.last_transition_time] =
            [status, REASON, MESSAGE, now].map(str::to_owned);
    }
    json!({"metadata": {"resourceVersion": of.resource_version}, "status": {"conditions": conditions}})
}

/// The patches that give endpoints the conditions of those of the `lost` pods that were taken out, as their controller would.
pub(super) fn slice_patches<'a>(
    lost: &[Pod],
    slices: &'a [EndpointSlice],
) -> Vec<(&'a EndpointSlice, Value)> {
    let taken_out: BTreeSet<&str> =
        lost.iter().filter(|pod| is_taken_out(pod)).map(|pod| pod.metadata.uid.as_str()).collect();
    let is_stale = |endpoint: &Value| ready_pod(endpoint).is_some_and(|uid| taken_out.contains(uid));
    let mut patches = Vec::new();
    for slice in slices.iter().filter(|slice| slice.endpoints.iter().any(is_stale)) {
        let mut endpoints = slice.endpoints.clone();
        for fields in endpoints.iter_mut().filter(|one| is_stale(one)).filter_map(Value::as_object_mut) {
            // API servers before 1.22 drop the last two by default.
            let conditions = json!({"ready": false, "serving": false, "terminating": false});
            fields.insert("conditions".to_owned(), conditions);
        }
        let version = &slice.metadata.resource_version;
        patches.push((slice, json!({"metadata": {"resourceVersion": version}, "endpoints": endpoints})));
    }
    patches
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const NOW: &str = "2026-12-24T10:00:00Z";

    fn pod(uid: &str, ready: &str, reason: &str) -> Pod {
        let conditions =
            json!([{"type": "Gate", "status": "True"}, {"type": "Ready", "status": ready, "reason": reason}]);
        let metadata = json!({"name": uid, "uid": uid, "resourceVersion": "7"});
        serde_json::from_value(json!({"metadata": metadata, "status": {"conditions": conditions}})).unwrap()
    }

    /// Reads `NAMESPACE/SERVICE POD...`. A pod with `-` before it is not ready.
    fn slice(text: &str) -> EndpointSlice {
        let mut words = text.split(' ');
        let (namespace, service) = words.next().unwrap().split_once('/').unwrap();
        let endpoint = |word: &str| {
            let (uid, is_ready) = (word.trim_start_matches('-'), !word.starts_with('-'));
            json!({"targetRef": {"uid": uid}, "conditions": {"ready": is_ready}})
        };
        let endpoints = Some(Vec::from_iter(words.map(endpoint))).filter(|all| !all.is_empty());
        let metadata = json!({"namespace": namespace, "resourceVersion": "8", "labels": {SERVICE: service}});
        serde_json::from_value(json!({"metadata": metadata, "endpoints": endpoints})).unwrap()
    }

    #[test]
    fn at_most_a_third_of_the_nodes_may_be_silent() {
        for (silent, nodes, few) in
            [(1, 2, false), (1, 3, true), (2, 3, false), (2, 5, false), (2, 6, true), (84, 250, false)]
        {
            assert_eq!(are_few(silent, nodes), few, "{silent} of {nodes}");
        }
    }

    #[test]
    fn a_pod_is_taken_out_only_if_another_can_take_its_requests() {
        let lost = [pod("a", "True", ""), pod("b", "True", ""), pod("c", "False", "")];
        let cases: [(&[&str], &str); 8] = [
            (&["n/web a b c x"], "a b"),
            (&["n/web a", "n/web x"], "a"),
            (&["n/web a b"], ""),
            (&["n/web a -x", "n/web"], ""),
            (&["n/web a", "m/web x", "n/db y"], ""),
            (&["n/web a x", "n/first a", "n/second b"], "a"),
            (&["n/web -a x"], ""),
            (&[], ""),
        ];
        for (slices, marked) in cases {
            let patches = pod_patches(&lost, &Vec::from_iter(slices.iter().copied().map(slice)), NOW);
            let names = Vec::from_iter(patches.iter().map(|(pod, _)| pod.name.as_str()));
            assert_eq!(names.join(" "), marked, "{slices:?}");
        }
    }

    #[test]
    fn a_patch_changes_one_condition_of_the_version_that_was_read() {
        let lost = [pod("a", "True", "")];
        let patch = pod_patches(&lost, &[slice("n/web a x")], NOW).remove(0).1;
        assert_eq!(patch["metadata"], json!({"resourceVersion": "7"}));
        assert_eq!(patch["status"]["conditions"][0], json!({"type": "Gate", "status": "True"}));
        let patched: Pod = serde_json::from_value(patch).unwrap();
        assert!(is_taken_out(&patched) && !patched.is_ready());
    }

    #[test]
    fn endpoints_follow_only_pods_that_were_taken_out() {
        let lost = [pod("a", "False", REASON), pod("b", "True", ""), pod("c", "False", "ContainersNotReady")];
        let slices = ["n/web a b c x", "n/done -a x", "n/other b c"].map(slice);
        let mut patches = slice_patches(&lost, &slices);
        assert_eq!(Vec::from_iter(patches.iter().map(|(slice, _)| service_of(slice))), [("n", "web")]);
        let patched: EndpointSlice = serde_json::from_value(patches.remove(0).1).unwrap();
        assert_eq!(Vec::from_iter(ready_pods(&patched)), ["b", "c", "x"]);
        assert_eq!((patched.endpoints.len(), patched.metadata.resource_version.as_str()), (4, "8"));
    }

    #[test]
    fn a_node_is_known_by_its_internal_address_and_can_opt_out() {
        let addresses = json!([
            {"type": "ExternalIP", "address": "192.0.2.1"},
            {"type": "InternalIP", "address": "fd00::1"},
            {"type": "InternalIP", "address": "10.0.0.1"},
        ]);
        for (value, opted_out) in [("off", true), ("on", false)] {
            let node = json!({"metadata": {"labels": {"qb.io/failover": value}}, "status": {"addresses": addresses}});
            let node: Node = serde_json::from_value(node).unwrap();
            assert_eq!((node.address(), has_opted_out(&node)), (Some(Ipv4Addr::new(10, 0, 0, 1)), opted_out));
        }
    }
}
