//! Whether other nodes can take the pods of a drain, by the scheduler's hard rules. Pure.
//!
//! Each pod is put on the first node that fits, and uses up room there. The scheduler may pack them otherwise.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::kube::scheduling::{Amounts, amounts};
use qb_drivers::kube::{Node, NodeAffinity, Pod, Port};

use super::Cluster;

/// What decides where a pod runs, and is left out here.
pub(super) const NOT_CHECKED: &str = "pod affinity, topology spread, namespace selectors, preemption, quotas, \
                                      volume limits, device claims, a fixed nodeName, hostPath data";

/// Most reasons that are named for one pod. Each node may have a taint of its own.
const REASONS: usize = 4;

/// A node, with what its pods leave of it.
#[derive(Clone)]
struct Room<'a> {
    node: &'a Node,
    free: Amounts<'a>,
    ports: Vec<&'a Port>,
}

/// What one pod needs of a node, beyond what its spec says directly.
struct Needs<'a> {
    pod: &'a Pod,
    requests: Amounts<'a>,
    /// Its claims, with the nodes that reach their volumes.
    volumes: Vec<(&'a str, &'a NodeAffinity)>,
    /// Labels of nodes that anti-affinity rules out.
    avoided: BTreeSet<(&'a str, &'a str)>,
}

/// Pods with their nodes, by namespace. None stands for all namespaces.
type ByNamespace<'a> = BTreeMap<Option<&'a str>, Vec<(&'a Pod, &'a Node)>>;

/// Pods on nodes, arranged so that anti-affinity need not compare each pod with all others.
#[derive(Default)]
struct Neighbours<'a> {
    /// All pods, by their namespace and under none.
    pods: ByNamespace<'a>,
    /// The pods with anti-affinity, by the namespaces that it is about.
    avoiding: ByNamespace<'a>,
}

/// Where pods are, and what room is left.
pub(super) struct Placement<'a> {
    /// By name.
    rooms: BTreeMap<&'a str, Room<'a>>,
    neighbours: Neighbours<'a>,
    /// By namespace and name of the claim.
    volumes: BTreeMap<(&'a str, &'a str), &'a NodeAffinity>,
}

/// A placement without some nodes and their pods. It holds only what differs, since a rolling order has one for each node.
pub(super) struct Rest<'a> {
    before: &'a Placement<'a>,
    drained: BTreeSet<&'a str>,
    /// The nodes that have taken pods, by name.
    filled: BTreeMap<&'a str, Room<'a>>,
    /// Those pods.
    moved: Neighbours<'a>,
}

impl<'a> Neighbours<'a> {
    fn add(&mut self, pod: &'a Pod, node: &'a Node) {
        for namespace in [Some(pod.metadata.namespace.as_str()), None] {
            self.pods.entry(namespace).or_default().push((pod, node));
        }
        for namespace in pod.avoided_namespaces() {
            self.avoiding.entry(namespace).or_default().push((pod, node));
        }
    }

    /// The nodes of pods that this one avoids or is avoided by, each with the label in which its own node must differ.
    fn conflicts(&self, pod: &'a Pod) -> Vec<(&'a str, &'a Node)> {
        let mut all = Vec::new();
        for namespace in pod.avoided_namespaces() {
            for &(other, node) in self.pods.get(&namespace).into_iter().flatten() {
                #[cfg(test)]
                crate::comparisons::count();
                all.extend(pod.avoids(other).map(|key| (key, node)));
            }
        }
        for namespace in [Some(pod.metadata.namespace.as_str()), None] {
            for &(other, node) in self.avoiding.get(&namespace).into_iter().flatten() {
                #[cfg(test)]
                crate::comparisons::count();
                all.extend(other.avoids(pod).map(|key| (key, node)));
            }
        }
        all
    }
}

impl<'a> Room<'a> {
    fn take(&mut self, pod: &'a Pod) {
        for (name, amount) in pod.requests() {
            *self.free.entry(name).or_default() -= amount;
        }
        self.ports.extend(pod.host_ports());
    }

