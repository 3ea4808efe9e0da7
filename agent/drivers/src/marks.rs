//! Labels and taints that qb manages on nodes of Kubernetes: the changes that give a node the desired ones, and remove
//! those that qb set before and nobody wants any more. Labels and taints of others are never changed.
//!
//! A record in the cluster lists which ones qb set. Kubelets cannot write it, so that a node with false labels cannot
//! make qb remove what others set.

use std::collections::BTreeSet;

use qb_model::action::{Label, Taint};
use qb_model::ids::HostName;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::groups;
use crate::kube::{self, ConfigMap, Node};
use crate::records::{self, RecordError};

/// Prefix of the names of nodes' records.
const PREFIX: &str = "qb-node-";

/// The desired labels and taints of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMarks {
    /// The node's name.
    pub host: HostName,
    /// The labels.
    pub labels: Vec<Label>,
    /// The taints.
    pub taints: Vec<Taint>,
}

impl NodeMarks {
    /// Name of the record of what qb set on the node.
    pub fn record(&self) -> String {
        format!("{PREFIX}{}", self.host)
    }

    fn set(&self) -> Set {
        Set {
            labels: self.labels.iter().map(|l| l.key.clone()).collect(),
            taints: self.taints.iter().map(|t| (t.key.clone(), t.effect.word().to_owned())).collect(),
        }
    }
}

/// The keys of labels and taints that qb set on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Set {
    labels: BTreeSet<String>,
    taints: BTreeSet<(String, String)>,
}

impl Set {
    fn with(&self, other: &Self) -> Self {
        Self {
            labels: self.labels.union(&other.labels).cloned().collect(),
            taints: self.taints.union(&other.taints).cloned().collect(),
        }
    }
}

/// Changes for a node, in this order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkChanges {
    /// The extended record, if there are new keys. It is stored before they are set, so that qb never sets a key
    /// without a record.
    pub before: Option<String>,
    /// The merge patch of the node.
    pub patch: Option<String>,
    /// The final record, if it differs.
    pub after: Option<String>,
}

/// The changes that give a node its desired labels and taints, from the output of `kubectl get node/.. configmap/.. -o
/// json`; none if the node is not in the cluster.
///
/// # Errors
/// The answer does not have the format of kubectl's output.
pub fn changes(desired: &NodeMarks, answer: &[u8]) -> Result<Option<MarkChanges>, RecordError> {
    let mut found = records::objects(answer)?;
    let Some(at) = found.iter().position(|o| o["kind"] == "Node") else { return Ok(None) };
    let node: Node = serde_json::from_value(found.swap_remove(at)).map_err(records::form)?;
    let record = desired.record();
    let set: Set = records::read(&found, &record)?.unwrap_or_default();
    let (now, all) = (desired.set(), set.with(&desired.set()));
    let write = |set: &Set| records::record(&record, set);
    // What a group sets, too, stays until it gets the group's value: a taint must not be missing for a moment.
    let of_groups = found.iter().find(|o| o["metadata"]["name"] == groups::marks::RECORDS);
    let of_groups = of_groups.and_then(|map| ConfigMap::deserialize(map).ok()).unwrap_or_default();
    let of_groups = groups::marks::record(&of_groups, desired.host.as_str());
    let mut removable = set.clone();
    removable.labels.retain(|key| !of_groups.contains_key(key));
    removable.taints.retain(|(key, effect)| !of_groups.contains_key(&format!("{key}:{effect}")));
    Ok(Some(MarkChanges {
        before: (all != set).then(|| write(&all)),
        patch: patch(desired, &removable, &node),
        after: (now != all).then(|| write(&now)),
    }))
}

fn patch(desired: &NodeMarks, set: &Set, node: &Node) -> Option<String> {
    let (now, has) = (desired.set(), &node.metadata.labels);
    let mut labels = Map::new();
    for key in set.labels.difference(&now.labels).filter(|key| has.contains_key(*key)) {
        labels.insert(key.clone(), Value::Null);
    }
    for Label { key, value } in desired.labels.iter().filter(|l| has.get(&l.key) != Some(&l.value)) {
        labels.insert(key.clone(), value.clone().into());
    }
    let taints = taints(desired, set, &node.spec.taints);
    if labels.is_empty() && taints == node.spec.taints {
        return None;
    }
    // The patch applies only to the version of the node that was read: taints are a list, which others change as well.
    let mut patch = json!({ "metadata": { "resourceVersion": node.metadata.resource_version } });
    if !labels.is_empty() {
        patch["metadata"]["labels"] = labels.into();
    }
    if taints != node.spec.taints {
        patch["spec"] = json!({ "taints": taints });
    }
    Some(patch.to_string())
}

