//! Applies groups of nodes. The groups are verified here. Which labels a machine has is the word of the agent, since the
//! site does not keep the intents that set them. So a machine's own agent chooses at most among signed settings for that
//! machine, and labels and taints in Kubernetes follow the state of a control plane node.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the requests |
//! | `memory.rs` | what is remembered between them |
//! | `own.rs` | in every executor: brings kubelet and runtime to the settings |
//! | `room.rs` | whether the node's pods still fit with them. Pure |
//! | `on_host.rs` | in the helper: changes the files, and puts them back if a service does not start |
//! | `nodes.rs` | in one control plane executor: labels and taints of all Nodes, and what their kubelets run with |

pub(crate) mod memory;
mod nodes;
pub(crate) mod on_host;
mod own;
mod room;

use qb_model::action::{Action, MAX_GROUPS, NodeGroup};
use qb_model::board::GroupProgress;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};

use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use memory::Memory;

/// Groups of a cluster. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsRequest {
    /// The cluster.
    pub cluster: Name,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The intent of each group.
    pub groups: Vec<CitedIntent>,
}

/// What a node may do about its settings. The order of the variants is the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupTurn {
    /// Only compare, unless it has just joined.
    Compare,
    /// Restart its services.
    Apply,
    /// It is about to join: set up the runtime, and register with a taint.
    BeforeJoin,
}

/// How far a node is with its settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnGroups {
    /// None if it has no settings, and is to have none.
    pub progress: Option<GroupProgress>,
    /// Whether it would apply them in its turn.
    pub is_due: bool,
}

/// Groups that administrators signed.
pub(crate) struct VerifiedGroups {
    cluster: Name,
    groups: Vec<NodeGroup>,
}

impl Exec {
    /// Verifies that administrators signed the groups, and that this machine has seen no newer ones.
    ///
    /// # Errors
    /// The trust log or an intent is invalid or outdated, or an intent is about something else.
    pub(crate) fn verify_groups(&self, request: &GroupsRequest) -> Result<VerifiedGroups, AccessError> {
        if request.groups.len() > MAX_GROUPS {
            return Err(AccessError::Intent(format!("a cluster has at most {MAX_GROUPS} groups")));
        }
        let (trust, cluster) = (self.admins(&request.grounds)?, request.cluster.clone());
        let purpose = format!("set a group of {cluster}");
        let verify = |intent: &CitedIntent| {
            intent.verify(self, &trust, &purpose, |action| match action {
                Action::ClusterGroupSet(group) if group.cluster == cluster => Some(group),
                _ => None,
            })
        };
        let groups =
            request.groups.iter().map(verify).collect::<Result<_, _>>().map_err(AccessError::Intent)?;
        Ok(VerifiedGroups { cluster, groups })
    }

    fn with_memory<T>(&self, cluster: &Name, use_it: impl FnOnce(&mut Memory) -> T) -> T {
        use_it(&mut self.0.watched.lock().entry(cluster.clone()).or_default().groups)
    }
}
