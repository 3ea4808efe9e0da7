//! Turns what is due in each cluster, and what the scheduler admits, into the leader's next steps.

use super::members::reached;
use super::permits::{Schedule, Status};
use super::{cluster_upgrade, place, removal, restore};
use crate::basics::driver::capabilities;
use crate::basics::ids::{Digest, Millis, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::reports::board::Board;
use crate::site::assignment::Stage;
use crate::site::command::{Assign, Command, Place};
use crate::site::permit::Operation;
use crate::site::state::{Attach, Cluster, NodePhase, SiteState};

/// How long after a preflight with errors the next one is tried, in milliseconds of log time.
pub const PREFLIGHT_AGAIN_MS: u64 = 3_000;

/// What the leader should do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Put this command into the log.
    Propose(Command),
    /// Check these nodes for this attach, or the cluster for this upgrade, then propose what was found.
    Preflight {
        /// The cluster.
        cluster: Name,
        /// The intent.
        intent: Digest,
        /// The nodes that are to be attached; none for an upgrade.
        nodes: Vec<NodeId>,
    },
    /// Ask a control plane member to remove a leaving node from the cluster. This is repeated until the member
    /// confirms it; repeating it does no harm.
    Remove {
        /// The cluster.
        cluster: Name,
        /// The node that leaves.
        node: NodeId,
        /// The control plane member.
        by: NodeId,
    },
}

/// What to do next. Order: permits, then clusters by name, nodes by key.
pub fn next(state: &SiteState, board: &Board, now: Millis) -> Vec<Effect> {
    let schedule = Schedule::of(state, board, now);
    let mut effects = Vec::from_iter(schedule.grant().map(Effect::Propose));
    for cluster in state.clusters().values() {
        if cluster.is_adopted() {
            next_of_adoption(state, board, cluster, now, &mut effects);
        } else if let Some(attach) = &cluster.attach {
            for node in schedule.admitted(&cluster.name, Operation::Join) {
                push_assign(state, &node, Stage::Join, &mut effects);
            }
            next_of_attach(state, board, cluster, attach, now, &mut effects);
        }
        next_of_removals(state, board, &schedule, cluster, now, &mut effects);
        next_of_upgrade(state, &schedule, cluster, now, &mut effects);
        next_of_restore(state, board, cluster, now, &mut effects);
        for node in state.members(&cluster.name) {
            if matches!(node.phase, NodePhase::Detaching { .. }) {
                push_assign(state, &node.node, cluster.leaving_stage(), &mut effects);
            }
        }
    }
    effects
}

fn next_of_adoption(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
    effects: &mut Vec<Effect>,
) {
    let adopting = cluster.attach.as_ref().map_or(&[][..], |attach| &attach.nodes);
    // Orders name the addresses of all members.
    if adopting.iter().all(|n| state.node(n).is_some_and(|r| r.present())) {
        for node in adopting {
            push_assign(state, node, Stage::Adopt, effects);
        }
    }
    if cluster.management().next().is_none() {
        return;
    }
    // One at a time. A machine that is off holds nobody up.
    for node in cluster_upgrade::turns(state, cluster) {
        if board.answers(&node.node, now) && push_assign(state, &node.node, Stage::Manage, effects) {
            break;
        }
    }
}

