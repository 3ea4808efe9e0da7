//! Keeps what qb sets on a host of a Kubernetes cluster as it was set: kernel settings, links, routes, firewall rules and
//! images. Others change these: a firewall that is loaded again, a hardening guide, a full disk.
//!
//! ```text
//!   every 30 s: a helper compares, sets again, and records what it had to repair
//!   on a healthy worker only after a sign of a change, and every 5 min
//!   3 repairs within an hour: the site shows it as a problem of this node, with who is probably the cause
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: the loop, and what to report |
//! | `signs.rs` | in the executor: what hints at a change |
//! | `pace.rs` | when to compare. Pure |
//! | `on_host.rs` | in the helper: compares and repairs |
//! | `record.rs` | the recorded repairs, and when they are a problem. Pure |
//! | `kubelet_certificate.rs` | makes a new one after a machine was off for long |
//! | `admin_credential.rs` | takes `admin.conf` out of `system:masters` |
//! | `logs.rs` | faults in the kernel's log, last lines of services |
//! | `culprit.rs` | who on this host sets something else |

mod admin_credential;
mod culprit;
pub(crate) mod kubelet_certificate;
pub(crate) mod logs;
pub(crate) mod on_host;
mod pace;
mod record;
mod signs;

use std::path::Path;
use std::time::Duration;

use qb_model::alerts::Metric;
use qb_model::board::{HOST_SETTINGS, Measure};
use qb_model::ids::Name;
use qb_model::inspection::ServiceLog;

use crate::host::clock;
use crate::host::cluster_dir::cluster_dir;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::host::supervisor::UnitHealth;
use crate::kubernetes::control_plane::ControlPlane;
use crate::network::reachability::answers::{Answers, OtherPod};
use crate::service::exec::Exec;
use crate::service::exec::control_loop::{Reconciler, Ticker};
use crate::service::exec::problems::GUARDING;
use crate::service::progress::StepError;
use pace::Pace;
use signs::Signs;

/// For how long reading the journal, or making the lines of a plan, may make no progress.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// How long one repair may take: importing all images of a bundle on a slow disk.
const TIME_LIMIT: Duration = Duration::from_secs(900);

/// Compares the host for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    let (mut pace, mut signs) = (Pace::default(), None::<Signs>);
    let mut compared_images: signs::Stamp = None;
    let root = Path::new("/");
    while let Some(exec) = ticker.next_tick(crate::scaled(pace::TICK)).await {
        // A machine is in one cluster at most.
        let found =
            exec.clusters().unwrap_or_default().into_iter().find(|cluster| exec.is_kubernetes(cluster));
        let Some((dir, cluster)) = found.and_then(|cluster| Some((exec.0.dir_of(&cluster)?, cluster))) else {
            (pace, signs) = (Pace::default(), None);
            continue;
        };
        pace.tick();
        // A control plane node pings the pods of all others, which only the helper may do.
        if ControlPlane::find(&exec.0, &cluster).is_some()
            || signs.get_or_insert_with(Signs::watch).have_changed(root, &dir)
            || (pace.asks_cluster() && signs::cluster_needs_helper(dir).await)
        {
            pace.doubt();
        }
        let Some(_running) = pace.is_due().then(|| exec.0.lock_if_idle()).flatten() else { continue };
        // Comparing the images starts another program.
        let written = signs::stamp(&root.join(signs::IMAGES));
        let images = std::mem::replace(&mut compared_images, written) != written || pace.is_full_due();
        let result = exec.reconcile(Guard { cluster, images }).await;
        pace.compared(images, result.as_ref().is_ok_and(is_healthy));
    }
}

/// Whether the helper has found nothing whose end or repetition must be noticed soon.
fn is_healthy(outcome: &Outcome) -> bool {
    let Outcome::Guarded { answers, measures } = outcome else { return false };
    // A certificate always has an age.
    let is_quiet =
        |measure: &Measure| measure.value == 0 || Metric::of(measure) == Some(Metric::KubeletCertificate);
    answers.as_ref().is_none_or(Answers::are_healthy) && measures.iter().all(is_quiet)
}

/// One comparison. Only root can read the settings themselves, so the helper compares those.
struct Guard {
    cluster: Name,
    /// Whether it includes the images.
    images: bool,
}

impl Reconciler for Guard {
    type Observed = (bool, Vec<OtherPod>);
    type Plan = Work;
    type Outcome = Outcome;
    type Error = StepError;

