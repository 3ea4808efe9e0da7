//! The planner: what the leader should order next, as a pure function of state, reports and time. Every replica
//! checks each proposal again when it applies it, so a wrong or lying leader cannot order what no intent implies.

pub mod cancellation;
pub mod cluster_upgrade;
pub mod etcd;
pub mod first_reports;
pub mod fleet;
pub mod hand_back;
pub mod healing;
pub mod level;
pub mod maintenance;
pub mod permits;
pub mod place;
pub mod registration;
pub mod removal;
pub mod restore;
pub mod rotation;
pub(crate) mod text;
pub mod upgrade;
pub mod waiting;
pub mod why;

use crate::basics::driver::capabilities;
use crate::basics::ids::{Digest, Millis, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::reports::board::Board;
use crate::site::assignment::Stage;
use crate::site::command::{Assign, Command, Place};
use crate::site::permit::Operation;
use crate::site::state::{Attach, Cluster, NodePhase, SiteState};
use permits::Schedule;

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
        removal::next(state, board, &schedule, cluster, now, &mut effects);
        cluster_upgrade::next(state, &schedule, cluster, now, &mut effects);
        restore::next(state, board, cluster, now, &mut effects);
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

/// Whether a node has finished a stage.
fn reached(state: &SiteState, node: &NodeId, stage: Stage) -> bool {
    state
        .node(node)
        .is_some_and(|n| matches!(&n.phase, NodePhase::Attached { done: Some(done), .. } if *done >= stage))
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
