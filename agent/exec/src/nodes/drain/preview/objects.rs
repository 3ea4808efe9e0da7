//! What the scheduler reads of nodes, pods and volumes, in the names of the API. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::kubernetes::client::parts;
use crate::kubernetes::watch::objects::quantity;
use crate::network::policies::objects::Selector;

type Texts = BTreeMap<String, String>;
/// Thousandths of each resource, by its name.
pub(super) type Amounts<'a> = BTreeMap<&'a str, i128>;

parts! {
    Metadata { name: String, namespace: String, labels: Texts, }

    Node { metadata: Metadata, spec: NodeSpec, status: NodeStatus, }
    NodeSpec { unschedulable: bool, taints: Vec<Taint>, }
    Taint { key: String, value: String, effect: String, }
    NodeStatus { allocatable: Texts, conditions: Vec<Condition>, }
    Condition { #[serde(rename = "type")] kind: String, status: String, }

    Pod { metadata: Metadata, spec: PodSpec, }
    PodSpec {
        node_name: String, node_selector: Texts, affinity: Affinity, tolerations: Vec<Toleration>, volumes: Vec<Volume>,
        containers: Vec<Container>, init_containers: Vec<Container>, resources: Resources, overhead: Texts,
    }
    Toleration { key: String, operator: String, value: String, effect: String, }
    Container { resources: Resources, ports: Vec<Port>, restart_policy: String, }
    Resources { requests: Texts, }
    Port { host_port: u16, protocol: String, #[serde(rename = "hostIP")] address: String, }
    Volume { persistent_volume_claim: Option<Claim>, }
    Claim { claim_name: String, }

    Affinity { node_affinity: NodeAffinity, pod_anti_affinity: AntiAffinity, }
    NodeAffinity { #[serde(alias = "requiredDuringSchedulingIgnoredDuringExecution")] required: Option<NodeSelector>, }
    NodeSelector { node_selector_terms: Vec<NodeTerm>, }
    NodeTerm { match_expressions: Vec<Requirement>, match_fields: Vec<Requirement>, }
    Requirement { key: String, operator: String, values: Vec<String>, }
    AntiAffinity { #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")] required: Vec<PodTerm>, }
    PodTerm {
        label_selector: Option<Selector>, topology_key: String,
        namespaces: Vec<String>, namespace_selector: Option<Selector>,
    }

    PersistentVolume { spec: VolumeSpec, status: VolumeStatus, }
    VolumeSpec { claim_ref: Metadata, node_affinity: NodeAffinity, }
    VolumeStatus { phase: String, }
}

pub(super) fn amounts(texts: &Texts) -> Amounts<'_> {
    // Limited to 64 bits, so that no sum overflows.
    let thousandths = |text: &str| i128::from((quantity(text) * 1e3).round() as i64);
    texts.iter().map(|(name, text)| (name.as_str(), thousandths(text))).collect()
}

fn add<'a>(sum: &mut Amounts<'a>, texts: &'a Texts) {
    for (name, amount) in amounts(texts) {
        *sum.entry(name).or_default() += amount;
    }
}

impl Node {
    pub(super) fn is_ready(&self) -> bool {
        self.status.conditions.iter().any(|condition| condition.kind == "Ready" && condition.status == "True")
    }
}

impl Container {
    /// Of an init container: whether it runs as long as the pod.
    fn is_sidecar(&self) -> bool {
        self.restart_policy == "Always"
    }
}

impl Pod {
    /// The most that it requests at any time, with its own place among a node's `pods`.
    pub(super) fn requests(&self) -> Amounts<'_> {
        let (mut running, mut peaks) = (Amounts::from([("pods", 1_000)]), Vec::new());
        for container in &self.spec.init_containers {
            let mut with_it = running.clone();
            add(&mut with_it, &container.resources.requests);
            if container.is_sidecar() {
                running = with_it;
            } else {
                peaks.extend(with_it);
            }
        }
        for container in &self.spec.containers {
            add(&mut running, &container.resources.requests);
        }
        for (name, peak) in peaks {
            let most = running.entry(name).or_default();
            *most = peak.max(*most);
        }
        // Requests of the whole pod replace those of its containers.
        running.extend(amounts(&self.spec.resources.requests));
        add(&mut running, &self.spec.overhead);
        running
    }

    pub(super) fn host_ports(&self) -> impl Iterator<Item = &Port> {
        let sidecars = self.spec.init_containers.iter().filter(|container| container.is_sidecar());
        sidecars
            .chain(&self.spec.containers)
            .flat_map(|container| &container.ports)
            .filter(|port| port.host_port > 0)
    }

    pub(super) fn tolerates(&self, key: &str, value: &str, effect: &str) -> bool {
        self.spec.tolerations.iter().any(|own| {
            ["", key].contains(&own.key.as_str())
                && ["", effect].contains(&own.effect.as_str())
                && (own.operator == "Exists" || own.value == value)
        })
    }

    /// The namespaces in which it may avoid pods. None stands for all.
    pub(super) fn avoided_namespaces(&self) -> BTreeSet<Option<&str>> {
        let mut all = BTreeSet::new();
        for term in &self.spec.affinity.pod_anti_affinity.required {
            all.extend(term.namespaces.iter().map(|name| Some(name.as_str())));
            all.insert(term.namespace_selector.is_none().then_some(self.metadata.namespace.as_str()));
        }
        all
    }

    /// The labels of nodes in which its node must differ from that of the other pod.
    pub(super) fn avoids<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        #[cfg(test)]
        crate::comparisons::count();
        let Metadata { namespace, labels, .. } = &other.metadata;
        let terms = self.spec.affinity.pod_anti_affinity.required.iter().filter(move |term| {
            // Labels of namespaces are not read, so only the selector of all namespaces counts.
            let is_implied = match &term.namespace_selector {
                Some(selector) => *selector == Selector::default(),
                None => term.namespaces.is_empty() && *namespace == self.metadata.namespace,
            };
            (is_implied || term.namespaces.contains(namespace))
                && term.label_selector.as_ref().is_some_and(|selector| selector.matches(labels))
        });
        terms.map(|term| term.topology_key.as_str())
    }
}

impl Port {
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let is_any = |port: &Self| ["", "0.0.0.0"].contains(&port.address.as_str());
        (self.host_port, &self.protocol) == (other.host_port, &other.protocol)
            && (is_any(self) || is_any(other) || self.address == other.address)
    }
}

impl Requirement {
    fn holds(&self, value: Option<&String>) -> bool {
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        let number = |text: Option<&String>| text?.parse::<i64>().ok();
        let numbers = number(value).zip(number(self.values.first()));
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            "Gt" => numbers.is_some_and(|(own, bound)| own > bound),
            "Lt" => numbers.is_some_and(|(own, bound)| own < bound),
            _ => false,
        }
    }
}

impl NodeAffinity {
    /// One term must hold. An empty term never does, and the only field that can be matched is the node's name.
    pub(super) fn allows(&self, node: &Node) -> bool {
        let holds = |NodeTerm { match_expressions: labels, match_fields: fields }: &NodeTerm| {
            labels.len() + fields.len() > 0
                && labels.iter().all(|one| one.holds(node.metadata.labels.get(&one.key)))
                && fields.iter().all(|one| one.holds(Some(&node.metadata.name)))
        };
        self.required.as_ref().is_none_or(|selector| selector.node_selector_terms.iter().any(holds))
    }
}
