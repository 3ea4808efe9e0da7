//! Members compare the epochs that they are in. A node that learns of a higher epoch verifies that an owner
//! began it, and enters it. Its data of the old epoch stays on disk.

use crate::site::epochs::EpochManager;
use std::sync::Arc;
use std::time::Duration;

use qb_consensus::OpenError;
use qb_mesh::Lane;
use qb_model::NodeId;
use qb_model::charter::Charter;
use qb_model::judge::verify_logged;
use qb_model::outcome::Outcome;
use qb_model::state::SiteState;
use qb_model::trust::{TrustEntry, TrustState, replay_log};
use serde::{Deserialize, Serialize};

use crate::context::epochs::EpochId;
use crate::context::events;
use crate::context::files::FileError;
use crate::context::node::Node;
use crate::messages::kind;

/// Pause between two comparisons. They are repeated forever, so a lost message does no harm.
const EVERY: Duration = Duration::from_secs(5);
/// The pause grows by [`EVERY`] for each so many nodes, six times at most, while the site has a leader: the more nodes
/// compare, the sooner one of them meets another epoch, and then it tells all its peers.
const NODES_PER_PAUSE: usize = 15;
/// Deadline of a member's answer.
const REQUEST_DEADLINE: Duration = Duration::from_secs(3);
/// How long this node may take to get the state of the new epoch. Without it, lost intents cannot be
/// reported.
const CATCH_UP: Duration = Duration::from_secs(60);
/// Largest number of lost intents that are reported. The audit chain of the old epoch contains all of them.
const MAX_REPORTED: usize = 20;

/// A member's answer about its epoch.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EpochAnswer {
    /// The epoch that the member is in.
    pub epoch: EpochId,
    /// The trust log with which that epoch began. Empty unless the request came from a lower epoch.
    pub log: Vec<TrustEntry>,
}

