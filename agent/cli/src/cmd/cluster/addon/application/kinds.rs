//! The kinds of objects that a cluster serves, and the names of objects. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::Version;
use serde_json::Value;

/// The stable kinds of Kubernetes by group and version, with the first minor version that serves them; 0 for those of every
/// version that qb runs. Helm itself knows only groups without a cluster, so charts would choose versions that were removed long ago.
const BUILT_IN: [(&str, u32, &str); 23] = [
    (
        "v1",
        0,
        "Binding ComponentStatus ConfigMap Endpoints Event LimitRange Namespace Node PersistentVolume PersistentVolumeClaim Pod \
         PodTemplate ReplicationController ResourceQuota Secret Service ServiceAccount",
    ),
    ("admissionregistration.k8s.io/v1", 0, "MutatingWebhookConfiguration ValidatingWebhookConfiguration"),
    ("admissionregistration.k8s.io/v1", 30, "ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding"),
    ("apiextensions.k8s.io/v1", 0, "CustomResourceDefinition"),
    ("apiregistration.k8s.io/v1", 0, "APIService"),
    ("apps/v1", 0, "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet"),
    ("autoscaling/v1", 0, "HorizontalPodAutoscaler"),
    ("autoscaling/v2", 23, "HorizontalPodAutoscaler"),
    ("batch/v1", 21, "CronJob Job"),
    ("certificates.k8s.io/v1", 0, "CertificateSigningRequest"),
    ("coordination.k8s.io/v1", 0, "Lease"),
    ("discovery.k8s.io/v1", 21, "EndpointSlice"),
    ("events.k8s.io/v1", 0, "Event"),
    ("flowcontrol.apiserver.k8s.io/v1", 29, "FlowSchema PriorityLevelConfiguration"),
    ("networking.k8s.io/v1", 0, "Ingress IngressClass NetworkPolicy"),
    ("networking.k8s.io/v1", 33, "IPAddress ServiceCIDR"),
    ("node.k8s.io/v1", 0, "RuntimeClass"),
    ("policy/v1", 21, "PodDisruptionBudget"),
    ("rbac.authorization.k8s.io/v1", 0, "ClusterRole ClusterRoleBinding Role RoleBinding"),
    ("resource.k8s.io/v1", 34, "DeviceClass ResourceClaim ResourceClaimTemplate ResourceSlice"),
    ("scheduling.k8s.io/v1", 0, "PriorityClass"),
    ("storage.k8s.io/v1", 0, "CSIDriver CSINode CSIStorageCapacity StorageClass VolumeAttachment"),
    ("storage.k8s.io/v1", 34, "VolumeAttributesClass"),
];

/// A kind as the API server lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Resource {
    /// Its name in paths, such as `secrets`.
    pub plural: String,
    pub is_namespaced: bool,
}

/// What a cluster serves, by `apiVersion` and kind. Empty if it was not asked.
pub(super) type Served = BTreeMap<(String, String), Resource>;

/// The text at a JSON pointer; empty if there is none.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn group(object: &Value) -> &str {
    text(object, "/apiVersion").split_once('/').map_or("", |(group, _)| group)
}

/// An object as plans name it: `KIND NAMESPACE/NAME`, or `KIND NAME`.
pub(super) fn title(object: &Value) -> String {
    let (kind, name) = (text(object, "/kind"), text(object, "/metadata/name"));
    match text(object, "/metadata/namespace") {
        "" => format!("{kind} {name}"),
        namespace => format!("{kind} {namespace}/{name}"),
    }
}

/// What tells an object from all others: its title, its API group, and the events of a hook.
pub(super) fn identity(object: &Value) -> [String; 3] {
    [title(object), group(object).to_owned(), text(object, "/metadata/annotations/helm.sh~1hook").to_owned()]
}

/// Whether it is a Secret of the core API.
pub(super) fn is_secret(object: &Value) -> bool {
    object["kind"] == "Secret" && group(object).is_empty()
}

/// The number of a minor version of Kubernetes.
pub(super) fn minor(kubernetes: &Version) -> u32 {
    kubernetes.as_str().split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or_default()
}

/// What a chart finds in `.Capabilities.APIVersions`: each version of a group, alone and with each of its kinds.
pub(super) fn api_versions(served: &Served, kubernetes: &Version) -> BTreeSet<String> {
    let known = BUILT_IN.iter().filter(|(_, since, _)| served.is_empty() && *since <= minor(kubernetes));
    let known = known.flat_map(|(version, _, kinds)| kinds.split(' ').map(move |kind| (*version, kind)));
    let all = served.keys().map(|(version, kind)| (version.as_str(), kind.as_str())).chain(known);
    all.flat_map(|(version, kind)| [version.to_owned(), format!("{version}/{kind}")]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_cluster_charts_see_the_kinds_of_its_version() {
        let has = |version: &str| {
            api_versions(&Served::new(), &version.parse().unwrap()).contains("policy/v1/PodDisruptionBudget")
        };
        assert_eq!((has("1.20.3"), has("1.21.0")), (false, true));
        assert!(
            api_versions(&Served::new(), &"1.34.3".parse().unwrap())
                .contains("scheduling.k8s.io/v1/PriorityClass")
        );
    }
}