    /// The first reason for which the pod cannot run here. Those that never pass by themselves come first.
    fn refusal(&self, Needs { pod, requests, volumes, avoided }: &Needs<'_>) -> Option<String> {
        #[cfg(test)]
        crate::comparisons::count();
        let (node, labels) = (self.node, &self.node.metadata.labels);
        if let Some((claim, _)) = volumes.iter().find(|(_, affinity)| !affinity.allows(node)) {
            return Some(format!("no access to the volume of claim {claim}"));
        }
        if pod.spec.node_selector.iter().any(|(key, value)| labels.get(key) != Some(value)) {
            return Some("node selector".to_owned());
        }
        if !pod.spec.affinity.node_affinity.allows(node) {
            return Some("node affinity".to_owned());
        }
        if !node.is_ready() {
            return Some("not ready".to_owned());
        }
        if node.spec.unschedulable && !pod.tolerates(qb_drivers::kube::CORDON_TAINT, "", "NoSchedule") {
            return Some("cordoned".to_owned());
        }
        let mut taints = node.spec.taints.iter().filter(|taint| taint.effect != "PreferNoSchedule");
        if let Some(taint) = taints.find(|taint| !pod.tolerates(&taint.key, &taint.value, &taint.effect)) {
            return Some(format!("taint {}", taint.key));
        }
        if let Some(port) =
            pod.host_ports().find(|port| self.ports.iter().any(|used| used.conflicts_with(port)))
        {
            return Some(format!("host port {} in use", port.host_port));
        }
        if labels.iter().any(|(key, value)| avoided.contains(&(key.as_str(), value.as_str()))) {
            return Some("pod anti-affinity".to_owned());
        }
        let free = |name: &str| self.free.get(name).copied().unwrap_or_default().max(0);
        requests.iter().find(|(name, amount)| **amount > free(name)).map(|(name, _)| match *name {
            "pods" => "too many pods".to_owned(),
            name => format!("not enough {name}"),
        })
    }
}

impl<'a> Placement<'a> {
    pub(super) fn of(cluster: &'a Cluster) -> Self {
        let mut all =
            Self { rooms: BTreeMap::new(), neighbours: Neighbours::default(), volumes: BTreeMap::new() };
        for node in &cluster.nodes {
            let room = Room { node, free: amounts(&node.status.allocatable), ports: Vec::new() };
            all.rooms.insert(&node.metadata.name, room);
        }
        for pod in &cluster.pods {
            if let Some(room) = all.rooms.get_mut(pod.spec.node_name.as_str()) {
                room.take(pod);
                all.neighbours.add(pod, room.node);
            }
        }
        // A released volume still names its claim, and a new claim may have that name.
        for volume in cluster.volumes.iter().filter(|volume| volume.status.phase == "Bound") {
            let claim = &volume.spec.claim_ref;
            all.volumes.insert((&claim.namespace, &claim.name), &volume.spec.node_affinity);
        }
        all
    }

    /// The same without these nodes and their pods.
    pub(super) fn without(&'a self, nodes: &'a [String]) -> Rest<'a> {
        let drained = nodes.iter().map(String::as_str).collect();
        Rest { before: self, drained, filled: BTreeMap::new(), moved: Neighbours::default() }
    }
}

impl<'a> Rest<'a> {
    /// The nodes that are left, in the order of their names.
    fn rooms(&self) -> impl Iterator<Item = (&'a str, &Room<'a>)> {
        let left = self.before.rooms.iter().filter(|(name, _)| !self.drained.contains(**name));
        left.map(|(name, room)| (*name, self.filled.get(*name).unwrap_or(room)))
    }

    fn needs(&self, pod: &'a Pod) -> Needs<'a> {
        let claims = pod.spec.volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref());
        let volumes = claims.filter_map(|claim| {
            let name = claim.claim_name.as_str();
            Some((name, *self.before.volumes.get(&(pod.metadata.namespace.as_str(), name))?))
        });
        let mut avoided = BTreeSet::new();
        for (key, node) in self.before.neighbours.conflicts(pod).into_iter().chain(self.moved.conflicts(pod))
        {
            if !self.drained.contains(node.metadata.name.as_str()) {
                avoided.extend(node.metadata.labels.get(key).map(|value| (key, value.as_str())));
            }
        }
        Needs { pod, requests: pod.requests(), volumes: volumes.collect(), avoided }
    }

    /// How many nodes could take a pod now, counted up to `most`.
    pub(super) fn choices(&self, pod: &'a Pod, most: usize) -> usize {
        let needs = self.needs(pod);
        self.rooms().filter(|(_, room)| room.refusal(&needs).is_none()).take(most).count()
    }

    /// Puts a pod on a node.
    ///
    /// # Errors
    /// Why no node takes it.
    pub(super) fn place(&mut self, pod: &'a Pod) -> Result<(), String> {
        let needs = self.needs(pod);
        let (mut refusals, mut found) = (BTreeMap::<String, Vec<&str>>::new(), None);
        for (name, room) in self.rooms() {
            let Some(why) = room.refusal(&needs) else {
                found = Some((name, room.clone()));
                break;
            };
            refusals.entry(why).or_default().push(name);
        }
        if let Some((name, mut room)) = found {
            room.take(pod);
            self.moved.add(pod, room.node);
            self.filled.insert(name, room);
            return Ok(());
        }
        let reasons = refusals.iter().take(REASONS).map(|(why, nodes)| match nodes.as_slice() {
            [one] => format!("{why} ({one})"),
            several => format!("{why} ({} nodes)", several.len()),
        });
        let reasons = Vec::from_iter(reasons).join(", ");
        Err(match refusals.len() {
            0 => "no other node is left".to_owned(),
            1..=REASONS => reasons,
            _ => format!("{reasons}, and other reasons"),
        })
    }
}
