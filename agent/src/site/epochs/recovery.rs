//! `site.recover`: the intent that an owner signs when a majority of the voters is lost.
//!
//! ```text
//!  API: which members answer? ──> the owner signs: who continues, who has to agree, who is given up
//!    └─> the named member: is that still true? ── stops, applies the rest of its log, judges the intent
//!          └─> survivors: agree, store that, stop ── a majority of them has agreed
//!                └─> first state of the new epoch, in a new directory ── the member leads it alone
//! ```
//! Until a majority of the survivors has agreed, the recovery can be rolled back. After that the named member
//! completes it, even if it is restarted in between.

use crate::site::epochs::EpochManager;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_consensus::{Consensus, LogEnd, NewStore, build_store};
use qb_mesh::Lane;
use qb_model::NodeId;
use qb_model::action::{Action, Survivor};
use qb_model::attest::majority;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judge::verify_logged;
use qb_model::limits::DEAD_MS;
use qb_model::state::{EpochError, SiteState};
use qb_portal::view::Problem;
use serde::{Deserialize, Serialize};

use super::choice::{Choice, NotRecoverable, choose};
use super::exchange::enter;
use super::standing::{gather, member_status, respondents};
use crate::context::epochs::AcceptedRecovery;
use crate::context::events;
use crate::context::node::Node;
use crate::messages::kind;

/// Deadline of a survivor's agreement. The survivor stops consensus and writes its state first.
const AGREE: Duration = Duration::from_secs(20);
/// Deadline of the named member, if the intent was sent to another member.
const CARRY: Duration = Duration::from_secs(60);
/// How long the only voter of the new epoch may take to become its leader.
const LEADS: Duration = Duration::from_secs(20);

/// A request to a survivor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RecoveryRequest {
    /// Agree to the recovery in this envelope.
    Agree(Vec<u8>),
    /// The recovery in this envelope was cancelled: continue as before.
    Cancel(Vec<u8>),
}

/// A refusal in the format of the API.
fn problem(code: &str, text: impl Into<String>, remedy: &str) -> Problem {
    Problem::new(code, axum::http::StatusCode::CONFLICT, "The site was not recovered", text, remedy)
}

const RETRY: &str = "qb site recover";

pub(super) fn of_epoch(error: &EpochError) -> Problem {
    match error {
        EpochError::Pending { .. } => problem("pending", error.to_string(), "qb intent approve FILE"),
        EpochError::Rejected(reason) => {
            let remedy = reason.remedy().unwrap_or_else(|| RETRY.to_owned());
            problem(reason.code(), error.to_string(), &remedy)
        }
        EpochError::Refused(refusal) => problem(refusal.code(), error.to_string(), "qb admin list"),
        EpochError::Other(_) | EpochError::History => problem("epoch", error.to_string(), RETRY),
    }
}

/// Decodes the intent in an envelope. The signatures are not verified.
fn intent_of(envelope: &[u8]) -> Result<(Intent, qb_model::Digest), Problem> {
    let malformed = |e: String| problem("malformed", e, RETRY);
    let parsed = Envelope::parse(envelope).map_err(|e| malformed(e.to_string()))?;
    let intent = Intent::parse(parsed.payload()).map_err(|e| malformed(e.to_string()))?;
    Ok((intent, parsed.digest()))
}

/// Handles a recovery that was sent to this node's API. If the intent names another member, it is forwarded
/// there.
///
/// # Errors
/// Why the site was not recovered. Nothing has changed then.
pub async fn recover(manager: &Arc<EpochManager>, envelope: &[u8]) -> Result<(), Problem> {
    let (intent, _) = intent_of(envelope)?;
    let Action::SiteRecover { node: named, epoch, force, .. } = intent.action else {
        return Err(problem("malformed", "the intent is not a recovery", RETRY));
    };
    if named == manager.node.id() {
        return lead(manager, envelope).await;
    }
    check_alone(&manager.node, force)?;
    let question = envelope.to_vec();
    let asked = manager.node.request_on::<_, Result<(), Problem>>(
        Lane::Control,
        named,
        kind::RECOVER,
        &question,
        CARRY,
    );
    let away = |e: crate::context::node::RequestError| {
        problem("unreachable", format!("the member chosen to lead the recovery is unreachable: {e}"), RETRY)
    };
    asked.await.map_err(away)??;
    manager.node.wait_state(CARRY, |s| s.epoch() >= epoch).await;
    Ok(())
}

