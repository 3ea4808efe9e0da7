//! The planner of cluster upgrades: which node is next, or why none is. The state defines the order and the batch
//! size. The planner adds which nodes answer, and the [scheduler](super::permits) when they may go.

use super::faults::unhealthy;
use crate::basics::ids::{Millis, NodeId};
use crate::orders::action::NodeRole;
use crate::reports::board::{Board, ReceivedReport};
use crate::site::assignment::Stage;
use crate::site::state::{Cluster, ClusterUpgrade, NodePhase, NodeRecord, SiteState};

/// The feature level from which on agents import the images of an upgrade before their turn.
const IMAGES_AHEAD_LEVEL: u32 = 2;
/// Milliseconds after its last report for which a member without the images is still waited for. Unpacking a bundle can
/// keep an agent from reporting, while Kubernetes goes on giving its node pods.
pub const IMAGES_SILENT_MS: u64 = 300_000;

/// Why no node gets an order now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// This node is being upgraded.
    Works(NodeId),
    /// This node does not answer, or one of its units does not run.
    Unwell(NodeId),
    /// This node does not have the images of the new version yet.
    Images(NodeId),
}

/// Members in the order in which they are upgraded: the first control plane node, the others by host
/// name, then workers by host name.
pub fn turns<'a>(state: &'a SiteState, cluster: &Cluster) -> Vec<&'a NodeRecord> {
    let stays = |n: &&NodeRecord| matches!(n.phase, NodePhase::Attached { .. });
    let mut all: Vec<&NodeRecord> = state.members(&cluster.name).filter(stays).collect();
    all.sort_by_key(|&n| (n.phase.role(), cluster.first != Some(n.node), &n.host, n.node));
    all
}

/// The members that are next, and only wait for the scheduler.
pub(super) fn due<'a>(
    state: &'a SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
) -> Vec<&'a NodeRecord> {
    let Some(upgrade) = cluster.upgrade.as_ref().filter(|u| u.rolling()) else { return Vec::new() };
    let turns = turns(state, cluster);
    if unhealthy_done(state, board, upgrade, &turns, now).is_some()
        || without_images(board, upgrade, &turns, now).is_some()
    {
        return Vec::new();
    }
    let is_open =
        |n: &&NodeRecord| n.phase.role() == Some(NodeRole::ControlPlane) && !upgrade.is_done(&n.node);
    let (role, batch) = if turns.iter().any(is_open) {
        (NodeRole::ControlPlane, 1)
    } else {
        (NodeRole::Worker, upgrade.batch)
    };
    let of_role = turns.into_iter().filter(|n| n.phase.role() == Some(role));
    let room =
        usize::from(batch).saturating_sub(of_role.clone().filter(|n| upgrade.is_upgrading(&n.node)).count());
    // Asking for an order reads all members, so nobody is asked who cannot have one.
    let is_due =
        |n: &&NodeRecord| board.answers(&n.node, now) && state.implied(&n.node, Stage::Upgrade).is_some();
    of_role.filter(is_due).take(room).collect()
}

/// Why the upgrade of a cluster does not go on; none if nothing but the scheduler is in its way.
pub fn wait(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<Wait> {
    let upgrade = cluster.upgrade.as_ref().filter(|u| u.rolling())?;
    let turns = turns(state, cluster);
    if let Some(node) = unhealthy_done(state, board, upgrade, &turns, now) {
        return Some(Wait::Unwell(node));
    }
    if let Some(node) = turns.iter().find(|n| upgrade.is_upgrading(&n.node)) {
        return Some(Wait::Works(node.node));
    }
    if let Some(node) = without_images(board, upgrade, &turns, now) {
        return Some(Wait::Images(node));
    }
    let first = turns.into_iter().find(|n| state.implied(&n.node, Stage::Upgrade).is_some())?;
    (!board.answers(&first.node, now)).then_some(Wait::Unwell(first.node))
}

/// An upgraded node that is not healthy. The upgrade does not continue while there is one.
fn unhealthy_done(
    state: &SiteState,
    board: &Board,
    upgrade: &ClusterUpgrade,
    turns: &[&NodeRecord],
    now: Millis,
) -> Option<NodeId> {
    let done = turns.iter().filter(|n| upgrade.is_done(&n.node));
    done.filter(|n| !board.answers(&n.node, now) || unhealthy(state, board, n, now).is_some())
        .map(|n| n.node)
        .next()
}

/// A member that lacks images of the new version, while a control plane node is still to be upgraded. With the first one
/// kubeadm starts a pod on any node, and with the first or the last one it gives the new kube-proxy and DNS to all.
fn without_images(
    board: &Board,
    upgrade: &ClusterUpgrade,
    turns: &[&NodeRecord],
    now: Millis,
) -> Option<NodeId> {
    let mut open = turns.iter().filter(|node| !upgrade.nodes.contains_key(&node.node));
    if !open.clone().any(|node| node.phase.role() == Some(NodeRole::ControlPlane)) {
        return None;
    }
    let lacks = |received: &ReceivedReport| {
        let ahead = received.report.ahead.as_ref();
        // Agents of earlier releases import images only when it is their turn.
        received.report.level >= IMAGES_AHEAD_LEVEL
            && now.since(received.at) < IMAGES_SILENT_MS
            && !ahead.is_some_and(|ahead| ahead.bundle == upgrade.bundle && ahead.done)
    };
    open.find(|node| board.get(&node.node).is_some_and(lacks)).map(|node| node.node)
}

/// Whether a node is drained before it is upgraded: unless the site's policy says otherwise, and only if another node
/// of its role can take its pods. Without one, a drain would stop what an upgrade leaves running.
pub fn drains(state: &SiteState, node: &NodeId) -> bool {
    state.feature_level() >= 2 && can_drain(state, node)
}

/// The same for an upgrade that is not ordered yet. Its order raises the feature level if all agents support that.
pub fn would_drain(state: &SiteState, board: &Board, node: &NodeId) -> bool {
    (state.feature_level() >= 2 || state.below_level(board, 2).is_empty()) && can_drain(state, node)
}

fn can_drain(state: &SiteState, node: &NodeId) -> bool {
    let Some(own) = state.node(node) else { return false };
    let takes_pods = |other: &NodeRecord| {
        other.node != *node && other.phase.serves() && other.phase.role() == own.phase.role()
    };
    state.maintenance_policy().drain_upgrades
        && own.phase.cluster().is_some_and(|cluster| state.members(cluster).any(takes_pods))
}
