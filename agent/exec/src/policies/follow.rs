//! Follows the API and keeps a node's rules current. The executor does so, and `standby.rs` in its absence.

use std::convert::Infallible;
use std::time::Duration;

use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::LIMIT;
use super::mirror::Mirror;
use super::rules::Cluster;
use crate::kubernetes::control_plane::ControlPlane;
use crate::watch::{WatchError, connect};

/// How long changes gather before rules are made of them.
pub(super) const GATHER: Duration = Duration::from_millis(200);

/// A node whose rules follow the API.
pub(super) trait Node {
    /// This machine, if it is a control plane node.
    fn control_plane(&self) -> Option<ControlPlane>;

    /// Sets the rules that follow from a cluster's objects, unless they are set. None stands for one without policies.
    async fn enforce(&self, objects: Option<Cluster>) -> Result<(), WatchError>;
}

/// Keeps the rules current until something fails.
pub(super) async fn follow(node: &impl Node) -> Result<Infallible, WatchError> {
    let_nodes_read(node, "networking.k8s.io", "networkpolicies").await;
    let changed = Notify::new();
    let policies = Mirror::list("/apis/networking.k8s.io/v1/networkpolicies").await?;
    let enforce = async {
        loop {
            while policies.objects().is_empty() {
                node.enforce(None).await?;
                changed.notified().await;
            }
            let_nodes_read(node, "", "namespaces").await;
            let_nodes_read(node, "", "pods").await;
            let (namespaces, pods) =
                (Mirror::list("/api/v1/namespaces").await?, Mirror::list("/api/v1/pods").await?);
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
                Ok::<_, WatchError>(())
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
async fn let_nodes_read(node: &impl Node, group: &str, resource: &str) {
    const RBAC: &str = "rbac.authorization.k8s.io";
    let Some(node) = node.control_plane() else { return };
    let name = format!("qb-nodes-read-{resource}");
    let role = json!({"metadata": {"name": name}, "rules": [{"apiGroups": [group], "resources": [resource], "verbs": ["list", "watch"]}]});
    let binding = json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
        "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": "system:nodes"}],
    });
    let create = async {
        let mut api = connect(&node).await?;
        api.create(&format!("/apis/{RBAC}/v1/clusterroles"), role.to_string(), LIMIT).await?;
        Ok::<_, WatchError>(
            api.create(&format!("/apis/{RBAC}/v1/clusterrolebindings"), binding.to_string(), LIMIT).await?,
        )
    };
    // This node's own API server may be away while others serve. If the right is missing, reading says so.
    if let Err(error) = create.await {
        tracing::debug!("cannot let nodes read {resource}: {error}");
    }
}
