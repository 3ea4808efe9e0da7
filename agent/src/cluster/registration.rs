//! Has the executor of a control plane node compare the cluster's Node objects with its members, and create the missing
//! ones that [`qb_model::plan::registration`] allows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_exec::{JoinedMember, Membership, NodesRequest, RemoteError, RemoteExec};
use qb_model::basics::driver::capabilities;
use qb_model::plan::registration;
use qb_model::state::{NodePhase, SiteState};

use super::role_bindings::responsible_for;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::monitor::board;

/// Pause between two rounds. Kubernetes deletes the pods of a Node that has been missing for 40 seconds.
const PAUSE: Duration = Duration::from_secs(10);

/// The request of a round that creates nothing; none unless this is a control plane node that has joined.
fn request(node: &Node, state: &SiteState) -> Option<NodesRequest> {
    let cluster = state.cluster(state.node(&node.id())?.phase.cluster()?)?;
    if !capabilities(cluster.driver.as_str()).kubernetes || !state.may_remove(&cluster.name, &node.id()) {
        return None;
    }
    let mut members = Membership { is_restoring: cluster.restores(), ..Membership::default() };
    // Revoked nodes are no longer on the roster.
    members.changing.extend(cluster.removals.values().map(|release| release.member.host.to_string()));
    for member in state.members(&cluster.name) {
        let name = member.host.to_string();
        match member.phase {
            NodePhase::Attached { role, cites, .. } if member.phase.serves() => {
                members.joined.insert(name, JoinedMember { role, attached_by: cites.digest });
                continue;
            }
            NodePhase::Detaching { .. } if !cluster.removals.contains_key(&member.node) => {
                members.removed.push(name.clone());
            }
            _ => {}
        }
        members.changing.insert(name);
    }
    // Another machine may have taken the name of a dead one.
    members.removed.retain(|name| !members.joined.contains_key(name));
    let connected = node.connected();
    let is_responsible = responsible_for(state, node.id(), |other| connected.contains(other)).is_some();
    Some(NodesRequest { cluster: cluster.name.clone(), members, is_responsible, register: Vec::new() })
}

/// Runs one round. Returns an event for each member whose Node was missing.
async fn round(
    node: &Node,
    exec: &RemoteExec,
    first: NodesRequest,
) -> Result<BTreeMap<String, String>, RemoteError> {
    let (mut missing, mut events) = (exec.sync_nodes(first.clone()).await?, BTreeMap::new());
    if missing.is_empty() || !first.is_responsible || *node.revoked.borrow() {
        return Ok(events);
    }
    let board = board::latest(node).await;
    let state = node.site();
    let Some(mut second) = request(node, &state).filter(|now| *now == first) else { return Ok(events) };
    for (name, cause) in &mut missing {
        match registration::check(&state, &board, &first.cluster, name, node.site_now()) {
            Ok(()) => second.register.push(name.clone()),
            Err(why) => why.clone_into(cause),
        }
    }
    if !second.register.is_empty() {
        missing.extend(exec.sync_nodes(second).await?.into_iter().filter(|(_, cause)| !cause.is_empty()));
    }
    for (name, cause) in missing {
        let text = if cause.is_empty() {
            format!("{name} had no Node in Kubernetes, and was registered again")
        } else {
            format!("{name} cannot be registered in Kubernetes yet: {}", clean_line(&cause))
        };
        events.insert(name, text);
    }
    Ok(events)
}

/// Runs a round periodically and whenever the members change, until it is dropped.
pub async fn run(node: Arc<Node>) {
    let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) else { return };
    let (mut state, mut published) = (node.state.clone(), BTreeMap::new());
    loop {
        let sent = request(&node, &node.site());
        if let Some(sent) = &sent {
            match round(&node, exec, sent.clone()).await {
                Ok(events) => {
                    for (_, text) in events.iter().filter(|(name, text)| published.get(*name) != Some(*text))
                    {
                        tracing::warn!(cluster = %sent.cluster, "{text}");
                        node.events.publish(node.site_now(), "cluster", sent.cluster.as_str(), text.clone());
                    }
                    published = events;
                }
                // An API server or an executor that does not answer has an alert of its own.
                Err(error) => tracing::debug!("cannot compare the cluster's Nodes with its members: {error}"),
            }
        }
        let changed = async { state.wait_for(|state| request(&node, state) != sent).await.is_ok() };
        tokio::select! {
            () = node.next_round(PAUSE), if sent.is_some() => {}
            is_open = changed => if !is_open { return },
        }
    }
}
