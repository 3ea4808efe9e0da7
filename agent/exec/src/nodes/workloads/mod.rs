//! What each control plane node does about the cluster's workloads.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | when it has joined, and after upgrades: gives this node the taints of the oldest, so that all take workloads, or none |
//! | `rule.rs` | decides that. Pure |
//!
//! Every minute it also deletes pods that ended because their machine shut down.

mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::kube::Node;
use qb_model::ids::Name;

use crate::kubernetes::api::minor;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::kubernetes::watch::{connect, ended_pods};
use crate::service::exec::Exec;

/// Interval of the attempts.
const EVERY: Duration = Duration::from_secs(20);
/// Every so many times ended pods are deleted, too, and the nodes' rights for drains are checked.
const DELETE_EVERY: u32 = 3;
/// How often a round tries to change the node. Right after a join, the kubelet and controllers write it, too.
const ATTEMPTS: u32 = 5;
/// Time limit of a request.
const LIMIT: Duration = Duration::from_secs(10);

impl Exec {
    /// Starts to maintain the workloads of clusters whose control plane node this is. It ends with this executor.
    pub(crate) fn start_workloads(&self) {
        let order_done = Arc::clone(&self.0.order_done);
        self.spawn_loop(|ticker| async move {
            // By cluster, the bundle tree with which this node was compared: an upgrade selects another one.
            let mut settled: BTreeMap<Name, String> = BTreeMap::new();
            for turn in 1_u32.. {
                // The next control plane node joins within seconds, and copies what this one has decided.
                let _ = tokio::time::timeout(EVERY, order_done.notified()).await;
                let Some(exec) = ticker.exec() else { return };
                let clusters = exec.clusters().unwrap_or_default();
                // A node that left and came back is new.
                settled.retain(|cluster, _| clusters.contains(cluster));
                for cluster in clusters {
                    let Some(node) = ControlPlane::find(&exec.0, &cluster) else { continue };
                    if crate::lifecycle::adoption::is_only_watched(&node.dir) {
                        continue;
                    }
                    // The pods and taints of an adopted cluster are not qb's.
                    let is_adopted = crate::lifecycle::adoption::is_adopted(&node.dir);
                    if turn % DELETE_EVERY == 0
                        && !is_adopted
                        && let Err(error) = delete_ended_pods(&node).await
                    {
                        tracing::debug!(%cluster, "cannot delete pods that a shutdown ended: {error}");
                    }
                    if (turn % DELETE_EVERY == 0 || !settled.contains_key(&cluster))
                        && let Err(error) = grant_drain_rights(&node).await
                    {
                        tracing::debug!(%cluster, "cannot let nodes read what their drains need: {error}");
                    }
                    let Ok(Some(tree)) = node.selected_tree() else { continue };
                    if is_adopted || settled.get(&cluster) == Some(&tree) {
                        settled.insert(cluster, tree);
                        continue;
                    }
                    match settle(&node).await {
                        Ok(true) => drop(settled.insert(cluster, tree)),
                        Ok(false) => {}
                        Err(error) => {
                            tracing::debug!(%cluster, "cannot read or change this node's taints: {error}");
                        }
                    }
                }
            }
        });
    }
}

/// Deletes the pods that a shutdown ended, in the whole cluster.
async fn delete_ended_pods(node: &ControlPlane) -> Result<(), ApiError> {
    let mut api = connect(node).await?.with_timeout(LIMIT);
    for (namespace, name) in ended_pods::list(&mut api).await? {
        api.delete(&Resource::Pods.within(&namespace).named(&name)).await?;
    }
    Ok(())
}

async fn grant_drain_rights(node: &ControlPlane) -> Result<(), ApiError> {
    crate::nodes::drain::rights::grant(&mut connect(node).await?).await
}

/// Returns whether nothing is left to do.
async fn settle(node: &ControlPlane) -> Result<bool, ApiError> {
    let own = node.own_member()?.address.to_string();
    let minor = minor(&running_version(&node.root)?);
    set_taints(&mut connect(node).await?.with_timeout(LIMIT), &own, minor).await
}

/// Patches the node with the address `own`, and reads it again after a conflict. Returns whether nothing is left to do.
async fn set_taints(api: &mut Api, own: &str, minor: u32) -> Result<bool, ApiError> {
    let control_plane = Resource::Nodes.all().labels("node-role.kubernetes.io/control-plane");
    for _ in 0..ATTEMPTS {
        let nodes: Vec<Node> = api.list(&control_plane).await?;
        let Some(patch) = rule::patch(&nodes, own, minor) else {
            return Ok(rule::find(&nodes, own).is_some());
        };
        match api.patch(&Resource::Nodes.named(&patch.node), &patch.body).await {
            Err(error) if error.is_conflict() => {}
            patched => return patched.map(|()| true),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicU32, Ordering};

    use hyper::{Method, StatusCode};
    use serde_json::json;

    use super::*;
    use crate::security::tls::client::Connection;

    #[tokio::test]
    async fn a_node_that_others_write_is_read_and_patched_again() {
        for (conflicts, is_done) in [(0, true), (ATTEMPTS - 1, true), (ATTEMPTS, false)] {
            // Each read is followed by a write of the kubelet, until it has written `conflicts` times.
            let version = Arc::new(AtomicU32::new(0));
            let router = axum::Router::new().fallback(move |method: Method, body: String| async move {
                let now = version.load(Ordering::SeqCst);
                if method == Method::PATCH {
                    let is_current = body.contains(&format!(r#""resourceVersion":"{now}""#));
                    return (if is_current { StatusCode::OK } else { StatusCode::CONFLICT }, String::new());
                }
                version.store(conflicts.min(now + 1), Ordering::SeqCst);
                let node = json!({
                    "metadata": { "name": "h1", "resourceVersion": now.to_string(), "creationTimestamp": "" },
                    "status": { "addresses": [{ "address": "10.0.0.1" }] },
                });
                (StatusCode::OK, json!({ "items": [node] }).to_string())
            });
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::spawn(async move { axum::serve(listener, router).await });
            let mut api = Api::new(Connection::open_plain(address, LIMIT).await.unwrap());
            assert_eq!(set_taints(&mut api, "10.0.0.1", 33).await.unwrap(), is_done, "{conflicts} conflicts");
        }
    }
}
