//! What takes reading every pod whole: the sum of their requests, and what the loss of each node would take down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_drivers::kube::{Node, Pod};
use qb_model::board::{Capacity, Losses};
use tokio::time::Instant;

use super::objects;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::nodes::drain::preview::Cluster;

/// Objects of a page. A cluster with no more pods than this is read every time.
const PAGE: usize = 50;
/// How long the result for a larger one is kept: for each of its pods, and at most.
const KEPT: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(300));
/// Most pods, and most volumes, for which all losses are judged. They are all in memory for that.
const MOST_JUDGED: usize = 3_000;

/// The result of one reading.
pub(super) struct Summary {
    /// What all pods that have not ended request.
    pub(super) requested: Capacity,
    /// Of a cluster that is too large only the local claims.
    pub(super) losses: Losses,
    read: Instant,
    /// Whether each node was ready, and whether it was cordoned.
    nodes: Vec<(bool, bool)>,
}

/// Reads a cluster of these nodes and so many pods, unless the `last` result still counts.
pub(super) async fn read(
    api: &mut Api,
    last: Option<Summary>,
    nodes: Vec<Node>,
    pods: u32,
) -> Result<Summary, ApiError> {
    let states = Vec::from_iter(nodes.iter().map(|node| (node.is_ready(), node.is_cordoned())));
    let (is_judged, mut cluster) = (pods as usize <= MOST_JUDGED, Cluster::of_nodes(nodes));
    let is_recent =
        |last: &Summary| pods as usize > PAGE && last.read.elapsed() < (KEPT.0 * pods).min(KEPT.1);
    // Healing acts on the volumes of a node that has failed, so a change of the nodes outdates the losses at once.
    match last.filter(is_recent) {
        Some(last) if last.nodes == states => return Ok(last),
        Some(last) if !is_judged => {
            return Ok(Summary { losses: read_losses(api, cluster, false).await?, nodes: states, ..last });
        }
        _ => {}
    }
    let mut requested = Capacity::default();
    let running = Resource::Pods.all().fields("status.phase!=Succeeded,status.phase!=Failed");
    api.for_each(running, PAGE, |pod: Pod| {
        objects::add_requests(&pod, &mut requested);
        if is_judged && !pod.spec.node_name.is_empty() {
            cluster.add_pod(pod, &BTreeSet::new());
        }
    })
    .await?;
    let losses = read_losses(api, cluster, is_judged).await?;
    Ok(Summary { requested, losses, read: Instant::now(), nodes: states })
}

/// Reads the volumes, and judges the loss of each node. Of a large cluster it keeps only the names of the local claims.
async fn read_losses(api: &mut Api, mut cluster: Cluster, has_pods: bool) -> Result<Losses, ApiError> {
    let mut local = BTreeMap::new();
    api.for_each(Resource::PersistentVolumes.all(), PAGE, |volume| {
        local.extend(cluster.local_claim(&volume));
        if has_pods && cluster.volumes.len() <= MOST_JUDGED {
            cluster.volumes.push(volume);
        }
    })
    .await?;
    let is_partial = !has_pods || cluster.volumes.len() > MOST_JUDGED;
    let losses = tokio::task::spawn_blocking(move || Losses { is_partial, ..cluster.losses(&local) }).await;
    losses.map_err(|error| ApiError::Other(error.to_string()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use super::*;
    use crate::security::tls::client::Connection;

    fn node(name: &str, ready: &str) -> Node {
        let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
        let node = json!({"metadata": {"name": name, "labels": {"host": name}}, "status": status});
        serde_json::from_value(node).unwrap()
    }

    fn nodes(b_is_ready: &str) -> Vec<Node> {
        vec![node("a", "True"), node("b", b_is_ready)]
    }

    fn volume(claim: &str, hosts: &[&str]) -> Value {
        let terms = json!([{"matchExpressions": [{"key": "host", "operator": "In", "values": hosts}]}]);
        let affinity = json!({"required": {"nodeSelectorTerms": terms}});
        let spec = json!({"claimRef": {"namespace": "shop", "name": claim}, "nodeAffinity": affinity});
        json!({"spec": spec, "status": {"phase": "Bound"}})
    }

    /// An API server that has these volumes and nothing else.
    async fn api_with(volumes: Arc<Mutex<Vec<Value>>>) -> Api {
        let list = move |uri: Uri| async move {
            let is_volumes = uri.path().ends_with("persistentvolumes");
            json!({"items": if is_volumes { volumes.lock().unwrap().clone() } else { Vec::new() }})
                .to_string()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = Connection::open_plain(listener.local_addr().unwrap(), Duration::from_secs(30));
        let api = Api::new(connection.await.unwrap());
        tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(list)).await });
        api
    }

    #[tokio::test]
    async fn a_failed_node_is_known_to_have_no_claim_however_many_others_have_one() {
        let others = Vec::from_iter((0..100).map(|n| format!("n{n}")));
        let volumes = others.iter().map(|name| volume(name, &[name.as_str()]));
        let mut api = api_with(Arc::new(Mutex::new(volumes.collect()))).await;
        let mut all = nodes("Unknown");
        all.extend(others.iter().map(|name| node(name, "Unknown")));
        let losses = read(&mut api, None, all, 3_001).await.unwrap().losses;
        assert_eq!(losses.claims_on("b"), Some(vec![]));
        assert!(others.iter().all(|name| losses.claims_on(name).is_none_or(|claims| !claims.is_empty())));
    }

    #[tokio::test]
    async fn a_large_cluster_still_names_the_local_claims_of_a_node_that_fails() {
        for (pods, shares) in [(10, 3_001), (3_001, 1)] {
            let volumes = Arc::new(Mutex::new(vec![volume("share", &["a", "b"]); shares]));
            let mut api = api_with(Arc::clone(&volumes)).await;
            let before = read(&mut api, None, nodes("True"), pods).await.unwrap();
            assert_eq!(before.losses, Losses { is_partial: true, ..Losses::default() });
            volumes.lock().unwrap().push(volume("db", &["b"]));
            let losses = read(&mut api, Some(before), nodes("Unknown"), pods).await.unwrap().losses;
            assert!(losses.is_partial);
            assert_eq!([losses.claims_on("a"), losses.claims_on("b")], [Some(vec![]), Some(vec!["shop/db"])]);
        }
    }
}
