//! How nodes leave a cluster of Kubernetes. Here the leader decides which control plane member drains and removes a
//! leaving node, and when; `agent/src/cluster/drain.rs` does it on that member. Afterwards the node cleans itself up.
//!
//! ```text
//! workers: some at once                      control plane nodes: one after the other, those that are
//!                                            silent or revoked first, none without
//!                                            which too few would answer
//! ```

use crate::basics::driver::capabilities;
use crate::basics::ids::{HostName, Millis, Name, NodeId};
use crate::basics::limits::CONTROL_PLANES;
use crate::orders::action::NodeRole;
use crate::orders::outcome::Reason;
use crate::reports::board::{Board, MAX_REMOVALS, STORE, STORE_SILENT, Unit};
use crate::site::permit::Operation;
use crate::site::removal::Removal;
use crate::site::state::{Cluster, SiteState, is_control_plane};

/// Most workers that one member removes at a time. A drain may take days, so there is always room for all control
/// plane nodes.
pub const WORKERS: usize = MAX_REMOVALS - CONTROL_PLANES;

/// Why a node is not removed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// No control plane member that stays sends reports.
    NoMember,
    /// This other control plane node leaves first.
    Turn(HostName),
    /// Too few control plane nodes would answer afterwards.
    Quorum(Quorum),
    /// This member is removing it.
    InProgress(NodeId),
}

/// The members of a cluster's etcd, and who of them answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// Members.
    pub members: usize,
    /// Members that answer.
    pub answer: usize,
    /// One that is silent.
    pub silent: Option<HostName>,
}

impl Quorum {
    /// Whether a majority answers.
    pub fn holds(&self) -> bool {
        self.answer > self.members / 2
    }

    /// The silent member, if it was revoked. Then no member can come back.
    pub(super) fn revoked(&self, cluster: &Cluster) -> Option<&HostName> {
        self.silent
            .as_ref()
            .filter(|host| cluster.removals.values().any(|r| r.revoked && r.member.host == **host))
    }
}

/// The removals that only wait for the scheduler, each with the member that carries it out.
pub(super) fn due<'a>(
    state: &SiteState,
    board: &Board,
    cluster: &'a Cluster,
    now: Millis,
) -> Vec<(&'a Removal, NodeId)> {
    let of = |role: NodeRole| cluster.removals.values().filter(move |r| r.member.role == role);
    let mut workers = Vec::from_iter(of(NodeRole::Worker));
    workers.sort_by_key(|r| state.permit(&r.member.node, Operation::Detach).is_none());
    // Remove dead members of etcd first, since they weaken it.
    let all =
        of(NodeRole::ControlPlane).chain(workers.into_iter().take(WORKERS)).filter(|r| !state.held(&r.cites));
    all.filter_map(|leaving| match decide(state, board, cluster, &leaving.member.node, now)? {
        Wait::InProgress(by) => Some((leaving, by)),
        _ => None,
    })
    .collect()
}

/// Which member removes a node, or why none does yet. None if the node is not leaving.
pub fn wait(state: &SiteState, board: &Board, cluster: &Cluster, node: &NodeId, now: Millis) -> Option<Wait> {
    cluster.removals.get(node)?;
    Some(decide(state, board, cluster, node, now).unwrap_or(Wait::NoMember))
}

fn decide(state: &SiteState, board: &Board, cluster: &Cluster, node: &NodeId, now: Millis) -> Option<Wait> {
    let removal = cluster.removals.get(node)?;
    let by = remover(state, board, cluster, node, now)?;
    if removal.member.role == NodeRole::Worker {
        return Some(Wait::InProgress(by));
    }
    let first = order(board, cluster, now).into_iter().next()?;
    if first.member.node != *node {
        return Some(Wait::Turn(first.member.host.clone()));
    }
    let etcd = Etcd::of(state, board, cluster, now);
    let (is, then) = (etcd.quorum(), etcd.without(node).quorum());
    Some([is, then].into_iter().find(|q| !q.holds()).map_or(Wait::InProgress(by), Wait::Quorum))
}

/// Control plane nodes that are to be taken out: those that do not answer first, since each that is gone
/// makes the rest stronger.
fn order<'a>(board: &Board, cluster: &'a Cluster, now: Millis) -> Vec<&'a Removal> {
    let mut all: Vec<&Removal> =
        cluster.removals.values().filter(|r| r.member.role == NodeRole::ControlPlane).collect();
    all.sort_by_key(|r| (!r.revoked, etcd_answers(board, &r.member.node, now), r.since, r.member.node));
    all
}