    async fn observe(&mut self, exec: &Exec) -> Result<Self::Observed, StepError> {
        Ok((self.images, exec.asked_pods(&self.cluster)))
    }

    fn decide((images, others): Self::Observed) -> Work {
        Work::Guard { images, others }
    }

    async fn act(&mut self, exec: &Exec, work: Work) -> Result<Outcome, StepError> {
        let job = HostJob::new(self.cluster.clone(), work);
        exec.0.run_job(Task { lane: Lane::Peers, title: GUARDING, job, limit: TIME_LIMIT }).await
    }

    fn report(&mut self, exec: &Exec, result: &Result<Outcome, StepError>) {
        let cluster = &self.cluster;
        if let Ok(Outcome::Guarded { answers, measures }) = result {
            answers.iter().for_each(|answers| exec.record_pod_network_probe(cluster, answers));
            exec.0.watched.lock().entry(cluster.clone()).or_default().of_host.clone_from(measures);
        }
        exec.0.record_result(cluster, GUARDING, &result.clone().map(drop));
    }
}

impl Exec {
    /// The last lines of the services of qb and Kubernetes on this node of a cluster.
    pub(crate) async fn service_logs(&self, cluster: &Name) -> Result<Vec<ServiceLog>, StepError> {
        self.0.check_has_cluster(cluster)?;
        let job = HostJob::new(cluster.clone(), Work::Logs);
        let task = Task { lane: Lane::Bindings, title: "read the journal", job, limit: READ_LIMIT };
        match self.0.run_job(task).await? {
            Outcome::Logs(logs) => Ok(logs),
            _ => Err(StepError::damaged("the helper's result")),
        }
    }

    /// The lines about this node's manual edits for the plan of an upgrade. It changes nothing, and so needs no intent.
    pub(crate) async fn plan_manual_edits(&self, cluster: &Name) -> Result<Vec<String>, StepError> {
        self.plan_lines(cluster, "list manual edits", Work::PlanManualEdits).await
    }

    /// The same about the APIs in use that Kubernetes `target` lacks.
    pub(crate) async fn plan_removed_apis(
        &self,
        cluster: &Name,
        target: qb_model::ids::Version,
    ) -> Result<Vec<String>, StepError> {
        self.plan_lines(cluster, "list removed APIs", Work::PlanRemovedApis(target)).await
    }

    async fn plan_lines(
        &self,
        cluster: &Name,
        title: &'static str,
        work: Work,
    ) -> Result<Vec<String>, StepError> {
        self.0.check_has_cluster(cluster)?;
        let job = HostJob::new(cluster.clone(), work);
        let task = Task { lane: Lane::Bindings, title, job, limit: READ_LIMIT };
        match self.0.run_job(task).await? {
            Outcome::Plan(lines) => Ok(lines),
            _ => Err(StepError::damaged("the helper's result")),
        }
    }

    /// Settings that others undo again and again or that cannot be set, as if they were a service that does not run.
    pub(crate) fn undone_settings(&self, cluster: &Name) -> Option<UnitHealth> {
        // Without its address, the pod network cannot be set either.
        if let Some(cause) = self.0.address.lock().trouble.clone() {
            return Some(cause);
        }
        let failed =
            self.0.problems().guarding(cluster).map(|e| (format!("wrong: {}", e.text), clock::now()));
        let often = || {
            let dir = self.0.root.sub(&cluster_dir(cluster).ok()?).ok()?;
            record::read(&dir).ok()?.problem(clock::now())
        };
        let (detail, since) = failed.or_else(often)?;
        Some(UnitHealth { since, ..UnitHealth::unhealthy(HOST_SETTINGS, &detail) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_probe_or_a_finding_keeps_the_helper_running() {
        let reached = Answers { dns: true, api: true, ..Answers::default() };
        let usual = vec![Metric::KernelErrors.at(0, ""), Metric::KubeletCertificate.at(40, "")];
        let blocked = Answers { service: Some(qb_model::board::PathFault::Tcp), ..reached.clone() };
        for (answers, measures, expected) in [
            (Some(reached.clone()), usual.clone(), true),
            (None, usual.clone(), true),
            (Some(Answers { dns: false, ..reached.clone() }), usual.clone(), false),
            (Some(blocked), usual, false),
            (Some(reached), vec![Metric::OptionsStale.at(1, "")], false),
        ] {
            let outcome = Outcome::Guarded { answers, measures };
            assert_eq!(is_healthy(&outcome), expected, "{outcome:?}");
        }
    }
}