/// Why this node does not enter another epoch.
#[derive(Debug, thiserror::Error)]
pub(super) enum EnterError {
    /// The epoch is not valid, or this node may not enter it.
    #[error("{0}")]
    Refused(String),
    /// A file cannot be written.
    #[error(transparent)]
    File(#[from] FileError),
    /// Consensus cannot open the directory of the new epoch.
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// Compares epochs for as long as the agent runs: with one connected member at a time, or with all of them
/// after this node has entered an epoch.
pub async fn run(manager: Arc<EpochManager>) {
    let mut turn = 0usize;
    let mut known = manager.node.epochs.current();
    loop {
        let peers: Vec<NodeId> = manager.node.connected().into_iter().collect();
        let epoch = manager.node.epochs.current();
        if epoch != known {
            known = epoch;
            futures::future::join_all(peers.iter().map(|peer| exchange(&manager, *peer))).await;
        } else if let Some(peer) = peers.get(turn % peers.len().max(1)) {
            exchange(&manager, *peer).await;
        }
        turn = turn.wrapping_add(1);
        let led = manager.node.raft().leader.is_some();
        let pauses = if led { (manager.node.site().nodes().len() / NODES_PER_PAUSE).clamp(1, 6) } else { 1 };
        tokio::select! {
            () = manager.node.next_round(EVERY * pauses as u32) => {}
            () = manager.changed.notified() => {}
            () = manager.node.cancel.cancelled() => return,
        }
    }
}

/// Answers a member that compares epochs. If that member is in a higher epoch, this node then asks it for the
/// details.
pub fn answer(manager: &Arc<EpochManager>, from: NodeId, asked: EpochId) -> EpochAnswer {
    let epoch = manager.node.epochs.current();
    if asked.number > epoch.number {
        let manager = manager.clone();
        manager.node.clone().tasks.spawn(async move {
            tokio::select! {
                () = exchange(&manager, from) => {}
                () = manager.node.cancel.cancelled() => {}
            }
        });
    }
    let log = if asked.number < epoch.number { manager.node.epochs.log() } else { Vec::new() };
    EpochAnswer { epoch, log }
}

/// The epoch of a member; `None` if it does not answer. The trust log that comes with a higher one is large, so it is
/// requested on the bulk lane, which needs a connection of its own, only then. Release 0.1.0 answers nowhere else.
async fn epoch_of(node: &Node, peer: NodeId, mine: &EpochId) -> Option<EpochAnswer> {
    match node.request::<_, EpochAnswer>(peer, kind::EPOCH, mine, REQUEST_DEADLINE).await {
        Ok(theirs) if theirs.epoch.number <= mine.number => Some(theirs),
        Ok(_) | Err(_) => node.request_on(Lane::Bulk, peer, kind::EPOCH, mine, REQUEST_DEADLINE).await.ok(),
    }
}

/// Asks a member for its epoch, and enters that epoch if it is higher.
pub async fn exchange(manager: &Arc<EpochManager>, peer: NodeId) {
    let mine = manager.node.epochs.current();
    let Some(theirs) = epoch_of(&manager.node, peer, &mine).await else { return };
    let host = manager.node.site().node(&peer).map_or_else(|| peer.to_string(), |n| n.host.to_string());
    if theirs.epoch.number == mine.number && theirs.epoch != mine && theirs.epoch.number > 0 {
        if manager.node.epochs.record_conflict(host.clone()) {
            let number = mine.number;
            let text = format!(
                "is in a different epoch {number}, because two owners recovered the site at the same time: run `qb site recover --force` to give up one of the two"
            );
            tracing::error!("{host} {text}");
            manager.node.events.publish(events::now(), "raft", &host, text);
        }
        return;
    }
    if theirs.epoch.number > mine.number
        && let Err(why) = adopt(manager, &theirs.log).await
    {
        tracing::error!(%host, "cannot enter epoch {}: {why}", theirs.epoch.number);
    }
}

/// Verifies the trust log with which a higher epoch began, and enters that epoch.
async fn adopt(manager: &Arc<EpochManager>, log: &[TrustEntry]) -> Result<(), EnterError> {
    let refused = |why: String| EnterError::Refused(why);
    let _moving = manager.moving.lock().await;
    let charter = Charter::verify(&manager.node.enrolment.charter).map_err(|e| refused(e.to_string()))?;
    let trust = replay_log(&charter, log).map_err(|e| refused(e.to_string()))?;
    let Some(root) = trust.root().copied() else {
        return Err(refused("its trust log does not contain the intent that began it".into()));
    };
    if root.number <= manager.node.epochs.current().number {
        return Ok(());
    }
    if let Some(accepted) = manager.node.epochs.accepted()
        && accepted.epoch == root.number
        && accepted.digest != root.digest
    {
        return Err(refused("this node has agreed to another recovery for that epoch".into()));
    }
    let before = manager.node.site();
    under_own_trust(&before, &trust)
        .map_err(|why| refused(format!("{why}; let another owner run `qb site recover`")))?;
    let consensus =
        manager.node.consensus.get().ok_or_else(|| refused("consensus is not running yet".into()))?;
    manager.node.epochs.set_halted(true);
    if let Err(e) = consensus.halt().await {
        // The new epoch does not need the old data, which stays on disk.
        tracing::warn!("consensus did not stop cleanly in epoch {}: {e}", before.epoch());
    }
    let before = manager.node.site();
    let number = root.number;
    if let Err(why) = enter(manager, trust).await {
        if let Some(ending) = stranded(manager.node.epochs.current().number, number, &why) {
            manager.node.ending.send_replace(Some(ending));
        }
        return Err(why);
    }
    tracing::warn!(
        "entered epoch {number}, which an owner began; the data of the previous epoch stays on this disk"
    );
    manager.node.events.publish(
        events::now(),
        "raft",
        manager.node.facts().host.as_str(),
        format!("entered epoch {number}"),
    );
    let reporter = manager.node.clone();
    manager.node.tasks.spawn(async move { report_lost(&reporter, &before, number).await });
    Ok(())
}

/// Decides whether the agent must restart after it failed to enter epoch `to`, and returns the reason. That
/// is so if the epoch file already names the new epoch, `stored`: this process would neither ask for the
/// epoch again nor take part in any group, while a new start continues with what is on disk.
fn stranded(stored: u64, to: u64, why: &EnterError) -> Option<String> {
    (stored >= to).then(|| format!("consensus cannot start in epoch {to}: {why}; the agent restarts"))
}

/// Checks that the owner who began an epoch still had the right to do so, by everything that this node knows.
/// Otherwise an owner who was removed could use an old trust log that ends before the removal.
pub(crate) fn under_own_trust(known: &SiteState, new: &TrustState) -> Result<(), String> {
    if new.extends(known.trust()) {
        return Ok(());
    }
    if new.contains(&known.trust().head()) {
        return Err("its trust log was compacted by other owners than those that this node knows".to_owned());
    }
    let root = new.root().map(|root| root.digest);
    let entry = new.log().iter().find(|entry| Some(entry.digest) == root);
    let entry = entry.ok_or("its trust log does not contain the intent that began it")?;
    verify_logged(known.trust(), &entry.envelope, entry.log_time)
        .map(drop)
        .map_err(|why| format!("the owner who began it was no longer authorized: {why}"))
}

/// Enters an epoch. Its directory is complete on the node that began it, and empty on others, which copy the
/// state from members.
pub(super) async fn enter(manager: &Arc<EpochManager>, trust: TrustState) -> Result<(), EnterError> {
    let root = trust.root().copied();
    manager.node.epochs.begin(trust.clone())?;
    let beginning = manager.node.epochs.beginning().map_err(|e| EnterError::Refused(e.to_string()))?;
    let consensus = manager.node.consensus.get();
    let consensus = consensus.ok_or_else(|| EnterError::Refused("consensus is not running yet".into()))?;
    manager.attestor.store.enter(trust);
    manager.seats.record_known(true);
    let machine = Box::new(manager.machines.make(beginning));
    consensus.enter(manager.node.epochs.dir(), manager.node.epochs.tag(), machine).await?;
    if let Some(root) = root {
        manager.node.admission.update(|record| record.voters = vec![root.node])?;
        let hints = Some(root.node).filter(|n| *n != manager.node.id());
        consensus.set_voter_hints(hints.into_iter().collect());
    }
    manager.changed.notify_one();
    manager.node.report_now.notify_one();
    Ok(())
}

/// Reports the intents that were accepted in the old epoch but are missing in the new one.
async fn report_lost(node: &Arc<Node>, before: &SiteState, epoch: u64) {
    let caught_up = node.wait_state(CATCH_UP, |s| s.epoch() >= epoch);
    tokio::select! {
        in_time = caught_up => if !in_time { return },
        () = node.cancel.cancelled() => return,
    }
    for text in lost(before, &node.site()).into_iter().take(MAX_REPORTED) {
        tracing::warn!("{text}");
        node.events.publish(events::now(), "intent", "epoch", text);
    }
}

/// Describes the intents that `before` accepted and `now` does not contain.
fn lost(before: &SiteState, now: &SiteState) -> Vec<String> {
    let known: std::collections::BTreeSet<_> = now.audit().iter().map(|r| r.digest).collect();
    let accepted = before.audit().iter().filter(|r| matches!(r.outcome, Some(Outcome::Accepted { .. })));
    let oldest = now.audit().first().map_or(0, |r| r.index);
    let gone = accepted.filter(|r| r.index >= oldest && !known.contains(&r.digest));
    gone.filter_map(|record| {
        let intent = crate::site::records::intent_of(record)?;
        let what = qb_model::sentence::of(&intent.action, before);
        Some(format!(
            "was accepted in epoch {} but is missing in epoch {}, sign it again if it is still needed: {what} (by {})",
            before.epoch(),
            now.epoch(),
            intent.by
        ))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_entry_restarts_the_agent_only_if_the_epoch_is_on_disk() {
        let why = EnterError::Refused("the disk is gone".into());
        // The new epoch is not on disk yet, so the node asks members for it again.
        assert_eq!(stranded(1, 2, &why), None);
        let ending = stranded(2, 2, &why).unwrap_or_default();
        assert!(ending.contains("epoch 2: the disk is gone"), "{ending}");
    }
}
