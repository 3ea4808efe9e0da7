//! Keeps copies of a cluster's newest backup on other machines of the site. The executor seals it to people's keys, this
//! machine signs it as a bundle, and two others fetch it. So a cluster can come back when all its own machines are lost.

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{ExportRequest, TrustGrounds};
use qb_model::action::NodeRole;
use qb_model::board::{Board, Upkeep};
use qb_model::state::SiteState;
use qb_model::{Digest, Millis, Name, NodeId};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio::time::Instant;

use super::role_bindings::responsible_for;
use crate::context::events;
use crate::messages::kind;
use crate::monitor::board;
use crate::software::bundles::{Bundles, backups};

/// How many other machines keep a copy.
const COPIES: usize = 2;
/// Bytes that must stay free on a machine that keeps a copy.
const SPARE: u64 = 1 << 30;
/// The feature level from which on agents keep copies.
const COPIES_LEVEL: u32 = 2;
/// The level from which on they keep copies that are larger than a bundle of software.
const LARGE_COPIES_LEVEL: u32 = 3;
/// How often it is checked that the copies are there, and the longest pause after a failure.
const CHECK_EVERY: Duration = Duration::from_secs(600);
/// Pause before the next check while copies are on their way, and after the first failure.
const RETRY_PAUSE: Duration = Duration::from_secs(15);
/// Deadline of a request to keep a copy. The copy itself is fetched after the answer.
const DEADLINE: Duration = Duration::from_secs(3);

/// A machine that could keep a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) node: NodeId,
    zone: String,
    /// Whether it is a control plane node of the cluster, which has backups of its own.
    control_plane: bool,
    free_bytes: u64,
}

/// The machines that keep copies of a cluster's backup: first those in other zones than the one that took it, then those
/// that have none of their own. Equal ones are chosen by a hash of `seed`, so that a large site spreads the copies.
pub(super) fn places(zone: &str, seed: &[u8], bytes: u64, mut all: Vec<Candidate>) -> Vec<NodeId> {
    let hash = |node: &NodeId| {
        let mut hash = Sha256::new_with_prefix(seed);
        hash.update(node.0);
        <[u8; 32]>::from(hash.finalize())
    };
    all.retain(|candidate| candidate.free_bytes >= bytes.saturating_add(SPARE));
    all.sort_by_cached_key(|c| (!zone.is_empty() && c.zone == zone, c.control_plane, hash(&c.node)));
    all.into_iter().take(COPIES).map(|candidate| candidate.node).collect()
}

pub(super) fn candidates(
    state: &SiteState,
    board: &Board,
    me: NodeId,
    cluster: &Name,
    (level, now): (u32, Millis),
) -> Vec<Candidate> {
    let reports = board.iter().map(|heard| &heard.report);
    let others = reports
        .filter(|report| report.node != me && report.level >= level && board.answers(&report.node, now));
    others
        .filter_map(|report| {
            let record = state.node(&report.node).filter(|record| record.present())?;
            let member = record.phase.cluster() == Some(cluster);
            Some(Candidate {
                node: report.node,
                zone: report.facts.zone.clone(),
                control_plane: member && record.phase.role() == Some(NodeRole::ControlPlane),
                free_bytes: report.facts.disk_free_bytes,
            })
        })
        .collect()
}

