//! What a cluster's own API says of it, what its pods reach, and which units are unhealthy.

use std::collections::BTreeSet;

use crate::basics::ids::{Millis, NodeId};
use crate::orders::action::NodeRole;
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{
    BLOCKED, Board, CUT, DNS, KubernetesHealth, POD_NETWORK, POD_NETWORK_WITHOUT_DNS, PathFault, SILENT_MS,
    Subject, Trouble, Unit,
};
use crate::site::state::{Cluster, NodeRecord, SiteState};

/// The code of `waiting_on` for a member with an unhealthy unit.
pub const UNHEALTHY: &str = "unit.unwell";

/// A node's reading of the cluster's API, if it is recent.
fn reading<'a>(
    board: &'a Board,
    cluster: &Cluster,
    node: &NodeId,
    now: Millis,
) -> Option<&'a KubernetesHealth> {
    let received = board.get(node)?;
    let upkeep = received.report.upkeep.as_ref().filter(|upkeep| upkeep.cluster == cluster.name)?;
    upkeep.kubernetes.as_ref().filter(|health| now.since(received.at) < SILENT_MS && health.is_fresh(now))
}

/// The latest reading of a cluster's API; none if all are old.
pub(crate) fn newest<'a>(
    state: &SiteState,
    board: &'a Board,
    cluster: &Cluster,
    now: Millis,
) -> Option<&'a KubernetesHealth> {
    let readers = board.readers().filter_map(|id| state.node(id)).filter(|node| {
        node.phase.cluster() == Some(&cluster.name) && node.phase.role() == Some(NodeRole::ControlPlane)
    });
    // One API server that does not answer says nothing of the nodes.
    readers
        .filter_map(|node| reading(board, cluster, &node.node, now))
        .max_by_key(|health| (health.nodes > 0, health.after == cluster.changed(), health.read))
}

/// What a member waits for whose Node object is missing.
pub(super) fn unregistered(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    node: &NodeRecord,
    now: Millis,
) -> Option<WaitingOn> {
    let (health, host) = (newest(state, board, cluster, now)?, node.host.as_str());
    let mut missing = health.troubles.iter().filter(|trouble| trouble.is_unregistered());
    let trouble = missing.find(|trouble| trouble.subject() == Subject::Node(host))?;
    let since = trouble.since.unwrap_or(health.read);
    Some(WaitingOn {
        command: Some(health.remedy(trouble, &cluster.name)),
        // Clients of all releases show a node with this code as broken.
        ..WaitingOn::itself(UNHEALTHY, host, text::unregistered(), since)
    })
}

/// The newest reading by a control plane node. Nodes that are silent are left out of its troubles: the site knows that
/// already, and says it of the machine.
pub fn kubernetes(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
) -> Option<KubernetesHealth> {
    let read = |node| reading(board, cluster, node, now);
    let members: Vec<_> = state.members(&cluster.name).collect();
    let newest = newest(state, board, cluster, now)?;
    let silent = |about: Subject<'_>| {
        let node = members.iter().find(|n| Subject::Node(n.host.as_str()) == about);
        node.is_some_and(|n| board.get(&n.node).is_none_or(|received| now.since(received.at) >= SILENT_MS))
    };
    let mut health = newest.clone();
    // Each reader knows only which nodes it does not reach itself.
    let (mut pairs, mut blocked) = (Vec::new(), std::collections::BTreeMap::new());
    let api_server = newest.troubles.iter().find(|trouble| trouble.subject() == Subject::ApiServer);
    for reader in &members {
        if let Some(trouble) = api_server
            && read(&reader.node) == Some(newest)
        {
            health.pod_nodes.insert(trouble.about.clone(), reader.host.to_string());
        }
        let unreached = read(&reader.node).map(|health| health.unreached.as_slice()).unwrap_or_default();
        pairs.extend(unreached.iter().map(|node| (reader.host.as_str(), node.as_str())));
        let own = read(&reader.node).into_iter().flat_map(|health| &health.blocked);
        blocked.extend(own.filter_map(|(node, state)| Some((node.as_str(), PathFault::of(state)?))));
    }
    let is_reported = |name: &str| {
        let about = Subject::Node(name);
        let node = members.iter().find(|node| node.host.as_str() == name);
        let units =
            node.and_then(|node| board.get(&node.node)).map(|received| received.report.units.as_slice());
        let says_itself = units.unwrap_or_default().iter().any(|unit| unit.name == POD_NETWORK && !unit.well);
        silent(about) || says_itself || newest.troubles.iter().any(|trouble| trouble.subject() == about)
    };
    pairs.retain(|(one, other)| !is_reported(one) && !is_reported(other));
    blocked.retain(|node, _| !is_reported(node));
    pairs.retain(|(_, other)| !blocked.contains_key(other));
    let blocked = blocked.into_iter().map(|(node, fault)| {
        Trouble::of_core(Subject::Node(node).to_string(), format!("{BLOCKED}{}", fault.state()))
    });
    health.troubles.retain(|trouble| trouble.is_unregistered() || !silent(trouble.subject()));
    // After the nodes, which are worse.
    let nodes =
        health.troubles.iter().take_while(|trouble| matches!(trouble.subject(), Subject::Node(_))).count();
    health.troubles.splice(nodes..nodes, cuts(pairs).into_iter().chain(blocked));
    Some(health)
}

