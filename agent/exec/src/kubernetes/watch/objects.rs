//! What is read of whole objects, since tables do not have it: conditions and resources of nodes, requests of pods,
//! leases, events. Pure.

use qb_model::board::{Capacity, Subject, Trouble};
use qb_model::ids::Millis;
use qb_model::inspection::Warning;
use qb_model::words::beginning;
use serde::Deserialize;

use super::table::Condition;
use crate::kubernetes::client::parts;

parts! {
    Meta { name: String, }
    Amounts { cpu: String, memory: String, pods: String, }
    NodeStatus { conditions: Vec<Condition>, allocatable: Amounts, }
    Container { resources: Resources, }
    Resources { requests: Amounts, }
    PodStatus { init_container_statuses: Vec<ContainerStatus>, container_statuses: Vec<ContainerStatus>, }
    ContainerStatus { name: String, ready: bool, }
}

impl Amounts {
    fn add_to(&self, sum: &mut Capacity) {
        for (sum, amount, unit) in [
            (&mut sum.cpu_milli, &self.cpu, 1e3),
            (&mut sum.memory_bytes, &self.memory, 1.0),
            (&mut sum.pods, &self.pods, 1.0),
        ] {
            *sum = sum.saturating_add((quantity(amount) * unit).round() as u64);
        }
    }
}

/// A quantity of Kubernetes, such as `250m`, `1.5Gi` or `1e3`; 0 if there is none.
pub(crate) fn quantity(text: &str) -> f64 {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let suffix = &text[number.len()..];
    let power = |names: &[&str]| names.iter().position(|name| *name == suffix).map(|at| at as i32);
    let binary = power(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]).map(|at| 1024_f64.powi(at + 1));
    let decimal = power(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]).map(|at| 1e3_f64.powi(at - 3));
    number.parse::<f64>().unwrap_or_default() * binary.or(decimal).unwrap_or_default()
}

#[derive(Deserialize)]
pub(super) struct Node {
    metadata: Meta,
    #[serde(default)]
    status: NodeStatus,
}

impl Node {
    /// Its name and the time at which it became ready; none if it is not.
    pub(super) fn ready_since(&self) -> Option<(String, Millis)> {
        let ready = self.status.conditions.iter().find(|c| c.kind == "Ready" && c.status == "True")?;
        let since: jiff::Timestamp = ready.since.as_ref()?.parse().ok()?;
        Some((self.metadata.name.clone(), Millis(since.as_millisecond().try_into().ok()?)))
    }

    /// Adds what it offers to pods, and returns the conditions under which it takes none or evicts them.
    pub(super) fn judge(&self, allocatable: &mut Capacity) -> Option<Trouble> {
        const BAD: [&str; 4] = ["MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"];
        self.status.allocatable.add_to(allocatable);
        let holding = self.status.conditions.iter().filter(|c| c.status == "True").map(|c| c.kind.as_str());
        let bad: Vec<&str> = holding.filter(|kind| BAD.contains(kind)).collect();
        (!bad.is_empty())
            .then(|| Trouble::of_core(Subject::Node(&self.metadata.name).to_string(), bad.join(", ")))
    }
}

#[derive(Deserialize)]
pub(super) struct Pod {
    spec: PodSpec,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Deserialize)]
struct PodSpec {
    containers: Vec<Container>,
}

impl Pod {
    /// Adds what its containers request, without those that only run at its start.
    pub(super) fn add_requests(&self, sum: &mut Capacity) {
        self.spec.containers.iter().for_each(|container| container.resources.requests.add_to(sum));
        sum.pods += 1;
    }

    /// The first container that is not ready.
    pub(super) fn failing_container(&self) -> Option<&str> {
        let mut all = self.status.init_container_statuses.iter().chain(&self.status.container_statuses);
        all.find(|container| !container.ready).map(|container| container.name.as_str())
    }
}

/// Whichever scheduler or controller manager is at work renews its lease every two seconds.
#[derive(Deserialize)]
pub(super) struct Lease {
    pub(super) metadata: Meta,
    #[serde(default)]
    pub(super) spec: LeaseSpec,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LeaseSpec {
    pub(super) renew_time: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Event {
    involved_object: Involved,
    reason: String,
    message: String,
    count: u32,
    last_timestamp: Option<String>,
    event_time: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Involved {
    kind: String,
    namespace: String,
    name: String,
}

impl From<Event> for Warning {
    fn from(event: Event) -> Self {
        let Involved { kind, namespace, name } = event.involved_object;
        let between = if namespace.is_empty() { "" } else { "/" };
        let cut = |text: &str| beginning(text, 400, "kubectl get events -A");
        Self {
            about: cut(&format!("{} {namespace}{between}{name}", kind.to_lowercase())),
            reason: cut(&event.reason),
            message: cut(&crate::host::redact::Redactor::new([]).clean(event.message.as_bytes())),
            count: event.count.max(1),
            last: event.last_timestamp.or(event.event_time).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn quantities_in_all_their_forms() {
        for (text, value) in [
            ("250m", 0.25),
            ("2", 2.0),
            ("1.5Gi", 1_610_612_736.0),
            ("129M", 129e6),
            ("1e3", 1e3),
            ("", 0.0),
            ("7x", 0.0),
        ] {
            assert_eq!(quantity(text), value, "{text}");
        }
    }

    #[test]
    fn a_node_that_evicts_pods_is_a_trouble_though_it_is_ready() {
        let node = r#"{"metadata":{"name":"h2"},"status":{"allocatable":{"cpu":"1900m","memory":"4Ki","pods":"110"},
            "conditions":[{"type":"DiskPressure","status":"True"},{"type":"PIDPressure","status":"False"},{"type":"Ready","status":"True"}]}}"#;
        let mut sum = Capacity::default();
        let trouble = serde_json::from_str::<Node>(node).unwrap().judge(&mut sum);
        assert_eq!(trouble.unwrap().to_string(), "node h2: DiskPressure");
        assert_eq!(sum, Capacity { cpu_milli: 1_900, memory_bytes: 4_096, pods: 110 });
    }
}
