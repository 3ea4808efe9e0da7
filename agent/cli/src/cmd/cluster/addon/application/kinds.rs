//! The kinds of objects that a cluster serves, and the names of objects. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use qb_model::Version;
use serde_json::Value;

/// The stable kinds of Kubernetes by group and version, with the first minor version that serves them; 0 for those of every
/// version that qb runs. Helm itself knows only groups without a cluster, so charts would choose versions that were removed long ago.
const BUILT_IN: [(&str, u32, &str); 26] = [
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
    ("authentication.k8s.io/v1", 0, "TokenReview"),
    (
        "authorization.k8s.io/v1",
        0,
        "LocalSubjectAccessReview SelfSubjectAccessReview SelfSubjectRulesReview SubjectAccessReview",
    ),
    ("autoscaling/v1", 0, "HorizontalPodAutoscaler"),
    ("autoscaling/v2", 23, "HorizontalPodAutoscaler"),
    ("batch/v1", 0, "Job"),
    ("batch/v1", 21, "CronJob"),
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

/// The beta versions that older clusters serve by default, with the minor versions that do.
const BETAS: [(Range<u32>, &str); 6] = [
    (
        0..22,
        "admissionregistration.k8s.io/v1beta1 apiextensions.k8s.io/v1beta1 apiregistration.k8s.io/v1beta1 \
         authentication.k8s.io/v1beta1 authorization.k8s.io/v1beta1 certificates.k8s.io/v1beta1 coordination.k8s.io/v1beta1 \
         extensions/v1beta1 networking.k8s.io/v1beta1 rbac.authorization.k8s.io/v1beta1 scheduling.k8s.io/v1beta1",
    ),
    (
        0..25,
        "autoscaling/v2beta1 batch/v1beta1 discovery.k8s.io/v1beta1 events.k8s.io/v1beta1 node.k8s.io/v1beta1 policy/v1beta1",
    ),
    (0..26, "autoscaling/v2beta2 flowcontrol.apiserver.k8s.io/v1beta1"),
    (0..27, "storage.k8s.io/v1beta1"),
    (23..29, "flowcontrol.apiserver.k8s.io/v1beta2"),
    (26..32, "flowcontrol.apiserver.k8s.io/v1beta3"),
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
    let betas = BETAS.iter().filter(|(minors, _)| served.is_empty() && minors.contains(&minor(kubernetes)));
    let betas = betas.flat_map(|(_, versions)| versions.split(' ').map(str::to_owned));
    all.flat_map(|(version, kind)| [version.to_owned(), format!("{version}/{kind}")]).chain(betas).collect()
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
        let has_beta = |version: &str| {
            api_versions(&Served::new(), &version.parse().unwrap()).contains("policy/v1beta1")
        };
        assert_eq!((has_beta("1.24.9"), has_beta("1.25.0")), (true, false));
        assert!(
            api_versions(&Served::new(), &"1.34.3".parse().unwrap())
                .contains("scheduling.k8s.io/v1/PriorityClass")
        );
    }
}