/// Names as few nodes as explain all pairs whose pods do not reach each other: one node with a dead pod network is one
/// trouble, however many others miss it. Of two nodes that explain as much, the unreached one is named.
fn cuts(mut pairs: Vec<(&str, &str)>) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    loop {
        let (readers, unreached) = (pairs.iter().map(|pair| pair.0), pairs.iter().map(|pair| pair.1));
        let Some(node) = readers.chain(unreached).max_by_key(|node| missed(&pairs, node).len()) else {
            return troubles;
        };
        let others = missed(&pairs, node);
        let whose = match others.len() {
            1 => others.into_iter().collect(),
            n => format!("{n} other nodes"),
        };
        let reason = format!("{CUT}{whose}");
        troubles.push(Trouble::of_core(Subject::Node(node).to_string(), reason));
        pairs.retain(|(one, other)| *one != node && *other != node);
    }
}

/// The nodes that a node forms pairs with.
fn missed<'a>(pairs: &[(&'a str, &'a str)], node: &str) -> BTreeSet<&'a str> {
    let both_ways = pairs.iter().flat_map(|(one, other)| [(*one, *other), (*other, *one)]);
    both_ways.filter(|(one, _)| *one == node).map(|(_, other)| other).collect()
}

/// The units of a node that are not well, without what follows from something else that is reported: where no pod of a
/// cluster's DNS is ready, no node's pods reach it.
pub fn unhealthy_units<'a>(
    state: &SiteState,
    board: &'a Board,
    cluster: &Cluster,
    node: &NodeId,
    now: Millis,
) -> Vec<&'a Unit> {
    let has_no_dns = || {
        let health = newest(state, board, cluster, now);
        health.is_some_and(|health| health.troubles.iter().any(|trouble| trouble.about == DNS))
    };
    let units = board.get(node).map(|received| received.report.units.as_slice()).unwrap_or_default();
    let unwell = units.iter().filter(|unit| unit.cluster == cluster.name && !unit.well);
    let causes = unwell.filter(|unit| {
        let is_dns = unit.name == POD_NETWORK && unit.state == POD_NETWORK_WITHOUT_DNS;
        !is_dns || !has_no_dns()
    });
    causes.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_names_as_few_nodes_as_explain_it() {
        for (pairs, expected) in [
            (vec![], vec![]),
            (vec![("cp-1", "web-1")], vec!["node web-1: its pods cannot communicate with pods on cp-1"]),
            // Both say it.
            (
                vec![("cp-1", "cp-2"), ("cp-2", "cp-1")],
                vec!["node cp-1: its pods cannot communicate with pods on cp-2"],
            ),
            // A dead worker, seen by three.
            (
                vec![("cp-1", "web-1"), ("cp-2", "web-1"), ("cp-3", "web-1")],
                vec!["node web-1: its pods cannot communicate with pods on 3 other nodes"],
            ),
            // The reader's own network is dead.
            (
                vec![("cp-1", "web-1"), ("cp-1", "web-2"), ("cp-1", "cp-2"), ("cp-2", "cp-1")],
                vec!["node cp-1: its pods cannot communicate with pods on 3 other nodes"],
            ),
            (
                vec![("cp-1", "web-1"), ("cp-2", "web-1"), ("cp-1", "web-2")],
                vec![
                    "node web-1: its pods cannot communicate with pods on 2 other nodes",
                    "node web-2: its pods cannot communicate with pods on cp-1",
                ],
            ),
        ] {
            let found: Vec<String> = cuts(pairs.clone()).iter().map(Trouble::to_string).collect();
            assert_eq!(found, expected, "{pairs:?}");
        }
    }
}
