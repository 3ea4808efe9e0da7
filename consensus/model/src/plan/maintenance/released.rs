//! What maintenance waits for in a site without permits. See also [`crate::plan::permits::released`].

use super::turns::{Turns, is_joining};
use crate::basics::ids::Digest;
use crate::orders::action::Task;
use crate::plan::faults::unhealthy;
use crate::plan::members::is_control_plane;
use crate::plan::text;
use crate::site::state::{Cluster, NodeRecord, SiteState};

/// Whether all machines of later orders wait for an order of which these are `left`.
pub(super) fn holds_all(state: &SiteState, task: Task, left: &[&NodeRecord]) -> bool {
    !state.uses_permits() && task.disrupts() && left.iter().any(|one| !is_joining(one))
}

/// The machines that are under way in any order for maintenance, each with whether that is this `round` only.
pub(super) fn begun<'a>(turns: &Turns<'a>, round: Digest) -> Vec<(&'a NodeRecord, bool)> {
    let mut all = Vec::new();
    if turns.state.uses_permits() {
        return all;
    }
    // A cordon takes no machine away, and lasts until its node has joined.
    let cordons = turns.state.maintenance(turns.now).into_iter().filter(|(one, _)| !one.task.disrupts());
    let cordons: Vec<Digest> = cordons.map(|(one, cites)| one.round(&cites.digest, turns.now)).collect();
    for one in turns.state.nodes().values() {
        let reported =
            turns.board.get(&one.node).into_iter().flat_map(|received| &received.report.maintenance);
        let open = reported.filter(|progress| !progress.step.is_final()).map(|progress| progress.cites);
        let open = Vec::from_iter(open.filter(|cites| !cordons.contains(cites)));
        if !open.is_empty() {
            all.push((one, open.iter().all(|cites| *cites == round)));
        }
    }
    all
}

/// A voter or control plane node goes only while all others of its group are well.
pub(super) fn check_majorities(turns: &Turns<'_>, node: &NodeRecord) -> Result<(), String> {
    let Turns { state, board, now, .. } = *turns;
    if state.uses_permits() {
        return Ok(());
    }
    for other in state.nodes().values().filter(|other| other.node != node.node) {
        if node.seat.is_some() && other.seat.is_some() && !board.answers(&other.node, now) {
            return Err(text::for_voter(&other.host));
        }
        let shares_etcd = is_control_plane(node)
            && is_control_plane(other)
            && node.phase.cluster() == other.phase.cluster();
        // It can become a member of etcd at any moment, which changes the majority.
        if shares_etcd && is_joining(other) {
            return Err(text::for_joining(&other.host));
        }
        if shares_etcd && let Some(unwell) = unhealthy(state, board, other, now) {
            return Err(text::for_control_plane(&other.host, unwell.text));
        }
    }
    let cluster = node.phase.cluster().and_then(|name| state.cluster(name));
    // A restart may be what a rotation that has failed on this node needs.
    let said = board.get(&node.node).and_then(|received| received.report.rotation.as_ref());
    let is_stuck = said.is_some_and(crate::reports::board::ApplyResult::has_failed)
        || cluster.and_then(Cluster::rotating).is_some_and(|rotation| state.held(&rotation.cites));
    if let Some(cluster) = cluster.filter(|cluster| cluster.rotation_restarts(now) && !is_stuck) {
        return Err(text::for_new_certificates(&cluster.name));
    }
    match cluster.filter(|cluster| cluster.upgrades() || cluster.restores()) {
        Some(cluster) => Err(text::for_cluster(&cluster.name)),
        None => Ok(()),
    }
}
