//! The permits and the drain around the upgrade of this node, and the reason for a rollback.

use std::time::Duration;

use qb_exec::{RemoteError, StageError, remedy_without_retry};
use qb_model::assignment::Assignment;
use qb_model::board::StepState as Shown;
use qb_model::limits::UPGRADE_WHY_BYTES;
use qb_model::plan::cluster_upgrade;
use qb_model::site::permit::{Operation, Phase, Request};
use qb_model::strict::is_plain_text;
use qb_model::waiting::NODE_LOGS;

use super::work::set_work;
use super::{Reconciler, StageFailure, open_order};
use crate::cluster::grounds::{cited, of_trust};
use crate::cluster::standing::drain_policy;

/// Pause between two checks of the drain for an upgrade.
const DRAIN_PAUSE: Duration = Duration::from_secs(1);

/// How the wait before an upgrade ended.
#[derive(PartialEq, Eq)]
pub(super) enum Start {
    /// The node may be upgraded now.
    Ready,
    /// The upgrade was halted, and has not touched this node's software.
    CalledOff,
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
    let request = |phase| Request::new(Operation::Upgrade, phase, Some(order.cites.digest));
    // The order is the permit for the first attempt. After a failure, other work may have got its turn.
    let is_held =
        |own: &Request| own.operation == Operation::Upgrade && (own.has_begun || own.phase == Phase::Restart);
    let mut may_drain = tries == 1 || node.permits.requests().iter().any(is_held);
    // A drain that is not done proves that no earlier attempt has begun the upgrade, which would have to be finished.
    let mut is_untouched = false;
    loop {
        let state = node.site();
        let upgrade = cited(&state, &state.upgrade_drain_intent(order)).filter(|_| {
            !node.cancel.is_cancelled() && open_order(&state, reconciler).as_ref() == Some(order)
        });
        let upgrade = upgrade.ok_or_else(|| failed("the order is no longer active".to_owned()))?;
        let is_halted = !state.cluster(&order.cluster).is_some_and(|cluster| cluster.upgrades());
        if is_halted && is_untouched {
            return Ok(Start::CalledOff);
        }
        let exec = node.exec.get().and_then(|exec| exec.remote());
        if let Some(exec) = exec.filter(|_| may_drain && cluster_upgrade::drains(&state, &node.id())) {
            match exec
                .drain_for_upgrade(upgrade, of_trust(&state), drain_policy(Some(exec), &state).await)
                .await
            {
                Ok(None) => {}
                Ok(Some(left)) => {
                    is_untouched = true;
                    show_and_pause(reconciler, order, tries, &format!("drain: {left}")).await;
                    continue;
                }
                Err(RemoteError::Refused(_)) if is_halted => return Ok(Start::CalledOff),
                Err(error) => return Err(failed(error.to_string())),
            }
        }
        if !node.ask_permit(request(if may_drain { Phase::Restart } else { Phase::Drain })).await {
            set_work(reconciler, order, tries, (1, 1), ("wait for a permit", Shown::Applying));
        } else if std::mem::replace(&mut may_drain, true) {
            return Ok(Start::Ready);
        }
    }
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
    let remedy = remedy_without_retry(&error.remedy).filter(|part| !part.contains(NODE_LOGS));
    let text =
        remedy.fold(format!("{}: {}", error.title, error.text), |text, part| format!("{text}; {part}"));
    let plain =
        |c: char| if c.is_whitespace() || !is_plain_text(c.encode_utf8(&mut [0; 4])) { ' ' } else { c };
    let line: String = text.chars().map(plain).collect();
    qb_model::words::abridged(&line.split_whitespace().collect::<Vec<_>>().join(" "), UPGRADE_WHY_BYTES)
}
