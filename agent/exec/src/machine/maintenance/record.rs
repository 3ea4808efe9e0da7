//! The orders for maintenance that this machine has begun. They outlast its restart, and none is carried out twice.

use qb_model::action::{Maintenance, Task};
use qb_model::board::{MaintenanceProgress, MaintenanceStep as Step, REBOOT_MS};
use qb_model::drain::{DrainKind, DrainOptions};
use qb_model::ids::{Digest, Millis};
use qb_model::words::abridged;
use serde::{Deserialize, Serialize};

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::nodes::drain::state::Drain;
use crate::service::progress::StepError;

/// The file, in the executor's directory.
const FILE: &str = "maintenance.json";
const FILE_BYTES: u64 = 4 << 20;
/// Most bytes of an error of the API in the text of a failure.
const CAUSE_BYTES: usize = 240;

/// This machine's part of one order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) progress: MaintenanceProgress,
    pub(super) task: Task,
    /// When the order's round ends.
    pub(super) until: Millis,
    /// Whether the node was cordoned before, and so stays; none before it was looked at.
    pub(super) was_cordoned: Option<bool>,
    /// The boot that Kubernetes knew of before.
    pub(super) kubelet_boot: String,
    /// When systemd had begun when the restart was ordered.
    pub(super) boot: Option<u64>,
    /// Whether the order was stopped during the drain, or after it had failed.
    pub(super) is_stopped: bool,
    failure: Option<String>,
    /// The drain, from its beginning until the run ends. Release 0.2.0 wrote none.
    #[serde(default)]
    pub(super) drain: Option<Drain>,
    /// The options of the drain, by order and policy when the run began. Release 0.2.0 wrote none.
    #[serde(default = "default_options")]
    pub(super) options: DrainOptions,
    /// For an update, once it is downloaded: the repositories that were skipped. Release 0.2.0 wrote none.
    #[serde(default)]
    pub(super) prepared: Option<Vec<String>>,
    /// What an update has left out, for the final text.
    #[serde(default)]
    pub(super) note: String,
    /// Whether the voters know that this machine is about to restart.
    #[serde(default)]
    pub(super) is_announced: bool,
    /// Whether the step needs a permit that it does not have yet. A download needs none.
    #[serde(default)]
    pub(super) awaits_permit: bool,
    /// Since when every attempt to return to service has ended with an error.
    #[serde(default)]
    pub(super) errors_since: Option<Millis>,
    /// Whether it has failed without lifting its cordon, which is still to be done.
    #[serde(default)]
    pub(super) has_left_cordon: bool,
}

fn default_options() -> DrainOptions {
    DrainOptions::defaults(DrainKind::Maintenance)
}

impl Run {
    pub(super) fn new(intent: &Digest, order: &Maintenance, options: DrainOptions, now: Millis) -> Self {
        let cites = order.round(intent, now);
        let progress = MaintenanceProgress { cites, step: Step::Draining, since: now, text: String::new() };
        Self {
            progress,
            task: order.task,
            until: order.round_ends(now),
            was_cordoned: None,
            kubelet_boot: String::new(),
            boot: None,
            is_stopped: false,
            failure: None,
            drain: None,
            options,
            prepared: None,
            note: String::new(),
            is_announced: false,
            awaits_permit: false,
            errors_since: None,
            has_left_cordon: false,
        }
    }

    /// Whether an update is still being downloaded. That is stored as the step `draining`, in which a run can be given up.
    pub(super) fn is_downloading(&self) -> bool {
        matches!(self.task, Task::Update | Task::SecurityUpdate)
            && self.progress.step == Step::Draining
            && self.prepared.is_none()
            && self.was_cordoned.is_none()
    }

    /// Whether it waits for its first permit, and so has changed nothing.
    pub(super) fn is_queued(&self) -> bool {
        self.awaits_permit && self.progress.step == Step::Draining && !self.is_downloading()
    }

