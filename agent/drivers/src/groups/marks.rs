//! The labels and taints of groups on one Node. A record in the cluster, which kubelets cannot write, has the value that
//! each one replaced, so that a removal takes away only what a group set.

use std::collections::BTreeMap;

use qb_model::action::JOINING_TAINT;
use qb_model::fields::Values;
use serde_json::{Map, Value, json};

use super::Effective;
use crate::kube::{ConfigMap, Node, Taint};

/// The ConfigMap in `kube-system` with the records, by the name of their node.
pub const RECORDS: &str = "qb-groups";
/// The annotation with the names of a node's groups.
const GROUPS: &str = "qb.io/groups";
/// The annotation with the settings that they order, as `NAME=VALUE` with commas between them.
const SETTINGS: &str = "qb.io/group-settings";

/// The labels and taints that groups have taken over on a node, each with the value before; none if there was none.
pub type Before = BTreeMap<String, Option<String>>;

/// The record of a node, from the ConfigMap. A damaged one counts as empty.
pub fn record(map: &ConfigMap, host: &str) -> Before {
    serde_json::from_str(map.text(host)).unwrap_or_default()
}

/// Whether the groups of a Node set this setting, by its annotation.
pub fn has_setting(node: &Node, name: &str) -> bool {
    let all = node.metadata.annotations.get(SETTINGS).map_or("", String::as_str);
    all.split(',').any(|setting| setting.split('=').next() == Some(name))
}

/// Changes for a node, in this order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// The record with the new fields. It is stored first, so that nothing is set without a record.
    pub extended: Before,
    /// The merge patch of the Node, which applies only to the version that was read.
    pub patch: Option<Value>,
    /// The final record.
    pub settled: Before,
}

fn taint_field(taint: &Taint) -> String {
    format!("{}:{}", taint.key, taint.effect)
}

/// The labels and taints that a Node has.
fn present(node: &Node) -> Values {
    let taints = node.spec.taints.iter().map(|taint| (taint_field(taint), taint.value.clone()));
    node.metadata.labels.clone().into_iter().chain(taints).collect()
}

/// What gives a Node the labels and taints of its groups. `own` are the fields that `qb cluster label` and `qb cluster
/// taint` set there, which win. With `is_ready`, the same patch lifts [`JOINING_TAINT`].
pub fn changes(desired: &Effective, own: &[String], before: &Before, node: &Node, is_ready: bool) -> Changes {
    let has = present(node);
    let mut extended = before.clone();
    for field in desired.marks.keys() {
        extended.entry(field.clone()).or_insert_with(|| has.get(field).cloned());
    }
    let mut updates = BTreeMap::new();
    for (field, earlier) in &mut extended {
        if own.contains(field) {
            // Those commands remove a field altogether.
            *earlier = None;
        } else {
            updates.insert(field.clone(), desired.marks.get(field).or(earlier.as_ref()).cloned());
        }
    }
    updates.extend(is_ready.then(|| (format!("{JOINING_TAINT}:NoSchedule"), None)));
    updates.retain(|field, value| has.get(field) != value.as_ref());
    let mut settled = extended.clone();
    settled.retain(|field, _| desired.marks.contains_key(field));
    Changes { patch: patch(node, &updates, &annotations(desired, node)), extended, settled }
}

/// The annotations that have to change.
fn annotations(desired: &Effective, node: &Node) -> Map<String, Value> {
    let groups = Vec::from_iter(desired.groups.iter().map(ToString::to_string));
    let settings = Vec::from_iter(desired.settings.iter().map(|(name, value)| format!("{name}={value}")));
    let wanted = [(GROUPS, groups), (SETTINGS, settings)];
    let wanted = wanted.map(|(key, all)| (key.to_owned(), json!((!all.is_empty()).then(|| all.join(",")))));
    wanted.into_iter().filter(|(key, value)| json!(node.metadata.annotations.get(key)) != *value).collect()
}

fn patch(node: &Node, updates: &Before, annotations: &Map<String, Value>) -> Option<Value> {
    if updates.is_empty() && annotations.is_empty() {
        return None;
    }
    let (mut labels, mut all) = (Map::new(), node.spec.taints.clone());
    for (field, value) in updates {
        let Some((key, effect)) = field.split_once(':') else {
            labels.insert(field.clone(), json!(value));
            continue;
        };
        all.retain(|taint| taint_field(taint) != *field);
        all.extend(value.as_ref().map(|value| Taint::new(key, value, effect)));
    }
    let version = &node.metadata.resource_version;
    Some(json!({
        "metadata": {"resourceVersion": version, "labels": labels, "annotations": annotations},
        "spec": {"taints": all},
    }))
}
