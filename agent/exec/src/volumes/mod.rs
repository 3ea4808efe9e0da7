//! Backups of the contents of local volumes, with restic. Each node has a repository of its own, with a password that only
//! its executor and the site's owners know. The agent carries restic's encrypted files to targets and other machines.
//!
//! No path comes from the agent: the helper reads them from the API server, and restores only into new folders.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: verifies the orders, and keeps the passwords |
//! | `job.rs` | what agent, executor and helper exchange |
//! | `inventory.rs` | which volumes a node has, and which nobody can back up. Pure |
//! | `hooks.rs` | in the helper: the pods' commands before and after a backup |
//! | `restic.rs` | in the helper: runs restic |
//! | `backup.rs`, `restore.rs` | in the helper: the two jobs |
//! | `claims.rs` | in the helper of a control plane node: gives restored data its claim |

mod backup;
mod claims;
mod hooks;
mod inventory;
pub(crate) mod job;
mod restic;
mod restore;
#[cfg(test)]
mod tests;

use std::time::Duration;

use qb_drivers::kube::List;
use qb_model::action::{Action, VolumeRestore};
use qb_model::ids::{HostName, Millis, Name};
use qb_model::limits::DAY_MS;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use self::job::{Job, Report, RestoreJob, VolumeWork};
use crate::host::Host;
use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::api::kubectl;
use crate::security::access::{CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::{StageError, StepError};

/// In the cluster's directory: the password of this node's repository, and that of another one during a restore.
const OWN_PASSWORD: &str = "volumes-password";
const OTHER_PASSWORD: &str = "volumes-restore-password";
/// For how long a job may make no progress. A pod's command may be silent for this long.
const STALL_LIMIT: Duration = hooks::LONGEST.saturating_add(Duration::from_secs(600));
const API_REMEDY: &str = "`qb cluster show` shows whether the API server works";

/// Refuses a restore that the site has forgotten. Else an agent could cite the last `--replace` for ever, and switch claims
/// back to old data.
fn check_age(accepted: Millis, now: Millis) -> Result<(), String> {
    if now.since(accepted) > 7 * DAY_MS {
        return Err(
            "the order is more than a week old by this machine's clock: check the clock, and sign it again"
                .to_owned(),
        );
    }
    Ok(())
}

/// A job from a verified order.
pub(crate) struct VerifiedVolumeJob(Name, Job);

/// This node's password, which is made at its first use.
fn own_password(dir: &Dir) -> Result<Zeroizing<Vec<u8>>, StepError> {
    let at = rel_path(OWN_PASSWORD)?;
    if let Some(password) = dir.read(&at, 1_024).map_err(|e| StepError::disk(&at, &e))? {
        return Ok(Zeroizing::new(password));
    }
    let mut random = Zeroizing::new([0; 32]);
    getrandom::fill(random.as_mut()).map_err(|_| StepError::damaged("the system's random source"))?;
    let digits = random.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let password =
        Zeroizing::new(Vec::from_iter(digits.map(|digit| b"0123456789abcdef"[usize::from(digit)])));
    dir.write(&at, &password, 0o600).and_then(|()| dir.sync_all()).map_err(|e| StepError::disk(&at, &e))?;
    Ok(password)
}

/// The order that a request rests on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRequest {
    /// A `backup.volumes` or a `backup.volumes.restore`.
    pub intent: CitedIntent,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The name of the node that has the data.
    pub host: HostName,
}

impl Exec {
    fn verify_volume_order(&self, request: &VolumeRequest) -> Result<(Action, Name, Dir), String> {
        let trust = self.admins(&request.grounds).map_err(|e| e.to_string())?;
        let accept = |action: Action| match action.inner() {
            Action::BackupVolumes(policy) if policy.enabled => {
                Some((action.inner().clone(), policy.cluster.clone()))
            }
            Action::BackupVolumesRestore(order) => Some((action.inner().clone(), order.cluster.clone())),
            _ => None,
        };
        let (action, cluster) = request.intent.verify(self, &trust, "back up or restore volumes", accept)?;
        let dir =
            self.0.dir_of(&cluster).ok_or_else(|| format!("this machine is not a node of {cluster}"))?;
        Ok((action, cluster, dir))
    }

    /// This node's password, sealed to the people who can open the site's backups now.
    pub(crate) fn seal_volume_password(&self, request: &VolumeRequest) -> Result<Vec<u8>, String> {
        let (_, cluster, dir) = self.verify_volume_order(request)?;
        let trust = self.admins(&request.grounds).map_err(|e| e.to_string())?;
        let (password, to) =
            (own_password(&dir).map_err(|e| e.text)?, qb_backup::recipients(&trust, clock::now()));
        qb_backup::seal_password((cluster, request.host.clone()), &to, &password).map_err(|e| e.to_string())
    }

