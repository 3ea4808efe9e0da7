//! `site.restore`: the site continues from a backup. Changes that a restore must not undo, such as
//! revocations, are taken from the newest state that any member still has. Then an owner signs, and this node
//! begins the new epoch alone.

use crate::site::epochs::EpochManager;
use std::sync::Arc;

use qb_consensus::LogEnd;
use qb_model::action::Action;
use qb_model::backup::{self, Backup};
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::state::SiteState;
use qb_model::{Digest, NodeId};
use qb_portal::view::{Head, Problem, RestoreView};

use super::choice::{NotRecoverable, choose};
use super::recovery::{begin_alone, of_epoch};
use super::standing::{MemberStatus, gather, respondents};
use super::transfer::{StateRequest, fetch};
use crate::context::node::Node;
use crate::context::search::{Finding, Sighting};

/// An uploaded backup that waits for an owner's signature.
#[derive(Clone)]
pub struct StagedBackup {
    /// Digest of the backup.
    digest: Digest,
    /// The state with which the site would continue.
    state: Arc<SiteState>,
    /// The highest known Raft term of this site.
    term: u64,
    /// Members that still have a copy of the site's state.
    held_by: Vec<String>,
}

fn problem(code: &str, text: impl Into<String>, remedy: &str) -> Problem {
    Problem::new(code, axum::http::StatusCode::CONFLICT, "The site was not restored", text, remedy)
}

const RETRY: &str = "qb site restore FILE";

/// Verifies a backup, merges in the changes that must not be undone, and stores the result until an owner
/// signs.
///
/// # Errors
/// The backup is not valid, has another history, or a majority of the voters answers, so that no restore is
/// needed.
pub async fn stage_backup(manager: &Arc<EpochManager>, bytes: Vec<u8>) -> Result<RestoreView, Problem> {
    let site = manager.node.enrolment.site;
    let read = tokio::task::spawn_blocking(move || backup::read(site, &bytes)).await;
    let read = read.map_err(|_| Problem::internal("reading the backup was interrupted"))?;
    let Backup { state, attested, digest } =
        read.map_err(|e| Problem::malformed("The backup", e, "send a file of `qb site backup`, unchanged"))?;
    let all = gather(manager).await;
    if let Err(refusal @ NotRecoverable::Majority { .. }) = choose(&respondents(&all)) {
        return Err(problem("majority", refusal.to_string(), "qb site status"));
    }
    if let Some(found @ Finding::Seen(Sighting::Newer { is_voter: true, .. })) = manager.node.finding() {
        let text = format!("a restore could split the site, because {}", found.cause());
        return Err(problem("outdated", text, &found.instead_of_recovery(true).unwrap_or_default()));
    }
    let (newest, held_by) = newest(&manager.node, &all).await;
    let merged = SiteState::over_backup(&state, newest.as_ref()).map_err(|e| of_epoch(&e))?;
    let changes = newest.as_ref().map(|newest| merged.undone(newest)).unwrap_or_default();
    let epoch = all.iter().map(|(_, status)| status.highest_epoch).max().unwrap_or(0).max(merged.epoch()) + 1;
    let (index, hash) = merged.chain_head();
    let terms = all.iter().filter_map(|(_, status)| status.last.map(|(term, ..)| term));
    let term = terms.max().unwrap_or(0).max(attested.term);
    let view = RestoreView {
        v: 1,
        backup: digest,
        taken: attested.log_time,
        epoch,
        node: manager.node.id(),
        host: manager.node.facts().host,
        head: Head { index, hash, trust: merged.trust().head(), log_time: merged.log_time() },
        changes,
        held_by: held_by.clone(),
    };
    let staged = StagedBackup { digest, state: Arc::new(merged), term, held_by };
    *manager.staged.lock() = Some(staged);
    Ok(view)
}

/// Fetches the newest state that any member has, and checks that it belongs to this site. Also returns the
/// names of all members that have a state.
async fn newest(node: &Arc<Node>, all: &[(NodeId, MemberStatus)]) -> (Option<SiteState>, Vec<String>) {
    let mut holders: Vec<_> = all.iter().filter(|(_, status)| status.last.is_some()).collect();
    holders.sort_by_key(|(_, status)| std::cmp::Reverse((status.highest_epoch, status.last)));
    let names = holders.iter().map(|(_, status)| status.host.to_string()).collect();
    let Ok(beginning) = SiteState::new(&node.enrolment.charter) else { return (None, names) };
    for (holder, status) in holders {
        let bytes = if *holder == node.id() {
            Ok(node.site().to_snapshot())
        } else {
            fetch(node, *holder, StateRequest::Newest).await
        };
        let state = bytes.and_then(|b| SiteState::from_snapshot(&b, &beginning).map_err(|e| e.to_string()));
        match state {
            Ok(state) => return (Some(state), names),
            Err(why) => tracing::warn!(host = %status.host, "cannot use the state of this member: {why}"),
        }
    }
    (None, names)
}

/// Restores the site from the backup that was uploaded to this node before.
///
/// # Errors
/// Why the site was not restored.
pub async fn restore(manager: &Arc<EpochManager>, envelope: &[u8]) -> Result<(), Problem> {
    let _moving = manager.moving.lock().await;
    let malformed = |e: String| problem("malformed", e, RETRY);
    let parsed = Envelope::parse(envelope).map_err(|e| malformed(e.to_string()))?;
    let intent = Intent::parse(parsed.payload()).map_err(|e| malformed(e.to_string()))?;
    let Action::SiteRestore { node: named, backup, force, epoch, .. } = &intent.action else {
        return Err(malformed("the intent is not a restore".into()));
    };
    if manager.node.epochs.current().began == Some(parsed.digest()) {
        return Ok(());
    }
    let staged = manager.staged.lock().clone();
    let staged = staged.filter(|s| s.digest == *backup && *named == manager.node.id());
    // A new machine knows the site's owners only from the backup.
    let known = staged.as_ref().map_or_else(|| manager.node.site(), |s| Arc::clone(&s.state));
    known.may_begin_epoch(envelope, manager.node.site_now()).map_err(|e| of_epoch(&e))?;
    let staged = staged.ok_or_else(|| {
        problem("no_backup", "the backup that the intent names was not uploaded to this node", RETRY)
    })?;
    if !force && !staged.held_by.is_empty() {
        let who = staged.held_by.join(", ");
        let text = format!(
            "these members still have the site's state, so a recovery would lose less than a restore: {who}"
        );
        return Err(problem(
            "held",
            text,
            "run qb site recover, or restore anyway with qb site restore FILE --force",
        ));
    }
    if *epoch <= manager.node.epochs.highest() {
        return Err(problem("epoch", format!("epoch {epoch} has already begun"), RETRY));
    }
    let next = staged.state.begin_epoch(envelope, manager.node.site_now()).map_err(|e| of_epoch(&e))?;
    let consensus = manager
        .node
        .consensus
        .get()
        .ok_or_else(|| problem("starting", "consensus is not running yet", RETRY))?;
    manager.node.epochs.set_halted(true);
    if let Err(e) = consensus.halt().await {
        // The restored state does not need this node's old data.
        tracing::warn!("consensus did not stop cleanly in the old epoch: {e}");
    }
    let seat = next.node(&manager.node.id()).and_then(|n| n.seat).map_or(0, |seat| seat.0);
    let last = LogEnd { term: staged.term + 1, leader: seat, index: next.applied() };
    begin_alone(manager, &next, last).await.map_err(|e| problem("disk", e, RETRY))?;
    manager.node.admission.admitted.send_replace(true);
    *manager.staged.lock() = None;
    Ok(())
}
