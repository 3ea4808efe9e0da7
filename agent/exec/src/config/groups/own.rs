//! Brings this node's kubelet and runtime to the settings of its groups.

use std::path::Path;
use std::time::Duration;

use qb_drivers::groups::files::{self, Files};
use qb_drivers::groups::{self, Effective, Settings};
use qb_drivers::kube::{Node, Pod};
use qb_model::action::Label;
use qb_model::board::{GroupProgress, GroupStep};
use qb_model::ids::Name;
use qb_model::site::permit::Operation;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::memory::Failure;
use super::on_host::Present;
use super::{GroupTurn, OwnGroups, VerifiedGroups, room};
use crate::config::kubelet_restart::{Kubelet, Turn};
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::ApiError;
use crate::kubernetes::client::Resource::{Nodes, Pods};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::exec::Exec;
use crate::service::progress::{StepError, StepErrorKind};

/// Pauses after a failure: after one that took a service down, and after any other.
const RETRY_PAUSE: (Duration, Duration) = (Duration::from_secs(3_600), Duration::from_secs(20));
/// For how long the helper may make no progress: two starts of containerd and of the kubelet.
const JOB_LIMIT: Duration = Duration::from_secs(600);
/// How long it waits for other work on this node, or for the Node.
const PATIENCE: Duration = Duration::from_secs(10);

/// How a round ended that did not fail anew.
enum Round {
    Applied,
    /// It waits for its turn, or for an order that runs.
    Due,
    /// The last failure is too recent.
    BackOff,
}

impl Exec {
    /// Compares this node with the groups that select these labels, and changes it as far as `turn` allows. A failure is
    /// part of the answer, and raises an alert.
    pub(crate) async fn own_groups(
        &self,
        verified: VerifiedGroups,
        labels: &[Label],
        turn: GroupTurn,
    ) -> OwnGroups {
        let (cluster, wanted) = (&verified.cluster, Effective::of(&verified.groups, labels).settings);
        let settings = groups::digest(&wanted);
        let mut failure = self.with_memory(cluster, |memory| memory.failure.clone());
        failure.take_if(|failure| failure.settings != settings);
        let is_recent = failure.as_ref().is_some_and(|failure| Instant::now() < failure.retry);
        let round = self.group_round(cluster, &wanted, turn, is_recent).await.unwrap_or_else(|error| {
            let text = format!("{}; {}", error.text, error.remedy);
            tracing::warn!(%cluster, "cannot apply the settings of this node's groups: {text}");
            let pause = if error.kind() == StepErrorKind::RolledBack { RETRY_PAUSE.0 } else { RETRY_PAUSE.1 };
            failure = Some(Failure { settings, text, retry: Instant::now() + pause });
            Round::BackOff
        });
        failure.take_if(|_| matches!(round, Round::Applied));
        self.with_memory(cluster, |memory| memory.failure.clone_from(&failure));
        let progress = match (&round, failure) {
            (_, Some(failure)) => Some((GroupStep::Failed, failure.text)),
            (Round::Applied, _) if wanted.is_empty() || turn == GroupTurn::BeforeJoin => None,
            (Round::Applied, _) => Some((GroupStep::Applied, allocatable().await)),
            _ => Some((GroupStep::Waiting, "waits for its turn".to_owned())),
        };
        let progress = progress.map(|(step, text)| GroupProgress { settings, step, text });
        OwnGroups { progress, is_due: matches!(round, Round::Due) }
    }

