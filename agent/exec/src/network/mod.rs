//! The pod network of a cluster on this host: a bridge for the host's own pods, and a VXLAN overlay to the pods of the
//! other members. Everything on the host that is not qb's is left alone, unless an option allows a change.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: keeps the network up to date with the cluster's members, also after a reboot |
//! | `on_host.rs` | in the helper: compares the host with what it should be, and changes it |
//! | `plan.rs` | decides what links, addresses and routes there should be, and the changes to get there. Pure |
//! | `kernel.rs` | reads and changes them over netlink |
//! | `changes.rs` | shows the executor that links, routes or rules may have changed |
//! | `tables.rs` | reads `iptables-save`, and decides about rules. Pure |
//! | `options.rs` | applies the cluster's options for the network on the host |
//! | `wanted.rs` | what those options want of this host |
//! | `firewall/` | opens firewalld and ufw for the cluster, and closes them again |
//! | `offload.rs` | checksum offload of the overlay's device |
//! | `host_ports.rs` | brings back the rules for host ports of pods |
//! | `cni.rs` | configuration of the CNI plugins |
//! | `address/` | follows a change of this machine's address, and verifies those of other members |
//! | `policies/` | enforces the cluster's network policies on this host |
//! | `reachability/` | what pods reach: the cluster's DNS, its API, pods on other nodes |
//! | `probe/` | probes of ports between nodes |

pub(crate) mod address;
pub(crate) mod changes;
pub(crate) mod cni;
pub(crate) mod firewall;
pub(crate) mod host_ports;
pub(crate) mod kernel;
mod offload;
pub(crate) mod on_host;
pub(crate) mod options;
pub(crate) mod plan;
pub(crate) mod policies;
pub mod probe;
pub(crate) mod reachability;
pub(crate) mod tables;
pub(crate) mod wanted;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::host_step::NetworkMember;
use qb_model::assignment::Member;
use qb_model::assignment::history::Owner;
use qb_model::ids::{Name, NodeId};
use serde::{Deserialize, Serialize};

use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::control_plane::ControlPlane;
use crate::service::exec::{Exec, Inner, NodeError};
use crate::service::progress::StepError;

/// How long one update of the pod network may take.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Pause after an update that failed.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Most members of a cluster: its pod network has no more slots.
pub(crate) const MEMBERS: usize = qb_model::limits::KUBEADM_SLOTS as usize;

/// The current members of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peers {
    /// The cluster.
    pub cluster: Name,
    /// Its members, this node too, sorted by node.
    pub members: Vec<Member>,
}

impl Exec {
    /// Takes over who the members of a cluster are, and updates its pod network in the background. Does nothing for
    /// clusters that have no pod network on this machine.
    ///
    /// # Errors
    /// There are too many members, one has no IP address, or two have the same slot. Also if an address differs from
    /// the recorded one or lacks a signature: that member keeps its address or gets no route, and the others are updated.
    pub fn peers(&self, peers: &Peers) -> Result<(), String> {
        if peers.members.len() > MEMBERS {
            return Err(format!(
                "{} has {} members, at most {MEMBERS} are allowed",
                peers.cluster,
                peers.members.len()
            ));
        }
        let mut slots = BTreeSet::new();
        for member in &peers.members {
            let is_ip = member.address.parse::<IpAddr>().is_ok();
            if !is_ip || usize::from(member.slot) >= MEMBERS || !slots.insert(member.slot) {
                return Err(format!("{} has no IP address or no slot of its own", member.host));
            }
        }
        let me = self.node().ok_or_else(|| NodeError::Unknown.to_string())?;
        if !self.is_kubernetes(&peers.cluster) || self.0.is_adopted(&peers.cluster) {
            // The order to join brings the network. An adopted cluster has its own.
            return Ok(());
        }
        let part = |member: &Member| NetworkMember {
            host: member.host.clone(),
            address: member.address.clone(),
            slot: member.slot,
        };
        let mut others: Vec<_> = peers.members.iter().filter(|m| m.node != me).map(part).collect();
        others.sort_by_key(|member| member.slot);
        let differed = self.0.correct_addresses(&peers.cluster, &mut others)?;
        let before = self.0.reported_peers().insert(peers.cluster.clone(), others.clone());
        if before.as_ref() != Some(&others) {
            self.start_network_update(peers.cluster.clone());
            // A new member's kubelet may soon ask for a certificate. Only control plane nodes approve it.
            if before.is_some() && ControlPlane::find(&self.0, &peers.cluster).is_some() {
                self.0.options_changed.store(true, std::sync::atomic::Ordering::Relaxed);
            }
        }
        if differed {
            return Err(
                "a member's address has changed or is not signed yet: check its agent and its executor"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The other members whose reported address is not used until they have signed it.
    pub(crate) fn unsigned_peers(&self, peers: &Peers) -> Result<Vec<NodeId>, String> {
        let (history, me) = (self.0.history(Owner::Cluster(&peers.cluster))?, self.node());
        let is_known = |m: &Member| {
            history.allows(&m.address) && history.address(m.slot).is_none_or(|known| *known == m.address)
        };
        let unsigned = peers.members.iter().filter(|m| Some(m.node) != me && !is_known(m));
        Ok(unsigned.map(|member| member.node).collect())
    }

    /// Restores the pod networks of all clusters on this machine: a reboot removes them from the kernel.
    pub(crate) fn restore_networks(&self) {
        for cluster in self.clusters().unwrap_or_default() {
            if self.is_kubernetes(&cluster) && !self.0.is_adopted(&cluster) {
                self.start_network_update(cluster);
            }
        }
    }

    /// Updates one pod network in the background and retries until it succeeds. Members that are reported meanwhile
    /// are included.
    fn start_network_update(&self, cluster: Name) {
        self.0.addresses_changed.notify_one();
        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            loop {
                let Some(exec) = inner.upgrade().map(Exec) else { return };
                if !exec.is_kubernetes(&cluster) {
                    exec.0.reported_peers().remove(&cluster);
                    return;
                }
                let peers = exec.0.reported_peers().get(&cluster).cloned();
                let done = update(&exec.0, &cluster, peers.clone()).await;
                match done {
                    Ok(()) if exec.0.reported_peers().get(&cluster) == peers.as_ref() => return,
                    Ok(()) => continue,
                    Err(error) => tracing::warn!(%cluster, "pod network: {}; {}", error.text, error.remedy),
                }
                drop(exec);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
    }
}

/// Updates a pod network: to these members, or to those that are stored if none were reported yet.
async fn update(
    inner: &Inner,
    cluster: &Name,
    mut peers: Option<Vec<NetworkMember>>,
) -> Result<(), StepError> {
    inner.check_not_held()?;
    if let Some(peers) = &mut peers {
        inner.drop_displaced(cluster, peers)?;
    }
    let job = HostJob::new(cluster.clone(), peers.map_or(Work::Restore, Work::Peers));
    inner.run_job(Task { lane: Lane::Peers, title: "pod network", job, limit: TIME_LIMIT }).await.map(drop)
}
