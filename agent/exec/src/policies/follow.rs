//! Follows the API and keeps a node's rules current. The executor does so, and `standby.rs` in its absence.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::LIMIT;
use super::mirror::Mirror;
use super::objects::PolicySpec;
use super::rules::Cluster;
use crate::kube_api::Resource::{self, Namespaces, NetworkPolicies, Pods};
use crate::kube_api::{ApiError, KUBELETS, role_and_binding};
use crate::kubernetes::api::ADMIN;
use crate::kubernetes::control_plane::ControlPlane;
use crate::watch::connect;
use crate::watch::kubelet::node_name;

/// How long changes gather before rules are made of them.
pub(super) const GATHER: Duration = Duration::from_millis(200);
/// The pods that have not ended.
const LIVE: &str = "status.phase!=Succeeded,status.phase!=Failed";

/// A node whose rules follow the API.
pub(super) trait Node {
    /// This machine, if it is a control plane node.
    fn control_plane(&self) -> Option<ControlPlane>;

    /// Sets the rules that follow from a cluster's objects, unless they are set. None stands for one without policies.
    async fn enforce(&self, objects: Option<Cluster>) -> Result<(), ApiError>;
}

/// Keeps the rules current until something fails.
pub(super) async fn follow(node: &impl Node) -> Result<Infallible, ApiError> {
    let_nodes_read(node, NetworkPolicies).await;
    let changed = Notify::new();
    let policies = Mirror::list(NetworkPolicies.all()).await?;
    let enforce = async {
        loop {
            while policies.objects().is_empty() {
                node.enforce(None).await?;
                changed.notified().await;
            }
            // A control plane node needs all pods to know which of them would not answer its pings.
            if !has_admin_file() {
                follow_own_pods(node, &policies, &changed).await?;
                if policies.objects().is_empty() {
                    continue;
                }
            }
            let_nodes_read(node, Namespaces).await;
            let_nodes_read(node, Pods).await;
            let namespaces = Mirror::list(Namespaces.all()).await?;
            // Many nodes may read them all, so the API server is told to leave out those without an address.
            let pods = Mirror::list(Pods.all().fields(&format!("status.podIP!=,{LIVE}"))).await?;
            let decide = async {
                while !policies.objects().is_empty() {
                    let cluster = Cluster {
                        policies: policies.objects(),
                        namespaces: namespaces.objects(),
                        pods: pods.objects(),
                    };
                    node.enforce(Some(cluster)).await?;
                    changed.notified().await;
                    sleep(GATHER).await;
                }
                Ok::<_, ApiError>(())
            };
            tokio::select! {
                failed = namespaces.watch(&changed) => return failed,
                failed = pods.watch(&changed) => return failed,
                ended = decide => ended?,
            }
        }
    };
    tokio::select! {
        failed = policies.watch(&changed) => failed,
        failed = enforce => failed,
    }
}

/// Whether this is a control plane node, or is becoming one: kubeadm writes that file before it starts the kubelet.
fn has_admin_file() -> bool {
    Path::new("/").join(ADMIN).exists()
}

/// Keeps the rules current by this node's own pods, which is all that they depend on while no policy selects one. Returns
/// when one does, or the last policy is gone. The rules then stay as they are: a new pod has no network until all are read.
async fn follow_own_pods(
    node: &impl Node,
    policies: &Mirror<PolicySpec>,
    changed: &Notify,
) -> Result<(), ApiError> {
    // Also those without an address, so that the other pods are read while a selected one starts.
    let name = node_name().await?;
    let pods = Mirror::list(Pods.all().fields(&format!("spec.nodeName={name},{LIVE}"))).await?;
    let decide = async {
        loop {
            let cluster =
                Cluster { policies: policies.objects(), namespaces: Vec::new(), pods: pods.objects() };
            if cluster.policies.is_empty() || cluster.has_selected_pod() {
                return Ok::<_, ApiError>(());
            }
            node.enforce(Some(cluster)).await?;
            changed.notified().await;
            sleep(GATHER).await;
        }
    };
    tokio::select! {
        failed = pods.watch(changed) => failed.map(|never| match never {}),
        ended = decide => ended,
    }
}

/// On a control plane node: gives all kubelets the right to read a list.
async fn let_nodes_read(node: &impl Node, resource: Resource) {
    let (group, resource) = resource.group_and_name();
    let Some(node) = node.control_plane() else { return };
    let name = format!("qb-nodes-read-{resource}");
    let rules = json!([{"apiGroups": [group], "resources": [resource], "verbs": ["list", "watch"]}]);
    let create = async {
        let mut api = connect(&node).await?.with_timeout(LIMIT);
        for (list, object) in role_and_binding(None, &name, &rules, KUBELETS) {
            api.create(&list, &object).await?;
        }
        Ok::<_, ApiError>(())
    };
    // This node's own API server may be away while others serve. If the right is missing, reading says so.
    if let Err(error) = create.await {
        tracing::debug!("cannot let nodes read {resource}: {error}");
    }
}
