//! The two steps of an update: the download before the drain, and the installation after it.

use std::time::Duration;

use parking_lot::Mutex;
use qb_drivers::updates::without_credentials;
use qb_model::action::Task;
use qb_model::board::MaintenanceStep as Step;
use tokio_util::sync::CancellationToken;

use super::record::Run;
use crate::host::clock;
use crate::host::jobs::order::{HostJob, Lane, Outcome, UpdateReport, Work};
use crate::host::jobs::runner;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// For how long an update may make no progress.
pub(super) const LIMIT: Duration = Duration::from_secs(2 * 3_600);
/// How often the package manager's status line is stored, and a halt is noticed.
const SHOW_EVERY: Duration = Duration::from_secs(2);

impl Exec {
    /// Runs a job, and shows its status line as the run's progress. Returns whether a reboot is due, and the job's report.
    /// A run that is stopped meanwhile, which only happens before the drain has ended, ends its job.
    async fn run_update(
        &self,
        run: &Run,
        doing: &str,
        work: Work,
    ) -> Result<(bool, Option<UpdateReport>), StepError> {
        let (helpers, status, never) =
            (self.0.helpers()?, Mutex::new(String::new()), CancellationToken::new());
        let task = runner::Task {
            lane: Lane::Machine,
            title: "maintenance",
            job: HostJob::of_machine(work),
            limit: LIMIT,
        };
        let job = self.0.runner.run(helpers, task, &never, |line| line.clone_into(&mut status.lock()));
        let stopped = async {
            let mut shown = run.clone();
            loop {
                let line = without_credentials(&status.lock());
                shown.progress.text =
                    if line.is_empty() { doing.to_owned() } else { format!("{doing}: {line}") };
                // A full disk must not end the job.
                if matches!(self.save_run(&shown, run.progress.step), Ok(false)) {
                    return;
                }
                tokio::time::sleep(SHOW_EVERY).await;
            }
        };
        let outcome = tokio::select! {
            outcome = job => outcome?,
            () = stopped => {
                helpers.stop(&Lane::Machine.unit()).await?;
                return Err(StepError::cancelled());
            }
        };
        let Outcome::Updated { needs_reboot, report } = outcome else {
            return Err(StepError::new("the helper's result is not that of an update", "repeat the order"));
        };
        if let Some(report) = &report {
            self.0.pending_updates.lock().record(report.status.clone());
        }
        Ok((needs_reboot, report.map(|report| *report)))
    }

    /// Downloads the updates, and returns the next step. The run ends here, without a drain, unless something is to be
    /// installed or a reboot is due.
    pub(super) async fn download_updates(&self, run: &mut Run) -> Step {
        let work = Work::PrepareUpdate { security: run.task == Task::SecurityUpdate };
        match self.run_update(run, "downloading", work).await {
            Ok((needs_reboot, Some(report))) if needs_reboot || report.has_work => {
                run.end_download(report.skipped, self.0.permits.are_required(), clock::now());
                return Step::Draining;
            }
            Ok((_, report)) => conclude(run, report),
            Err(error) => _ = run.fail(error.text),
        }
        run.end()
    }

    /// Installs the updates, and returns the next step. If a fix is missing, the machine still restarts for the others.
    pub(super) async fn install_updates(&self, run: &mut Run) -> Step {
        let work =
            Work::Update { security: run.task == Task::SecurityUpdate, prepared: run.prepared.clone() };
        match self.run_update(run, "installing", work).await {
            Ok((needs_reboot, report)) => {
                conclude(run, report);
                if needs_reboot { Step::Rebooting } else { Step::Returning }
            }
            Err(error) => run.fail(error.text),
        }
    }
}

fn conclude(run: &mut Run, report: Option<UpdateReport>) {
    match report.map(|report| report.verdict) {
        Some(Ok(note)) => run.note = note,
        Some(Err(why)) => _ = run.fail(why),
        None => {}
    }
}
