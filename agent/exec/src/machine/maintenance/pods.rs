//! The steps of maintenance that happen in Kubernetes: this node is drained, and later takes pods again.

use qb_drivers::kube::Node;
use qb_model::action::Task;
use qb_model::board::MaintenanceStep as Step;
use qb_model::board::REBOOT_MS;

use super::outcome::{PAUSE, StepOutcome};
use super::record::Run;
use crate::host::clock;
use crate::kubernetes::client::ApiError;
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect_for_probe;
use crate::nodes::drain::api::NodeApi;
use crate::nodes::drain::blockers::Options;
use crate::nodes::drain::state::{Drain, Replacements, Status};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

impl Exec {
    /// Advances the step `draining`. A drain that is taken back fails the run.
    pub(super) async fn drain_own_node(&self, run: &mut Run) -> Result<StepOutcome, StepError> {
        // A run that was halted meanwhile must not cordon or evict any more.
        let store =
            |run: &Run| self.save_run(run, Step::Draining)?.then_some(()).ok_or_else(StepError::cancelled);
        let found = own_node().await;
        let left = self.left_cordon()?;
        // The node is still drained from its last restart, and another one may bring the API back.
        if found.is_err()
            && run.task.may_restart()
            && let Some(left) = left.as_ref().filter(|left| left.boot.is_some())
        {
            run.kubelet_boot.clone_from(&left.kubelet_boot);
            return Ok(StepOutcome::Next(run.after_drain()));
        }
        let (mut api, node) = found?;
        if run.was_cordoned.is_none() {
            run.kubelet_boot = node.boot_id().to_owned();
            run.was_cordoned = Some(node.is_cordoned() && left.is_none());
            store(run)?;
        }
        self.forget_left_cordon()?;
        if !run.task.disrupts() {
            api.set_cordoned(run.task == Task::Cordon).await?;
            return Ok(StepOutcome::Next(run.after_drain()));
        }
        // Release 0.2.0 may have begun this run, and cordoned the node.
        let drain = run.drain.clone().unwrap_or_else(|| Drain::new(run.was_cordoned == Some(false)));
        let options = Options::from(run.options);
        let status = api.drain(drain, &options, clock::now(), |drain| {
            run.drain = Some(drain.clone());
            store(run)
        });
        Ok(match status.await? {
            Status::Drained => StepOutcome::Next(run.after_drain()),
            Status::Waiting(text) => {
                run.progress.text = text;
                store(run)?;
                api.await_terminated(PAUSE).await;
                StepOutcome::Again
            }
            Status::Blocked(report) => StepOutcome::Waits(report.text()),
            Status::TakenBack(report) => StepOutcome::Next(run.fail(report.text())),
        })
    }
}

/// Whether this machine runs an API server that is not ready. One is ready only with its member of etcd.
async fn awaits_api_server(exec: &Exec) -> bool {
    let clusters = exec.clusters().unwrap_or_default();
    let Some(node) = clusters.iter().find_map(|cluster| ControlPlane::find(&exec.0, cluster)) else {
        return false;
    };
    let answer: Result<_, ApiError> = async { connect_for_probe(&node).await?.readiness().await }.await;
    !answer.is_ok_and(|(status, _)| status.is_success())
}

async fn own_node() -> Result<(NodeApi, Node), StepError> {
    let mut api = NodeApi::own().await?;
    let node = api.node().await?;
    Ok((api, node))
}

/// Advances the step `returning`. An API that keeps failing fails the run.
pub(super) async fn return_to_service(exec: &Exec, run: &mut Run) -> Result<StepOutcome, StepError> {
    // It has neither cordoned nor restarted the node, so it needs no API.
    if run.was_cordoned.is_none() && run.boot.is_none() {
        return Ok(StepOutcome::Next(run.end()));
    }
    let outcome = try_return(exec, run).await;
    if let Err(error) = &outcome {
        if run.miss_api(&error.text, clock::now()) {
            return Ok(StepOutcome::Next(run.end()));
        }
    } else {
        run.errors_since = None;
    }
    outcome
}

/// Replacements that are not ready in time fail the run, so that the next machine does not take down the remaining
/// replicas.
async fn try_return(exec: &Exec, run: &mut Run) -> Result<StepOutcome, StepError> {
    let (mut api, node) = own_node().await?;
    // The kubelet's status from before the restart may still stand.
    if run.boot.is_some() && (node.boot_id() == run.kubelet_boot || !node.is_ready()) {
        if clock::now().since(run.progress.since) <= REBOOT_MS {
            return Ok(StepOutcome::Waits("the node is not Ready in Kubernetes yet".to_owned()));
        }
        // An open run would keep this machine from the next order, which may be its repair.
        run.fail("the node did not become Ready in Kubernetes; `qb cluster health` shows why".to_owned());
    }
    // The next control plane node may go before this one's health has been probed.
    if run.needs_api_server() && awaits_api_server(exec).await {
        run.miss_api_server(clock::now());
        if run.needs_api_server() {
            return Ok(StepOutcome::Waits("the node's API server is not ready yet".to_owned()));
        }
    }
    let awaits_replacements = run.awaits_replacements();
    let Some(drain) = &mut run.drain else {
        if let Some(was_cordoned) = run.was_cordoned.filter(|was| *was != node.is_cordoned()) {
            api.set_cordoned(was_cordoned).await?;
        }
        return Ok(StepOutcome::Next(run.end()));
    };
    api.uncordon(drain).await?;
    if awaits_replacements {
        match api.replacements(drain, clock::now()).await? {
            Replacements::Ready => {}
            Replacements::Waiting(text) => return Ok(StepOutcome::Waits(text)),
            Replacements::TimedOut(text) => _ = run.fail(text),
        }
    }
    Ok(StepOutcome::Next(run.end()))
}