    /// Checks that the cited order allows this work.
    pub(crate) fn verify_volume_work(
        &self,
        request: VolumeRequest,
        work: VolumeWork,
    ) -> Result<VerifiedVolumeJob, String> {
        let (action, cluster, dir) = self.verify_volume_order(&request)?;
        if matches!(action, Action::BackupVolumesRestore(_)) {
            check_age(request.intent.at, clock::now())?;
        }
        let restore = |order: VolumeRestore| RestoreJob {
            order: VolumeRestore { password: Vec::new(), ..order },
            intent: request.intent.cites.digest,
            accepted: request.intent.at,
            host: request.host.clone(),
        };
        let job = match (action, work) {
            (Action::BackupVolumes(_), VolumeWork::BackUp(plan)) => Job::BackUp(request.host.clone(), plan),
            (Action::BackupVolumesRestore(order), VolumeWork::Restore(sources, password))
                if self.0.node() == Some(order.node) =>
            {
                if let Some(password) = password.map(Zeroizing::new) {
                    let at = rel_path(OTHER_PASSWORD).map_err(|e| e.text)?;
                    dir.write(&at, password.as_bytes(), 0o600).map_err(|e| StepError::disk(&at, &e).text)?;
                }
                Job::Restore(restore(order), sources)
            }
            (Action::BackupVolumesRestore(order), VolumeWork::Bind(claim))
                if claim.is_valid() && order.selects(&claim.name) =>
            {
                Job::Bind(restore(order), claim)
            }
            (Action::BackupVolumesRestore(order), VolumeWork::RestartPods(claim))
                if order.replace && claim.is_valid() && order.selects(&claim.name) =>
            {
                Job::RestartPods(restore(order), claim)
            }
            _ => return Err("the signed order does not ask this of this machine".to_owned()),
        };
        Ok(VerifiedVolumeJob(cluster, job))
    }

    /// Has a helper do a job. A backup or restore that still runs is stopped first.
    pub(crate) async fn run_volume_job(
        &self,
        VerifiedVolumeJob(cluster, job): VerifiedVolumeJob,
        stop: &CancellationToken,
    ) -> Result<Report, StageError> {
        let (lane, title) = match job {
            Job::BackUp(..) => (Lane::Volumes, "back up volumes"),
            Job::Restore(..) => (Lane::Volumes, "restore volumes"),
            Job::Bind(..) => (Lane::Claims, "create the claim of a restored volume"),
            Job::RestartPods(..) => (Lane::Claims, "restart the pods of a restored volume"),
        };
        let run = async {
            self.0.check_not_held()?;
            let job = HostJob::new(cluster, Work::Volumes(Box::new(job)));
            let task = Task { lane, title, job, limit: STALL_LIMIT };
            match self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await? {
                Outcome::Volumes(report) => Ok(report),
                _ => Err(StepError::damaged("the helper's result")),
            }
        };
        run.await.map_err(|error| StageError::of_one_step(title, error))
    }
}

/// Does a job as root.
pub(crate) async fn on_host(host: &Host, job: &Job) -> Result<Report, StepError> {
    match job {
        Job::BackUp(node, plan) => backup::run(host, node, plan).await,
        Job::Restore(job, sources) => restore::run(host, job, sources).await,
        Job::Bind(job, claim) => {
            claims::bind(host, job, claim).await.map(|line| Report { lines: vec![line], ..Report::default() })
        }
        Job::RestartPods(job, claim) => {
            claims::restart_pods(host, job, claim).await.map(|lines| Report { lines, ..Report::default() })
        }
    }
}

/// Runs kubectl, and returns what it printed.
async fn run_kubectl(
    host: &Host,
    args: &[&str],
    input: Option<&serde_json::Value>,
) -> Result<Vec<u8>, StepError> {
    let call = kubectl(host, args.iter().copied())?.max_output(256 << 20).hide_output();
    let call = call.input(input.map(ToString::to_string).unwrap_or_default());
    let doing = format!("kubectl {}", args[..args.len().min(2)].join(" "));
    host.programs.run(call).await?.success(&doing, API_REMEDY)
}

/// One object; none if it does not exist.
async fn get<T: DeserializeOwned>(host: &Host, what: &[&str]) -> Result<Option<T>, StepError> {
    let printed =
        run_kubectl(host, &[&["get"], what, &["--ignore-not-found", "-o", "json"]].concat(), None).await?;
    if printed.iter().all(u8::is_ascii_whitespace) {
        return Ok(None);
    }
    serde_json::from_slice(&printed)
        .map(Some)
        .map_err(|_| StepError::new("kubectl get printed invalid output", API_REMEDY))
}

/// All objects of a kind.
async fn list<T: DeserializeOwned>(host: &Host, what: &[&str]) -> Result<Vec<T>, StepError> {
    let printed = run_kubectl(host, &[&["get"], what, &["-o", "json"]].concat(), None).await?;
    let all = serde_json::from_slice::<List<T>>(&printed);
    all.map(|all| all.items).map_err(|_| StepError::new("kubectl get printed an invalid list", API_REMEDY))
}
