//! Deployments, daemon sets, stateful sets and claims of volumes, from the tables that the API server prints. Pure.

use std::collections::BTreeMap;

use super::table::{Condition, Table};
use crate::kubernetes::client::Resource;

/// A kind of workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Deployment,
    DaemonSet,
    StatefulSet,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Deployment, Self::DaemonSet, Self::StatefulSet];

    pub(super) fn resource(self) -> Resource {
        match self {
            Self::Deployment => Resource::Deployments,
            Self::DaemonSet => Resource::DaemonSets,
            Self::StatefulSet => Resource::StatefulSets,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Deployment => "deployment",
            Self::DaemonSet => "daemonset",
            Self::StatefulSet => "statefulset",
        }
    }
}

/// A workload that has fewer pods ready than wanted, or none.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{} {}/{}", self.kind.word(), self.namespace, self.name)]
pub(super) struct Workload {
    pub(super) kind: Kind,
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) ready: u32,
    pub(super) wanted: u32,
    /// Whether Kubernetes itself says that the rollout exceeded its deadline.
    pub(super) timed_out: bool,
    /// Whether it is a daemon set that has not created a pod for each of its nodes.
    pub(super) lacks_pods: bool,
    /// Why no pods can be made, if Kubernetes says so: `exceeded quota`.
    pub(super) cause: String,
}

impl Workload {
    /// Whether this is the cluster's DNS, by the name that kubeadm gives it.
    pub(super) fn is_dns(&self) -> bool {
        self.kind == Kind::Deployment && self.namespace == "kube-system" && self.name == "coredns"
    }

    /// Whether a pod is one of this workload, by its name: `cart-5d8f7c9b4-x2x9k`, `proxy-x2x9k`, `db-0`.
    pub(super) fn has(&self, namespace: &str, pod: &str) -> bool {
        let parts = if self.kind == Kind::Deployment { 2 } else { 1 };
        let rest = pod.strip_prefix(self.name.as_str()).and_then(|rest| rest.strip_prefix('-'));
        namespace == self.namespace && rest.is_some_and(|rest| rest.split('-').count() == parts)
    }

    pub(super) fn reason(&self) -> String {
        let Self { ready, wanted, cause, .. } = self;
        let cause = if cause.is_empty() { String::new() } else { format!(": {cause}") };
        format!("{ready} of {wanted} pods ready{cause}")
    }
}

/// The workloads of a page that are not as they should be. Where the page holds no objects, namespaces are empty.
pub(super) fn unready(kind: Kind, page: &Table) -> Vec<Workload> {
    let rows = page.cells(["Name", "Ready", "Desired", "Current"]).zip(page.objects());
    let all = rows.map(|([name, ready, desired, current], object)| {
        // Daemon sets have a column for each number.
        let (ready, wanted) = ready.split_once('/').unwrap_or((&ready, &desired));
        let number = |text: &str| text.parse::<u32>().unwrap_or_default();
        let is = |c: &&Condition, kind: &str, status: &str| c.kind == kind && c.status == status;
        let conditions = &object.status.conditions;
        Workload {
            kind,
            namespace: object.metadata.namespace.clone(),
            name,
            ready: number(ready),
            wanted: number(wanted),
            lacks_pods: kind == Kind::DaemonSet
                && current.parse::<u32>().is_ok_and(|pods| pods < number(wanted)),
            timed_out: conditions.iter().any(|c| is(&c, "Progressing", "False")),
            cause: conditions
                .iter()
                .find(|c| is(c, "ReplicaFailure", "True"))
                .map(|c| c.message.clone())
                .unwrap_or_default(),
        }
    });
    // The DNS matters even if somebody wants no pod of it.
    let is_dns = |w: &Workload| kind == Kind::Deployment && w.name == "coredns";
    all.filter(|w| w.ready < w.wanted || (is_dns(w) && w.ready == 0)).collect()
}

/// How the volumes of a storage class are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Binding {
    /// At once.
    Immediate,
    /// When a pod uses them. Until then, claims wait for nothing that is wrong.
    FirstConsumer,
}

/// A page of storage classes, by name.
pub(super) fn classes(page: &Table) -> impl Iterator<Item = (String, Binding)> {
    page.cells(["Name", "VolumeBindingMode"]).map(|[name, mode]| {
        let name = name.split(' ').next().unwrap_or_default().to_owned();
        (name, if mode == "WaitForFirstConsumer" { Binding::FirstConsumer } else { Binding::Immediate })
    })
}

/// A claim of a volume that has none.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("pvc {namespace}/{name}")]
pub(super) struct Claim {
    pub(super) namespace: String,
    pub(super) name: String,
    /// `Pending` or `Lost`.
    status: String,
    class: String,
    /// How that class makes volumes; none if it does not exist.
    binding: Option<Binding>,
}

impl Claim {
    /// Whether it had a volume that is gone.
    pub(super) fn is_lost(&self) -> bool {
        self.status == "Lost"
    }

    /// What is wrong; none if it waits for its first pod.
    pub(super) fn reason(&self) -> Option<String> {
        if self.is_lost() {
            return Some("its volume is lost".to_owned());
        }
        match (self.class.as_str(), self.binding) {
            (_, Some(Binding::FirstConsumer)) => None,
            ("", _) => Some("has no volume: it names no StorageClass, and none is the default".to_owned()),
            (class, None) => Some(format!("has no volume: there is no StorageClass {class}")),
            (class, _) => Some(format!("has no volume: StorageClass {class} has not provisioned one")),
        }
    }
}

/// The claims of a page that have no volume. Where the page holds no objects, namespaces are empty.
pub(super) fn unbound(page: &Table, classes: &BTreeMap<String, Binding>) -> Vec<Claim> {
    let rows = page.cells(["Name", "Status", "StorageClass"]).zip(page.objects());
    let all = rows.map(|([name, status, class], object)| Claim {
        namespace: object.metadata.namespace.clone(),
        name,
        status,
        binding: classes.get(&class).copied(),
        class,
    });
    all.filter(|claim| ["Pending", "Lost"].contains(&claim.status.as_str())).collect()
}