/// Recovers the site, as the member that the intent names.
///
/// # Errors
/// Why the site was not recovered. Nothing has changed then, unless the agreements were already collected.
pub async fn lead(manager: &Arc<EpochManager>, envelope: &[u8]) -> Result<(), Problem> {
    let _moving = manager.moving.lock().await;
    let (intent, digest) = intent_of(envelope)?;
    let Action::SiteRecover { epoch, node: named, survivors, fenced, force } = &intent.action else {
        return Err(problem("malformed", "the intent is not a recovery", RETRY));
    };
    if *named != manager.node.id() {
        return Err(problem("other_node", "the recovery names another member", RETRY));
    }
    if manager.node.epochs.current().began == Some(digest) {
        return Ok(());
    }
    manager.node.site().may_begin_epoch(envelope, manager.node.site_now()).map_err(|e| of_epoch(&e))?;
    let choice = choose(&respondents(&gather(manager).await)).map_err(|refusal| match refusal {
        NotRecoverable::Majority { .. } => problem("majority", refusal.to_string(), "qb site status"),
        NotRecoverable::NoState => problem("nobody", refusal.to_string(), "qb site restore FILE"),
    })?;
    check_unchanged(&choice, survivors, fenced)?;
    check_alone(&manager.node, *force)?;
    if !force && let Some((who, ago)) = choice.recently_heard.iter().next() {
        let host = manager.node.site().node(who).map_or_else(|| who.to_string(), |n| n.host.to_string());
        let text =
            format!("another member had contact to {host} {} s ago, so it may still be alive", ago / 1_000);
        return Err(problem(
            "heard",
            text,
            "wait a minute and try again, or give it up with qb site recover --force",
        ));
    }
    let consensus = manager
        .node
        .consensus
        .get()
        .ok_or_else(|| problem("starting", "consensus is not running yet", RETRY))?;
    let accepted =
        AcceptedRecovery { epoch: *epoch, digest, envelope: envelope.to_vec(), at: manager.node.site_now() };
    manager.node.epochs.set_halted(true);
    let agreed = prepare(&manager.node, consensus, &accepted, survivors).await;
    if let Err(why) = agreed {
        roll_back(manager, consensus).await;
        return Err(why);
    }
    complete(manager, consensus, &accepted).await
}

/// The part of a recovery that can be rolled back: stops consensus here, and collects the survivors'
/// agreements.
async fn prepare(
    node: &Arc<Node>,
    consensus: &Consensus,
    accepted: &AcceptedRecovery,
    survivors: &[Survivor],
) -> Result<(), Problem> {
    let stopped = consensus.halt().await;
    stopped.map_err(|e| problem("disk", format!("this member cannot complete its log: {e}"), RETRY))?;
    node.site().begin_epoch(&accepted.envelope, accepted.at).map_err(|e| of_epoch(&e))?;
    let others: Vec<NodeId> = survivors.iter().map(|s| s.node).filter(|n| *n != node.id()).collect();
    let ask = |ask: fn(Vec<u8>) -> RecoveryRequest, to: NodeId| {
        let question = ask(accepted.envelope.clone());
        async move { node.request::<_, Result<(), String>>(to, kind::AGREE, &question, AGREE).await }
    };
    let answers = join_all(others.iter().map(|to| ask(RecoveryRequest::Agree, *to))).await;
    let agree = 1 + answers.iter().filter(|a| matches!(a, Ok(Ok(())))).count();
    if agree >= majority(survivors.len()) {
        let stored = node.epochs.accept(accepted.clone());
        return stored.map_err(|e| problem("epoch", e.to_string(), RETRY));
    }
    let reasons = answers.into_iter().filter_map(|a| match a {
        Ok(Ok(())) => None,
        Ok(Err(why)) => Some(why),
        Err(e) => Some(e.to_string()),
    });
    let reasons: Vec<String> = reasons.collect();
    join_all(others.iter().map(|to| ask(RecoveryRequest::Cancel, *to))).await;
    let text = format!("only {agree} of {} surviving members agree: {}", survivors.len(), reasons.join("; "));
    Err(problem("survivors", text, RETRY))
}

/// Checks that nothing suggests that the site runs on machines which this node does not know.
fn check_alone(node: &Node, force: bool) -> Result<(), Problem> {
    let Some(found) = node.finding() else { return Ok(()) };
    found.instead_of_recovery(force).map_or(Ok(()), |remedy| {
        Err(problem(
            "outdated",
            format!("a recovery could split the site, because {}", found.cause()),
            &remedy,
        ))
    })
}

/// Checks that the situation is still the one for which the owner signed.
fn check_unchanged(choice: &Choice, survivors: &[Survivor], fenced: &[NodeId]) -> Result<(), Problem> {
    if choice.survivors == survivors && choice.fenced == fenced {
        return Ok(());
    }
    let text = "the reachable members or their logs have changed since the recovery was signed";
    Err(problem("changed", text, "check the new situation and sign again: qb site recover"))
}

/// The recovery was cancelled: restarts consensus in the current epoch.
async fn roll_back(manager: &Arc<EpochManager>, consensus: &Consensus) {
    let beginning = match manager.node.epochs.beginning() {
        Ok(beginning) => beginning,
        Err(e) => return tracing::error!("cannot return to the current epoch, restart the agent: {e}"),
    };
    let machine = Box::new(manager.machines.make(beginning));
    match consensus.enter(manager.node.epochs.dir(), manager.node.epochs.tag(), machine).await {
        Ok(()) => manager.node.epochs.set_halted(false),
        Err(e) => {
            let why = format!("consensus cannot continue after a cancelled recovery: {e}");
            manager.node.ending.send_replace(Some(why));
        }
    }
}

