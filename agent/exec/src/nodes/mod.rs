//! Keeps a Node object for each member of a cluster.
//!
//! A kubelet registers only when it starts, and then without what kubeadm, qb and people have added. So every control
//! plane node saves the members' Nodes on its disk, where a restore does not reach them, and one puts back what was
//! deleted. Only the agent knows who is a member now, so nothing is created unless it asks for that Node.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: saves, completes and creates Nodes |
//! | `membership.rs` | the members, as the agent sends them |
//! | `saved.rs` | what is saved and put back. Pure |
//! | `on_host.rs` | in the helper: the step of a restore, and the restart of a kubelet whose Node is new |
//! | `drain/` | drains a node; takes another node out of a cluster |
//! | `labels/` | labels and taints of nodes |
//! | `failover/` | takes the pods of a machine that no longer answers out of their Services |
//! | `spread/` | keeps the replicas of the DNS and of add-ons on different nodes, with budgets |
//! | `fencing/` | stops the pods that must run once on a machine that is cut off, and starts them elsewhere |
//! | `workloads/` | lets all control plane nodes take workloads, or none |

pub(crate) mod drain;
pub(crate) mod failover;
pub(crate) mod fencing;
pub(crate) mod labels;
pub(crate) mod membership;
pub(crate) mod on_host;
mod saved;
mod spread;
pub(crate) mod workloads;

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::action::NodeRole;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::client::{Api, ApiError, Event, Resource};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect_balanced;
use crate::service::exec::Exec;
use crate::service::progress::StepError;
use membership::Membership;
use saved::{Saved, SavedNode};

/// The saved Nodes, in the cluster's directory.
const FILE: &str = "nodes.json";
/// Bytes of that file or of a list: 256 Nodes with the largest annotations, and their status.
const LIST_BYTES: usize = 96 << 20;
/// Time limit of a request.
const LIMIT: Duration = Duration::from_secs(10);

/// The resource version of the last list. Locked during a round, which may outlast the agent's wait for it.
static LAST_LIST: Mutex<String> = Mutex::const_new(String::new());

/// One round of comparing a cluster's Nodes with its members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodesRequest {
    /// The cluster.
    pub cluster: Name,
    /// Its members.
    pub members: Membership,
    /// Whether this control plane node is the one that changes Nodes. The others only save them.
    pub is_responsible: bool,
    /// The joined members whose Node is created if it is missing.
    pub register: Vec<String>,
}

/// Reads the saved Nodes. A damaged file is replaced in the next round, and must not block a restore.
fn read(dir: &Dir) -> Result<Saved, StepError> {
    let bytes = dir.read(&rel_path(FILE)?, LIST_BYTES as u64).map_err(|e| StepError::disk(FILE, &e))?;
    Ok(serde_json::from_slice(bytes.as_deref().unwrap_or(b"{}")).unwrap_or_else(|error| {
        tracing::warn!("{FILE} is damaged, so the Nodes are saved again: {error}");
        Saved::default()
    }))
}

/// Writes the saved Nodes if they have changed.
fn write(dir: &Dir, saved: &Saved) -> Result<(), StepError> {
    if read(dir)? == *saved {
        return Ok(());
    }
    let bytes = serde_json::to_vec(saved).map_err(|_| StepError::damaged(FILE))?;
    dir.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
}

/// All Nodes by name, and the resource version of the list.
async fn list(api: &mut Api) -> Result<(BTreeMap<String, SavedNode>, String), ApiError> {
    let mut all = BTreeMap::new();
    let add = |node: SavedNode| drop(all.insert(node.metadata.name.clone(), node));
    let version = api.for_each(Resource::Nodes.all(), 50, add).await?;
    Ok((all, version))
}

/// The last state of the Nodes that were deleted after this resource version, as far as the API server remembers.
async fn deleted_since(api: &mut Api, version: String) -> Result<Vec<SavedNode>, ApiError> {
    let mut deleted = Vec::new();
    let take = |event: Event<SavedNode>| {
        deleted.extend((event.kind == "DELETED").then_some(event.object));
        Ok(())
    };
    api.watch(Resource::Nodes.all(), version, Duration::from_secs(1), take).await?;
    Ok(deleted)
}

