//! What the sudden loss of each node would take down. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use qb_drivers::kube::{HostPath, MIRROR, Node, PersistentVolume, Pod};
use qb_model::board::{LossEffect, Losses, NodeLoss};

use super::Cluster;
use super::lines::find_stranded;
use super::placement::Placement;

const CONTROL_PLANE: &str = "control-plane";
/// Folders that pods mount to reach the node's system, not to keep data. Longhorn has copies of its own on other nodes.
const SYSTEM: [&str; 17] = [
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/share",
    "/var/lib/containerd",
    "/var/lib/kubelet",
    "/var/lib/longhorn",
    "/var/lib/qb",
    "/var/log",
    "/var/run",
];

/// By full name of the claim, the only node that reaches its volume.
pub(crate) type LocalClaims = BTreeMap<String, String>;

/// Kind and full name of what a pod is a replica of. During a rollout, a Deployment has several ReplicaSets.
fn workload(pod: &Pod) -> String {
    let Some(owner) = pod.controller() else { return format!("pod {}", pod.full_name()) };
    let hash = pod.metadata.labels.get("pod-template-hash");
    let deployment = hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-'));
    let (kind, name) = deployment.map_or((&*owner.kind, &*owner.name), |name| ("Deployment", name));
    format!("{} {}/{name}", kind.to_lowercase(), pod.metadata.namespace)
}

/// Whether a pod is meant to keep running, on whichever node.
fn is_lasting(pod: &Pod) -> bool {
    !pod.belongs_to_node()
        && !pod.is_terminating()
        && pod.controller().is_none_or(|owner| owner.kind != "Job")
}

/// Whether a `hostPath` may hold a workload's data.
fn may_hold_data(volume: &HostPath) -> bool {
    let path = Path::new(&volume.path);
    !["Socket", "CharDevice"].contains(&volume.kind.as_str())
        && path.parent().is_some()
        && !SYSTEM.iter().any(|folder| path.starts_with(folder))
}

/// Whether a container of a pod can write to the volume with this name.
fn writes_to(pod: &Pod, volume: &str) -> bool {
    let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
    containers.flat_map(|one| &one.volume_mounts).any(|mount| mount.name == volume && !mount.read_only)
}

impl Cluster {
    /// The control plane nodes without which no majority would have a ready etcd and API server.
    fn needed_for_majority(&self) -> Vec<&str> {
        let is_needed = |pod: &&Pod| {
            let component = pod.metadata.labels.get("component").map(String::as_str);
            pod.metadata.annotations.contains_key(MIRROR)
                && matches!(component, Some("etcd" | "kube-apiserver"))
        };
        let failing = self.pods.iter().filter(is_needed).filter(|pod| !pod.is_ready());
        let failing = BTreeSet::from_iter(failing.map(|pod| &pod.spec.node_name));
        let all = || self.nodes.iter().filter(|node| node.is_control_plane());
        let healthy = all().filter(|node| node.is_ready() && !failing.contains(&node.metadata.name));
        let healthy = Vec::from_iter(healthy.map(|node| node.metadata.name.as_str()));
        if healthy.len() > all().count() / 2 + 1 { Vec::new() } else { healthy }
    }

    /// The full name of a volume's claim and the only node that reaches it. None if it is not bound, or several do.
    pub(crate) fn local_claim(&self, volume: &PersistentVolume) -> Option<(String, String)> {
        let mut nodes = self.nodes.iter().filter(|node| volume.spec.node_affinity.allows(node));
        let (only, claim) = (nodes.next()?, &volume.spec.claim_ref);
        // A cluster's only node is also the only one that reaches a network share.
        let is_share = self.nodes.len() == 1
            && volume.spec.host_path.is_none()
            && volume.spec.node_affinity.allows(&Node::default());
        (volume.status.phase == "Bound" && nodes.next().is_none() && !is_share)
            .then(|| (format!("{}/{}", claim.namespace, claim.name), only.metadata.name.clone()))
    }