/// The part of a recovery that cannot be rolled back: builds the state of the new epoch and enters it.
async fn complete(
    manager: &Arc<EpochManager>,
    consensus: &Consensus,
    accepted: &AcceptedRecovery,
) -> Result<(), Problem> {
    let failed = |e: String| {
        problem("disk", e, "remove the cause, then restart this agent: it completes the recovery by itself")
    };
    let last = consensus.last().await.ok_or_else(|| failed("this member has no copy of the state".into()))?;
    let next = manager.node.site().begin_epoch(&accepted.envelope, accepted.at).map_err(|e| of_epoch(&e))?;
    begin_alone(manager, &next, last).await.map_err(failed)
}

/// Begins an epoch with this node as the only voter: writes the directory for consensus, enters the epoch,
/// and waits until this node leads.
pub(super) async fn begin_alone(
    manager: &Arc<EpochManager>,
    next: &SiteState,
    last: LogEnd,
) -> Result<(), String> {
    let me = manager.node.id();
    let seat = next.node(&me).and_then(|n| n.seat).ok_or("the new epoch has no seat for this node")?;
    let trust = next.trust().clone();
    let new =
        NewStore { site_epoch_tag: trust.epoch_tag(), node: me, seat, last, snapshot: next.to_snapshot() };
    let dir = manager.node.epochs.dir_of(trust.epoch());
    build_store(&dir, new).await.map_err(|e| e.to_string())?;
    let epoch = trust.epoch();
    enter(manager, trust).await.map_err(|e| e.to_string())?;
    tracing::warn!("recovered the site in epoch {epoch}");
    manager.node.events.publish(
        events::now(),
        "raft",
        manager.node.facts().host.as_str(),
        format!("recovered the site in epoch {epoch}"),
    );
    let leads = async {
        while !manager.node.raft().is_leader() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LEADS, leads)
        .await
        .map_err(|_| "this node is not the leader yet: check `qb site status` in a moment".into())
}

/// After a start of the agent: completes a recovery that this node leads and that was interrupted.
pub async fn resume(manager: Arc<EpochManager>) {
    let Some(accepted) = manager.node.epochs.accepted() else { return };
    let Some(consensus) = manager.node.consensus.get() else { return };
    let named = intent_of(&accepted.envelope).ok().and_then(|(intent, _)| match intent.action {
        Action::SiteRecover { node, .. } => Some(node),
        _ => None,
    });
    if named != Some(manager.node.id()) {
        tracing::warn!(
            "waiting for epoch {}: this node has agreed to a recovery, which another member leads",
            accepted.epoch
        );
        return;
    }
    let _moving = manager.moving.lock().await;
    if let Err(why) = complete(&manager, consensus, &accepted).await {
        tracing::error!("cannot complete the recovery: {}", why.detail);
    }
}

/// Answers the member that leads a recovery: agrees and stops consensus, or continues as before if the
/// recovery was cancelled.
///
/// # Errors
/// Why this node does not agree.
pub async fn accept(manager: &Arc<EpochManager>, from: NodeId, asked: RecoveryRequest) -> Result<(), String> {
    let _moving = manager.moving.lock().await;
    let consensus = manager.node.consensus.get().ok_or("consensus is not running yet")?;
    let (RecoveryRequest::Agree(envelope) | RecoveryRequest::Cancel(envelope)) = &asked;
    let (intent, digest) = intent_of(envelope).map_err(|p| p.detail)?;
    let Action::SiteRecover { epoch, node: named, survivors, fenced, force } = &intent.action else {
        return Err("the intent is not a recovery".into());
    };
    if *named != from {
        return Err("the recovery names a different member than the one that sent the request".into());
    }
    if matches!(asked, RecoveryRequest::Cancel(_)) {
        if manager.node.epochs.forget(&digest).map_err(|e| e.to_string())? {
            roll_back(manager, consensus).await;
        }
        return Ok(());
    }
    if *epoch <= manager.node.epochs.current().number {
        return Err(format!("this node is already in epoch {}", manager.node.epochs.current().number));
    }
    let at = manager.node.site_now();
    verify_logged(manager.node.site().trust(), envelope, at).map_err(|e| e.to_string())?;
    let own = member_status(manager).await;
    let named = survivors
        .iter()
        .find(|s| s.node == manager.node.id())
        .ok_or("the recovery does not name this node")?;
    if own.last.map(|(term, _, index)| (term, index)) != Some((named.term, named.index)) {
        return Err("this node's log has changed since the recovery was signed".into());
    }
    let alive = own.last_contact_ms.iter().find(|(who, ago)| *ago < DEAD_MS && fenced.contains(who));
    if let Some((who, ago)) = alive.filter(|_| !force) {
        return Err(format!("{who} may still be alive: this node had contact to it {} s ago", ago / 1_000));
    }
    let accepted = AcceptedRecovery { epoch: *epoch, digest, envelope: envelope.clone(), at };
    manager.node.epochs.accept(accepted).map_err(|e| e.to_string())?;
    manager.node.epochs.set_halted(true);
    consensus.halt().await.map_err(|e| e.to_string())
}