/// The desired taints of the node. Those of others stay as they are, in their positions.
fn taints(desired: &NodeMarks, set: &Set, has: &[kube::Taint]) -> Vec<kube::Taint> {
    let named = |taint: &kube::Taint| (taint.key.clone(), taint.effect.clone());
    let fresh = |t: &Taint| kube::Taint::new(&t.key, &t.value, t.effect.word());
    let want = |name: &(String, String)| {
        desired.taints.iter().find(|t| (&*t.key, t.effect.word()) == (&*name.0, &*name.1))
    };
    let mut all = Vec::new();
    for taint in has {
        let name = named(taint);
        match want(&name) {
            Some(t) if t.value == taint.value => all.push(taint.clone()),
            Some(t) => all.push(fresh(t)),
            None if set.taints.contains(&name) => {}
            None => all.push(taint.clone()),
        }
    }
    let missing = desired
        .taints
        .iter()
        .filter(|t| !has.iter().any(|h| named(h) == (t.key.clone(), t.effect.word().to_owned())));
    all.extend(missing.map(fresh));
    all
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use qb_model::action::TaintEffect;

    use super::*;

    fn desired(labels: &[(&str, &str)], taints: &[(&str, &str)]) -> NodeMarks {
        let label = |(key, value): &(&str, &str)| Label { key: (*key).into(), value: (*value).into() };
        let taint = |(key, value): &(&str, &str)| Taint {
            key: (*key).into(),
            effect: TaintEffect::NoSchedule,
            value: (*value).into(),
        };
        NodeMarks {
            host: "n1".parse().unwrap(),
            labels: labels.iter().map(label).collect(),
            taints: taints.iter().map(taint).collect(),
        }
    }

    /// A cluster with one node and perhaps a record, as kubectl answers.
    #[derive(Clone)]
    struct Played {
        node: Value,
        record: Option<Value>,
    }

    impl Played {
        fn new(labels: Value, taints: Value) -> Self {
            let meta = json!({ "name": "n1", "resourceVersion": "7", "labels": labels });
            Self {
                node: json!({ "kind": "Node", "metadata": meta, "spec": { "taints": taints } }),
                record: None,
            }
        }

        fn answer(&self) -> Vec<u8> {
            let items: Vec<_> = std::iter::once(&self.node).chain(&self.record).collect();
            match items.as_slice() {
                [one] => one.to_string().into(),
                all => json!({ "kind": "List", "items": all }).to_string().into(),
            }
        }

        /// Does the first `steps` of what is to be done.
        fn keep(&mut self, desired: &NodeMarks, steps: usize) -> MarkChanges {
            let changes = changes(desired, &self.answer()).unwrap().unwrap();
            let read = |text: &String| serde_json::from_str::<Value>(text).unwrap();
            if let Some(record) = changes.before.as_ref().filter(|_| steps > 0) {
                self.record = Some(read(record));
            }
            if let Some(patch) = changes.patch.as_ref().map(read).filter(|_| steps > 1) {
                assert_eq!(patch["metadata"]["resourceVersion"], "7");
                for (key, value) in patch["metadata"]["labels"].as_object().into_iter().flatten() {
                    let labels = self.node["metadata"]["labels"].as_object_mut().unwrap();
                    match value {
                        Value::Null => drop(labels.remove(key)),
                        value => drop(labels.insert(key.clone(), value.clone())),
                    }
                }
                if let Some(taints) = patch["spec"].get("taints") {
                    self.node["spec"]["taints"] = taints.clone();
                }
            }
            if let Some(record) = changes.after.as_ref().filter(|_| steps > 2) {
                self.record = Some(read(record));
            }
            changes
        }

        fn labels(&self) -> String {
            self.node["metadata"]["labels"].to_string()
        }

        fn taints(&self) -> String {
            self.node["spec"]["taints"].to_string()
        }
    }

    #[test]
    fn what_is_wanted_is_set_and_what_was_set_and_is_not_wanted_goes() {
        let others =
            json!({ "key": "node.kubernetes.io/not-ready", "effect": "NoSchedule", "timeAdded": "now" });
        let mut played = Played::new(json!({ "kubernetes.io/os": "linux", "mine": "1" }), json!([others]));
        let first = desired(&[("disk", "ssd"), ("rack", "r7")], &[("gpu", "a100"), ("old", "")]);
        played.keep(&first, 3);
        assert_eq!(played.labels(), r#"{"disk":"ssd","kubernetes.io/os":"linux","mine":"1","rack":"r7"}"#);
        let taints = json!([
            others,
            { "effect": "NoSchedule", "key": "gpu", "value": "a100" },
            { "effect": "NoSchedule", "key": "old" }
        ]);
        assert_eq!(played.taints(), taints.to_string());
        assert_eq!(played.keep(&first, 3), MarkChanges::default(), "it is so already");
        // Changed, removed, and one that somebody else set is left alone.
        played.keep(&desired(&[("disk", "hdd")], &[("gpu", "h100")]), 3);
        assert_eq!(played.labels(), r#"{"disk":"hdd","kubernetes.io/os":"linux","mine":"1"}"#);
        let taints = json!([others, { "effect": "NoSchedule", "key": "gpu", "value": "h100" }]);
        assert_eq!(played.taints(), taints.to_string());
        played.keep(&desired(&[], &[]), 3);
        assert_eq!(played.labels(), r#"{"kubernetes.io/os":"linux","mine":"1"}"#);
        assert_eq!(played.taints(), json!([others]).to_string());
        assert_eq!(played.keep(&desired(&[], &[]), 3), MarkChanges::default());
    }

    #[test]
    fn a_node_that_is_not_there_and_answers_that_are_none() {
        let marks = desired(&[("a", "b")], &[]);
        assert_eq!(changes(&marks, b"").unwrap(), None);
        let record = json!({ "kind": "ConfigMap", "metadata": { "name": "qb-node-n1" }, "data": {} });
        assert_eq!(changes(&marks, record.to_string().as_bytes()).unwrap(), None);
        assert!(changes(&marks, b"[]").is_err());
        // A record that somebody spoilt is none: what it named is others' then.
        let mut played = Played::new(json!({ "old": "1" }), json!([]));
        played.record = Some(
            json!({ "kind": "ConfigMap", "metadata": { "name": "qb-node-n1" }, "data": { "kept": "{" } }),
        );
        played.keep(&marks, 3);
        assert_eq!(played.labels(), r#"{"a":"b","old":"1"}"#);
    }

    proptest! {
        /// However often it is killed, and whatever was desired before, the node ends with what others set
        /// and what is desired.
        #[test]
        fn it_converges(
            history in prop::collection::vec((prop::collection::btree_map("[a-d]", "[xy]", 0..4), prop::collection::btree_set("[a-d]", 0..3), 0..4usize), 1..8),
        ) {
            let others = json!([{ "key": "z", "effect": "NoExecute" }]);
            let mut played = Played::new(json!({ "theirs": "1" }), others);
            for (labels, taints, steps) in &history {
                let labels: Vec<_> = labels.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
                let taints: Vec<_> = taints.iter().map(|k| (k.as_str(), "")).collect();
                played.keep(&desired(&labels, &taints), *steps);
            }
            let (labels, taints, _) = history.last().unwrap();
            let list: Vec<_> = labels.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
            let marks: Vec<_> = taints.iter().map(|k| (k.as_str(), "")).collect();
            let last = desired(&list, &marks);
            played.keep(&last, 3);
            prop_assert_eq!(played.keep(&last, 3), MarkChanges::default());
            let has = played.node["metadata"]["labels"].as_object().unwrap();
            prop_assert_eq!(has.len(), labels.len() + 1);
            prop_assert!(labels.iter().all(|(k, v)| has[k] == *v));
            let keys: BTreeSet<_> = played.node["spec"]["taints"].as_array().unwrap().iter().map(|t| t["key"].as_str().unwrap().to_owned()).collect();
            prop_assert_eq!(keys, taints.iter().cloned().chain(["z".to_owned()]).collect::<BTreeSet<_>>());
        }
    }
}
