//! What an attach waits for: nodes to place, preflight, then its members one after the other.

use super::causes::{held, on_node, preflight, without_control_plane};
use super::node::of_node;
use crate::basics::ids::Millis;
use crate::orders::outcome::Reason;
use crate::plan::waiting::WaitingOn;
use crate::plan::{place, text};
use crate::reports::board::Board;
use crate::site::state::{Attach, Cluster, NodeRecord, SiteState};

/// What an attach waits for as a whole.
pub(super) fn of(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    attach: &Attach,
    now: Millis,
) -> WaitingOn {
    let name = cluster.name.as_str();
    if state.held(&attach.cites) {
        return held(state, name, &attach.cites.digest, cluster.since);
    }
    if !attach.placed {
        return unplaced(state, board, cluster, attach);
    }
    if let Some(lost) = without_control_plane(state, cluster) {
        return lost;
    }
    let absent = attach.nodes.iter().filter_map(|n| state.node(n)).find(|n| !n.present());
    let cause_of = |n: &NodeRecord| Some((n.node, of_node(state, board, n, now)?));
    if let Some((node, cause)) = absent.and_then(cause_of) {
        return on_node(name, board, &node, cause);
    }
    if attach.checked.is_none() {
        return preflight(cluster, attach, cluster.since);
    }
    let mut waits: Vec<_> = attach.nodes.iter().filter_map(|n| cause_of(state.node(n)?)).collect();
    // Failures first, then the one that the others wait for.
    waits.sort_by_key(|(_, w)| (w.code != "step.failed", w.code == "node.turn"));
    let more = waits.len().saturating_sub(1) as u32;
    match waits.into_iter().next() {
        Some((node, first)) => WaitingOn { more, ..on_node(name, board, &node, first) },
        None => WaitingOn::itself("attach.settle", name, text::last_node(), cluster.since),
    }
}

/// What keeps the leader from placing an attach.
fn unplaced(state: &SiteState, board: &Board, cluster: &Cluster, attach: &Attach) -> WaitingOn {
    let name = cluster.name.as_str();
    let person = |text: String, command: String| {
        WaitingOn::person("attach.nodes", name, text, cluster.since, ("operator", command))
    };
    match place::choose(state, board, &cluster.name, &attach.placement) {
        Ok(_) => WaitingOn::itself("attach.place", name, text::unplaced(), cluster.since),
        Err(Reason::NotEnoughNodes { want, have }) => {
            person(text::pool_too_small(have, want), "qb node authorize --waiting".into())
        }
        Err(Reason::NodeNotInPool { node, status }) => {
            let host = state.node(&node).map(|n| n.host.to_string()).unwrap_or_default();
            person(text::not_in_pool(&host, status), format!("qb node show {host}"))
        }
        Err(Reason::NodeRevoked { node } | Reason::UnknownNode { node }) => {
            let host = state.tombstones().get(&node).map(|t| t.host.to_string()).unwrap_or_default();
            let text = text::revoked(host);
            let command = format!("qb cluster delete {name}");
            WaitingOn::person("attach.nodes", name, text, cluster.since, ("owner", command))
        }
        Err(reason) => {
            let command = reason.remedy().unwrap_or_else(|| format!("qb cluster show {name}"));
            person(text::unplaceable(reason), command)
        }
    }
}
