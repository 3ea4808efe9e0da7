//! Which members restart as planned, and for how long they may be down.

use crate::basics::ids::Millis;
use crate::reports::board::{Board, MaintenanceStep, NodeReport, PLANNED_RESTART, REBOOT_MS, SETTLE_MS};
use crate::site::state::{Cluster, MemberUpgrade, NodeRecord, SiteState};

/// Milliseconds for which a planned restart explains a service that is down. A reboot has [`REBOOT_MS`].
const RESTART_MS: u64 = 300_000;

/// Whether a machine reboots for maintenance, or has just done so.
pub(super) fn reboots(state: &SiteState, report: &NodeReport, now: Millis) -> bool {
    let was_ordered = || {
        state
            .maintenance(now)
            .iter()
            .any(|(order, _)| order.task.may_restart() && order.nodes.contains(&report.node))
    };
    let has_restarted = || now.since(report.started) < REBOOT_MS && was_ordered();
    if report.maintenance.is_empty() {
        // After a boot, the agent reports before its executor has said how far the maintenance is.
        return now.since(report.started) < SETTLE_MS && was_ordered();
    }
    report.maintenance.iter().any(|progress| match progress.step {
        MaintenanceStep::Rebooting | MaintenanceStep::Off => now.since(progress.since) < REBOOT_MS,
        MaintenanceStep::Returning => has_restarted(),
        MaintenanceStep::Done => now.since(progress.since) < SETTLE_MS && has_restarted(),
        MaintenanceStep::Draining | MaintenanceStep::Updating | MaintenanceStep::Failed => false,
    })
}

/// Whether qb restarts services on a machine, or has just done so.
fn restarts_services(cluster: &Cluster, report: &NodeReport, now: Millis) -> bool {
    let upgrades = match cluster.upgrade.as_ref().and_then(|upgrade| upgrade.nodes.get(&report.node)) {
        Some(MemberUpgrade::Ordered { .. }) => true,
        Some(MemberUpgrade::Done { at }) => now.since(*at) < SETTLE_MS,
        _ => false,
    };
    let restores = cluster.restore.as_ref().is_some_and(|restore| {
        restore.node == report.node && (restore.goes_on() || now.since(restore.since) < SETTLE_MS)
    });
    upgrades || restores || report.units.iter().any(|unit| unit.name == PLANNED_RESTART)
}

/// The milliseconds for which a member may be down; none unless it restarts as planned.
pub(super) fn downtime_ms(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    node: &NodeRecord,
    now: Millis,
) -> Option<u64> {
    let report = &board.get(&node.node)?.report;
    if reboots(state, report, now) {
        return Some(REBOOT_MS);
    }
    (board.answers(&node.node, now) && restarts_services(cluster, report, now)).then_some(RESTART_MS)
}
