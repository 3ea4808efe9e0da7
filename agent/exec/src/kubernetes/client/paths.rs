//! The resources of the Kubernetes API that qb uses, and their URLs. Pure.

use std::fmt;

/// The API group of roles and their bindings.
pub(crate) const RBAC_GROUP: &str = "rbac.authorization.k8s.io";

/// A resource type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resource {
    CertificateSigningRequests,
    ClusterRoleBindings,
    ClusterRoles,
    ConfigMaps,
    DaemonSets,
    Deployments,
    EndpointSlices,
    Events,
    Leases,
    Namespaces,
    NetworkPolicies,
    Nodes,
    PersistentVolumeClaims,
    PersistentVolumes,
    PodDisruptionBudgets,
    Pods,
    ReplicaSets,
    RoleBindings,
    Roles,
    Secrets,
    Services,
    StatefulSets,
    StorageClasses,
}

impl Resource {
    /// The API group, empty for the core group, and the plural name: as in a rule of a role.
    pub(crate) fn group_and_name(self) -> (&'static str, &'static str) {
        match self {
            Self::CertificateSigningRequests => ("certificates.k8s.io", "certificatesigningrequests"),
            Self::ClusterRoleBindings => (RBAC_GROUP, "clusterrolebindings"),
            Self::ClusterRoles => (RBAC_GROUP, "clusterroles"),
            Self::ConfigMaps => ("", "configmaps"),
            Self::DaemonSets => ("apps", "daemonsets"),
            Self::Deployments => ("apps", "deployments"),
            Self::EndpointSlices => ("discovery.k8s.io", "endpointslices"),
            Self::Events => ("", "events"),
            Self::Leases => ("coordination.k8s.io", "leases"),
            Self::Namespaces => ("", "namespaces"),
            Self::NetworkPolicies => ("networking.k8s.io", "networkpolicies"),
            Self::Nodes => ("", "nodes"),
            Self::PersistentVolumeClaims => ("", "persistentvolumeclaims"),
            Self::PersistentVolumes => ("", "persistentvolumes"),
            Self::PodDisruptionBudgets => ("policy", "poddisruptionbudgets"),
            Self::Pods => ("", "pods"),
            Self::ReplicaSets => ("apps", "replicasets"),
            Self::RoleBindings => (RBAC_GROUP, "rolebindings"),
            Self::Roles => (RBAC_GROUP, "roles"),
            Self::Secrets => ("", "secrets"),
            Self::Services => ("", "services"),
            Self::StatefulSets => ("apps", "statefulsets"),
            Self::StorageClasses => ("storage.k8s.io", "storageclasses"),
        }
    }

    /// The workload resource with this plural name, such as `deployments`.
    pub(crate) fn workload(name: &str) -> Option<Self> {
        let all = [Self::DaemonSets, Self::Deployments, Self::ReplicaSets, Self::StatefulSets];
        all.into_iter().find(|resource| resource.group_and_name().1 == name)
    }

    /// The discovery document of its group.
    pub(super) fn group_path(self) -> String {
        match self.group_and_name().0 {
            "" => "/api".to_owned(),
            group => format!("/apis/{group}"),
        }
    }

    /// Its objects in the whole cluster.
    pub(crate) fn all(self) -> Collection {
        self.all_in_version("v1")
    }

    /// The same in another API version, such as `v1beta1`.
    pub(crate) fn all_in_version(self, version: &str) -> Collection {
        self.below(&escape(version, ""))
    }

    /// Its objects in one namespace.
    pub(crate) fn within(self, namespace: &str) -> Collection {
        self.within_version("v1", namespace)
    }

    /// The same in another API version.
    pub(crate) fn within_version(self, version: &str, namespace: &str) -> Collection {
        self.below(&format!("{}/namespaces/{}", escape(version, ""), escape(namespace, "")))
    }

    /// One object of a resource that has no namespaces.
    pub(crate) fn named(self, name: &str) -> ObjectRef {
        self.all().named(name)
    }

    fn below(self, scope: &str) -> Collection {
        let path = format!("{}/{scope}/{}", self.group_path(), self.group_and_name().1);
        Collection { path, query: String::new() }
    }
}

/// The discovery document with the kinds of one version of a group other than the core group.
pub(crate) fn kinds_path(group: &str, version: &str) -> String {
    format!("/apis/{}/{}", escape(group, ""), escape(version, ""))
}

/// Objects of one resource: what is listed, watched, or added to. It displays as its URL.
#[derive(Debug, Clone, derive_more::Display)]
#[display("{path}{query}")]
pub(crate) struct Collection {
    path: String,
    query: String,
}

impl Collection {
    /// The RoleBindings of a namespace; without one, the ClusterRoleBindings.
    pub(crate) fn bindings(namespace: Option<&str>) -> Self {
        namespace.map_or_else(|| Resource::ClusterRoleBindings.all(), |ns| Resource::RoleBindings.within(ns))
    }

    /// The object with this name. Selectors do not apply to it.
    pub(crate) fn named(&self, name: &str) -> ObjectRef {
        ObjectRef(format!("{}/{}", self.path, escape(name, ":")))
    }

    /// Selects as `kubectl get --selector` does. An empty selector matches all.
    pub(crate) fn labels(self, selector: &str) -> Self {
        self.with("labelSelector", selector)
    }

    /// Selects as `kubectl get --field-selector` does.
    pub(crate) fn fields(self, selector: &str) -> Self {
        self.with("fieldSelector", selector)
    }

    /// Asks a watch for `BOOKMARK` events, which keep its resource version current.
    pub(crate) fn with_bookmarks(self) -> Self {
        self.with("allowWatchBookmarks", true)
    }

    /// Lets the API server answer from its cache, which may be out of date.
    pub(crate) fn cached(self) -> Self {
        self.with("resourceVersion", 0)
    }

    pub(super) fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        let separator = if self.query.is_empty() { '?' } else { '&' };
        self.query += &format!("{separator}{key}={}", escape(&value.to_string(), "/,!"));
        self
    }
}

/// One object, or a subresource of it.
#[derive(Debug, Clone)]
pub(crate) struct ObjectRef(pub(super) String);

impl ObjectRef {
    /// The approval of a CertificateSigningRequest.
    pub(crate) fn approval(self) -> Self {
        Self(self.0 + "/approval")
    }

    /// The status of an object, which a patch of the object itself leaves alone.
    pub(crate) fn status(self) -> Self {
        Self(self.0 + "/status")
    }

    /// The configuration with which the kubelet of a Node runs. The API server fetches it from there.
    pub(crate) fn kubelet_configuration(self) -> Self {
        Self(self.0 + "/proxy/configz")
    }
}

/// Percent-encodes all but unreserved characters and those in `keep`, so that a name stays one part of a URL.
pub(super) fn escape(text: &str, keep: &str) -> String {
    let is_kept = |c: char| c.is_ascii_alphanumeric() || "-._~".contains(c) || keep.contains(c);
    text.bytes()
        .map(|b| if is_kept(b.into()) { char::from(b).to_string() } else { format!("%{b:02X}") })
        .collect()
}
