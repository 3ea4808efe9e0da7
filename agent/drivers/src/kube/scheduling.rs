//! Quantities, selectors, and the scheduler's hard rules.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Container, Node, NodeAffinity, NodeTerm, ObjectMeta, Pod, Port, Requirement, Selector, Taint, Texts,
};

/// Thousandths of each resource, by its name.
pub type Amounts<'a> = BTreeMap<&'a str, i128>;

/// A quantity of Kubernetes, such as `250m`, `1.5Gi` or `1e3`; 0 if there is none.
pub fn quantity(text: &str) -> f64 {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let suffix = &text[number.len()..];
    let power = |names: &[&str]| names.iter().position(|name| *name == suffix).map(|at| at as i32);
    let binary = power(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]).map(|at| 1024_f64.powi(at + 1));
    let decimal = power(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]).map(|at| 1e3_f64.powi(at - 3));
    number.parse::<f64>().unwrap_or_default() * binary.or(decimal).unwrap_or_default()
}

/// Parses quantities.
pub fn amounts(texts: &Texts) -> Amounts<'_> {
    // Limited to 64 bits, so that no sum overflows.
    let thousandths = |text: &str| i128::from((quantity(text) * 1e3).round() as i64);
    texts.iter().map(|(name, text)| (name.as_str(), thousandths(text))).collect()
}

fn add<'a>(sum: &mut Amounts<'a>, texts: &'a Texts) {
    for (name, amount) in amounts(texts) {
        *sum.entry(name).or_default() += amount;
    }
}

impl Taint {
    /// A taint without other fields. The value may be empty.
    pub fn new(key: &str, value: &str, effect: &str) -> Self {
        Self { key: key.to_owned(), value: value.to_owned(), effect: effect.to_owned(), ..Self::default() }
    }
}

impl Selector {
    /// Whether it selects an object with these labels. Only selectors of nodes can compare numbers.
    pub fn matches(&self, labels: &Texts) -> bool {
        let holds = |one: &Requirement| {
            !["Gt", "Lt"].contains(&one.operator.as_str()) && one.holds(labels.get(&one.key))
        };
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.match_expressions.iter().all(holds)
    }
}

impl Container {
    /// Of an init container: whether it runs as long as the pod.
    pub fn is_sidecar(&self) -> bool {
        self.restart_policy == "Always"
    }
}

impl Pod {
    /// The most that it requests at any time, with its own place among a node's `pods`.
    pub fn requests(&self) -> Amounts<'_> {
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

    /// The ports that it takes on its node.
    pub fn host_ports(&self) -> impl Iterator<Item = &Port> {
        let sidecars = self.spec.init_containers.iter().filter(|container| container.is_sidecar());
        sidecars
            .chain(&self.spec.containers)
            .flat_map(|container| &container.ports)
            .filter(|port| port.host_port > 0)
    }

    /// Whether it tolerates this taint.
    pub fn tolerates(&self, key: &str, value: &str, effect: &str) -> bool {
        self.spec.tolerations.iter().any(|own| {
            ["", key].contains(&own.key.as_str())
                && ["", effect].contains(&own.effect.as_str())
                && (own.operator == "Exists" || own.value == value)
        })
    }

    /// The namespaces in which it may avoid pods. None stands for all.
    pub fn avoided_namespaces(&self) -> BTreeSet<Option<&str>> {
        let mut all = BTreeSet::new();
        for term in &self.spec.affinity.pod_anti_affinity.required {
            all.extend(term.namespaces.iter().map(|name| Some(name.as_str())));
            all.insert(term.namespace_selector.is_none().then_some(self.metadata.namespace.as_str()));
        }
        all
    }

    /// The labels of nodes in which its node must differ from that of the other pod.
    pub fn avoids<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let ObjectMeta { namespace, labels, .. } = &other.metadata;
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
    /// Whether the two cannot be on one node.
    pub fn conflicts_with(&self, other: &Self) -> bool {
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
    pub fn allows(&self, node: &Node) -> bool {
        let holds = |NodeTerm { match_expressions: labels, match_fields: fields }: &NodeTerm| {
            labels.len() + fields.len() > 0
                && labels.iter().all(|one| one.holds(node.metadata.labels.get(&one.key)))
                && fields.iter().all(|one| one.holds(Some(&node.metadata.name)))
        };
        self.required.as_ref().is_none_or(|selector| selector.node_selector_terms.iter().any(holds))
    }
}
