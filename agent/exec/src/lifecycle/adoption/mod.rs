//! Nodes of clusters that plain kubeadm made. The steps are those of [`qb_drivers::kubeadm::adoption`].
//!
//! A [`Record`] in the cluster's directory marks such a node. It is written first, and while it exists
//! only the orders and jobs that are listed here run. So neither a restored site nor an agent can have the machine reset.
//!
//! | file | what |
//! |---|---|
//! | `record.rs` | the record |
//! | `mod.rs` | what it allows |
//! | `survey.rs` | in the helper: reads what runs on the machine |
//! | `on_host.rs` | in the helper: the steps |
//! | `programs.rs` | in the helper: replaces kubelet, kubeadm and kubectl; leads `ctr` to the machine's containerd |

pub(crate) mod on_host;
pub(crate) mod programs;
pub(crate) mod record;
pub(crate) mod survey;
#[cfg(test)]
mod tests;

use std::time::Duration;

use qb_drivers::host_step::{HostAction, KubeadmVerb};
use qb_drivers::kubeadm::adoption::Origin;
use qb_drivers::kubeadm::adoption::found::Machine;
use qb_model::assignment::{Assignment, Stage};
use qb_model::basics::driver::capabilities;
use qb_model::ids::Name;

use self::record::has;
pub(crate) use self::record::{Record, is_adopted, is_only_watched, runtime_socket, runtime_unit};
use crate::host::cluster_dir::{HOST_RECORD, NETWORK_FILE, cluster_dir, clusters_below};
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;

/// Time limit of a survey. The agent waits a little longer.
const SURVEY_LIMIT: Duration = Duration::from_secs(20);

fn refusal(cluster: &Name) -> StepError {
    StepError::new(
        format!("this machine is a node of the adopted cluster {cluster}, where this is not allowed"),
        format!("to take qb off it: qb cluster release {cluster}"),
    )
}

fn dir_of(own: &Dir, cluster: &Name) -> Option<Dir> {
    own.sub(&cluster_dir(cluster).ok()?).ok()
}

/// Whether an order is one for an adopted node. `own` is the executor's directory.
///
/// # Errors
/// It would treat an adopted node as one of qb's, or the reverse.
pub(crate) fn governs(own: &Dir, order: &Assignment) -> Result<bool, StepError> {
    if !capabilities(order.driver.as_str()).kubernetes {
        return Ok(false);
    }
    let clusters = clusters_below(own.path()).map_err(|e| StepError::disk("the clusters' directory", &e))?;
    for (name, dir) in clusters.iter().filter_map(|name| Some((name, dir_of(own, name)?))) {
        if is_adopted(&dir) {
            let is_allowed = match order.stage {
                Stage::Adopt | Stage::Manage | Stage::HandBack => true,
                Stage::Upgrade => !is_only_watched(&dir),
                _ => false,
            };
            return if is_allowed && *name == order.cluster { Ok(true) } else { Err(refusal(name)) };
        }
        if order.stage == Stage::Adopt && has(&dir, HOST_RECORD) {
            let text = format!("this machine is a node of {name}, which qb made");
            return Err(StepError::new(text, format!("qb cluster release {}", order.cluster)));
        }
    }
    match order.stage {
        Stage::Manage => Err(StepError::new(
            "this machine is not adopted any more",
            format!("adopt it again after: qb cluster release {}", order.cluster),
        )),
        stage => Ok(stage == Stage::Adopt),
    }
}

/// Who made the cluster of an order, whose directory is `dir`.
pub(crate) fn origin(dir: Option<&Dir>, stage: Stage) -> Result<Origin, StepError> {
    // An adoption may have failed before its record was written, or been released up to the last step.
    let is_qbs = |dir: &Dir| !is_adopted(dir) && (has(dir, HOST_RECORD) || has(dir, NETWORK_FILE));
    if stage == Stage::HandBack {
        return Ok(if dir.is_some_and(is_qbs) {
            Origin::Qb
        } else {
            Origin::Adopted { has_own_registry: false }
        });
    }
    let record = dir.map(Record::read).transpose()?.flatten();
    Ok(record.map_or(Origin::Qb, |record| Origin::Adopted { has_own_registry: record.has_own_registry }))
}

/// Whether a helper may do a job on an adopted node. What is not listed is refused, also a job that is added later.
fn allows(work: &Work, is_managed: bool) -> bool {
    use HostAction as A;
    match work {
        Work::Backup(_) | Work::Bindings(_) | Work::Logs | Work::Guard { .. } => true,
        Work::PlanManualEdits | Work::PlanRemovedApis(_) => true,
        Work::Step(A::Adoption { step }) => {
            is_managed || !matches!(step, qb_drivers::host_step::Adoption::Programs { .. })
        }
        Work::Step(A::Select { .. }) => true,
        Work::Step(A::Kubeadm(run)) => {
            use KubeadmVerb::{RenewCertificates, UpgradeApply, UpgradeNode};
            is_managed && matches!(run.verb, UpgradeApply | UpgradeNode | RenewCertificates)
        }
        Work::Step(
            A::AwaitApi { .. }
            | A::AwaitNode { .. }
            | A::Keep { .. }
            | A::GoBack { .. }
            | A::Images { .. }
            | A::OthersHealthy
            | A::RestartPart { .. }
            | A::Sync,
        )
        | Work::Defragment => is_managed,
        _ => false,
    }
}

/// Refuses a helper's job that is not for an adopted node, if `dir` is the directory of an adopted cluster.
pub(crate) fn check_job(dir: &Dir, cluster: &Name, work: &Work) -> Result<(), StepError> {
    if !is_adopted(dir) || allows(work, !is_only_watched(dir)) { Ok(()) } else { Err(refusal(cluster)) }
}

impl Inner {
    /// The directory of a cluster on this machine.
    pub(crate) fn dir_of(&self, cluster: &Name) -> Option<Dir> {
        dir_of(&self.root, cluster)
    }

    /// Whether a cluster on this machine was adopted.
    pub(crate) fn is_adopted(&self, cluster: &Name) -> bool {
        self.dir_of(cluster).is_some_and(|dir| is_adopted(&dir))
    }

    /// Fails for a cluster that was adopted.
    pub(crate) fn check_not_adopted(&self, cluster: &Name) -> Result<(), StepError> {
        if self.is_adopted(cluster) { Err(refusal(cluster)) } else { Ok(()) }
    }

    /// Fails if this machine is a node that qb only watches.
    pub(crate) fn check_not_only_watched(&self) -> Result<(), StepError> {
        let clusters =
            clusters_below(self.root.path()).map_err(|e| StepError::disk("the clusters' directory", &e))?;
        match clusters.iter().find(|name| self.dir_of(name).is_some_and(|dir| is_only_watched(&dir))) {
            Some(name) => Err(StepError::new(
                format!("this machine is a node of the adopted cluster {name}, and is only watched"),
                format!("qb cluster manage {name}"),
            )),
            None => Ok(()),
        }
    }
}

impl Exec {
    /// What runs on this machine, for the plan of an adoption. It changes nothing, and so needs no intent.
    pub(crate) async fn survey_kubernetes(&self) -> Result<Machine, StepError> {
        let job = HostJob::of_machine(Work::SurveyKubernetes);
        let task = Task { lane: Lane::Question, title: "examine Kubernetes", job, limit: SURVEY_LIMIT };
        match self.0.run_job(task).await? {
            Outcome::Surveyed(machine) => Ok(*machine),
            _ => Err(StepError::damaged("the helper's result")),
        }
    }
}
