//! What an upgrade of a cluster waits for.

use super::causes::{checking, held, on_node};
use crate::basics::ids::{Millis, NodeId};
use crate::plan::cluster_upgrade::{self, Wait};
use crate::plan::faults::machine::{check_agent, working};
use crate::plan::faults::unhealthy;
use crate::plan::permits::{Blocker, Schedule, Status};
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{Board, ImagesAhead, Unfinished};
use crate::site::permit::Operation;
use crate::site::state::{Cluster, ClusterUpgrade, MemberUpgrade, NodeRecord, SiteState, UpgradePhase};

/// What a node that is being upgraded does now.
pub(super) fn at_work(board: &Board, node: &NodeRecord) -> WaitingOn {
    let text = text::not_started();
    working(board, node)
        .unwrap_or_else(|| WaitingOn::itself("node.turn", node.host.as_str(), text, node.assigned_at))
}

/// Why a member does not have the images of the new version yet.
fn images(board: &Board, (node, host): (&NodeId, &str), name: &str, upgrade: &ClusterUpgrade) -> WaitingOn {
    let ahead = board.get(node).and_then(|received| received.report.ahead.as_ref());
    let (since, version) = (upgrade.checked.unwrap_or(upgrade.since), &upgrade.version);
    match ahead.and_then(ImagesAhead::unfinished) {
        None => WaitingOn::itself("upgrade.images", name, text::images(host, version), since),
        // An agent reports a download only after it has stopped advancing.
        Some(Unfinished::Waiting(why)) => {
            let text = text::images_failed(version, host, why);
            WaitingOn::person("upgrade.images", name, text, since, ("operator", text::provide_bundle(name)))
        }
        Some(Unfinished::Failed { cause, remedy }) => {
            let (text, remedy) = (text::images_failed(version, host, cause), ("operator", remedy.to_owned()));
            WaitingOn::person("upgrade.images", name, text, since, remedy).about_machine(host)
        }
    }
}

/// What an upgrade waits for while the scheduler lets none of its nodes go.
fn queued(schedule: &Schedule<'_>, cluster: &Cluster) -> Option<WaitingOn> {
    let of_cluster = schedule.claims().iter().filter(|claim| claim.cluster == Some(&cluster.name));
    let own = of_cluster.filter(|claim| claim.request.operation == Operation::Upgrade);
    let first = own.min_by_key(|claim| matches!(claim.status, Status::Waiting(_)))?;
    let Status::Waiting(blocker) = &first.status else { return None };
    let waits = schedule.waiting_on(blocker, cluster.name.as_str(), first.since);
    // Released programs know this code for a member that is down.
    Some(match blocker {
        Blocker::Behind { .. } => waits,
        _ => WaitingOn { code: "upgrade.unwell".to_owned(), ..waits },
    })
}

/// When an upgrade last advanced.
fn last_progress(upgrade: &ClusterUpgrade) -> Millis {
    let times = upgrade.nodes.values().map(|member| match member {
        MemberUpgrade::Ordered { at, .. }
        | MemberUpgrade::Done { at }
        | MemberUpgrade::Returned { at, .. } => *at,
    });
    times.chain(upgrade.checked).fold(upgrade.since, Ord::max)
}

/// Why a cluster is not upgraded yet; none if no upgrade is open.
pub(super) fn of(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let upgrade = cluster.upgrade.as_ref()?;
    let name = cluster.name.as_str();
    let node = |id: &NodeId| state.node(id);
    let host = |id: &NodeId| node(id).map(|n| n.host.to_string()).unwrap_or_default();
    match &upgrade.phase {
        UpgradePhase::Done => return None,
        UpgradePhase::Halted { node, why } => {
            let ClusterUpgrade { version, bundle, since, .. } = upgrade;
            let command = format!("qb cluster upgrade {name} --version {version} --bundle {bundle}");
            let text = match node {
                Some(node) => text::upgrade_failed(version, host(node), why),
                None => text::upgrade_stopped(version, why),
            };
            return Some(WaitingOn::person("upgrade.halted", name, text, *since, ("operator", command)));
        }
        UpgradePhase::Rolling if state.held(&upgrade.cites) => {
            return Some(held(state, name, &upgrade.cites.digest, upgrade.since));
        }
        UpgradePhase::Rolling if upgrade.checked.is_none() => {
            let nodes = state.members(&cluster.name).count();
            let since = upgrade.preflight_at.unwrap_or(upgrade.since);
            return Some(checking(cluster, nodes, &upgrade.findings, since));
        }
        UpgradePhase::Rolling => {}
    }
    if let Some(waits) = queued(&Schedule::of(state, board, now), cluster) {
        return Some(waits);
    }
    let person = |host: &str, text| check_agent("upgrade.unwell", name, text, upgrade.since, host);
    Some(match cluster_upgrade::wait(state, board, cluster, now) {
        Some(Wait::Works(id)) => on_node(name, board, &id, at_work(board, node(&id)?)),
        Some(Wait::Images(id)) => images(board, (&id, &host(&id)), name, upgrade),
        Some(Wait::Unwell(id)) => {
            let waits = person(&host(&id), text::until_healthy(host(&id)));
            waits.with_remedy_of(unhealthy(state, board, node(&id)?, now))
        }
        None => WaitingOn::itself("upgrade.order", name, text::upgrade_order(), last_progress(upgrade)),
    })
}
