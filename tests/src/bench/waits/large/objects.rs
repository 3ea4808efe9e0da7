//! The objects of a played cluster, as requests to the API. Pure.
//!
//! It grows in blocks of 25 nodes with 500 pods in five namespaces. A namespace has five applications and six policies.

use std::net::Ipv4Addr;

use hyper::Method;
use serde_json::{Value, json};

/// Marks all that is made here. It is also the key of the taint that keeps other pods off played nodes.
const LABEL: &str = "qb-played";
pub(super) const PODS_OF_NODE: usize = 20;
pub(super) const PODS_OF_NAMESPACE: usize = 100;
/// Applications of a namespace. The pods of the first one, in all namespaces, may connect to the real pods.
pub(super) const APPS: usize = 5;
const NODES_OF_BLOCK: usize = 25;
const PODS_OF_BLOCK: usize = NODES_OF_BLOCK * PODS_OF_NODE;
/// The first /24 of the pod network that no host of the site can have.
const FIRST_SLOT: usize = 5;
const NODES: &str = "/api/v1/nodes";
const NAMESPACES: &str = "/api/v1/namespaces";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

/// Method, path and body; null for no body.
pub(super) type Request = (Method, String, Value);

fn node_name(number: usize) -> String {
    format!("played-{number:03}")
}

fn namespace_name(number: usize) -> String {
    format!("played-{number:02}")
}

fn pods(namespace: usize) -> String {
    format!("{NAMESPACES}/{}/pods", namespace_name(namespace))
}

fn policies(namespace: usize) -> String {
    format!("/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies", namespace_name(namespace))
}

/// Registers a node with its lease. It lacks the label `kubernetes.io/os`, so kube-proxy's DaemonSet passes it over.
pub(super) fn register(number: usize) -> Vec<Request> {
    let name = node_name(number);
    let metadata = json!({"name": name, "labels": {LABEL: "yes", "kubernetes.io/hostname": name}});
    let room = json!({"cpu": "8", "memory": "32Gi", "pods": "110"});
    // A real Node is mostly its list of images.
    let image = |n: u32| json!({"names": [format!("qb.test/app-{n}@sha256:{n:064}")], "sizeBytes": 1 << 26});
    let images: Value = (0..30).map(image).collect();
    let conditions = json!([{"type": "Ready", "status": "True", "reason": "KubeletReady"}]);
    let node = json!({
        "metadata": metadata, "spec": {"taints": [{"key": LABEL, "effect": "NoSchedule"}]},
        "status": {"capacity": room, "allocatable": room, "images": images, "conditions": conditions},
    });
    // A controller that has once seen a lease without a time never takes a later one for a renewal.
    let spec = json!({"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": lease_time(0)});
    let lease = json!({"metadata": metadata, "spec": spec});
    vec![(Method::POST, NODES.to_owned(), node), (Method::POST, LEASES.to_owned(), lease)]
}