impl Exec {
    /// Saves the members' Nodes, completes those that a kubelet has registered anew, and creates the requested ones.
    /// Returns the joined members that have no Node, each with why it could not be created; empty if that was not tried.
    ///
    /// # Errors
    /// This machine runs no control plane, the API does not answer, or the file cannot be written.
    pub(crate) async fn sync_nodes(
        &self,
        request: NodesRequest,
    ) -> Result<BTreeMap<String, String>, StepError> {
        let NodesRequest { cluster, members, is_responsible, register } = request;
        let own = ControlPlane::find(&self.0, &cluster)
            .ok_or_else(|| StepError::new("this machine is not a control plane node", ""))?;
        let before =
            self.0.watched.lock().entry(cluster.clone()).or_default().members.replace(members.clone());
        if before.as_ref() != Some(&members) {
            self.0.read_now.notify_one();
        }
        // Its Nodes are neither marked nor created. A missing one is reported with the cluster's health.
        if crate::lifecycle::adoption::is_adopted(&own.dir) {
            return Ok(BTreeMap::new());
        }
        let mut version = LAST_LIST
            .try_lock()
            .map_err(|_| StepError::new("the previous check of the Nodes is still running", ""))?;
        let mut saved = read(&own.dir)?;
        saved
            .nodes
            .retain(|name, node| members.joined.get(name).is_some_and(|member| node.is_marked(member)));
        saved.removed.clone_from(&members.removed);
        write(&own.dir, &saved)?;
        let mut missing = BTreeMap::new();
        if members.is_restoring {
            version.clear();
            return Ok(missing);
        }
        let api = &mut connect_balanced(&self.0, &cluster).await?.with_timeout(LIMIT);
        let (mut found, listed) = list(api).await?;
        let is_gone = |node: &SavedNode| {
            found.get(&node.metadata.name).is_none_or(|now| now.metadata.uid != node.metadata.uid)
        };
        // Taken first, so that a version which the API server refuses fails one round only.
        let since = std::mem::replace(&mut *version, listed);
        if !since.is_empty() && saved.nodes.values().any(is_gone) {
            // A Node is often cordoned or labelled just before it is deleted.
            for node in deleted_since(api, since).await? {
                if let Some(member) = members.joined.get(&node.metadata.name).filter(|of| node.is_marked(of))
                {
                    saved.nodes.insert(node.metadata.name.clone(), node.to_saved(member));
                    self.0.read_now.notify_one();
                }
            }
        }
        let has_workers = members.joined.values().any(|member| member.role == NodeRole::Worker);
        for (name, member) in &members.joined {
            let copy = saved.nodes.get(name);
            let Some(node) = found.remove(name) else {
                let node = copy
                    .cloned()
                    .unwrap_or_else(|| SavedNode::initial(name, member.role, has_workers).marked(member));
                if !register.contains(name) {
                    missing.insert(name.clone(), String::new());
                } else if let Err(error) = self.create_node(api, &cluster, &node).await {
                    missing.insert(name.clone(), error.text);
                }
                continue;
            };
            if node.has_taint(fencing::record::FENCED)
                && self.0.check_not_held().is_ok()
                && let Err(error) = fencing::takeover::lift(api, name).await
            {
                tracing::warn!(%cluster, "cannot lift the taints of {name}: {error}");
            }
            let lost = node.lost(copy, member, has_workers);
            if lost.is_none() {
                saved.nodes.insert(name.clone(), node.to_saved(member));
            }
            if is_responsible && !node.is_marked(member) && self.0.check_not_held().is_ok() {
                let patch = node.completed(lost.unwrap_or_default()).marked(member).patch();
                match api.patch(&Resource::Nodes.named(name), &patch).await {
                    Ok(()) => {}
                    // After a conflict, the next round reads the Node again.
                    Err(error) if error.is_conflict() => {}
                    Err(error) => tracing::warn!(%cluster, "cannot update the Node {name}: {error}"),
                }
            }
        }
        write(&own.dir, &saved)?;
        if let Err(error) = self.spread(api, &own, &members, is_responsible).await {
            tracing::warn!(%cluster, "cannot check whether the DNS and add-ons are spread: {error}");
        }
        Ok(missing)
    }

    async fn create_node(&self, api: &mut Api, cluster: &Name, node: &SavedNode) -> Result<(), StepError> {
        self.0.check_not_held()?;
        let refusal = api.try_create(&Resource::Nodes.all(), &node.manifest()).await?;
        // If it exists, its kubelet was faster, and the next round completes that Node.
        let Some(refusal) = refusal else {
            self.read_until_healthy(cluster);
            return Ok(());
        };
        let (status, message) = (refusal.status, refusal.explanation().message);
        let cause = message.as_deref().unwrap_or("it gives no reason");
        Err(StepError::new(format!("the API server answers {status}: {cause}"), ""))
    }
}
