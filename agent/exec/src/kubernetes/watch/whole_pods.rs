//! What takes reading every pod whole: the sum of their requests, and what the loss of each node would take down.

use std::collections::BTreeSet;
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
/// Most pods, and most volumes, for which losses are judged. They are all in memory for that.
const MOST_JUDGED: usize = 3_000;

/// The result of one reading.
pub(super) struct Summary {
    /// What all pods that have not ended request.
    pub(super) requested: Capacity,
    /// None if the cluster is too large.
    pub(super) losses: Option<Losses>,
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
    let is_judged = pods as usize <= MOST_JUDGED;
    if let Some(last) = last
        && pods as usize > PAGE
        && last.read.elapsed() < (KEPT.0 * pods).min(KEPT.1)
        // Healing takes missing losses for a cluster that is too large, so outdated ones are judged again at once.
        && (last.nodes == states || last.losses.is_none())
    {
        return Ok(last);
    }
    let (mut requested, mut cluster) = (Capacity::default(), Cluster::of_nodes(nodes));
    let running = Resource::Pods.all().fields("status.phase!=Succeeded,status.phase!=Failed");
    api.for_each(running, PAGE, |pod: Pod| {
        objects::add_requests(&pod, &mut requested);
        if is_judged && !pod.spec.node_name.is_empty() {
            cluster.add_pod(pod, &BTreeSet::new());
        }
    })
    .await?;
    let mut summary = Summary { requested, losses: None, read: Instant::now(), nodes: states };
    if is_judged {
        api.for_each(Resource::PersistentVolumes.all(), PAGE, |volume| {
            if cluster.volumes.len() <= MOST_JUDGED {
                cluster.volumes.push(volume);
            }
        })
        .await?;
        if cluster.volumes.len() <= MOST_JUDGED {
            let losses = tokio::task::spawn_blocking(move || cluster.losses()).await;
            summary.losses = Some(losses.map_err(|error| ApiError::Other(error.to_string()))?);
        }
    }
    Ok(summary)
}