/// Keeps copies of this node's cluster on other machines for as long as the agent runs.
pub async fn run(
    bundles: Arc<Bundles>,
    mut upkeep: watch::Receiver<Option<Upkeep>>,
    failure: watch::Sender<String>,
) {
    let node = bundles.node.clone();
    // The backup that was copied last, and when its copies are checked again: machines come and go.
    let mut tried: Option<((Name, Millis), Instant)> = None;
    let mut retry = RETRY_PAUSE;
    loop {
        let newest = upkeep.borrow_and_update().as_ref().and_then(|upkeep| {
            let taken = upkeep.backups.iter().map(|backup| backup.taken).max()?;
            Some((upkeep.cluster.clone(), taken))
        });
        let connected = node.connected();
        let mine = |(cluster, _): &(Name, Millis)| {
            let state = node.site();
            let responsible = responsible_for(&state, node.id(), |n| connected.contains(n));
            responsible.is_some_and(|own| own.name == *cluster)
        };
        let waits = |due: &(Name, Millis)| {
            tried.as_ref().is_some_and(|(last, until)| last == due && Instant::now() < *until)
        };
        if !newest.as_ref().is_some_and(mine) {
            failure.send_replace(String::new());
        }
        if let Some(due) = newest.filter(|due| !waits(due) && mine(due)) {
            let result = copy(&bundles, &due).await;
            let pause = match &result {
                Ok(true) => CHECK_EVERY,
                Ok(false) => RETRY_PAUSE,
                // Sealing reads and writes the whole store: a node that cannot is not kept busy with it.
                Err(_) => retry,
            };
            retry = if result.is_err() { (retry * 2).min(CHECK_EVERY) } else { RETRY_PAUSE };
            let why = result.err().unwrap_or_default();
            if !why.is_empty() && why != *failure.borrow() {
                let text = format!("cannot copy the newest backup to other machines yet: {why}");
                tracing::warn!(cluster = %due.0, "{text}");
                node.events.publish(events::now(), "cluster", due.0.as_str(), text);
            }
            failure.send_replace(why);
            tried = Some((due, Instant::now() + pause));
        }
        let next = tried.as_ref().map(|(_, until)| *until).filter(|until| *until > Instant::now());
        tokio::select! {
            changed = upkeep.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(next.unwrap_or_else(|| Instant::now() + CHECK_EVERY)) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

/// Seals the newest backup, unless that was done, and has other machines fetch it. Returns whether they have all of it.
/// A backup whose copies owners have deleted is not copied again.
async fn copy(bundles: &Arc<Bundles>, (cluster, taken): &(Name, Millis)) -> Result<bool, String> {
    let node = &bundles.node;
    if node.site().deleted_backups().contains(&(cluster.clone(), *taken)) {
        return Ok(true);
    }
    let (store, name, time) = (Arc::clone(bundles), cluster.clone(), *taken);
    let own = tokio::task::spawn_blocking(move || backups::own(&store, &name, time)).await;
    let (digest, bytes) = match own.map_err(|e| e.to_string())? {
        Some(sealed) => sealed,
        None => seal(bundles, cluster).await?,
    };
    let (state, board, now) = (node.site(), board::latest(node).await, node.site_now());
    let is_large = bytes > qb_drivers::bundle::BUNDLE_BYTES;
    let level = if is_large { LARGE_COPIES_LEVEL } else { COPIES_LEVEL };
    let all = candidates(&state, &board, node.id(), cluster, (level, now));
    if state.nodes().values().filter(|record| record.present()).count() < 2 {
        // Nobody else is there: the copy on this machine can still be saved elsewhere.
        return Ok(true);
    }
    let chosen = places(&node.facts().zone, cluster.as_str().as_bytes(), bytes, all);
    if chosen.is_empty() {
        let (need, agent) = (
            bytes.saturating_add(SPARE) >> 20,
            if is_large { " and an agent of 0.3.0 or later" } else { "" },
        );
        return Err(format!("no other reachable machine has {need} MiB free{agent}"));
    }
    let (mut complete, mut failed) = (true, Vec::new());
    for place in chosen {
        match node.request::<_, bool>(place, kind::KEEP_COPY, &digest, DEADLINE).await {
            Ok(has) => complete &= has,
            Err(error) => {
                let host = state.node(&place).map_or_else(String::new, |record| record.host.to_string());
                failed.push(format!("{host}: {error}"));
            }
        }
    }
    if failed.is_empty() { Ok(complete) } else { Err(failed.join(", ")) }
}

/// Has the executor seal the newest backup, and stores it as a bundle that this machine signs. Returns its digest and
/// size.
async fn seal(bundles: &Arc<Bundles>, cluster: &Name) -> Result<(Digest, u64), String> {
    let state = bundles.node.site();
    let grounds = TrustGrounds { charter: state.charter().to_vec(), trust_log: state.trust().log().to_vec() };
    let exec = bundles.node.exec.get().ok_or("the executor is not up")?;
    let (backup, file) = exec.export_backup(ExportRequest { cluster: cluster.clone(), grounds }).await?;
    let store = Arc::clone(bundles);
    let stored = tokio::task::spawn_blocking(move || backups::store(&store, &backup, file)).await;
    stored.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn candidate(n: u8, zone: &str, control_plane: bool, free_gib: u64) -> Candidate {
        let (node, zone) = (NodeId([n; 32]), zone.to_owned());
        Candidate { node, zone, control_plane, free_bytes: free_gib << 30 }
    }

    #[test]
    fn copies_go_to_other_zones_and_to_machines_without_a_backup_of_their_own() {
        let of = |zone: &str, all: &[Candidate]| -> BTreeSet<u8> {
            places(zone, b"prod", 100 << 20, all.to_vec()).iter().map(|node| node.0[0]).collect()
        };
        let all = [
            candidate(1, "a", false, 10),
            candidate(2, "a", true, 10),
            candidate(3, "b", true, 10),
            candidate(4, "b", false, 10),
            candidate(5, "b", false, 1),
        ];
        assert_eq!(of("a", &all), BTreeSet::from([3, 4]), "the full one is left out");
        assert_eq!(of("", &all), BTreeSet::from([1, 4]), "zones are not told");
        assert_eq!(of("b", &all[1..4]), BTreeSet::from([2, 4]));
        assert!(of("a", &[]).is_empty());
        let many: Vec<_> = (1..=40).map(|n| candidate(n, "", false, 10)).collect();
        assert_ne!(places("", b"prod", 0, many.clone()), places("", b"test", 0, many), "they are spread");
    }
}