    async fn group_round(
        &self,
        cluster: &Name,
        wanted: &Settings,
        turn: GroupTurn,
        failed_recently: bool,
    ) -> Result<Round, StepError> {
        self.0.check_has_cluster(cluster)?;
        groups::check(wanted)
            .map_err(|why| StepError::new(why, "correct the group, or upgrade this agent"))?;
        let at = cluster_dir(cluster).map_err(StepError::damaged)?;
        let dir = self.0.root.sub(&at).map_err(|e| StepError::disk(&at, &e))?;
        let is_before_join = turn == GroupTurn::BeforeJoin;
        if !is_before_join && wanted.is_empty() && super::on_host::record(&dir)? == Default::default() {
            return Ok(Round::Applied);
        }
        let root = Dir::open(Path::new("/")).map_err(|e| StepError::disk("/", &e))?;
        let present = Present::read(&root, &dir, is_before_join)?;
        let (record, new) = (&present.record, present.render(wanted)?);
        let is_settled = !record.is_changing && !record.is_joining && record.applied == *wanted;
        match turn {
            GroupTurn::BeforeJoin => {}
            _ if is_settled && new == present.files => return Ok(Round::Applied),
            _ if failed_recently => return Ok(Round::BackOff),
            GroupTurn::Compare if !record.is_joining => return Ok(Round::Due),
            GroupTurn::Compare | GroupTurn::Apply => {}
        }
        self.0.check_not_held()?;
        let kubelet = match new.kubelet == present.files.kubelet {
            _ if record.is_changing => Kubelet::RestartsForRepair,
            true => Kubelet::Stays,
            false => Kubelet::Restarts,
        };
        // The taint of a joining node has kept workloads off it.
        let restart = match is_before_join || record.is_joining {
            true => Some(Turn::default()),
            false => Turn::take(&self.0.permits, Operation::Groups, kubelet).await?,
        };
        let Some(restart) = restart else { return Ok(Round::Due) };
        // An order changes the same files, and goes first.
        let Ok(_running) = timeout(PATIENCE, self.0.running.lock()).await else {
            restart.release().await;
            return Ok(Round::Due);
        };
        if let Err(error) = check_room(&present.files, &new).await {
            restart.release().await;
            return Err(error);
        }
        let job = HostJob::new(cluster.clone(), Work::Groups { settings: wanted.clone(), is_before_join });
        let task = Task { lane: Lane::Options, title: "apply the settings of groups", job, limit: JOB_LIMIT };
        match is_before_join {
            true => self.0.run_job(task).await?,
            false => self.planned_restart(cluster, restart.run(self.0.run_job(task))).await?,
        };
        Ok(Round::Applied)
    }
}

/// A kubelet that starts admits its pods again, and ends those that no longer fit.
async fn check_room(old: &Files, new: &Files) -> Result<(), StepError> {
    let parse = |files: &Files| files.kubelet.as_deref().and_then(|text| files::parse(text).ok());
    let Some((old, new)) = parse(old).zip(parse(new)).filter(|(old, new)| old != new) else { return Ok(()) };
    let read = async {
        let (name, mut api, mut pods) = (node_name().await?, connect_as_kubelet().await?, Vec::new());
        let live = format!("spec.nodeName={name},status.phase!=Succeeded,status.phase!=Failed");
        api.for_each(Pods.all().fields(&live), 50, |pod: Pod| pods.push(room::requests(&pod))).await?;
        Ok::<_, ApiError>((api.find::<Node>(&Nodes.named(&name)).await?.unwrap_or_default(), pods))
    };
    let again = "it is tried again";
    let (node, pods) =
        read.await.map_err(|e| StepError::new(format!("cannot list this node's pods: {e}"), again))?;
    if node.status.capacity.is_empty() {
        return Err(StepError::new("this node has not reported its capacity to Kubernetes", again));
    }
    let (old, new) = (Value::Object(old), Value::Object(new));
    room::check(&old, &new, &node.status.capacity, &pods)
        .map_err(|why| StepError::new(why, "nothing was changed; correct the group, or move pods away"))?;
    check_disks(&old, &new)
}

/// A kubelet evicts pods as soon as a disk has less free than its threshold.
#[expect(clippy::cast_precision_loss, reason = "sizes of disks are compared roughly")]
fn check_disks(old: &Value, new: &Value) -> Result<(), StepError> {
    let read = |path: &str| rustix::fs::statvfs(path).map_err(|e| StepError::disk(path, &e.into()));
    let (node, images) = (read("/var/lib/kubelet")?, read("/var/lib/qb/containerd")?);
    let bytes =
        |disk: &rustix::fs::StatVfs| [disk.f_blocks, disk.f_bavail].map(|n| n.saturating_mul(disk.f_frsize));
    for (signal, amounts) in [
        ("nodefs.available", bytes(&node)),
        ("nodefs.inodesFree", [node.f_files, node.f_ffree]),
        ("imagefs.available", bytes(&images)),
    ] {
        room::check_disk(old, new, signal, amounts.map(|n| n as f64)).map_err(|why| {
            StepError::new(why, "nothing was changed; correct the group, or free some space")
        })?;
    }
    Ok(())
}

/// What this node offers to pods, as its Node says. An API that does not answer has an alert of its own.
async fn allocatable() -> String {
    let read = async { connect_as_kubelet().await?.find::<Node>(&Nodes.named(&node_name().await?)).await };
    let Ok(Ok(Some(node))) = timeout(PATIENCE, read).await else { return String::new() };
    let amount = |name: &str| Some(format!("{name} {}", node.status.allocatable.get(name)?));
    let all = Vec::from_iter(["cpu", "memory", "pods"].into_iter().filter_map(amount));
    if all.is_empty() { String::new() } else { format!("allocatable: {}", all.join(", ")) }
}
