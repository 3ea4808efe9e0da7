//! The objects of the Kubernetes API from 1.20 on, with only the fields that qb reads.
//!
//! A field that is missing or null has its default. Parts that are written back keep their unknown fields. Manifests, which
//! may be of any kind, stay `Value`s.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the types |
//! | `state.rs` | conditions, owners, and what a drain needs to know |
//! | `scheduling.rs` | quantities, selectors, and the scheduler's rules |

pub mod scheduling;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The key of the taint that Kubernetes gives a cordoned node.
pub const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

/// The keys of the label and the taint of control plane nodes: the current one, and that of older versions. No kubelet
/// can give them to itself.
pub const ROLE_LABELS: [&str; 2] =
    ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];
/// The annotation of the API's copy of a static pod.
pub const MIRROR: &str = "kubernetes.io/config.mirror";

/// Labels, annotations, data, or quantities by resource.
pub type Texts = BTreeMap<String, String>;

macro_rules! objects {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $kind:ty,)* })*) => {$(
        #[allow(missing_docs, reason = "the reference of the Kubernetes API describes them")]
        #[derive(Debug, Clone, Default, PartialEq, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub struct $name { $($(#[$attribute])* #[serde(deserialize_with = "null_as_default")] pub $field: $kind,)* }
    )*};
}

/// Declares elements of lists that patches replace as a whole. Their other fields are kept in `rest`.
macro_rules! written_back {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident,)* })*) => {$(
        #[allow(missing_docs, reason = "the reference of the Kubernetes API describes them")]
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct $name {
            $(
                $(#[$attribute])*
                #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "String::is_empty")]
                pub $field: String,
            )*
            #[serde(flatten)]
            pub rest: Map<String, Value>,
        }
    )*};
}

written_back! {
    Taint { key, value, effect, }
    Condition { #[serde(rename = "type")] kind, status, reason, message, last_transition_time, }
}

objects! {
    ObjectMeta {
        name: String, namespace: String, uid: String, resource_version: String, generation: i64,
        labels: Texts, annotations: Texts, owner_references: Vec<Owner>, finalizers: Vec<String>,
        creation_timestamp: String, deletion_timestamp: Option<String>, deletion_grace_period_seconds: i64,
    }
    Owner { api_version: String, kind: String, name: String, controller: bool, }
    ObjectReference { namespace: String, name: String, }
    PartialObjectMetadata { metadata: ObjectMeta, }
    ListMeta { r#continue: String, resource_version: String, }
    Status { message: Option<String>, details: StatusDetails, }
    StatusDetails { causes: Vec<StatusCause>, }
    StatusCause { message: Option<String>, }
    ApiGroup { preferred_version: GroupVersion, }
    GroupVersion { version: Option<String>, }

    Node { metadata: ObjectMeta, spec: NodeSpec, status: NodeStatus, }
    NodeSpec { unschedulable: bool, taints: Vec<Taint>, #[serde(rename = "podCIDR")] pod_cidr: Option<String>, }
    NodeStatus {
        conditions: Vec<Condition>, addresses: Vec<NodeAddress>, node_info: NodeInfo, capacity: Texts, allocatable: Texts,
    }
    NodeAddress { #[serde(rename = "type")] kind: String, address: String, }
    NodeInfo { #[serde(rename = "bootID")] boot_id: String, kubelet_version: String, container_runtime_version: String, }

    Pod { metadata: ObjectMeta, spec: PodSpec, status: PodStatus, }
    PodSpec {
        node_name: String, node_selector: Texts, affinity: Affinity, tolerations: Vec<Toleration>, volumes: Vec<Volume>,
        containers: Vec<Container>, init_containers: Vec<Container>, resources: Resources, overhead: Texts,
    }
    Toleration { key: String, operator: String, value: String, effect: String, toleration_seconds: Option<i64>, }
    Container {
        resources: Resources, ports: Vec<Port>, restart_policy: String, volume_mounts: Vec<VolumeMount>,
        readiness_probe: Option<IgnoredAny>, startup_probe: Option<IgnoredAny>,
    }
    Resources { requests: Texts, }
    Port { host_port: u16, protocol: String, #[serde(rename = "hostIP")] address: String, }
    Volume {
        name: String, host_path: Option<HostPath>, empty_dir: Option<IgnoredAny>, persistent_volume_claim: Option<Claim>,
        config_map: Option<IgnoredAny>, secret: Option<IgnoredAny>, projected: Option<IgnoredAny>, image: Option<IgnoredAny>,
        #[serde(rename = "downwardAPI")] downward_api: Option<IgnoredAny>,
    }
    VolumeMount { name: String, read_only: bool, }
    HostPath { path: String, #[serde(rename = "type")] kind: String, }
    Claim { claim_name: String, }
    PodStatus {
        phase: String, reason: String, conditions: Vec<Condition>,
        init_container_statuses: Vec<ContainerStatus>, container_statuses: Vec<ContainerStatus>,
    }
    ContainerStatus { name: String, ready: bool, }

    Selector { match_labels: Texts, match_expressions: Vec<Requirement>, }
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
    VolumeSpec { claim_ref: ObjectReference, node_affinity: NodeAffinity, host_path: Option<HostPath>, }
    VolumeStatus { phase: String, }

    Budget { metadata: ObjectMeta, spec: BudgetSpec, status: BudgetStatus, }
    BudgetSpec { selector: Option<Selector>, unhealthy_pod_eviction_policy: String, }
    BudgetStatus {
        observed_generation: i64, disruptions_allowed: i64, conditions: Vec<Condition>,
        current_healthy: i64, desired_healthy: i64, expected_pods: i64,
    }

    Workload { metadata: ObjectMeta, spec: WorkloadSpec, status: WorkloadStatus, }
    WorkloadSpec { replicas: u32, strategy: Strategy, }
    Strategy { #[serde(rename = "type")] kind: String, }
    WorkloadStatus { ready_replicas: u32, }

    ConfigMap { metadata: ObjectMeta, data: Texts, }
    Secret { metadata: ObjectMeta, data: SecretData, immutable: bool, }
    SecretData { token: Option<String>, }
    Role { rules: Option<Vec<Value>>, }
    Lease { metadata: ObjectMeta, spec: LeaseSpec, }
    LeaseSpec { renew_time: Option<String>, }

    Service { spec: ServiceSpec, status: ServiceStatus, }
    ServiceSpec { publish_not_ready_addresses: bool, }
    ServiceStatus { load_balancer: LoadBalancer, }
    LoadBalancer { ingress: Vec<LoadBalancerIngress>, }
    LoadBalancerIngress { ip: String, }
    EndpointSlice { metadata: ObjectMeta, endpoints: Vec<Value>, }

    CertificateSigningRequest { metadata: ObjectMeta, spec: SigningSpec, status: SigningStatus, }
    SigningSpec { username: String, request: String, }
    SigningStatus { conditions: Vec<Condition>, certificate: Option<String>, }
}

/// A list, or one page of it.
#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
pub struct List<T> {
    /// An empty list of metadata has null here. An answer without the field is not a list.
    #[serde(deserialize_with = "null_as_default")]
    pub items: Vec<T>,
    /// Its version, and the token of the next page, which is empty on the last.
    #[serde(default)]
    pub metadata: ListMeta,
}

impl<T> AsRef<ListMeta> for List<T> {
    fn as_ref(&self) -> &ListMeta {
        &self.metadata
    }
}

/// For `deserialize_with`, where the API server sends null for an empty value.
pub fn null_as_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}
