//! What a drain reads of nodes, pods, disruption budgets and workloads, in the names of the API. Pure.

use std::collections::BTreeMap;

use qb_model::ids::Millis;
use serde::de::IgnoredAny;

use crate::kubernetes::client::parts;
use crate::network::policies::objects::Selector;

parts! {
    Metadata {
        name: String, namespace: String, uid: String, generation: i64,
        labels: BTreeMap<String, String>, annotations: BTreeMap<String, String>,
        owner_references: Vec<Owner>, finalizers: Vec<String>, deletion_timestamp: Option<String>,
    }
    Owner { api_version: String, kind: String, name: String, controller: bool, }
    Condition { #[serde(rename = "type")] kind: String, status: String, reason: String, }

    Node { metadata: Metadata, spec: NodeSpec, status: NodeStatus, }
    NodeSpec { unschedulable: bool, }
    NodeStatus { conditions: Vec<Condition>, node_info: NodeInfo, }
    NodeInfo { #[serde(rename = "bootID")] boot_id: String, kubelet_version: String, }

    Pod { metadata: Metadata, spec: PodSpec, status: PodStatus, }
    PodSpec { volumes: Vec<Volume>, tolerations: Vec<Toleration>, }
    Volume { empty_dir: Option<IgnoredAny>, }
    Toleration { key: String, effect: String, }
    PodStatus { phase: String, conditions: Vec<Condition>, }

    Budget { metadata: Metadata, spec: BudgetSpec, status: BudgetStatus, }
    BudgetSpec { selector: Option<Selector>, unhealthy_pod_eviction_policy: String, }
    BudgetStatus {
        observed_generation: i64, disruptions_allowed: i64, conditions: Vec<Condition>,
        current_healthy: i64, desired_healthy: i64, expected_pods: i64,
    }

    Workload { spec: WorkloadSpec, status: WorkloadStatus, }
    WorkloadSpec { replicas: u32, }
    WorkloadStatus { ready_replicas: u32, }
}

fn is_ready(conditions: &[Condition]) -> bool {
    conditions.iter().any(|condition| condition.kind == "Ready" && condition.status == "True")
}

impl Node {
    pub(crate) fn is_cordoned(&self) -> bool {
        self.spec.unschedulable
    }

    pub(crate) fn is_ready(&self) -> bool {
        is_ready(&self.status.conditions)
    }

    /// The boot in which the kubelet reported last.
    pub(crate) fn boot_id(&self) -> &str {
        &self.status.node_info.boot_id
    }

    /// The version of the API group `policy` to use. Evictions have `v1` from Kubernetes 1.22 on.
    pub(super) fn policy_version(&self) -> &'static str {
        let minor = self.status.node_info.kubelet_version.split('.').nth(1).and_then(|m| m.parse().ok());
        if minor.is_some_and(|minor: u32| minor < 22) { "v1beta1" } else { "v1" }
    }
}

impl Pod {
    /// `NAMESPACE/NAME`.
    pub(super) fn full_name(&self) -> String {
        format!("{}/{}", self.metadata.namespace, self.metadata.name)
    }

    pub(super) fn controller(&self) -> Option<&Owner> {
        self.metadata.owner_references.iter().find(|owner| owner.controller)
    }

    pub(super) fn is_ready(&self) -> bool {
        is_ready(&self.status.conditions)
    }

    pub(super) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// When the grace period of a terminating pod ends.
    pub(super) fn grace_period_end(&self) -> Option<Millis> {
        let end: jiff::Timestamp = self.metadata.deletion_timestamp.as_ref()?.parse().ok()?;
        u64::try_from(end.as_millisecond()).ok().map(Millis)
    }

    /// Whether its containers have ended, and the kubelet has nothing left to do for it. A finalizer can keep the object
    /// for ever.
    pub(super) fn has_finished(&self) -> bool {
        ["Succeeded", "Failed"].contains(&self.status.phase.as_str())
            && (!self.is_terminating() || !self.metadata.finalizers.is_empty())
    }

    /// Whether it is a static pod or one of a DaemonSet, which would come back at once.
    pub(super) fn belongs_to_node(&self) -> bool {
        self.metadata.annotations.contains_key("kubernetes.io/config.mirror")
            || self
                .controller()
                .is_some_and(|owner| owner.api_version == "apps/v1" && owner.kind == "DaemonSet")
    }

    /// Whether it has `emptyDir` data that may be of value. Add-ons of the catalogue declare which of their pods have none.
    pub(super) fn has_empty_dir(&self) -> bool {
        self.spec.volumes.iter().any(|volume| volume.empty_dir.is_some())
            && !qb_drivers::addon_sets::hosts::is_scratch_pod(&self.metadata.namespace, &self.metadata.labels)
    }

    /// Whether the scheduler may put it on a cordoned node.
    pub(super) fn tolerates_cordon(&self) -> bool {
        self.spec.tolerations.iter().any(|Toleration { key, effect }| {
            ["", "node.kubernetes.io/unschedulable"].contains(&key.as_str())
                && ["", "NoSchedule"].contains(&effect.as_str())
        })
    }

    /// `NAMESPACE/RESOURCE/NAME` of its ReplicaSet or StatefulSet. Other controllers have no count of ready pods.
    pub(super) fn workload(&self) -> Option<String> {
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
    pub(super) fn selects(&self, pod: &Pod) -> bool {
        self.metadata.namespace == pod.metadata.namespace
            && self.spec.selector.as_ref().is_some_and(|selector| selector.matches(&pod.metadata.labels))
    }
}
