//! What an attach waits for: nodes to place, preflight, then its members one after the other.

use super::{checking, held, leaving, of_node, on_node, silence, without_control_plane, working};
use crate::basics::driver::capabilities;
use crate::basics::ids::Millis;
use crate::orders::action::NodeRole;
use crate::orders::outcome::Reason;
use crate::plan::waiting::WaitingOn;
use crate::plan::{place, text};
use crate::reports::board::Board;
use crate::site::assignment::Stage;
use crate::site::permit::Operation;
use crate::site::state::{Attach, Cluster, NodePhase, NodeRecord, SiteState};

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

/// Which other member a member without an order waits for.
pub(super) fn turn(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    node: &NodeRecord,
    now: Millis,
) -> Option<WaitingOn> {
    let host = node.host.as_str();
    let attach = cluster.attach.as_ref()?;
    if attach.checked.is_none() {
        return Some(WaitingOn { subject: host.to_owned(), ..preflight(cluster, attach, node.since) });
    }
    let other = attach
        .nodes
        .iter()
        .filter_map(|n| state.node(n))
        .find(|n| n.node != node.node && blocks(cluster, n, node));
    let ahead = other.and_then(|n| working(board, n).or_else(|| silence(board, n, now)));
    let cause = other.map(|n| {
        ahead
            .clone()
            .map_or_else(|| text::for_report(&n.host), |cause| on_node(host, board, &n.node, cause).text)
    });
    let cause = cause.or_else(|| leaving::before(cluster, node));
    if cause.is_none()
        && node.phase.role() == Some(NodeRole::ControlPlane)
        && let Some(waits) = super::queued(state, board, &node.node, Operation::Join, now)
    {
        return Some(waits);
    }
    let ordered = node.assignment.as_ref().is_some_and(|a| done(node) < Some(a.stage));
    let text = cause.unwrap_or_else(if ordered { text::not_started } else { text::not_ordered });
    Some(WaitingOn::itself("node.turn", host, text, node.assigned_at.max(node.since)).with_remedy_of(ahead))
}

/// The last stage that a member has finished.
fn done(node: &NodeRecord) -> Option<Stage> {
    if let NodePhase::Attached { done, .. } = &node.phase { *done } else { None }
}

/// Whether `node` waits for `other` to finish a stage.
fn blocks(cluster: &Cluster, other: &NodeRecord, node: &NodeRecord) -> bool {
    match done(node) {
        None => false,
        Some(Stage::Prepare) if cluster.first == Some(node.node) => done(other).is_none(),
        Some(Stage::Prepare) => {
            done(other).is_none()
                || enters_before(cluster, other, node)
                || (cluster.first == Some(other.node) && done(other) < Some(Stage::Initialize))
        }
        Some(_) => false,
    }
}

/// Whether `other` is joining the control plane and `node` must join it afterwards.
fn enters_before(cluster: &Cluster, other: &NodeRecord, node: &NodeRecord) -> bool {
    let ordered = |n: &NodeRecord| n.assignment.as_ref().is_some_and(|a| a.stage == Stage::Join);
    let is_control_plane = |n: &NodeRecord| n.phase.role() == Some(NodeRole::ControlPlane);
    let enters = is_control_plane(other) && ordered(other) && !other.phase.serves();
    capabilities(cluster.driver.as_str()).etcd && enters && is_control_plane(node) && !ordered(node)
}

fn preflight(cluster: &Cluster, attach: &Attach, since: Millis) -> WaitingOn {
    checking(cluster, attach.nodes.len(), &attach.findings, attach.preflight_at.unwrap_or(since))
}
