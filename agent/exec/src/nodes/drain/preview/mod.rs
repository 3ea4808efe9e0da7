//! Says in a plan what drains would meet, from the cluster as it is. It changes nothing, and no drain depends on it.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | reads the cluster |
//! | `placement.rs` | whether another node can take a pod. Pure |
//! | `lines.rs` | the lines of the plan. Pure |
//! | `losses.rs` | what the loss of each node would take down, for the cluster's health. Pure |

mod lines;
mod losses;
mod placement;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use qb_drivers::kube::{Budget, Condition, MIRROR, Node, PersistentVolume, Pod, PodStatus};
use qb_model::drain::DrainOptions;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};

use super::blockers::Options;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::watch::{PAGE_LIMIT, connect_balanced};
use crate::service::exec::Exec;

/// Time limit of reading the cluster. The agent waits a little longer.
const LIMIT: Duration = Duration::from_secs(20);
/// Objects in a page of a list.
const PAGE: usize = 50;

/// A request to say what drains would meet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainPreview {
    /// The cluster.
    pub cluster: Name,
    /// The names of the nodes, in groups that are out of service at the same time.
    pub waves: Vec<Vec<String>>,
    /// The choices of the drains.
    pub options: DrainOptions,
}

/// What the API shows.
#[derive(Default)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    /// All pods that are on a node and have not finished.
    pods: Vec<Pod>,
    /// The indexes in `pods` of those on the nodes to drain.
    drained: Vec<usize>,
    budgets: Vec<Budget>,
    pub(crate) volumes: Vec<PersistentVolume>,
}

impl Cluster {
    /// These nodes, without pods.
    pub(crate) fn of_nodes(nodes: Vec<Node>) -> Self {
        Self { nodes, ..Self::default() }
    }

    /// Adds a pod without the large parts that no plan reads, since there may be thousands.
    pub(crate) fn add_pod(&mut self, mut pod: Pod, drained: &BTreeSet<&str>) {
        let ready =
            pod.ready_condition().map(|ready| Condition { rest: Default::default(), ..ready.clone() });
        let conditions = ready.as_slice().to_vec();
        pod.status = PodStatus { phase: pod.status.phase, conditions, ..PodStatus::default() };
        pod.metadata.annotations = pod.metadata.annotations.remove_entry(MIRROR).into_iter().collect();
        if drained.contains(pod.spec.node_name.as_str()) {
            self.drained.push(self.pods.len());
        }
        self.pods.push(pod);
    }

    /// Whether one of its nodes would take this pod besides those that it has.
    pub(crate) fn has_room_for(&self, pod: &Pod) -> bool {
        placement::Placement::of(self).without(&[]).choices(pod, 1) > 0
    }

    async fn read(api: Api, drained: BTreeSet<&str>) -> Result<Self, ApiError> {
        let mut api = api.with_timeout(PAGE_LIMIT);
        let pods =
            Resource::Pods.all().fields("spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed");
        let mut cluster = Self::default();
        api.for_each(Resource::Nodes.all(), PAGE, |node| cluster.nodes.push(node)).await?;
        api.for_each(pods, PAGE, |pod| cluster.add_pod(pod, &drained)).await?;
        api.for_each(Resource::PersistentVolumes.all(), PAGE, |volume| cluster.volumes.push(volume)).await?;
        let budgets = api.discover(Resource::PodDisruptionBudgets).await?;
        api.for_each(budgets, PAGE, |budget| cluster.budgets.push(budget)).await?;
        // These are removed when they would hold a drain.
        cluster.budgets.retain(|budget| !crate::nodes::spread::own_budget::is_own(budget));
        Ok(cluster)
    }
}

impl Exec {
    /// The lines of a plan about these drains.
    ///
    /// # Errors
    /// This machine runs no control plane of the cluster, or its API cannot be read in time.
    pub(crate) async fn plan_drain(&self, request: DrainPreview) -> Result<Vec<String>, String> {
        let DrainPreview { cluster: name, waves, options } = request;
        let drained = waves.iter().flatten().map(String::as_str).collect();
        let read = async { Cluster::read(connect_balanced(&self.0, &name).await?, drained).await };
        let cluster = tokio::time::timeout(LIMIT, read)
            .await
            .map_err(|_| format!("the API did not list all pods within {} s", LIMIT.as_secs()))?
            .map_err(|e| format!("the API cannot be read: {e}"))?;
        // Comparing each pod with each node takes long in a large cluster, and would block other tasks.
        tokio::task::spawn_blocking(move || {
            lines::of(&cluster, name.as_str(), &waves, &Options::from(options))
        })
        .await
        .map_err(|e| e.to_string())
    }
}
