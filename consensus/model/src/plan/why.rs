//! Why nothing happens: `waiting_on` of nodes, clusters and intents, as a pure function of state,
//! reports and time. Of several causes it gives the first one, on which the others depend.

mod attaching;
mod causes;
mod health;
pub mod keeping;
mod leaving;
mod node;
pub(super) mod overdue;
pub mod rotation;
pub mod signing;
mod upgrading;

pub(super) use causes::held;
pub use causes::{for_permit, restored};
pub use health::STARTING;
pub use node::{of_node, of_waiting_node};

use self::causes::{on_node, without_control_plane};
use crate::basics::ids::{Digest, Millis, Name};
use crate::basics::words::count;
use crate::plan::faults::machine::silence;
pub use crate::plan::faults::planned::Planned;
pub use crate::plan::faults::readings::{UNHEALTHY, kubernetes, unhealthy_units};
pub use crate::plan::faults::unhealthy;
use crate::plan::text;
use crate::plan::waiting::{Clears, WaitingOn};
pub use crate::reports::board::SILENT_MS;
use crate::reports::board::{Board, SETTLE_MS};
use crate::site::state::{Cluster, ClusterPhase, NodePhase, NodeRecord, RestorePhase, SiteState};

/// Why a cluster's store is not restored yet. None if no restore is in progress.
fn restoring(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let restore = cluster.restore.as_ref().filter(|r| r.goes_on())?;
    let name = cluster.name.as_str();
    if state.held(&restore.cites) {
        return Some(held(state, name, &restore.cites.digest, restore.since));
    }
    if let Some(silent) = silence(board, state.node(&restore.node)?, now) {
        return Some(on_node(name, board, &restore.node, silent));
    }
    let cause = match restore.phase {
        RestorePhase::Restoring => upgrading::at_work(board, state.node(&restore.node)?),
        _ => WaitingOn::itself("restore.order", name, text::restore_order(), restore.since),
    };
    Some(WaitingOn { subject: name.to_owned(), ..cause })
}

/// What a cluster waits for. None if it serves and no change is in progress.
pub fn of_cluster(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    cluster_cause(state, board, cluster, now)
        .map(|waits| overdue::check(state, board, Some(&cluster.name), waits, now))
}

fn cluster_cause(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let name = cluster.name.as_str();
    if let Some(attach) = &cluster.attach {
        return Some(attaching::of(state, board, cluster, attach, now));
    }
    let is_to_be_managed =
        |n: &NodeRecord| cluster.adoption.as_ref().is_some_and(|all| all.to_manage.contains_key(&n.node));
    let leaving = state
        .members(&cluster.name)
        .filter(|n| matches!(n.phase, NodePhase::Detaching { .. }) || is_to_be_managed(n))
        .filter_map(|n| Some((n.node, of_node(state, board, n, now)?)));
    let revoked = cluster.removals.iter().filter(|(_, release)| release.revoked);
    let revoked = revoked.filter_map(|(id, _)| Some((*id, leaving::of(state, board, cluster, id, now)?)));
    let mut waits: Vec<_> = leaving.chain(revoked).collect();
    // Show what a person must do before what continues by itself.
    waits.sort_by_key(|(_, w)| w.clears != Clears::Person);
    if let Some((node, first)) = waits.first().cloned() {
        return Some(WaitingOn { more: (waits.len() - 1) as u32, ..on_node(name, board, &node, first) });
    }
    let cause = without_control_plane(state, cluster)
        .or_else(|| restoring(state, board, cluster, now))
        .or_else(|| rotation::of_cluster(state, board, cluster, now))
        .or_else(|| upgrading::of(state, board, cluster, now));
    cause.or_else(|| match cluster.phase {
        ClusterPhase::Empty => {
            let free = state.nodes().values().filter(|n| n.phase == NodePhase::Pool).count();
            let text = text::empty(free);
            let command = if free == 0 {
                "qb node authorize --waiting".to_owned()
            } else {
                format!("qb cluster attach {name} -n {}", if free >= 3 { 3 } else { 1 })
            };
            Some(WaitingOn::person("cluster.empty", name, text, cluster.since, ("operator", command)))
        }
        ClusterPhase::Ready => {
            health::of(state, board, cluster, now).or_else(|| keeping::of(state, board, cluster))
        }
        _ => None,
    })
}

/// What an intent waits for: signatures; one that was accepted and is not finished, for what its cluster waits
/// for. None for a queued one, whose start depends on checks of the agent.
pub fn of_intent(state: &SiteState, board: &Board, digest: &Digest, now: Millis) -> Option<WaitingOn> {
    if let Some(open) = state.pending().get(digest) {
        return (!open.is_queued()).then(|| signing::of(state, digest, open));
    }
    let live = state.intents().get(digest)?;
    if live.finished.is_some() {
        return None;
    }
    if let Some(upgrade) = state.agent_upgrade().filter(|u| u.cites.digest == *digest) {
        if live.held {
            return Some(held(state, "upgrade", digest, upgrade.since));
        }
        let (all, left) = (state.nodes().len(), state.nodes().keys().filter(|n| !upgrade.is_done(n)).count());
        let text = text::agents_left(left, count(all, "node"), &upgrade.version);
        let waits =
            WaitingOn::itself("agent.rolling", "upgrade", text, upgrade.ordered_at.max(upgrade.since));
        return Some(overdue::limit(waits, now, "qb site status"));
    }
    let cluster: Option<&Name> = state
        .clusters()
        .values()
        .find(|c| {
            c.attach.as_ref().is_some_and(|a| a.cites.digest == *digest)
                || c.deleting.is_some_and(|d| d.digest == *digest)
                || c.management().any(|cites| cites.digest == *digest)
                || c.upgrade.as_ref().is_some_and(|u| u.cites.digest == *digest)
                || c.rotating().is_some_and(|r| r.cites.digest == *digest)
                || c.removals.values().any(|r| r.cites.digest == *digest)
        })
        .map(|c| &c.name)
        .or_else(|| {
            state
                .nodes()
                .values()
                .find(|n| n.phase.cites().is_some_and(|c| c.digest == *digest))
                .and_then(|n| n.phase.cluster())
        });
    of_cluster(state, board, state.cluster(cluster?)?, now)
}

/// Whether a restore advances by itself, up to the first reading in which the restored cluster works or has a fault.
pub fn is_restoring(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> bool {
    cluster.restore.as_ref().is_some_and(|restore| {
        let waits = || of_cluster(state, board, cluster, now);
        if restore.goes_on() || cluster.attach.as_ref().is_some_and(|attach| attach.cites == restore.cites) {
            return waits().is_none_or(|waits| waits.clears == Clears::Itself);
        }
        restore.since == cluster.changed()
            && now.since(restore.since) < SETTLE_MS
            // A machine that reboots right after the restore is not part of it.
            && state.members(&cluster.name).all(|node| board.answers(&node.node, now))
            && waits().is_some_and(|waits| waits.code == STARTING)
    })
}
