//! The loop that takes the steps of the maintenance that has begun.

use std::sync::Arc;
use std::time::Duration;

use qb_model::action::Task;
use qb_model::board::{MaintenanceStep as Step, REBOOT_MS};
use tokio::time::{sleep, timeout};

use super::outcome::{PAUSE, StepOutcome};
use super::pods;
use super::record::Run;
use crate::host::clock;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner;
use crate::service::exec::Exec;
use crate::service::exec::control_loop::{Reconciler, Ticker};
use crate::service::progress::StepError;
/// Shortest pause while a node returns to service. It grows to this part of the time that has passed.
const RETURN_PAUSE: (Duration, u64) = (Duration::from_millis(100), 40);
/// Milliseconds between the step `rebooting` or `off` and the shutdown: time for the site to hear that the silence is
/// planned. A restart waits only until the agent has seen that.
const NOTICE_MS: u64 = 5_000;
/// Milliseconds after which a machine that has not begun to switch off stays on.
const OFF_MS: u64 = 30_000;
/// Milliseconds for which a restart waits for another program's inhibitor lock. The rest of [`REBOOT_MS`] is the restart's.
const INHIBITED_MS: u64 = 600_000;
const INHIBITED: &str =
    "another program blocks the restart; `systemd-inhibit --list` on the machine names it";

/// Carries out maintenance for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    while let Some(exec) = ticker.exec() {
        let (advanced, begun) = (advance(&exec).await, Arc::clone(&exec.0.maintenance_begun));
        drop(exec);
        match advanced {
            Ok(None) => begun.notified().await,
            Ok(Some(pause)) => _ = timeout(pause, begun.notified()).await,
            Err(error) => {
                tracing::warn!("maintenance cannot continue: {}", error.text);
                sleep(PAUSE * 30).await;
            }
        }
    }
}

/// Makes one attempt at the current step. Returns the pause before the next attempt; none if nothing is left to do.
async fn advance(exec: &Exec) -> Result<Option<Duration>, StepError> {
    let open = exec.with_runs(|runs| runs.iter().find(|run| !run.progress.step.is_final()).cloned())?;
    let Some(mut run) = open else { return exec.lift_left_cordon().await };
    if run.is_queued() {
        exec.lift_left_cordon().await?;
    }
    let step = run.progress.step;
    if run.awaits_permit && !run.is_downloading() {
        let pause = match exec.0.check_not_held() {
            Ok(()) => {
                exec.await_permit(&mut run).await;
                Duration::ZERO
            }
            Err(held) => {
                run.progress.text = held.text;
                PAUSE
            }
        };
        return exec.save_run(&run, step).map(|_| Some(pause));
    }
    let outcome = exec.reconcile(Attempt(&mut run)).await;
    if run.progress.step != step {
        exec.expect_permit(&mut run);
    }
    let pause = match outcome {
        Ok(StepOutcome::Next(_) | StepOutcome::Again) => Duration::ZERO,
        _ if step == Step::Returning => {
            let waited = clock::now().since(run.progress.since);
            Duration::from_millis(waited / RETURN_PAUSE.1).clamp(RETURN_PAUSE.0, PAUSE)
        }
        _ => PAUSE,
    };
    exec.save_run(&run, step).map(|_| Some(pause))
}

struct Attempt<'a>(&'a mut Run);

struct Observed {
    step: Step,
    task: Task,
    has_pods: bool,
    is_downloading: bool,
    is_announced: bool,
    /// Milliseconds at this step.
    waited: u64,
    /// Start time of the boot in which the shutdown was requested, if it was.
    requested_in: Option<u64>,
    /// Start time of the current boot. Only read in the steps that shut down.
    boot: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum Plan {
    Download,
    Drain,
    SkipDrain,
    PrepareToPowerOff,
    Update,
    Wait,
    ShutDown { boot: Option<u64> },
    FailShutdownIgnored,
    FailTooLate,
    ContinueAfterBoot,
    ReturnToService,
    End,
}

impl Reconciler for Attempt<'_> {
    type Observed = Observed;
    type Plan = Plan;
    type Outcome = StepOutcome;
    type Error = StepError;

    async fn observe(&mut self, exec: &Exec) -> Result<Observed, StepError> {
        let (step, task, mut boot) = (self.0.progress.step, self.0.task, None);
        let has_pods = exec.clusters().unwrap_or_default().iter().any(|cluster| exec.is_kubernetes(cluster));
        if matches!(step, Step::Rebooting | Step::Off) {
            let missing = || StepError::new("this executor runs without systemd", "");
            boot = Some(exec.0.supervisor.systemd().ok_or_else(missing)?.started().await?);
        }
        let waited = clock::now().since(self.0.progress.since);
        let (is_downloading, is_announced) = (self.0.is_downloading(), self.0.is_announced);
        Ok(Observed {
            step,
            task,
            has_pods,
            is_downloading,
            is_announced,
            waited,
            requested_in: self.0.boot,
            boot,
        })
    }

