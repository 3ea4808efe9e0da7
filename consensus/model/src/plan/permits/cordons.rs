//! Which nodes are cordoned. The cluster's API is read every half minute, so what a node has done since counts for more.

use crate::basics::ids::Millis;
use crate::orders::action::Task;
use crate::reports::board::{Board, KubernetesHealth, MaintenanceStep, REBOOT_MS};
use crate::site::state::{MemberUpgrade, NodeRecord, SiteState};

/// Milliseconds by which a reading may be older than its time: it takes a while, and clocks differ.
const SLACK_MS: u64 = 15_000;

/// Whether a node takes no new pods, apart from a cordon that its reboot or upgrade has just lifted.
pub(super) fn is_cordoned(
    state: &SiteState,
    board: &Board,
    node: &NodeRecord,
    reading: &KubernetesHealth,
    now: Millis,
) -> bool {
    let is_newer = |at: Millis| at.plus(SLACK_MS) > reading.read;
    let reported = board.get(&node.node).into_iter().flat_map(|received| &received.report.maintenance);
    let last = reported.filter(|it| !it.step.is_final() || is_newer(it.since)).max_by_key(|it| it.since);
    let done = last.filter(|it| it.step == MaintenanceStep::Done).and_then(|progress| {
        let mut orders = state.maintenance(now).into_iter();
        orders.find(|(order, cites)| order.round(&cites.digest, now) == progress.cites)
    });
    match done.map(|(order, _)| order.task) {
        Some(Task::Cordon | Task::Drain) => true,
        Some(Task::Uncordon) => false,
        _ => reading.cordoned.get(node.host.as_str()).is_some_and(|since| {
            let upgrade = node.phase.cluster().and_then(|name| state.cluster(name)?.upgrade.as_ref());
            let progress = upgrade.and_then(|upgrade| upgrade.nodes.get(&node.node));
            let has_returned =
                last.is_some() || matches!(progress, Some(MemberUpgrade::Done { at }) if is_newer(*at));
            // Reboots and upgrades keep a cordon that they have found.
            !has_returned || reading.read.since(*since) > REBOOT_MS
        }),
    }
}