    /// Whether the machine is about to be switched off in the boot with this id. The step of an earlier boot stays on record
    /// until the executor runs again, and does not count; nor does an order that has expired.
    pub(super) fn is_switching_off(&self, boot_id: &str, now: Millis) -> bool {
        self.progress.step == Step::Off && self.kubelet_boot == boot_id && now < self.until
    }

    /// The progress as the site sees it.
    pub(super) fn reported(&self) -> MaintenanceProgress {
        if self.awaits_permit && self.progress.step != Step::Draining {
            // Its silence would not be planned yet.
            let step = if self.task == Task::Reboot { Step::Draining } else { Step::Updating };
            return MaintenanceProgress { step, ..self.progress.clone() };
        }
        let step = if self.is_downloading() { Step::Updating } else { self.progress.step };
        MaintenanceProgress { step, ..self.progress.clone() }
    }

    /// The step after the drain.
    pub(super) fn after_drain(&self) -> Step {
        match self.task {
            Task::Cordon | Task::Drain | Task::Uncordon => Step::Done,
            Task::Reboot => Step::Rebooting,
            Task::PowerOff => Step::Off,
            Task::Update | Task::SecurityUpdate => Step::Updating,
        }
    }

    /// Records a failure, and returns the next step: the node takes pods again before that is reported.
    pub(super) fn fail(&mut self, why: String) -> Step {
        self.failure = Some(why);
        Step::Returning
    }

    /// Whether the next machine has to wait for the replacements of this one's pods. After a failure or a halt, no next
    /// one begins.
    pub(super) fn awaits_replacements(&self) -> bool {
        self.failure.is_none() && !self.is_stopped
    }

    /// Whether the run goes on only once this machine's API server, if it has one, is ready.
    pub(super) fn needs_api_server(&self) -> bool {
        self.boot.is_some() && self.awaits_replacements()
    }

    /// Notes that this API server is not ready `now`. The run fails once the step has taken as long as a restart may.
    pub(super) fn miss_api_server(&mut self, now: Millis) {
        if now.since(self.progress.since) > REBOOT_MS {
            self.fail("the node's API server did not become ready; `qb cluster health` shows why".to_owned());
        }
    }

    /// Notes an error of the API in the step `returning`. Returns whether the run has failed: if it stayed open, it would
    /// block this machine's next order, which may be the repair.
    pub(super) fn miss_api(&mut self, cause: &str, now: Millis) -> bool {
        if now.since(*self.errors_since.get_or_insert(now)) <= REBOOT_MS {
            return false;
        }
        self.has_left_cordon =
            self.drain.as_ref().map_or(self.was_cordoned == Some(false), |drain| drain.owns_cordon);
        let (minutes, cause) = (REBOOT_MS / 60_000, abridged(cause, CAUSE_BYTES));
        let cordon = if self.has_left_cordon { ". The node is uncordoned when the API is back" } else { "" };
        let earlier = self.failure.take().map(|why| format!("{why}; then ")).unwrap_or_default();
        self.fail(format!(
            "{earlier}requests to the Kubernetes API failed for {minutes} minutes: {cause}; `qb cluster health` shows \
             what to repair{cordon}"
        ));
        true
    }

    /// Whether it stays on record: while something is left to do, or its order could be presented again.
    pub(super) fn is_kept(&self, now: Millis) -> bool {
        !self.progress.step.is_final() || self.has_left_cordon || now < self.until
    }

    /// The last step.
    pub(super) fn end(&self) -> Step {
        if self.failure.is_some() { Step::Failed } else { Step::Done }
    }

    pub(super) fn go_to(&mut self, step: Step, now: Millis) {
        let text = match (step, &self.failure) {
            (Step::Failed, Some(why)) => why,
            (Step::Done, _) if self.is_stopped => "stopped",
            (Step::Done, _) if self.task == Task::PowerOff => "was switched off, and is on again",
            (Step::Done, _) if self.boot.is_some() => "restarted",
            (Step::Done, _) if self.is_downloading() => "nothing to install",
            (Step::Done, _) if self.task.may_restart() => "needed no restart",
            _ => "",
        };
        let mut text = text.to_owned();
        let drain = self.drain.take_if(|_| step.is_final());
        if step == Step::Done && self.task.may_restart() && drain.is_some_and(|drain| drain.lacks_rights) {
            text.push_str(
                ", without waiting for evicted pods: upgrade the agents of the control plane nodes",
            );
        }
        if step == Step::Done && !self.note.is_empty() {
            text = format!("{text}; {}", self.note);
        }
        self.awaits_permit &= step == self.progress.step;
        self.progress = MaintenanceProgress { cites: self.progress.cites, step, since: now, text };
    }
}

