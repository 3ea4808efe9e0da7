//! The permits of a run: one before its drain, and another before an installation and before a restart.

use qb_model::board::MaintenanceStep as Step;
use qb_model::site::permit::{Phase, Request};

use super::record::Run;
use crate::host::clock;
use crate::service::exec::Exec;

/// Milliseconds after which a download is repeated: the system's own timer may have replaced its lists meanwhile.
const DOWNLOAD_FRESH_MS: u64 = 3_600_000;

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
        if run.is_queued() && clock::now().since(run.progress.since) > DOWNLOAD_FRESH_MS {
            run.prepared = None;
        }
        (run.awaits_permit, run.progress.since) = (false, clock::now());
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
