//! Follows the API and keeps a node's rules current. The executor does so, and `standby.rs` in its absence.

use std::convert::Infallible;

use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::mirror::Mirror;
use super::rules::Cluster;
use super::{GATHER, LIMIT};
use crate::kubernetes::client::Resource::{self, Namespaces, NetworkPolicies, Pods};
use crate::kubernetes::client::{ApiError, KUBELETS, role_and_binding};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect;

/// The pods that can have an address. Every node reads them all, so the API server is told to leave the others out.
const WITH_ADDRESS: &str = "status.podIP!=,status.phase!=Succeeded,status.phase!=Failed";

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
            let_nodes_read(node, Namespaces).await;
            let_nodes_read(node, Pods).await;
            let namespaces = Mirror::list(Namespaces.all()).await?;
            let pods = Mirror::list(Pods.all().fields(WITH_ADDRESS)).await?;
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