pub(super) fn read(root: &Dir) -> Result<Vec<Run>, StepError> {
    let bytes = root.read(&rel_path(FILE)?, FILE_BYTES).map_err(|e| StepError::disk(FILE, &e))?;
    bytes.map_or(Ok(Vec::new()), |bytes| serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(FILE)))
}

pub(super) fn write(root: &Dir, runs: &[Run]) -> Result<(), StepError> {
    let bytes = serde_json::to_vec(runs).map_err(|_| StepError::damaged(FILE))?;
    root.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rebooted() -> Run {
        let stored = json!({
            "progress": {"cites": Digest([1; 32]), "step": "returning", "since": 1, "text": ""},
            "task": "reboot", "until": 9, "was_cordoned": false, "kubelet_boot": "a", "boot": 5,
            "is_stopped": false, "failure": null,
        });
        serde_json::from_value(stored).expect("a run")
    }

    #[test]
    fn only_a_power_off_that_is_under_way_switches_off() {
        for (step, boot_id, now, is_off) in [
            (Step::Off, "a", 8, true),
            (Step::Off, "b", 8, false),
            (Step::Off, "a", 9, false),
            (Step::Rebooting, "a", 8, false),
            (Step::Returning, "a", 8, false),
        ] {
            let mut run = rebooted();
            run.go_to(step, Millis(1));
            assert_eq!(run.is_switching_off(boot_id, Millis(now)), is_off, "{run:?}");
        }
    }

    #[test]
    fn an_api_server_is_awaited_after_a_restart_until_the_run_fails() {
        for (boot, is_stopped, waited_ms, waits, end) in [
            (Some(5), false, REBOOT_MS, true, Step::Done),
            (Some(5), false, REBOOT_MS + 1, false, Step::Failed),
            (Some(5), true, 0, false, Step::Done),
            (None, false, 0, false, Step::Done),
        ] {
            let mut run = Run { boot, is_stopped, ..rebooted() };
            run.miss_api_server(Millis(run.progress.since.0 + waited_ms));
            assert_eq!((run.needs_api_server(), run.end()), (waits, end), "{run:?}");
        }
    }

    #[test]
    fn a_run_without_an_api_fails_and_is_kept_until_its_own_cordon_is_lifted() {
        for (drain, is_left) in
            [(Some(Drain::new(true)), true), (Some(Drain::new(false)), false), (None, true)]
        {
            let (mut run, end) = (Run { drain, ..rebooted() }, Millis(3 * REBOOT_MS + 1));
            let times = [Millis(2 * REBOOT_MS), Millis(3 * REBOOT_MS), end];
            assert_eq!(times.map(|now| run.miss_api("connection refused", now)), [false, false, true]);
            run.go_to(run.end(), end);
            let run: Run = serde_json::from_value(json!(run)).expect("a run");
            assert_eq!(
                (run.progress.step, run.has_left_cordon, run.is_kept(end)),
                (Step::Failed, is_left, is_left)
            );
            assert!(run.progress.text.contains("connection refused; `qb cluster health`"), "{run:?}");
        }
    }

    #[test]
    fn a_run_of_0_2_0_opens_and_a_drain_without_rights_is_reported() {
        let mut run = rebooted();
        assert_eq!((run.was_cordoned, &run.drain), (Some(false), &None));

        run.drain.get_or_insert_default().lacks_rights = true;
        run.go_to(Step::Done, Millis(2));
        assert!(run.progress.text.starts_with("restarted, without waiting for evicted pods"), "{run:?}");
        assert_eq!(run.drain, None, "finished runs are kept for up to 90 days");
    }
}
