//! The permits of a run: one before its drain, and another before an installation and before a restart.

use qb_model::board::MaintenanceStep as Step;
use qb_model::ids::Millis;
use qb_model::site::permit::{Phase, Request};

use super::record::Run;
use crate::host::clock;
use crate::service::exec::Exec;

/// Milliseconds after which a download is repeated: the system's own timer may have replaced its lists meanwhile.
const DOWNLOAD_FRESH_MS: u64 = 3_600_000;
/// Milliseconds that the repeated download may take before the drain needs a new permit. Asking after every repetition
/// would put the machine behind each order that takes more than [`DOWNLOAD_FRESH_MS`] for one node.
const PERMIT_FRESH_MS: u64 = 120_000;

impl Run {
    /// The permit for its present step; none if its task needs none.
    fn request(&self) -> Option<Request> {
        let operation = self.task.operation().filter(|operation| operation.needs_permit())?;
        let restarts = matches!(self.progress.step, Step::Updating | Step::Rebooting) || self.boot.is_some();
        Some(Request::new(
            operation,
            if restarts { Phase::Restart } else { Phase::Drain },
            Some(self.progress.cites),
        ))
    }

    /// Notes that its permit was granted `now`.
    fn take_permit(&mut self, now: Millis) {
        if self.is_queued() && now.since(self.progress.since) > DOWNLOAD_FRESH_MS {
            self.prepared = None;
        }
        (self.awaits_permit, self.progress.since) = (false, now);
    }

    /// Notes that its download ended `now` without the repositories `skipped`. After a long one, the window may have
    /// closed or another machine failed, so an earlier permit no longer counts.
    pub(super) fn end_download(&mut self, skipped: Vec<String>, uses_permits: bool, now: Millis) {
        self.prepared = Some(skipped);
        self.awaits_permit |= uses_permits && now.since(self.progress.since) > PERMIT_FRESH_MS;
    }
}

impl Exec {
    /// Notes whether the step that a run has just entered needs a new permit.
    pub(super) fn expect_permit(&self, run: &mut Run) {
        run.awaits_permit = self.0.permits.are_required()
            && run.request().is_some()
            && matches!(run.progress.step, Step::Draining | Step::Updating | Step::Rebooting);
    }

    /// Waits a few seconds for the permit of a run.
    pub(super) async fn await_permit(&self, run: &mut Run) {
        run.progress.text.clear();
        if let Some(request) = run.request()
            && !self.0.permits.ask(request).await
        {
            return;
        }
        run.take_permit(clock::now());
    }

    /// Makes the permits follow the record, which outlasts a restart of the executor and of the machine.
    pub(super) fn follow_runs(&self, runs: &[Run]) {
        let open = runs.iter().find(|run| !run.progress.step.is_final());
        let round = open.map(|run| run.progress.cites);
        self.0.permits.retain(|request| !request.operation.is_maintenance() || request.order == round);
        let Some((run, request)) = open.zip(open.and_then(Run::request)) else { return };
        if !run.awaits_permit {
            self.0.permits.announce(request);
        } else if request.phase == Phase::Restart
            && self.0.permits.requests().iter().all(|it| it.order != round)
        {
            // The node is drained already.
            self.0.permits.announce(Request { phase: Phase::Drain, ..request });
        }
    }

    /// Takes up the permit of a run from before this start, ahead of the agent's first request.
    pub(crate) fn resume_maintenance(&self) {
        // The loop of the steps reports a record that cannot be read.
        _ = self.with_runs(|runs| {
            // The permit for a restart that was not requested yet may be hours old.
            let unrequested =
                runs.iter_mut().filter(|run| run.progress.step == Step::Rebooting && run.boot.is_none());
            unrequested.for_each(|run| self.expect_permit(run));
        });
    }
}

#[cfg(test)]
mod tests {
    use qb_model::ids::Digest;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_drain_needs_a_new_permit_after_a_long_repeated_download() {
        let stored = json!({
            "progress": {"cites": Digest([1; 32]), "step": "draining", "since": 0, "text": ""},
            "task": "update", "until": 9, "was_cordoned": null, "kubelet_boot": "", "boot": null,
            "is_stopped": false, "failure": null, "prepared": [], "awaits_permit": true,
        });
        for (download_ms, uses_permits, asks_again) in [
            (PERMIT_FRESH_MS, true, false),
            (PERMIT_FRESH_MS + 1, true, true),
            (PERMIT_FRESH_MS + 1, false, false),
        ] {
            let mut run: Run = serde_json::from_value(stored.clone()).expect("a run");
            let granted = Millis(DOWNLOAD_FRESH_MS + 1);
            run.take_permit(granted);
            assert!(run.is_downloading());
            let ended = granted.plus(download_ms);
            run.end_download(Vec::new(), uses_permits, ended);
            run.go_to(Step::Draining, ended);
            assert_eq!(run.is_queued(), asks_again, "{run:?}");
            run.take_permit(ended.plus(1));
            assert!(!run.is_downloading() && !run.is_queued(), "{run:?}");
        }
    }
}
