//! Says in a plan what drains would meet, from the cluster as it is. It changes nothing, and no drain depends on it.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the request, and what is known of the cluster |
//! | `read.rs` | reads the cluster |
//! | `placement.rs` | whether another node can take a pod. Pure |
//! | `lines.rs` | the lines of the plan. Pure |
//! | `losses.rs` | what the loss of each node would take down, for the cluster's health. Pure |

mod lines;
mod losses;
mod placement;
mod read;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use qb_drivers::kube::{Budget, Condition, MIRROR, Node, PersistentVolume, Pod, PodStatus};
use qb_model::drain::DrainOptions;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};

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
}
