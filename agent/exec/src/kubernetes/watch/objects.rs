//! What is read of whole objects, since tables do not have it: conditions and resources of nodes, requests of pods,
//! events. Pure.

use qb_drivers::kube::scheduling::quantity;
use qb_drivers::kube::{Node, Pod, Texts};
use qb_model::board::{Capacity, Subject, Trouble};
use qb_model::ids::Millis;
use qb_model::inspection::Warning;
use qb_model::words::beginning;
use serde::Deserialize;

fn add(amounts: &Texts, sum: &mut Capacity) {
    for (sum, name, unit) in [
        (&mut sum.cpu_milli, "cpu", 1e3),
        (&mut sum.memory_bytes, "memory", 1.0),
        (&mut sum.pods, "pods", 1.0),
    ] {
        let amount = quantity(amounts.get(name).map_or("", String::as_str));
        *sum = sum.saturating_add((amount * unit).round() as u64);
    }
}

/// A node's name and the time at which it became ready; none if it is not.
pub(super) fn ready_since(node: &Node) -> Option<(String, Millis)> {
    let ready = node.ready_condition().filter(|_| node.is_ready())?;
    Some((node.metadata.name.clone(), parse_time(&ready.last_transition_time)?))
}

/// A node's name and the time at which it was cordoned; none if it is not. That is `now` until it has its taint.
pub(super) fn cordoned_since(node: &Node, now: Millis) -> Option<(String, Millis)> {
    let taint = node.spec.taints.iter().find(|taint| taint.key == qb_drivers::kube::CORDON_TAINT);
    let since = taint.and_then(|taint| parse_time(taint.rest.get("timeAdded")?.as_str()?));
    node.is_cordoned().then(|| (node.metadata.name.clone(), since.unwrap_or(now)))
}

fn parse_time(text: &str) -> Option<Millis> {
    Some(Millis(text.parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok()?))
}

/// Adds what a node offers to pods, and returns the conditions under which it takes none or evicts them.
pub(super) fn judge_node(node: &Node, allocatable: &mut Capacity) -> Option<Trouble> {
    const BAD: [&str; 4] = ["MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"];
    add(&node.status.allocatable, allocatable);
    let holding = node.status.conditions.iter().filter(|c| c.status == "True").map(|c| c.kind.as_str());
    let bad: Vec<&str> = holding.filter(|kind| BAD.contains(kind)).collect();
    (!bad.is_empty())
        .then(|| Trouble::of_core(Subject::Node(&node.metadata.name).to_string(), bad.join(", ")))
}

/// Adds what a pod's containers request, without those that only run at its start.
pub(super) fn add_requests(pod: &Pod, sum: &mut Capacity) {
    pod.spec.containers.iter().for_each(|container| add(&container.resources.requests, sum));
    sum.pods += 1;
}

/// The first container that is not ready.
pub(super) fn failing_container(pod: &Pod) -> Option<&str> {
    let mut all = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    all.find(|container| !container.ready).map(|container| container.name.as_str())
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
    fn a_node_that_evicts_pods_is_a_trouble_though_it_is_ready() {
        let node = r#"{"metadata":{"name":"h2"},"status":{"allocatable":{"cpu":"1900m","memory":"4Ki","pods":"110"},
            "conditions":[{"type":"DiskPressure","status":"True"},{"type":"PIDPressure","status":"False"},{"type":"Ready","status":"True"}]}}"#;
        let mut sum = Capacity::default();
        let trouble = judge_node(&serde_json::from_str::<Node>(node).unwrap(), &mut sum);
        assert_eq!(trouble.unwrap().to_string(), "node h2: DiskPressure");
        assert_eq!(sum, Capacity { cpu_milli: 1_900, memory_bytes: 4_096, pods: 110 });
    }

    #[test]
    fn a_cordon_is_as_old_as_its_taint() {
        let taint = r#"[{"key": "node.kubernetes.io/unschedulable", "timeAdded": "1970-01-01T00:00:02Z"}]"#;
        for (is_cordoned, taints, since) in
            [(true, taint, Some(2_000)), (true, "[]", Some(9)), (false, taint, None)]
        {
            let node = format!(r#"{{"spec": {{"unschedulable": {is_cordoned}, "taints": {taints}}}}}"#);
            let found = cordoned_since(&serde_json::from_str(&node).unwrap(), Millis(9));
            assert_eq!(found.map(|it| it.1.0), since, "{node}");
        }
    }
}