/// The member that removes a node: one that does it already, else the first control plane member, else another
/// one that sends reports.
fn remover(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    node: &NodeId,
    now: Millis,
) -> Option<NodeId> {
    let removes_it =
        |n: &NodeId| board.get(n).is_some_and(|h| h.report.removals.iter().any(|r| r.node == *node));
    state
        .members(&cluster.name)
        .filter(|n| is_control_plane(n) && board.answers(&n.node, now))
        .min_by_key(|n| (!removes_it(&n.node), cluster.first != Some(n.node), n.host.clone(), n.node))
        .map(|n| n.node)
}

/// Whether a node's member of etcd answers, as far as its agent says.
pub fn etcd_answers(board: &Board, node: &NodeId, now: Millis) -> bool {
    let is_silent = |unit: &Unit| unit.name == STORE && unit.state == STORE_SILENT;
    board.present(node, now).is_some_and(|received| !received.report.units.iter().any(is_silent))
}

/// How many members of a cluster's etcd answer.
pub(super) fn quorum(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Quorum {
    Etcd::of(state, board, cluster, now).quorum()
}

/// The members of a cluster's etcd, with whether each answers.
struct Etcd(Vec<(NodeId, HostName, bool)>);

impl Etcd {
    fn of(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Self {
        let stay = state.members(&cluster.name).filter(|n| is_control_plane(n));
        let stay = stay.map(|n| (n.node, n.host.clone(), etcd_answers(board, &n.node, now)));
        let leave = cluster.removals.values().filter(|r| r.member.role == NodeRole::ControlPlane);
        let mut leave = Vec::from_iter(leave);
        // A revoked member cannot come back, so it is named only if no other one is silent.
        leave.sort_by_key(|r| r.revoked);
        let leave = leave.into_iter().map(|r| {
            let node = r.member.node;
            (node, r.member.host.clone(), !r.revoked && etcd_answers(board, &node, now))
        });
        Self(stay.chain(leave).collect())
    }

    fn without(&self, node: &NodeId) -> Self {
        Self(self.0.iter().filter(|(n, _, _)| n != node).cloned().collect())
    }

    fn quorum(&self) -> Quorum {
        let silent = self.0.iter().find(|(_, _, answers)| !answers).map(|(_, host, _)| host.clone());
        let answer = self.0.iter().filter(|(_, _, answers)| *answers).count();
        Quorum { members: self.0.len(), answer, silent }
    }
}

/// What a detach would make of the cluster's control plane: how many nodes of it stay, where it loses
/// some; none where it loses none or all.
///
/// # Errors
/// Too few would answer: a leader refuses the intent, which leaves no trace.
pub fn detaches(
    state: &SiteState,
    board: &Board,
    name: &Name,
    nodes: &[NodeId],
    now: Millis,
) -> Result<Option<usize>, Reason> {
    let Some(cluster) = state.cluster(name).filter(|c| capabilities(c.driver.as_str()).etcd) else {
        return Ok(None);
    };
    let mut etcd = Etcd::of(state, board, cluster, now);
    let mut leaving: Vec<NodeId> =
        nodes.iter().copied().filter(|n| state.node(n).is_some_and(is_control_plane)).collect();
    leaving.sort_by_key(|n| etcd_answers(board, n, now));
    let stay = state.members(name).filter(|n| is_control_plane(n) && !nodes.contains(&n.node)).count();
    if leaving.is_empty() || stay == 0 {
        return Ok(None);
    }
    for node in &leaving {
        let (is, then) = (etcd.quorum(), etcd.without(node).quorum());
        if let Some(lost) = [is, then].into_iter().find(|q| !q.holds()) {
            let host = state.node(node).map(|n| n.host.to_string()).unwrap_or_default();
            return Err(refused(cluster, &host, &lost));
        }
        etcd = etcd.without(node);
    }
    Ok(Some(stay))
}

fn refused(cluster: &Cluster, host: &str, lost: &Quorum) -> Reason {
    let silent = lost.silent.as_ref().map(ToString::to_string).unwrap_or_default();
    Reason::Precondition {
        code: "etcd_quorum".into(),
        text: format!(
            "cannot detach {host} while {silent} is down: etcd would have no quorum, with {} of {} members reachable",
            lost.answer, lost.members
        ),
        remedy: Some(match lost.revoked(cluster) {
            Some(_) => {
                format!("{silent} was revoked and must leave etcd first: qb cluster show {}", cluster.name)
            }
            None => format!("bring {silent} back, or revoke it first: qb node revoke {silent}"),
        }),
    }
}
