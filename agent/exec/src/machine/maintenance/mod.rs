//! Carries out signed orders for maintenance on this machine. The agent says when it is this machine's turn; from then on
//! the executor goes on by itself, also after a restart.
//!
//! ```text
//!   download ──> cordon, evict ──> update ──> reboot ──> ready in Kubernetes, uncordon ──> evicted pods replaced ──> done
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | verifies an order, and begins or stops it |
//! | `steps.rs` | the loop that takes its steps |
//! | `outcome.rs` | how an attempt at a step ends |
//! | `record.rs` | the orders that this machine has begun, on its disk; which step comes next |
//! | `permit.rs` | asks the site before a drain, an installation and a restart |
//! | `pods.rs` | the steps in Kubernetes: the [drain](crate::nodes::drain) of this node, and its return |
//! | `left_cordon.rs` | lifts the cordon of a failed run when the API is back |
//! | `upgrade.rs` | drains this node for an upgrade of its cluster |
//! | `cordons.rs` | on a control plane node: cordons the nodes that healing names |
//! | `update.rs` | the two steps of an update: download, and install |
//! | `pending.rs` | the pending updates, for the node's report |
//! | `packages/` | in the helper: apt, dnf and zypper |
//! | `on_host.rs` | in the helper: the restart |

mod cordons;
mod left_cordon;
pub(crate) mod on_host;
mod outcome;
pub(crate) mod packages;
mod pending;
mod permit;
mod pods;
mod record;
pub(crate) mod steps;
mod update;
mod upgrade;

use qb_model::action::Action;
use qb_model::action::Task;
use qb_model::alerts::Metric;
use qb_model::board::{MaintenanceProgress, MaintenanceStep as Step, Measure};
use qb_model::drain::{DrainKind, DrainOptions};
use qb_model::ids::Digest;
use qb_model::statement::SignedBytes;
use serde::{Deserialize, Serialize};

use crate::host::clock;
use crate::host::dir::Dir;
use crate::nodes::drain::choices::verify_policy;
use crate::security::access::{CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;
use record::Run;

pub use cordons::CordonRequest;

/// Milliseconds at one step after which an alert fires.
const STUCK_MS: u64 = 1_800_000;
/// Milliseconds for which a drained machine still waits for its next permit once its order has ended.
const HALT_WAIT_MS: u64 = 10_000;
/// The file with the kernel's id of the present boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// What the agent knows of maintenance. The order in `begin` is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceRequest {
    /// The present rounds of the orders that stand. A drain for another one is given up.
    pub standing: Vec<Digest>,
    /// The order whose turn has come, the proof of who may sign it, and the node's seal key record.
    pub begin: Option<(CitedIntent, TrustGrounds, SignedBytes)>,
    /// With `begin`: the site's policy for drains, if it has one.
    #[serde(default)]
    pub drain_policy: Option<CitedIntent>,
    /// The round whose step `rebooting` has reached all voters. Its restart need not wait any longer.
    #[serde(default)]
    pub announced: Option<Digest>,
    /// With `begin`: whether the site uses permits. It may have begun to with this very order.
    #[serde(default)]
    pub uses_permits: bool,
}

/// Whether the executor with the directory `root` has begun an order to switch this machine off since its last boot.
///
/// # Errors
/// Its record or the boot id cannot be read.
pub(crate) fn is_switching_off(root: &Dir) -> Result<bool, StepError> {
    let boot_id = std::fs::read_to_string(BOOT_ID).map_err(|e| StepError::disk(BOOT_ID, &e))?;
    Ok(record::read(root)?.iter().any(|run| run.is_switching_off(boot_id.trim(), clock::now())))
}

impl Exec {
    /// Changes the record, and writes it if that changed something.
    fn with_runs<T>(&self, change: impl FnOnce(&mut Vec<Run>) -> T) -> Result<T, StepError> {
        let _alone = self.0.maintenance.lock();
        let before = record::read(&self.0.root)?;
        let mut runs = before.clone();
        let result = change(&mut runs);
        if runs != before {
            record::write(&self.0.root, &runs)?;
        }
        self.follow_runs(&runs);
        Ok(result)
    }