fn next_of_attach(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    attach: &Attach,
    now: Millis,
    effects: &mut Vec<Effect>,
) {
    if state.held(&attach.cites) {
        return;
    }
    if !attach.placed {
        if let Ok(nodes) = place::choose(state, board, &cluster.name, &attach.placement) {
            effects.push(Effect::Propose(Command::Place(Place {
                cluster: cluster.name.clone(),
                intent: attach.cites.digest,
                nodes,
            })));
        }
        return;
    }
    // Orders name the addresses of all members.
    if !attach.nodes.iter().all(|n| state.node(n).is_some_and(|r| r.present())) {
        return;
    }
    if attach.checked.is_none() {
        let due = attach.preflight_at.is_none_or(|at| now.since(at) >= PREFLIGHT_AGAIN_MS);
        if due {
            effects.push(Effect::Preflight {
                cluster: cluster.name.clone(),
                intent: attach.cites.digest,
                nodes: attach.nodes.clone(),
            });
        }
        return;
    }
    let prepared = attach.nodes.iter().all(|n| reached(state, n, Stage::Prepare));
    if !prepared {
        for node in &attach.nodes {
            push_assign(state, node, Stage::Prepare, effects);
        }
        return;
    }
    let Some(first) = cluster.first else { return };
    if !reached(state, &first, Stage::Initialize) {
        push_assign(state, &first, Stage::Initialize, effects);
        return;
    }
    // The scheduler admits those that become members of etcd.
    let alone = |n: &NodeId| {
        capabilities(cluster.driver.as_str()).etcd
            && state.node(n).and_then(|r| r.phase.role()) == Some(NodeRole::ControlPlane)
    };
    for node in attach.nodes.iter().filter(|n| **n != first && !alone(n)) {
        push_assign(state, node, Stage::Join, effects);
    }
}

/// The requests to send now.
fn next_of_removals(
    state: &SiteState,
    board: &Board,
    schedule: &Schedule<'_>,
    cluster: &Cluster,
    now: Millis,
    effects: &mut Vec<Effect>,
) {
    for (leaving, by) in removal::due(state, board, cluster, now) {
        let node = leaving.member.node;
        let may_run = match schedule.claim(&node, Operation::Detach).map(|claim| &claim.status) {
            Some(Status::Running) => true,
            // Only once the grant is in the log.
            Some(Status::Granted) => {
                !state.uses_permits() || state.permit(&node, Operation::Detach).is_some()
            }
            _ => false,
        };
        effects.extend(may_run.then(|| Effect::Remove { cluster: cluster.name.clone(), node, by }));
    }
}

/// The orders to propose now.
fn next_of_upgrade(
    state: &SiteState,
    schedule: &Schedule<'_>,
    cluster: &Cluster,
    now: Millis,
    effects: &mut Vec<Effect>,
) {
    let Some(upgrade) = cluster.upgrade.as_ref().filter(|u| u.rolling()) else { return };
    if upgrade.checked.is_none() {
        let due = upgrade.preflight_at.is_none_or(|at| now.since(at) >= PREFLIGHT_AGAIN_MS);
        if due && !state.held(&upgrade.cites) {
            let (cluster, intent) = (cluster.name.clone(), upgrade.cites.digest);
            effects.push(Effect::Preflight { cluster, intent, nodes: Vec::new() });
        }
        return;
    }
    let admitted = schedule.admitted(&cluster.name, Operation::Upgrade);
    for order in admitted.filter_map(|node| state.implied(&node, Stage::Upgrade)) {
        let (node, generation) = (order.node, order.generation);
        effects.push(Effect::Propose(Command::Assign(Assign { node, stage: Stage::Upgrade, generation })));
    }
}

/// The orders to propose now.
fn next_of_restore(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
    effects: &mut Vec<Effect>,
) {
    let Some(restore) = cluster.restore.as_ref().filter(|r| r.goes_on()) else { return };
    if restore::awaited(state, board, cluster, now).is_some() {
        return;
    }
    if let Some(order) = state.implied(&restore.node, Stage::Restore) {
        let (node, generation) = (order.node, order.generation);
        effects.push(Effect::Propose(Command::Assign(Assign { node, stage: Stage::Restore, generation })));
    }
}

/// Proposes an order that is due and was not given yet. Returns whether it did.
fn push_assign(state: &SiteState, node: &NodeId, stage: Stage, effects: &mut Vec<Effect>) -> bool {
    let given = state.node(node).and_then(|n| n.assignment.as_ref()).is_some_and(|a| a.stage == stage);
    let implied = if given { None } else { state.implied(node, stage) };
    let assign = implied.map(|order| Assign { node: *node, stage, generation: order.generation });
    let due = assign.is_some();
    effects.extend(assign.map(|a| Effect::Propose(Command::Assign(a))));
    due
}
