//! What a node waits for.

use super::causes::{for_permit, held, on_node, preflight, queued};
use super::{leaving, overdue, upgrading};
use crate::basics::driver::capabilities;
use crate::basics::ids::Millis;
use crate::orders::action::NodeRole;
use crate::plan::faults::machine::{silence, working};
use crate::plan::faults::unhealthy;
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::Board;
use crate::site::assignment::Stage;
use crate::site::permit::Operation;
use crate::site::state::{Cluster, NodePhase, NodeRecord, SiteState};

/// What a node that only knocks waits for.
pub fn of_waiting_node(name: &str, since: Millis) -> WaitingOn {
    let remedy = ("operator", format!("qb node authorize {name}"));
    WaitingOn::person("node.authorize", name, text::unauthorized(), since, remedy)
}

/// What a node of the roster waits for; none if nothing is open.
pub fn of_node(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    node_cause(state, board, node, now)
        .map(|waits| overdue::check(state, board, node.phase.cluster(), waits, now))
}

fn node_cause(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let host = node.host.as_str();
    if !node.present() {
        return Some(WaitingOn::itself("node.admission", host, text::not_connected(), node.since));
    }
    if let Some(quarantine) = &node.quarantine {
        let remedy = ("operator", format!("qb node authorize {host}"));
        return Some(WaitingOn::person(
            "node.quarantine",
            host,
            text::quarantined(),
            quarantine.since,
            remedy,
        ));
    }
    if let NodePhase::Detaching { cluster, cites, .. } = &node.phase
        && !state.held(cites)
        && let Some(cause) = leaving::of(state, board, state.cluster(cluster)?, &node.node, now)
    {
        return Some(cause);
    }
    if let Some(silent) = silence(board, node, now) {
        return Some(silent);
    }
    match &node.phase {
        NodePhase::Pool => None,
        NodePhase::Attached { cluster, done, cites, .. } => {
            if state.held(cites) {
                return Some(held(state, host, &cites.digest, node.since));
            }
            let cluster = state.cluster(cluster)?;
            let first = cluster.first == Some(node.node);
            let end = if first { Stage::Initialize } else { Stage::Join };
            if let Some(cites) = cluster.adoption.as_ref().and_then(|all| all.to_manage.get(&node.node)) {
                if state.held(cites) {
                    return Some(held(state, host, &cites.digest, node.since));
                }
                let waits = || WaitingOn::itself("node.turn", host, text::not_ordered(), node.assigned_at);
                return Some(working(board, node).unwrap_or_else(waits));
            }
            if *done == Some(end) || (cluster.is_adopted() && done.is_some()) {
                let at_it = node.assignment.as_ref().is_some_and(|a| state.upgrade_open(a));
                return if at_it {
                    for_permit(state, board, node, Operation::Upgrade, now)
                        .or_else(|| Some(upgrading::at_work(board, node)))
                } else {
                    unhealthy(state, board, node, now)
                };
            }
            working(board, node).or_else(|| turn(state, board, cluster, node, now))
        }
        NodePhase::Detaching { cites, .. } if state.held(cites) => {
            Some(held(state, host, &cites.digest, node.since))
        }
        NodePhase::Detaching { cluster, .. } => working(board, node)
            .or_else(|| Some(WaitingOn::itself("node.leave", host, text::leave_order(cluster), node.since))),
    }
}

/// Which other member a member without an order waits for.
fn turn(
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
        && let Some(waits) = queued(state, board, &node.node, Operation::Join, now)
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
