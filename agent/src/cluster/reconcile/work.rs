//! Puts the progress and the failures of this node's order into its reports.

use std::sync::Arc;

use qb_exec::{StepProgress, StepState};
use qb_model::Millis;
use qb_model::assignment::{Assignment, Stage};
use qb_model::board::{StepState as Shown, Work};
use tokio::sync::watch;

use super::{Reconciler, StageFailure};
use crate::context::events;

/// Milliseconds after a failure of the agent's own preparations from which their progress is shown again.
const RETRY_MS: u64 = 60_000;

pub(super) fn clear_work(reconciler: &Reconciler) {
    reconciler.work.send_if_modified(|work| work.take().is_some());
}

/// Copies the executor's progress into the node's report.
pub(super) async fn publish_progress(
    reconciler: Arc<Reconciler>,
    order: Assignment,
    tries: u32,
    mut shown: watch::Receiver<Vec<StepProgress>>,
) {
    while shown.changed().await.is_ok() {
        let steps = shown.borrow_and_update().clone();
        let of = steps.len() as u16;
        let now = steps
            .iter()
            .find(|s| !matches!(s.state, StepState::Done | StepState::Waiting))
            .or_else(|| steps.iter().rev().find(|s| s.state == StepState::Done));
        if let Some(step) = now {
            let state = match step.state {
                StepState::Waiting | StepState::Checking => Shown::Checking,
                StepState::Applying => Shown::Applying,
                StepState::Verifying => Shown::Verifying,
                StepState::Done => Shown::Done,
                StepState::Failed => Shown::Failed,
            };
            set_work(&reconciler, &order, tries, (step.step, of), (&title_with_detail(step), state));
        }
    }
}

/// What a step does, and how far it is. A failure is reported as the step's error instead.
fn title_with_detail(step: &StepProgress) -> String {
    match step.state {
        StepState::Applying if !step.detail.is_empty() => format!("{}: {}", step.title, step.detail),
        _ => step.title.clone(),
    }
}

/// Whether an attempt that is at this step has yet to pass the one that `failed`.
fn is_retrying(failed: &Work, (step, steps): (u16, u16), state: Shown, now: Millis) -> bool {
    failed.error.is_some()
        && match failed.step {
            // The agent's preparations have no order. Those of an upgrade include waits that report no progress.
            0 => steps == 1 && failed.stage != Stage::Upgrade && now.since(failed.since) < RETRY_MS,
            at => steps == 1 || step < at || (step == at && state != Shown::Done),
        }
}

pub(super) fn set_work(
    reconciler: &Reconciler,
    order: &Assignment,
    tries: u32,
    (step, steps): (u16, u16),
    (title, state): (&str, Shown),
) {
    let since = events::now();
    reconciler.work.send_if_modified(|current| {
        if let Some(failed) = current.as_mut()
            && failed.generation == order.generation
            && is_retrying(failed, (step, steps), state, since)
        {
            failed.tries = tries;
            return std::mem::replace(&mut failed.state, Shown::Applying) != Shown::Applying;
        }
        let same = current.as_ref().is_some_and(|w| {
            w.generation == order.generation && w.step == step && w.state == state && w.title == title
        });
        if same {
            return false;
        }
        let same_step_since: Option<Millis> =
            current.as_ref().filter(|w| w.generation == order.generation && w.step == step).map(|w| w.since);
        *current = Some(Work {
            generation: order.generation,
            stage: order.stage,
            step,
            steps,
            title: title.to_owned(),
            state,
            since: same_step_since.unwrap_or(since),
            tries,
            error: None,
        });
        true
    });
}

pub(super) fn record_failure(reconciler: &Reconciler, order: &Assignment, tries: u32, failed: StageFailure) {
    tracing::warn!(
        cluster = %order.cluster,
        stage = order.stage.word(),
        step = failed.step,
        tries,
        "{}: {}",
        failed.title,
        failed.text
    );
    let host = reconciler.node.facts().host;
    let text = format!("{} of {}: {}: {}", order.stage.word(), order.cluster, failed.title, failed.text);
    reconciler.node.events.publish(events::now(), "step", host.as_str(), text);
    let current = reconciler.work.borrow().clone();
    let since = current.filter(|w| w.error.is_some() && w.step > 0).map_or_else(events::now, |w| w.since);
    let steps = reconciler.work.borrow().as_ref().map_or(0, |w| w.steps).max(failed.step);
    reconciler.work.send_replace(Some(Work {
        generation: order.generation,
        stage: order.stage,
        step: failed.step,
        steps,
        title: failed.title,
        state: Shown::Failed,
        since,
        tries,
        error: Some((failed.text, failed.remedy)),
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_step_says_how_far_it_is() {
        let title = |state, detail: &str| {
            let (title, detail) = ("unpack".to_owned(), detail.to_owned());
            title_with_detail(&StepProgress { step: 4, title, state, since: Millis(0), detail })
        };
        assert_eq!(title(StepState::Applying, "12 of 833 MiB"), "unpack: 12 of 833 MiB");
        assert_eq!(title(StepState::Applying, ""), "unpack");
        assert_eq!(title(StepState::Failed, "the disk is full"), "unpack");
    }

    #[test]
    fn a_failure_stays_until_its_step_is_passed() {
        for (failed, at, state, now, stays) in [
            (5, (1, 1), Shown::Applying, 0, true),
            (5, (4, 9), Shown::Done, 0, true),
            (5, (5, 9), Shown::Applying, RETRY_MS, true),
            (5, (5, 9), Shown::Done, 0, false),
            (5, (6, 9), Shown::Checking, 0, false),
            (0, (1, 1), Shown::Applying, 0, true),
            (0, (1, 1), Shown::Applying, RETRY_MS, false),
            (0, (1, 9), Shown::Checking, 0, false),
        ] {
            let work = Work {
                generation: qb_model::ids::Generation(1),
                stage: Stage::Join,
                step: failed,
                steps: 9,
                title: String::new(),
                state: Shown::Failed,
                since: Millis(0),
                tries: 1,
                error: Some(Default::default()),
            };
            assert_eq!(is_retrying(&work, at, state, Millis(now)), stays, "{failed} {at:?} {state:?}");
        }
    }
}