fn lease_time(seconds: u64) -> String {
    format!("2025-01-01T{:02}:{:02}:{:02}.000000Z", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// Renews a node's lease, so many seconds after the first time. Kubernetes only checks that the time has advanced.
pub(super) fn renew(number: usize, seconds: u64) -> Request {
    let time = lease_time(seconds);
    (Method::PATCH, format!("{LEASES}/{}", node_name(number)), json!({"spec": {"renewTime": time}}))
}

pub(super) fn namespace(number: usize) -> Request {
    let labels = json!({LABEL: "yes", "pod-security.kubernetes.io/enforce": "privileged"});
    let object = json!({"metadata": {"name": namespace_name(number), "labels": labels}});
    (Method::POST, NAMESPACES.to_owned(), object)
}

/// The account that pods need, and the policies: deny all, each application from the next, and the real pods from the
/// first application of every namespace.
pub(super) fn furnish(namespace: usize) -> Vec<Request> {
    let app = |number: usize| json!({"matchLabels": {"app": format!("a{number}")}});
    let policy = |name: &str, pods: Value, ingress: Value| {
        let spec = json!({"podSelector": pods, "policyTypes": ["Ingress"], "ingress": ingress});
        (Method::POST, policies(namespace), json!({"metadata": {"name": name}, "spec": spec}))
    };
    let from = |peer: Value| json!([{"from": [peer], "ports": [{"port": "http"}]}]);
    let accounts = format!("{NAMESPACES}/{}/serviceaccounts", namespace_name(namespace));
    let everywhere = json!({"namespaceSelector": {"matchLabels": {LABEL: "yes"}}, "podSelector": app(0)});
    let mut all = vec![
        (Method::POST, accounts, json!({"metadata": {"name": "played"}})),
        policy("deny", json!({}), json!([])),
        policy("real", json!({"matchLabels": {"real": "yes"}}), from(everywhere)),
    ];
    all.extend((1..APPS).map(|n| policy(&format!("a{n}"), app(n), from(json!({"podSelector": app(n - 1)})))));
    all
}

/// A pod that is bound to its node from the start.
pub(super) struct Pod {
    name: String,
    pub(super) namespace: usize,
    app: usize,
    node: String,
    /// Unspecified for a real pod.
    pub(super) address: Ipv4Addr,
}

impl Pod {
    /// The played pod of this number, or the one that replaces it. No two of one application have adjacent addresses,
    /// so each takes a rule of its own.
    pub(super) fn played(number: usize, is_replacement: bool) -> Self {
        let place = number % PODS_OF_BLOCK / NODES_OF_BLOCK;
        let node = number / PODS_OF_BLOCK * NODES_OF_BLOCK + number % NODES_OF_BLOCK;
        let host = if is_replacement { 102 + place } else { 2 + place };
        Self::at(node, host, number / PODS_OF_NAMESPACE, (node + place) % APPS)
    }

    /// One more pod that may connect to the real ones.
    pub(super) fn peer(number: usize) -> Self {
        Self::at(number % NODES_OF_BLOCK, 130 + number / NODES_OF_BLOCK * 2, 0, 0)
    }

    fn at(node: usize, host: usize, namespace: usize, app: usize) -> Self {
        let address = Ipv4Addr::new(10, 244, (FIRST_SLOT + node) as u8, host as u8);
        Self { name: format!("a{app}-{node}-{host}"), namespace, app, node: node_name(node), address }
    }

    /// A pod for a real node.
    pub(super) fn real(namespace: usize, node: &str) -> Self {
        Self {
            name: "real".to_owned(),
            namespace,
            app: 1,
            node: node.to_owned(),
            address: Ipv4Addr::UNSPECIFIED,
        }
    }

    fn path(&self) -> String {
        format!("{}/{}", pods(self.namespace), self.name)
    }

    /// Its namespace, whose UID is `owner`, stands in for a controller: a drain evicts no pod without one.
    pub(super) fn create(&self, owner: &str, image: &str) -> Request {
        let mut labels = json!({"app": format!("a{}", self.app), "team": "shop", "version": "1"});
        if self.address.is_unspecified() {
            labels["real"] = "yes".into();
        }
        let name = namespace_name(self.namespace);
        let owner =
            json!({"apiVersion": "v1", "kind": "Namespace", "name": name, "uid": owner, "controller": true});
        let container = json!({
            "name": "main", "image": image, "imagePullPolicy": "Never",
            "ports": [{"name": "http", "containerPort": 8080}], "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
        });
        // A busy controller may take a played node for lost. Its pods then stay all the same.
        let spec = json!({
            "nodeName": self.node, "serviceAccountName": "played", "containers": [container],
            "tolerations": [{"operator": "Exists"}],
        });
        let metadata = json!({"name": self.name, "labels": labels, "ownerReferences": [owner]});
        (Method::POST, pods(self.namespace), json!({"metadata": metadata, "spec": spec}))
    }

    /// What its kubelet reports when it runs.
    pub(super) fn start(&self) -> Request {
        let kinds = ["Initialized", "Ready", "ContainersReady", "PodScheduled"];
        let conditions = kinds.map(|kind| json!({"type": kind, "status": "True"}));
        let container = json!({
            "name": "main", "image": "played", "imageID": "played", "ready": true, "started": true, "restartCount": 0,
            "state": {"running": {}},
        });
        let status = json!({
            "phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": conditions, "containerStatuses": [container],
        });
        (Method::PATCH, format!("{}/status", self.path()), json!({"status": status}))
    }

    /// Its eviction, and how its kubelet ends it.
    pub(super) fn evict(&self) -> [Request; 3] {
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": self.name}});
        [
            (Method::POST, format!("{}/eviction", self.path()), eviction),
            (Method::PATCH, format!("{}/status", self.path()), json!({"status": {"phase": "Succeeded"}})),
            (Method::DELETE, format!("{}?gracePeriodSeconds=0", self.path()), Value::Null),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_pod_has_its_own_address_and_each_peer_its_own_rule() {
        let played = (0..5_000).flat_map(|n| [Pod::played(n, false), Pod::played(n, true)]);
        let all = Vec::from_iter(played.chain((0..100).map(Pod::peer)));
        assert_eq!(BTreeSet::from_iter(all.iter().map(|pod| pod.address)).len(), 10_100);
        let peers =
            BTreeSet::from_iter(all.iter().filter(|pod| pod.app == 0).map(|pod| pod.address.to_bits()));
        assert_eq!(peers.len(), 2_100);
        assert!(peers.iter().all(|address| !peers.contains(&(address + 1))));
    }
}
