//! Reads from the nodes' reports whether a fleet order is complete, and whether the site is healthy.

use crate::basics::driver::capabilities;
use crate::basics::ids::{Digest, Millis, Name};
use crate::fleet::queue::Observed;
use crate::orders::action::Maintenance;
use crate::plan::why;
use crate::reports::board::{ApplyResult, Board, MaintenanceStep};
use crate::site::state::{Cluster, ClusterPhase, SiteState, UpgradePhase};

/// Whether the nodes have finished these attaches, upgrades, add-ons and maintenance. `with_health`, all voters must also
/// answer, and every cluster that has nodes must be ready, with its add-ons and options applied.
pub fn observe(
    state: &SiteState,
    board: &Board,
    intents: &[Digest],
    with_health: bool,
    now: Millis,
) -> Observed {
    let unfinished = intents.iter().filter_map(|intent| unfinished(state, board, intent, now));
    if let Some(worst) = unfinished.min_by_key(|one| !matches!(one, Observed::Failed(_))) {
        return worst;
    }
    if !with_health {
        return Observed::Healthy;
    }
    // A cluster's own state ignores members that have not reported since the leader started.
    let mut needed =
        state.nodes().values().filter(|node| node.seat.is_some() || node.phase.cluster().is_some());
    let silent = needed.find(|node| !board.answers(&node.node, now));
    let mut clusters = state.clusters().values().filter(|cluster| cluster.phase != ClusterPhase::Empty);
    (silent.map(|node| format!("{} does not answer", node.host)))
        .or_else(|| clusters.find_map(|cluster| fault(state, board, cluster, now)))
        .map_or(Observed::Healthy, Observed::Unhealthy)
}

fn unfinished(state: &SiteState, board: &Board, intent: &Digest, now: Millis) -> Option<Observed> {
    if let Some((order, _)) = state.maintenance(now).iter().find(|(_, cites)| cites.digest == *intent) {
        return unfinished_maintenance(state, board, order, intent);
    }
    for cluster in state.clusters().values() {
        if let Some((addon, _)) = cluster.wanted_addons().find(|(_, stored)| stored.cites.digest == *intent) {
            return unfinished_addon(state, board, cluster, (addon, intent), now);
        }
    }
    let is_its = |cluster: &&Cluster| cluster.rotation.as_ref().is_some_and(|r| r.cites.digest == *intent);
    if let Some(cluster) = state.clusters().values().find(is_its) {
        let waits = cluster.rotating().and(why::of_cluster(state, board, cluster, now));
        return waits.map(|on| Observed::Working(format!("{} {}", on.subject, on.text)));
    }
    let of_clusters = state.clusters().values().filter_map(|cluster| cluster.upgrade.as_ref());
    let mut upgrades = (of_clusters.map(|upgrade| (upgrade.cites, &upgrade.phase)))
        .chain(state.agent_upgrade().map(|upgrade| (upgrade.cites, &upgrade.phase)));
    let upgrade = upgrades.find(|(cites, _)| cites.digest == *intent).map(|(_, phase)| phase);
    if let Some(UpgradePhase::Halted { node, why }) = upgrade {
        let host = node.and_then(|node| state.node(&node)).map(|node| format!(" on {}", node.host));
        return Some(Observed::Failed(format!("the upgrade halted{}: {why}", host.unwrap_or_default())));
    }
    if state.intents().get(intent).is_some_and(|live| live.finished.is_none()) {
        let waits = why::of_intent(state, board, intent, now);
        return Some(Observed::Working(
            waits.map(|on| format!("{} {}", on.subject, on.text)).unwrap_or_default(),
        ));
    }
    let has_attached =
        state.nodes().values().filter_map(|node| node.phase.cites()).any(|cites| cites.digest == *intent);
    (upgrade.is_none() && !has_attached)
        .then(|| Observed::Failed("it was stopped or replaced at the site, or ran out of time".to_owned()))
}

/// The newest result that a member of the cluster has reported for an add-on or for options.
fn result<'a>(
    state: &SiteState,
    board: &'a Board,
    cluster: &Cluster,
    intent: &Digest,
    now: Millis,
) -> Option<&'a ApplyResult> {
    let reports = state.members(&cluster.name).filter_map(|node| board.present(&node.node, now));
    let results = reports.flat_map(|entry| &entry.report.keeping).filter(|one| one.cites == *intent);
    results.max_by_key(|result| result.since)
}

fn unfinished_addon(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    (addon, intent): (&Name, &Digest),
    now: Millis,
) -> Option<Observed> {
    if cluster.phase == ClusterPhase::Empty || !capabilities(cluster.driver.as_str()).kubernetes {
        return None;
    }
    let what = format!("add-on {addon} of {}", cluster.name);
    match result(state, board, cluster, intent, now) {
        Some(result) if result.is_applied() => None,
        Some(result) if result.has_failed() => Some(Observed::Failed(format!("{what}: {}", result.text))),
        Some(result) => Some(Observed::Working(format!("waits for {what}: {}", result.text))),
        None => Some(Observed::Working(format!("waits for {what}"))),
    }
}

fn unfinished_maintenance(
    state: &SiteState,
    board: &Board,
    order: &Maintenance,
    intent: &Digest,
) -> Option<Observed> {
    let mut left = Vec::new();
    for node in order.nodes.iter().filter_map(|node| state.node(node)) {
        let mut reported = board.get(&node.node).into_iter().flat_map(|entry| &entry.report.maintenance);
        match reported.find(|progress| progress.cites == *intent) {
            Some(progress) if progress.step == MaintenanceStep::Done => {}
            Some(progress) if progress.step == MaintenanceStep::Failed => {
                return Some(Observed::Failed(format!(
                    "{} failed on {}: {}",
                    order.task.word(),
                    node.host,
                    progress.text
                )));
            }
            _ => left.push(node.host.as_str()),
        }
    }
    left.sort_unstable();
    (!left.is_empty())
        .then(|| Observed::Working(format!("waits for the {} of {}", order.task.word(), left.join(", "))))
}

fn fault(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<String> {
    let name = &cluster.name;
    if let Some(waits) = why::of_cluster(state, board, cluster, now) {
        return Some(format!("cluster {name} {}", waits.text));
    }
    let addons = cluster.wanted_addons().map(|(addon, stored)| (format!("add-on {addon}"), stored.cites));
    let options = state.options(name).map(|(_, cites)| ("the options".to_owned(), cites));
    addons.chain(options).find_map(|(what, cites)| match result(state, board, cluster, &cites.digest, now) {
        Some(result) if result.is_applied() => None,
        Some(result) => Some(format!("{what} of {name}: {}", result.text)),
        None => Some(format!("{name} has not applied {what} yet")),
    })
}