    /// Node, workload and path of each `hostPath` in which a pod can keep data. It may also be behind a claim that is not
    /// among the `local` ones: without a node affinity, the data is wherever the pod runs.
    fn host_paths(&self, local: &LocalClaims) -> BTreeSet<(&str, String, &str)> {
        let mut claimed = BTreeMap::new();
        for volume in self.volumes.iter().filter(|volume| volume.status.phase == "Bound") {
            let claim = format!("{}/{}", volume.spec.claim_ref.namespace, volume.spec.claim_ref.name);
            if let Some(path) = volume.spec.host_path.as_ref().filter(|_| !local.contains_key(&claim)) {
                claimed.insert(claim, path);
            }
        }
        let mut all = BTreeSet::new();
        for pod in self.pods.iter().filter(|pod| is_lasting(pod)) {
            for volume in pod.spec.volumes.iter().filter(|volume| writes_to(pod, &volume.name)) {
                let found = match &volume.persistent_volume_claim {
                    Some(claim) => {
                        claimed.get(&format!("{}/{}", pod.metadata.namespace, claim.claim_name)).copied()
                    }
                    None => volume.host_path.as_ref().filter(|path| may_hold_data(path)),
                };
                all.extend(found.map(|it| (pod.spec.node_name.as_str(), workload(pod), it.path.as_str())));
            }
        }
        all
    }

    /// Judges the loss of each node on its own, with the [`local`](Self::local_claim) claims. The work grows with nodes
    /// times pods, and the result fits a report.
    pub(crate) fn losses(&self, local: &LocalClaims) -> Losses {
        let mut effects = BTreeMap::<String, Vec<LossEffect>>::new();
        self.find_effects(local, |node, kind, about, text| {
            let effect = LossEffect { kind: kind.to_owned(), about: about.to_owned(), text: text.to_owned() };
            effects.entry(node.to_owned()).or_default().push(effect);
        });
        let nodes = effects.into_iter().map(|(node, effects)| NodeLoss { node, effects, more: 0 });
        let mut losses = Losses { nodes: nodes.collect(), ..Losses::default() };
        losses.nodes.sort_by_key(|NodeLoss { effects, .. }| {
            Reverse((effects.first().is_some_and(|first| first.kind == CONTROL_PLANE), effects.len()))
        });
        losses.bound();
        if losses.more_have_claims {
            losses.without_claims = self.unavailable_without_claims(local);
            losses.bound();
        }
        losses
    }

    /// The nodes without a local claim that are not ready, and then those that are only cordoned.
    fn unavailable_without_claims(&self, local: &LocalClaims) -> Vec<String> {
        let holders = BTreeSet::from_iter(local.values().map(String::as_str));
        let unavailable = self.nodes.iter().filter(|node| !node.is_ready() || node.is_cordoned());
        let mut nodes =
            Vec::from_iter(unavailable.filter(|node| !holders.contains(node.metadata.name.as_str())));
        nodes.sort_by_key(|node| node.is_ready());
        nodes.into_iter().map(|node| node.metadata.name.clone()).collect()
    }

    /// Calls `add` with a node and the fields of a [`LossEffect`], for the most harmful kinds first.
    fn find_effects(&self, local: &LocalClaims, mut add: impl FnMut(&str, &str, &str, &str)) {
        if let [only] = self.nodes.as_slice() {
            add(&only.metadata.name, CONTROL_PLANE, "the cluster", "has no other node");
        } else {
            for node in self.needed_for_majority() {
                add(node, CONTROL_PLANE, "the control plane", "has no majority");
            }
        }
        for (claim, node) in local {
            add(node, "local-volume", &format!("pvc {claim}"), "has its volume on no other node");
        }
        // Of a single node only the claims are named, from which health and plans tell what has no backup.
        if self.nodes.len() == 1 {
            return;
        }
        for (node, workload, path) in self.host_paths(local) {
            add(node, "local-volume", &workload, &format!("loses its data in the hostPath {path}"));
        }
        let mut serving = BTreeMap::<String, BTreeSet<&str>>::new();
        let mut movable = BTreeMap::<&String, Vec<(usize, &Pod)>>::new();
        for (at, pod) in self.pods.iter().enumerate().filter(|(_, pod)| is_lasting(pod)) {
            if pod.is_ready() {
                serving.entry(workload(pod)).or_default().insert(&pod.spec.node_name);
            }
            let mut claims = pod.spec.volumes.iter().filter_map(|one| one.persistent_volume_claim.as_ref());
            if !claims
                .any(|claim| local.contains_key(&format!("{}/{}", pod.metadata.namespace, claim.claim_name)))
            {
                movable.entry(&pod.spec.node_name).or_default().push((at, pod));
            }
        }
        for (workload, nodes) in &serving {
            if let (Some(node), 1) = (nodes.first(), nodes.len()) {
                add(node, "sole-replica", workload, "has no ready pod on another node");
            }
        }
        let placement = Placement::of(self);
        for (node, pods) in movable {
            for (pod, why) in find_stranded(self, placement.without(std::slice::from_ref(node)), &pods) {
                add(node, "no-room", &format!("pod {pod}"), &format!("fits on no other node: {why}"));
            }
        }
    }
}