    /// Begins an order, at most once, and returns the progress of those that stand or are under way.
    ///
    /// # Errors
    /// The order is not valid.
    pub(crate) fn maintain(&self, request: &MaintenanceRequest) -> Result<Vec<MaintenanceProgress>, String> {
        if request.begin.is_some() {
            self.require_permits(request.uses_permits);
        }
        let new = request
            .begin
            .as_ref()
            .map(|begin| self.verify_maintenance(begin, request.drain_policy.as_ref()))
            .transpose()?;
        let stands = |run: &Run| request.standing.contains(&run.progress.cites);
        let change = |runs: &mut Vec<Run>| {
            runs.retain(|run| run.is_kept(clock::now()));
            // A run that has changed nothing yet makes room for another order, and is begun again later.
            let is_wanted = |run: &Run| {
                stands(run) && new.as_ref().is_none_or(|new| new.progress.cites == run.progress.cites)
            };
            runs.retain(|run| !run.is_queued() || is_wanted(run));
            // A drain can take days, and a battery does not last that long.
            let switches_off = new.as_ref().is_some_and(|new| new.task == Task::PowerOff);
            let stands = |run: &Run| {
                stands(run)
                    && !(switches_off && run.task != Task::PowerOff && run.progress.step == Step::Draining)
            };
            if let Some(new) = new.filter(|new| {
                runs.iter()
                    .all(|run| run.progress.step.is_final() && run.progress.cites != new.progress.cites)
            }) {
                runs.push(new);
                self.0.maintenance_begun.notify_one();
            }
            for run in runs.iter_mut().filter(|run| !stands(run) && run.progress.step == Step::Failed) {
                run.is_stopped = true;
            }
            let is_news = |run: &Run| {
                !run.is_announced
                    && run.progress.step == Step::Rebooting
                    && request.announced == Some(run.progress.cites)
            };
            for run in runs.iter_mut().filter(|run| is_news(run)) {
                run.is_announced = true;
                self.0.maintenance_begun.notify_one();
            }
            // A restart may be waiting for an inhibitor lock, which does not hold a power-off back.
            let gives_way = |run: &Run| match run.progress.step {
                Step::Draining => !stands(run),
                _ if run.awaits_permit => {
                    switches_off || (!stands(run) && clock::now().since(run.progress.since) > HALT_WAIT_MS)
                }
                Step::Rebooting => switches_off && run.boot.is_none(),
                _ => false,
            };
            for run in runs.iter_mut().filter(|run| gives_way(run)) {
                run.is_stopped = true;
                run.go_to(if run.is_downloading() { Step::Done } else { Step::Returning }, clock::now());
            }
            runs.iter()
                .filter(|run| stands(run) || !run.progress.step.is_final())
                // The site knows better what a queued run waits for, unless the cause is on this machine.
                .filter(|run| !run.is_queued() || !run.progress.text.is_empty())
                .map(Run::reported)
                .collect()
        };
        self.with_runs(change).map_err(|e| e.text)
    }

    fn verify_maintenance(
        &self,
        (intent, grounds, own): &(CitedIntent, TrustGrounds, SignedBytes),
        policy: Option<&CitedIntent>,
    ) -> Result<Run, String> {
        let (node, trust) =
            (self.claim(own).map_err(|e| e.to_string())?, self.admins(grounds).map_err(|e| e.to_string())?);
        let (order, choices) =
            intent.verify(self, &trust, "order maintenance of this machine", |action| {
                let choices = action.drain_choices();
                let Action::NodeMaintain(order) = action.into_base() else { return None };
                order.nodes.contains(&node).then_some((order, choices))
            })?;
        let options =
            DrainOptions::new(DrainKind::Maintenance, choices, verify_policy(self, policy, &trust)?);
        if order.until_ms <= clock::now() {
            return Err("the order has expired according to this machine's clock".to_owned());
        }
        self.0.check_not_only_watched().map_err(|e| e.text)?;
        self.0.helpers().map_err(|_| "maintenance needs the packaged executor: install qb-agent")?;
        let mut run = Run::new(&intent.cites.digest, &order, options, clock::now());
        self.expect_permit(&mut run);
        Ok(run)
    }

    /// For the alert: an order that failed or stands still, unless a later one is done.
    pub(crate) fn stuck_maintenance(&self) -> Option<Measure> {
        let last = self.with_runs(|runs| runs.last().cloned()).ok()??;
        let MaintenanceProgress { step, since, text, .. } = &last.reported();
        let is_stuck = match step {
            Step::Failed => !last.is_stopped && clock::now() < last.until,
            Step::Done => false,
            _ if last.is_queued() && text.is_empty() => false,
            _ => clock::now().since(*since) > STUCK_MS,
        };
        Some(
            Metric::MaintenanceStuck
                .at(is_stuck.into(), format!("{}, {}: {text}", last.task.word(), step.word())),
        )
    }

    /// Stores a run, unless it was stopped since it was at `step`. Returns whether it was stored.
    fn save_run(&self, run: &Run, step: Step) -> Result<bool, StepError> {
        self.with_runs(|runs| {
            let same = runs
                .iter_mut()
                .find(|one| one.progress.cites == run.progress.cites && one.progress.step == step);
            same.map(|one| one.clone_from(run)).is_some()
        })
    }
}