    fn decide(
        Observed { step, task, has_pods, is_downloading, is_announced, waited, requested_in, boot }: Observed,
    ) -> Plan {
        match step {
            // Its pods have nowhere to go. The kubelet stops them gracefully when the machine shuts down.
            Step::Draining if task == Task::PowerOff => Plan::PrepareToPowerOff,
            Step::Draining if is_downloading => Plan::Download,
            Step::Draining if has_pods => Plan::Drain,
            Step::Draining => Plan::SkipDrain,
            Step::Updating => Plan::Update,
            Step::Rebooting | Step::Off => match requested_in {
                Some(_) if requested_in != boot => Plan::ContinueAfterBoot,
                Some(_) if waited > REBOOT_MS => Plan::FailShutdownIgnored,
                // The power may have failed first, and somebody has switched the machine on since.
                None if task == Task::PowerOff && waited > OFF_MS => Plan::FailTooLate,
                None if is_announced || waited >= NOTICE_MS => Plan::ShutDown { boot },
                _ => Plan::Wait,
            },
            Step::Returning if has_pods => Plan::ReturnToService,
            Step::Returning | Step::Done | Step::Failed => Plan::End,
        }
    }

    async fn act(&mut self, exec: &Exec, plan: Plan) -> Result<StepOutcome, StepError> {
        let run = &mut *self.0;
        if matches!(
            plan,
            Plan::Download | Plan::Drain | Plan::SkipDrain | Plan::Update | Plan::ShutDown { .. }
        ) {
            exec.0.check_not_held()?;
        }
        Ok(StepOutcome::Next(match plan {
            Plan::Download => exec.download_updates(run).await,
            Plan::Drain => return exec.drain_own_node(run).await,
            Plan::SkipDrain => run.after_drain(),
            Plan::PrepareToPowerOff => {
                // Without the boot id, a stale status of the kubelet only shows the node's return too early.
                let boot = tokio::fs::read_to_string(super::BOOT_ID).await;
                boot.unwrap_or_default().trim().clone_into(&mut run.kubelet_boot);
                run.after_drain()
            }
            Plan::Update => exec.install_updates(run).await,
            Plan::Wait => return Ok(StepOutcome::Waits(run.progress.text.clone())),
            Plan::ShutDown { boot } => {
                run.boot = boot;
                exec.save_run(run, run.progress.step)?.then_some(()).ok_or_else(StepError::cancelled)?;
                let work = if run.task == Task::PowerOff { Work::PowerOff } else { Work::Reboot };
                // The shutdown may end the helper before it can answer, so an error does not fail the run.
                if run_on_machine(exec, work).await? != Outcome::Inhibited {
                    return Ok(StepOutcome::Waits(String::new()));
                }
                run.boot = None;
                if clock::now().since(run.progress.since) < INHIBITED_MS {
                    return Ok(StepOutcome::Waits(INHIBITED.to_owned()));
                }
                run.fail(INHIBITED.to_owned())
            }
            Plan::FailShutdownIgnored => {
                run.boot = None;
                run.fail("the machine is still running after the shutdown request".to_owned())
            }
            Plan::FailTooLate => {
                run.fail(format!("the machine was not switched off in time. {}", run.progress.text))
            }
            Plan::ContinueAfterBoot => Step::Returning,
            Plan::ReturnToService => return pods::return_to_service(exec, run).await,
            Plan::End => run.end(),
        }))
    }

    fn report(&mut self, _: &Exec, result: &Result<StepOutcome, StepError>) {
        let run = &mut *self.0;
        match result {
            // The API may be unreachable for a while, above all after a restart.
            Ok(StepOutcome::Waits(text)) | Err(StepError { text, .. }) => run.progress.text.clone_from(text),
            Ok(StepOutcome::Again) => {}
            Ok(StepOutcome::Next(step)) => {
                tracing::info!("maintenance ({}): {}", run.task.word(), step.word());
                run.go_to(*step, clock::now());
            }
        }
    }
}

async fn run_on_machine(exec: &Exec, work: Work) -> Result<Outcome, StepError> {
    let job = HostJob::of_machine(work);
    exec.0
        .run_job(runner::Task { lane: Lane::Machine, title: "maintenance", job, limit: super::update::LIMIT })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_shuts_down_once_after_notice_and_never_late() {
        let boot = Some(2);
        let plan = |waited, requested_in| {
            let (step, task) = (Step::Off, Task::PowerOff);
            Attempt::decide(Observed {
                step,
                task,
                has_pods: true,
                is_downloading: false,
                is_announced: false,
                waited,
                requested_in,
                boot,
            })
        };
        assert_eq!(plan(0, None), Plan::Wait);
        assert_eq!(plan(NOTICE_MS, None), Plan::ShutDown { boot });
        assert_eq!(plan(NOTICE_MS, boot), Plan::Wait);
        assert_eq!(plan(OFF_MS + 1, None), Plan::FailTooLate);
        assert_eq!(plan(REBOOT_MS + 1, boot), Plan::FailShutdownIgnored);
        assert_eq!(plan(REBOOT_MS + 1, Some(1)), Plan::ContinueAfterBoot);
    }

    #[test]
    fn a_restart_that_the_voters_know_of_begins_at_once_and_once() {
        let boot = Some(2);
        for (is_announced, requested_in, expected) in
            [(false, None, Plan::Wait), (true, None, Plan::ShutDown { boot }), (true, boot, Plan::Wait)]
        {
            let (step, task, has_pods, is_downloading) = (Step::Rebooting, Task::Reboot, true, false);
            let seen = Observed {
                step,
                task,
                has_pods,
                is_downloading,
                is_announced,
                waited: 0,
                requested_in,
                boot,
            };
            assert_eq!(Attempt::decide(seen), expected);
        }
    }
}
