//! How machines take turns without permits, where agents of 0.3.0 and earlier may be among them. Each one looks at
//! the reports of the others, so two can begin at the same moment. In a site that uses permits, no check here holds anything up.

use super::health::Health;
use super::{Claim, Status};
use crate::basics::ids::{Digest, Millis, Name};
use crate::orders::action::Task;
use crate::plan::maintenance::{Turns, is_control_plane, is_joining};
use crate::plan::{text, why};
use crate::reports::board::{Board, MaintenanceStep};
use crate::site::permit::{Operation, Phase, Request};
use crate::site::state::{Cluster, NodeRecord, SiteState};

/// Adds the maintenance that machines have begun without a permit, so that the leader's orders wait for it. With permits,
/// that is a power-off, or a restart from before the site used them.
pub(super) fn add_reported<'a>(health: &Health<'a>, all: &mut Vec<Claim<'a>>) {
    let Health { state, board, now, .. } = *health;
    let counts = |step: MaintenanceStep| if state.uses_permits() { step.is_away() } else { !step.is_final() };
    for report in board.iter().map(|heard| &heard.report) {
        for progress in report.maintenance.iter().filter(|progress| counts(progress.step)) {
            let mut orders = state.maintenance(now).into_iter();
            let order = orders.find(|(order, cites)| order.round(&cites.digest, now) == progress.cites);
            let ended =
                if progress.step == MaintenanceStep::Off { Operation::PowerOff } else { Operation::Reboot };
            let operation = order.map_or(Some(ended), |(order, _)| order.task.operation());
            let is_known =
                all.iter().any(|it| it.node == report.node && it.request.order == Some(progress.cites));
            if let Some((node, operation)) = state.node(&report.node).zip(operation).filter(|_| !is_known) {
                let request = Request::new(operation, Phase::Restart, Some(progress.cites));
                all.push(Claim {
                    status: Status::Running,
                    ..Claim::new(state, node, request, progress.since)
                });
            }
        }
    }
}

/// Whether all machines of later orders wait for an order of which these are `left`.
pub(crate) fn holds_all(state: &SiteState, task: Task, left: &[&NodeRecord]) -> bool {
    !state.uses_permits() && task.disrupts() && left.iter().any(|one| !is_joining(one))
}

/// The machines that are under way in any order for maintenance, each with whether that is this `round` only.
pub(crate) fn begun<'a>(turns: &Turns<'a>, round: Digest) -> Vec<(&'a NodeRecord, bool)> {
    let mut all = Vec::new();
    if turns.state.uses_permits() {
        return all;
    }
    // A cordon takes no machine away, and lasts until its node has joined.
    let cordons = turns.state.maintenance(turns.now).into_iter().filter(|(one, _)| !one.task.disrupts());
    let cordons: Vec<Digest> = cordons.map(|(one, cites)| one.round(&cites.digest, turns.now)).collect();
    for one in turns.state.nodes().values() {
        let reported = turns.board.get(&one.node).into_iter().flat_map(|heard| &heard.report.maintenance);
        let open = reported.filter(|progress| !progress.step.is_final()).map(|progress| progress.cites);
        let open = Vec::from_iter(open.filter(|cites| !cordons.contains(cites)));
        if !open.is_empty() {
            all.push((one, open.iter().all(|cites| *cites == round)));
        }
    }
    all
}

/// A voter or control plane node goes only while all others of its group are well.
pub(crate) fn check_majorities(turns: &Turns<'_>, node: &NodeRecord) -> Result<(), String> {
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
        if shares_etcd && let Some(unwell) = why::unhealthy(state, board, other, now) {
            return Err(text::for_control_plane(&other.host, unwell.text));
        }
    }
    let cluster = node.phase.cluster().and_then(|name| state.cluster(name));
    // A restart may be what a rotation that has failed on this node needs.
    let said = board.get(&node.node).and_then(|heard| heard.report.rotation.as_ref());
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

/// A member that has begun maintenance. It may restart at any moment, so no step of a rotation begins meanwhile.
pub fn in_maintenance<'a>(state: &'a SiteState, board: &Board, cluster: &Name) -> Option<&'a NodeRecord> {
    state.members(cluster).filter(|member| !state.uses_permits() && member.phase.serves()).find(|member| {
        let mut begun = board.get(&member.node).into_iter().flat_map(|heard| &heard.report.maintenance);
        begun.any(|progress| !progress.step.is_final() && progress.step != MaintenanceStep::Off)
    })
}

/// Whether the settings of groups wait for an upgrade, a restore or a rotation.
pub fn holds_groups(state: &SiteState, cluster: &Cluster, now: Millis) -> bool {
    !state.uses_permits() && (cluster.upgrades() || cluster.restores() || cluster.rotation_restarts(now))
}

/// Whether a version of qb is one without permits.
pub fn is_old_release(version: &str) -> bool {
    ["0.1.", "0.2.", "0.3."].iter().any(|old| version.starts_with(old))
}
