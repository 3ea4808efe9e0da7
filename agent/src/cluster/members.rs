//! Sends the list of the members of this node's cluster to its executor, which sets up the pod network, and
//! to the balancer of API servers. It does so after every change and after every start.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_exec::{AddressProof, Peers, RemoteExec, StandingUpdate};
use qb_model::action::NodeRole;
use qb_model::assignment::Member;
use qb_model::basics::driver::capabilities;
use qb_model::state::{Cluster, NodePhase, SiteState};
use qb_model::statement::Observation;
use qb_model::{Name, NodeId};

use super::balancer::{ApiServers, Backends};
use super::failover::Verdicts;
use super::grounds::{cited, of_trust};
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::kind;

/// Port of an API server.
const API_PORT: u16 = 6443;
/// Pause before the list is sent again to an executor that did not accept it.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long a member may take to send its signature. The routes to the others wait meanwhile.
const SIGNATURE_DEADLINE: Duration = Duration::from_secs(3);

/// Sends the members for as long as the agent runs.
pub async fn run(node: Arc<Node>, servers: Arc<ApiServers>) {
    let Some(exec) = node.exec.get() else { return };
    let (mut state, mut link) = (node.state.clone(), exec.link());
    let mut sent: Option<(Peers, bool)> = None;
    let (mut unsigned, mut verdicts) = (Vec::new(), Verdicts::of(&node));
    loop {
        let site = node.site();
        // Nodes that were handed back are no members any more, but still serve. So both lists stay as they were.
        let is_frozen = cluster(&site, &node.id()).is_some_and(Cluster::is_handed_back);
        if !is_frozen {
            let backends =
                backends(&site, &node.id(), node.config.address, |id| node.board().gone(id).is_some());
            servers.backends.send_if_modified(|current| {
                let news = *current != backends;
                *current = backends;
                news
            });
        }
        // An executor keeps no list before it has the cluster, so it gets the same one again when this node has joined.
        let serves = site.node(&node.id()).is_some_and(|own| own.phase.serves());
        let now = peers(&site, &node.id()).filter(|_| !is_frozen).map(|peers| (peers, serves));
        let mut retry = false;
        if sent != now {
            if let (Some((peers, _)), Some(exec)) = (&now, exec.remote()) {
                let before =
                    std::mem::replace(&mut unsigned, send_signatures(&node, &site, exec, peers).await);
                for why in unsigned.iter().filter(|why| !before.contains(*why)) {
                    tracing::warn!(cluster = %peers.cluster, "{why}");
                }
            }
            retry = match &now {
                Some((peers, _)) => match exec.peers(peers.clone()).await {
                    Ok(()) => false,
                    Err(why) => {
                        tracing::debug!(cluster = %peers.cluster, "cannot send the cluster's members to the executor: {why}");
                        true
                    }
                },
                None => false,
            };
            // A refused list may have been applied in part.
            sent = now.filter(|_| !retry);
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            // An executor that was restarted has lost the list.
            changed = link.changed() => {
                if changed.is_err() { return }
                sent = None;
            }
            () = verdicts.changed() => {}
            () = tokio::time::sleep(RETRY_PAUSE), if retry => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

/// This node's signature of its own address, for the executors of other members.
pub fn sign_address(node: &Node) -> String {
    Observation::address(&node.config.address.to_string()).sign(node.enrolment.site, &node.identity.key)
}

/// The signature of this node's executor for its address, or why there is none.
pub async fn prove_address(node: &Node, cluster: Name) -> Result<AddressProof, String> {
    let exec = node.exec.get().and_then(|exec| exec.remote()).ok_or("this node has no packaged executor")?;
    exec.sign_address(cluster).await.map_err(|e| e.to_string())
}

/// Asks members for the signatures that the executor lacks, and passes them on. Returns a sentence for each failure.
async fn send_signatures(node: &Node, state: &SiteState, exec: &RemoteExec, peers: &Peers) -> Vec<String> {
    // An executor that fails here either needs no signatures or refuses the list as well, which is retried.
    let unsigned = exec.unsigned_peers(peers.clone()).await.unwrap_or_default();
    let members = Vec::from_iter(peers.members.iter().filter(|member| unsigned.contains(&member.node)));
    let requests =
        Vec::from_iter(members.iter().map(|member| signatures(node, state, &peers.cluster, member)));
    let (answers, mut failures) = (join_all(requests).await, Vec::new());
    for (member, updates) in members.into_iter().zip(answers) {
        // One by one, since an executor of 0.3 knows only the agent's signature.
        for update in updates {
            let sent = match update {
                Ok(update) => {
                    exec.record_standing(of_trust(state), vec![update]).await.map_err(|e| e.to_string())
                }
                Err(why) => Err(why),
            };
            failures.extend(sent.err().map(|why| (member, why)));
        }
    }
    if !failures.is_empty() {
        let left = exec.unsigned_peers(peers.clone()).await.unwrap_or(unsigned);
        failures.retain(|(member, _)| left.contains(&member.node));
    }
    let sentence = |(member, why): (&Member, String)| {
        let Member { host, address, .. } = member;
        clean_line(&format!(
            "the address {address} of {host} is not used until that node has signed it: {why}"
        ))
    };
    failures.into_iter().map(sentence).collect()
}

/// Asks a member for two signatures of its address. The agent's is enough for a new member, and a change needs the executor's.
async fn signatures(
    node: &Node,
    state: &SiteState,
    cluster: &Name,
    member: &Member,
) -> [Result<StandingUpdate, String>; 2] {
    let (signature, proof) = tokio::join!(
        node.request::<(), String>(member.node, kind::ADDRESS, &(), SIGNATURE_DEADLINE),
        node.request::<Name, Result<AddressProof, String>>(
            member.node,
            kind::ADDRESS_PROOF,
            cluster,
            SIGNATURE_DEADLINE
        ),
    );
    let by_agent = signature.map_err(|e| e.to_string()).and_then(|signature| {
        let order = state.node(&member.node).and_then(|record| cited(state, &record.phase.cites()?));
        let order = order.ok_or("the intent that attached it is missing from this node's state")?;
        Ok(StandingUpdate::SignedAddress {
            cluster: cluster.clone(),
            address: member.address.clone(),
            signature,
            order,
        })
    });
    let proof = proof.unwrap_or_else(|e| Err(e.to_string()));
    [by_agent, proof.map(|proof| StandingUpdate::ChangedAddress(cluster.clone(), member.clone(), proof))]
}

/// The cluster of a node, if its driver is kubeadm.
fn cluster<'a>(state: &'a SiteState, me: &NodeId) -> Option<&'a Cluster> {
    let cluster = state.cluster(state.node(me)?.phase.cluster()?)?;
    (capabilities(cluster.driver.as_str()).networks).then_some(cluster)
}

/// The members of this node's cluster, including this node, sorted by node. A node that leaves stays in the
/// list until it is gone, since its pods still have their addresses.
fn peers(state: &SiteState, me: &NodeId) -> Option<Peers> {
    let cluster = cluster(state, me)?;
    let members = state.cluster_members(&cluster.name);
    Some(Peers { cluster: cluster.name.clone(), members })
}

/// The API servers of this node's cluster: those of all control plane members that do not leave. This node's is
/// at `own`, which the state lacks after a change until the site has a leader.
fn backends(
    state: &SiteState,
    me: &NodeId,
    own: IpAddr,
    is_gone: impl Fn(&NodeId) -> bool,
) -> Option<Backends> {
    let cluster = cluster(state, me)?;
    let stays =
        |m: &Member| state.node(&m.node).is_some_and(|n| matches!(n.phase, NodePhase::Attached { .. }));
    let servers: Vec<(NodeId, SocketAddr)> = state
        .cluster_members(&cluster.name)
        .into_iter()
        .filter(|m| m.role == NodeRole::ControlPlane && stays(m))
        .filter_map(|m| {
            let address = if m.node == *me { own } else { m.address.parse().ok().filter(|at| *at != own)? };
            Some((m.node, SocketAddr::new(address, API_PORT)))
        })
        .collect();
    Some(Backends {
        cluster: cluster.name.clone(),
        authority_pem: cluster.public.clone(),
        own: servers.iter().find(|(node, _)| node == me).map(|(_, at)| *at),
        nodes: state.members(&cluster.name).count(),
        suspects: servers.iter().filter(|(node, _)| is_gone(node)).map(|(_, at)| *at).collect(),
        backends: servers.into_iter().map(|(_, at)| at).collect(),
    })
}
