//! The permits and the drain around the upgrade of this node, and the reason for a rollback.

use std::time::Duration;

use futures::future::BoxFuture;
use qb_exec::{RemoteError, StageError};
use qb_model::assignment::Assignment;
use qb_model::board::StepState as Shown;
use qb_model::board::remedy::{RemedyKind, without_retry};
use qb_model::limits::UPGRADE_WHY_BYTES;
use qb_model::plan::cluster_upgrade;
use qb_model::site::permit::{Operation, Phase, Request};
use qb_model::strict::is_plain_text;

use super::upgrade_start::{self, Begun, Start, Steps};
use super::work::set_work;
use super::{Reconciler, StageFailure, open_order};
use crate::cluster::grounds::{cited, of_trust};
use crate::cluster::standing::drain_policy;
use crate::context::files;

/// Pause between two checks of the drain for an upgrade.
const DRAIN_PAUSE: Duration = Duration::from_secs(1);
/// The file, in the agent's directory, with the digest of the last order to upgrade that went to the executor.
const BEGUN_FILE: &str = "cluster-upgrade";

/// One attempt at an order to upgrade.
struct Attempt<'a> {
    reconciler: &'a Reconciler,
    order: &'a Assignment,
    tries: u32,
}

impl Steps for Attempt<'_> {
    fn is_halted(&self) -> Option<bool> {
        let node = &self.reconciler.node;
        let state = node.site();
        let is_active =
            !node.cancel.is_cancelled() && open_order(&state, self.reconciler).as_ref() == Some(self.order);
        is_active.then(|| !state.cluster(&self.order.cluster).is_some_and(|cluster| cluster.upgrades()))
    }

    fn drain(&self) -> BoxFuture<'_, Result<bool, RemoteError>> {
        Box::pin(drain(self.reconciler, self.order, self.tries))
    }

    fn ask(&self, phase: Phase) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let request = Request::new(Operation::Upgrade, phase, Some(self.order.cites.digest));
            let is_granted = self.reconciler.node.ask_permit(request).await;
            if !is_granted {
                set_work(
                    self.reconciler,
                    self.order,
                    self.tries,
                    (1, 1),
                    ("wait for a permit", Shown::Applying),
                );
            }
            is_granted
        })
    }

    fn end_drain(&self) -> BoxFuture<'_, ()> {
        Box::pin(end_drain(self.reconciler, self.order, self.tries))
    }
}

fn begun(reconciler: &Reconciler, order: &Assignment) -> Begun {
    match files::read_bounded(&reconciler.node.config.state.join(BEGUN_FILE), 32) {
        Ok(Some(stored)) if stored == order.digest().0 => Begun::Yes,
        Ok(_) if reconciler.node.site().uses_permits() => Begun::No,
        _ => Begun::Unknown,
    }
}

/// Undoes the drain of an upgrade that was halted before it changed this node. Returns whether the order ends with that.
pub(super) async fn call_off_if_halted(reconciler: &Reconciler, order: &Assignment, tries: u32) -> bool {
    let attempt = Attempt { reconciler, order, tries };
    attempt.is_halted() == Some(true)
        && begun(reconciler, order) == Begun::No
        && upgrade_start::call_off(&attempt).await
}

/// Drains this node unless the site's policy says otherwise, and waits for the permit to restart its services.
pub(super) async fn begin_upgrade(
    reconciler: &Reconciler,
    order: &Assignment,
    tries: u32,
) -> Result<Start, StageFailure> {
    let node = &reconciler.node;
    let failed = |why: String| {
        StageFailure::new(
            "drain this node",
            why,
            "to upgrade without drains: qb node policy --drain-upgrades off",
        )
    };
    // The order is the permit for the first attempt. After a failure, other work may have got its turn.
    let is_held =
        |own: &Request| own.operation == Operation::Upgrade && (own.has_begun || own.phase == Phase::Restart);
    let may_drain = tries == 1 || node.permits.requests().iter().any(is_held);
    let begun = begun(reconciler, order);
    let attempt = Attempt { reconciler, order, tries };
    let start = upgrade_start::wait(&attempt, begun, may_drain).await.map_err(failed)?;
    if start == Start::Ready && begun != Begun::Yes {
        files::write_atomic(&node.config.state.join(BEGUN_FILE), &order.digest().0, 0o600)
            .map_err(|e| StageFailure::new("record the upgrade", e.to_string(), "the agent tries again"))?;
    }
    Ok(start)
}

/// See [`Steps::drain`].
async fn drain(reconciler: &Reconciler, order: &Assignment, tries: u32) -> Result<bool, RemoteError> {
    let (node, state) = (&reconciler.node, reconciler.node.site());
    let exec = node.exec.get().and_then(|exec| exec.remote());
    let Some(exec) = exec.filter(|_| cluster_upgrade::drains(&state, &node.id())) else { return Ok(true) };
    let upgrade = cited(&state, &state.upgrade_drain_intent(order))
        .ok_or_else(|| RemoteError::Refused("the order is no longer active".to_owned()))?;
    let policy = drain_policy(Some(exec), &state).await;
    let Some(left) = exec.drain_for_upgrade(upgrade, of_trust(&state), policy).await? else {
        return Ok(true);
    };
    show_and_pause(reconciler, order, tries, &format!("drain: {left}")).await;
    Ok(false)
}

/// Waits until this node takes pods again, so that the next one is not drained before. Its API server may have just
/// restarted, and to fail here would repeat the upgrade.
pub(super) async fn end_drain(reconciler: &Reconciler, order: &Assignment, tries: u32) {
    let node = &reconciler.node;
    let Some(exec) =
        node.exec.get().and_then(|exec| exec.remote()).filter(|_| node.site().feature_level() >= 2)
    else {
        return;
    };
    while let Err(error) = exec.end_upgrade_drain().await {
        if node.cancel.is_cancelled() || open_order(&node.site(), reconciler).as_ref() != Some(order) {
            return;
        }
        show_and_pause(reconciler, order, tries, &format!("uncordon: {error}")).await;
    }
}

/// Reports what a drain or its end waits for, and pauses until the next check.
async fn show_and_pause(reconciler: &Reconciler, order: &Assignment, tries: u32, title: &str) {
    set_work(reconciler, order, tries, (1, 1), (title, Shown::Applying));
    tokio::time::sleep(DRAIN_PAUSE).await;
}

/// Why an upgrade was rolled back, in the form that the log accepts: one line of plain text of limited length.
/// The executor has logged all of it.
pub(super) fn plain_reason(error: &StageError) -> String {
    // Steps promise another try, which does not happen after a rollback. The cluster's view names the log.
    let remedy = without_retry(&error.remedy).filter(|part| RemedyKind::decode(part) != RemedyKind::ReadLogs);
    let text =
        remedy.fold(format!("{}: {}", error.title, error.text), |text, part| format!("{text}; {part}"));
    let plain =
        |c: char| if c.is_whitespace() || !is_plain_text(c.encode_utf8(&mut [0; 4])) { ' ' } else { c };
    let line: String = text.chars().map(plain).collect();
    qb_model::words::abridged(&line.split_whitespace().collect::<Vec<_>>().join(" "), UPGRADE_WHY_BYTES)
}
