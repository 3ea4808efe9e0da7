//! What is saved of a Node object, and the requests that put it back. Pure.

use std::collections::BTreeMap;

use qb_drivers::kube::Taint;
use qb_model::action::NodeRole;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::membership::JoinedMember;

/// The annotation with the intent that attached the member. A Node that a kubelet has registered by itself lacks it.
const ATTACHED_BY: &str = "qb.io/attached-by";
/// The annotation of a Node that qb has created.
pub(super) const RECREATED: &str = "qb.io/recreated";
/// kubeadm's label and taint of control plane nodes.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// Taints with this prefix describe a node's condition at one time. Putting them back could evict its pods.
const CONDITION_TAINTS: &str = "node.kubernetes.io/";

/// A Node object without its status, in the form of the API. Unlike [`qb_drivers::kube::Node`], it keeps every field of
/// its spec, and is written to disk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SavedNode {
    pub(super) metadata: Metadata,
    spec: Spec,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) uid: String,
    #[serde(skip_serializing)]
    resource_version: String,
    #[serde(skip_serializing)]
    deletion_timestamp: Option<String>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Spec {
    #[serde(default)]
    taints: Vec<Taint>,
    /// `podCIDR`, `unschedulable` and all other fields.
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl SavedNode {
    /// What joining gives a Node, for a member of which nothing was saved. Its kubelet adds its own labels.
    pub(super) fn initial(name: &str, role: NodeRole, has_workers: bool) -> Self {
        let mut node = Self::default();
        name.clone_into(&mut node.metadata.name);
        let labels = [("kubernetes.io/hostname", name), ("kubernetes.io/os", "linux")];
        node.metadata.labels.extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
        if role == NodeRole::ControlPlane {
            node.metadata.labels.insert(CONTROL_PLANE.to_owned(), String::new());
            node.spec.taints.extend(has_workers.then(|| Taint::new(CONTROL_PLANE, "", "NoSchedule")));
        }
        node
    }

    /// The same Node with the annotation of this member.
    pub(super) fn marked(mut self, member: &JoinedMember) -> Self {
        self.metadata.annotations.insert(ATTACHED_BY.to_owned(), member.attached_by.to_string());
        self
    }

    /// Whether it has the annotation of this member.
    pub(super) fn is_marked(&self, member: &JoinedMember) -> bool {
        self.metadata.annotations.get(ATTACHED_BY) == Some(&member.attached_by.to_string())
    }

    pub(super) fn has_taint(&self, key: &str) -> bool {
        self.spec.taints.iter().any(|taint| taint.key == key)
    }

    /// What is saved of it. That does not change with the node's status.
    pub(super) fn to_saved(&self, member: &JoinedMember) -> Self {
        let mut saved = self.clone().marked(member);
        (saved.metadata.resource_version, saved.metadata.deletion_timestamp) = (String::new(), None);
        saved.metadata.annotations.remove(RECREATED);
        saved.spec.taints.retain(|taint| !taint.key.starts_with(CONDITION_TAINTS));
        saved
    }

    /// What this Node has to get back, if a kubelet has registered it in place of a deleted one.
    pub(super) fn lost(
        &self,
        saved: Option<&Self>,
        member: &JoinedMember,
        has_workers: bool,
    ) -> Option<Self> {
        match saved {
            _ if self.is_marked(member) => None,
            Some(saved) => (saved.metadata.uid != self.metadata.uid).then(|| saved.clone()),
            None => (member.role == NodeRole::ControlPlane
                && !self.metadata.labels.contains_key(CONTROL_PLANE))
            .then(|| Self::initial(&self.metadata.name, member.role, has_workers)),
        }
    }

    /// The same Node with all that it lacks of `lost`. Its own values are newer, and stay.
    pub(super) fn completed(mut self, lost: Self) -> Self {
        self.metadata.labels = lost.metadata.labels.into_iter().chain(self.metadata.labels).collect();
        self.metadata.annotations =
            lost.metadata.annotations.into_iter().chain(self.metadata.annotations).collect();
        self.spec.rest = lost.spec.rest.into_iter().chain(self.spec.rest).collect();
        for taint in lost.spec.taints {
            if !self.spec.taints.iter().any(|own| own.key == taint.key && own.effect == taint.effect) {
                self.spec.taints.push(taint);
            }
        }
        self
    }

    /// The merge patch that writes this Node. The API refuses it if the object has changed since it was read.
    pub(super) fn patch(&self) -> Value {
        let Metadata { resource_version, labels, annotations, .. } = &self.metadata;
        json!({
            "metadata": {"resourceVersion": resource_version, "labels": labels, "annotations": annotations},
            "spec": self.spec,
        })
    }

    /// The object that creates this Node again.
    pub(super) fn manifest(&self) -> Value {
        let Metadata { name, labels, annotations, .. } = &self.metadata;
        let mut metadata = json!({"name": name, "labels": labels, "annotations": annotations});
        metadata["annotations"][RECREATED] = json!("true");
        json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": self.spec})
    }
}

/// The content of the file of saved Nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    /// The Nodes of the members that have joined and stay, by name.
    pub(super) nodes: BTreeMap<String, SavedNode>,
    /// See [`super::Membership::removed`].
    pub(super) removed: Vec<String>,
}

impl Saved {
    /// Whether a restore has to delete this Node of the backup: its machine has left since, even if it has joined again.
    pub(super) fn is_obsolete(&self, node: &SavedNode, is_member: bool) -> bool {
        fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
            one.zip(other).is_some_and(|(one, other)| one != other)
        }
        let name = &node.metadata.name;
        let has_rejoined = self.nodes.get(name).is_some_and(|now| {
            differ(now.metadata.annotations.get(ATTACHED_BY), node.metadata.annotations.get(ATTACHED_BY))
                || differ(now.spec.rest.get("podCIDR"), node.spec.rest.get("podCIDR"))
        });
        // A finalizer that hangs must not hold up the restore.
        node.metadata.deletion_timestamp.is_none()
            && (!is_member || has_rejoined || self.removed.contains(name))
    }
}

#[cfg(test)]
#[path = "saved_tests.rs"]
mod tests;
