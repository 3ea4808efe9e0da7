//! What objects say about their state: conditions, owners, and what a drain needs to know.

use std::net::Ipv4Addr;

use super::{Budget, Condition, ConfigMap, MIRROR, Node, Owner, Pod, ROLE_LABELS, Toleration};

impl ConfigMap {
    /// The value of a key; empty if there is none.
    pub fn text(&self, key: &str) -> &str {
        self.data.get(key).map_or("", String::as_str)
    }
}

impl Node {
    /// The address at which other nodes reach it.
    pub fn address(&self) -> Option<Ipv4Addr> {
        let mut internal = self.status.addresses.iter().filter(|one| one.kind == "InternalIP");
        internal.find_map(|one| one.address.parse().ok())
    }

    /// Whether it has one of the [`ROLE_LABELS`].
    pub fn is_control_plane(&self) -> bool {
        ROLE_LABELS.iter().any(|label| self.metadata.labels.contains_key(*label))
    }

    /// The version of its kubelet, without the `v`.
    pub fn kubelet_version(&self) -> &str {
        self.status.node_info.kubelet_version.trim_start_matches('v')
    }

    /// Whether it is marked as unschedulable.
    pub fn is_cordoned(&self) -> bool {
        self.spec.unschedulable
    }

    /// Its condition `Ready`.
    pub fn ready_condition(&self) -> Option<&Condition> {
        self.status.conditions.iter().find(|condition| condition.kind == "Ready")
    }

    /// Whether that condition is true.
    pub fn is_ready(&self) -> bool {
        self.ready_condition().is_some_and(|condition| condition.status == "True")
    }

    /// The boot in which the kubelet reported last.
    pub fn boot_id(&self) -> &str {
        &self.status.node_info.boot_id
    }

    /// The version of the API group `policy` to use. Evictions have `v1` from Kubernetes 1.22 on.
    pub fn policy_version(&self) -> &'static str {
        let minor = self.status.node_info.kubelet_version.split('.').nth(1).and_then(|m| m.parse().ok());
        if minor.is_some_and(|minor: u32| minor < 22) { "v1beta1" } else { "v1" }
    }
}

impl Pod {
    /// `NAMESPACE/NAME`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.metadata.namespace, self.metadata.name)
    }

    /// The owner that manages it.
    pub fn controller(&self) -> Option<&Owner> {
        self.metadata.owner_references.iter().find(|owner| owner.controller)
    }

    /// Its condition `Ready`.
    pub fn ready_condition(&self) -> Option<&Condition> {
        self.status.conditions.iter().find(|condition| condition.kind == "Ready")
    }

    /// Whether that condition is true.
    pub fn is_ready(&self) -> bool {
        self.ready_condition().is_some_and(|condition| condition.status == "True")
    }

    /// Whether it is being deleted.
    pub fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Whether its containers have ended, and the kubelet has nothing left to do for it. A finalizer can keep the object
    /// for ever.
    pub fn has_finished(&self) -> bool {
        ["Succeeded", "Failed"].contains(&self.status.phase.as_str())
            && (!self.is_terminating() || !self.metadata.finalizers.is_empty())
    }

    /// Whether it is a static pod or one of a DaemonSet, which would come back at once.
    pub fn belongs_to_node(&self) -> bool {
        self.metadata.annotations.contains_key(MIRROR)
            || self
                .controller()
                .is_some_and(|owner| owner.api_version == "apps/v1" && owner.kind == "DaemonSet")
    }

    /// Whether it has `emptyDir` data that may be of value. Add-ons of the catalogue declare which of their pods have none.
    pub fn has_empty_dir(&self) -> bool {
        self.spec.volumes.iter().any(|volume| volume.empty_dir.is_some())
            && !crate::addon_sets::hosts::is_scratch_pod(&self.metadata.namespace, &self.metadata.labels)
    }

    /// Whether the scheduler may put it on a cordoned node.
    pub fn tolerates_cordon(&self) -> bool {
        self.spec.tolerations.iter().any(|Toleration { key, effect, .. }| {
            ["", super::CORDON_TAINT].contains(&key.as_str()) && ["", "NoSchedule"].contains(&effect.as_str())
        })
    }

    /// `NAMESPACE/RESOURCE/NAME` of its ReplicaSet or StatefulSet. Other controllers have no count of ready pods.
    pub fn workload(&self) -> Option<String> {
        let owner = self.controller().filter(|owner| owner.api_version == "apps/v1")?;
        let resource = match owner.kind.as_str() {
            "ReplicaSet" => "replicasets",
            "StatefulSet" => "statefulsets",
            _ => return None,
        };
        // Whoever creates the pod chooses this name, and it becomes part of a URL.
        let is_name = owner.name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b));
        is_name.then(|| format!("{}/{resource}/{}", self.metadata.namespace, owner.name))
    }
}

impl Budget {
    /// Whether this PodDisruptionBudget covers the pod.
    pub fn selects(&self, pod: &Pod) -> bool {
        self.metadata.namespace == pod.metadata.namespace
            && self.spec.selector.as_ref().is_some_and(|selector| selector.matches(&pod.metadata.labels))
    }
}
