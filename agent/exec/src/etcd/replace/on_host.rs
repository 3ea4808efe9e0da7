//! In the helper: replaces this node's etcd member.
//!
//! ```text
//!   checks, backup ─> new pod ─> old member removed ─> files moved ─> learner added ─> promoted ─> healthy
//! ```
//! The new pod comes first: with the manifest of `kubeadm init`, an etcd without files would begin an empty cluster. Each
//! later step follows from etcd's list of members, so an interrupted run can be repeated. A learner does not count for the
//! quorum, so one that never starts does no harm.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::time::Duration;

use qb_drivers::kubeadm::{etcd_member, upkeep};
use qb_model::board::ReplacementState;
use qb_model::limits::HOUR_MS;
use tokio::time::{Instant, sleep};

use super::etcdctl::{REMEDY, ask, read_with_quorum};
use super::job::{Cause, Job};
use super::{Begun, Record, corruption};
use crate::config::options::stored::{read, write};
use crate::etcd::backup::on_host as backup;
use crate::etcd::restore::{DATA, DATABASE, STORE, is_database_locked};
use crate::host::files::rel_path;
use crate::host::jobs::order::{BackupJob, Outcome};
use crate::host::programs::Call;
use crate::host::{Host, clock};
use crate::kubernetes::containers::{running, signal};
use crate::kubernetes::etcd::{self, Member, OWN};
use crate::kubernetes::etcd_upgrade::MANIFEST;
use crate::kubernetes::static_pods::{Watchdog, restart_kubelet};
use crate::kubernetes::stray_manifests;
use crate::service::progress::StepError;

/// Prefix of the directory with the old member's files. Only the newest is kept.
const KEPT: &str = "replaced-";
const CLIENT_PORT: u16 = 2379;
/// For how long the new pod, and then the new member, may make no progress.
const STALL_LIMIT: Duration = Duration::from_secs(180);
/// How long a working kubelet may take for the new pod. It waits 34 s for each request to an API server without etcd.
const KUBELET_LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(1);

/// etcd's members, as the other nodes list them.
struct Members {
    own: Option<Member>,
    others: Vec<Member>,
    /// Whether etcd has the alarm `CORRUPT`.
    is_corrupt: bool,
}

impl Members {
    async fn read(host: &Host, job: &Job) -> Result<Self, StepError> {
        let others = job.others.iter().filter(|other| **other != job.own);
        let urls = Vec::from_iter(others.map(|ip| format!("https://{}", SocketAddr::new(*ip, CLIENT_PORT))));
        if urls.is_empty() {
            return Err(no_majority(host, "there is no other etcd member"));
        }
        let all =
            etcd::members(host, &urls.join(",")).await.map_err(|error| no_majority(host, &error.text))?;
        let name = read(&host.root, MANIFEST)?.and_then(|manifest| etcd_member::member_name(&manifest));
        let name = name.ok_or_else(|| StepError::damaged(MANIFEST))?;
        // After a change of addresses, this node's URL may still be another member's. One that never started has no name.
        let is_own =
            |it: &Member| it.name == name || (it.name.is_empty() && it.peers.contains(&peer_url(job)));
        let (mut own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_own);
        // A member that lost its files may have begun an empty cluster, and answers with that one's list. This node would
        // join it, even with a healthy member.
        if others.len() * 2 <= urls.len() {
            return Err(no_majority(host, "an etcd that answered does not know most of the control plane"));
        }
        let alarm = corruption::has_alarm(host, &urls.join(",")).await;
        let is_corrupt = alarm.map_err(|error| no_majority(host, &error.text))?;
        Ok(Self { own: own.pop(), others, is_corrupt })
    }

    fn endpoints(&self) -> String {
        Vec::from_iter(self.others.iter().flat_map(|it| &it.clients).map(String::as_str)).join(",")
    }

    /// Whether this node's member is healthy and in the same cluster. One that lost its files may have begun its own.
    /// None is healthy during the alarm `CORRUPT`.
    async fn is_own_healthy(&self, host: &Host) -> bool {
        self.own.as_ref().is_some_and(|own| !own.is_learner)
            && !self.is_corrupt
            && read_with_quorum(host, OWN).await.is_ok()
            && etcd::members(host, OWN).await.is_ok_and(|seen| {
                self.others.iter().chain(&self.own).all(|member| seen.iter().any(|it| it.id == member.id))
            })
    }

    /// Fails unless the others are a majority, and each completes a read that needs the quorum. During the alarm
    /// `CORRUPT`, they must also have the same data.
    async fn check_others(&self, host: &Host) -> Result<(), StepError> {
        if self.others.len() <= usize::from(self.own.as_ref().is_some_and(|own| !own.is_learner)) {
            return Err(no_majority(host, "the other etcd members are not a majority"));
        }
        for other in &self.others {
            if other.clients.is_empty() || read_with_quorum(host, &other.clients.join(",")).await.is_err() {
                let text = format!("the etcd member at {} is not healthy", other.peers.join(","));
                return Err(no_majority(host, &text));
            }
        }
        if self.is_corrupt { corruption::check_agreement(host, &self.others).await } else { Ok(()) }
    }
}

fn peer_url(job: &Job) -> String {
    etcd::peer_url(&job.own.to_string())
}

fn no_majority(host: &Host, text: &str) -> StepError {
    let name = &host.cluster;
    StepError::new(
        text,
        format!("bring the other members back, or, if most are lost, run `qb cluster recover {name}`"),
    )
}

/// Whether the database fails etcd's own integrity check. A missing one does not count: its disk may not be mounted.
async fn is_damaged(host: &Host) -> Result<bool, StepError> {
    let file = host.root.path().join(DATABASE);
    if !file.is_file() || is_database_locked(host)? {
        return Ok(false);
    }
    let args = ["snapshot".to_owned(), "status".to_owned(), file.display().to_string()];
    let call = Call::tree(backup::snapshot_program(host)?, args).limit(backup::STATUS_LIMIT);
    Ok(host.programs.run(call).await?.status.is_some_and(|status| status != 0))
}

/// Checks the data of this node's member.
///
/// # Errors
/// The check itself fails, or a running member does not answer.
pub(crate) async fn check_data(host: &Host) -> Result<Outcome, StepError> {
    let is_damaged = if is_database_locked(host)? {
        corruption::is_own_corrupt(host).await?
    } else {
        is_damaged(host).await?
    };
    Ok(Outcome::EtcdData { is_damaged })
}

/// Records the end of a job whose member is healthy.
async fn finish(host: &Host, job: &Job) -> Result<Outcome, StepError> {
    let mut record = Record::read(&host.dir)?;
    // The API server has kept failing without etcd, so the kubelet may wait five minutes before it starts it again.
    if record.begun.is_some() && running(host, "kube-apiserver").await?.is_empty() {
        eprintln!("restarting the kubelet, so that it starts the API server without its back-off");
        restart_kubelet(host).await?;
    }
    let (state, outcome) = match record.begun.take() {
        Some(_) => (ReplacementState::Replaced, Outcome::Done),
        None => (ReplacementState::Unneeded, Outcome::Already),
    };
    if let Cause::Order(intent) = job.cause {
        record.ended = Some((intent, state));
    }
    record.write(&host.dir).map(|()| outcome)
}

/// Checks that the member needs a replacement and can get one, and backs up another member. [`Outcome::Already`] if it is
/// healthy.
///
/// # Errors
/// Healing finds no damage, another member is unhealthy, or the disk is too full. etcd is unchanged in any case.
pub(crate) async fn prepare(host: &Host, job: &Job) -> Result<Outcome, StepError> {
    if matches!(job.cause, Cause::Healing(_)) && !is_damaged(host).await? {
        return Err(StepError::new(
            "healing found no damage in its database",
            "`qb node logs NODE etcd` shows why it is down",
        ));
    }
    let members = Members::read(host, job).await?;
    if members.is_own_healthy(host).await {
        // `replace` ends what it has begun.
        return if Record::read(&host.dir)?.begun.is_some() {
            Ok(Outcome::Done)
        } else {
            finish(host, job).await
        };
    }
    members.check_others(host).await?;
    let endpoints = members.endpoints();
    let source = endpoints.split(',').next().unwrap_or_default();
    let status = ask(host, source, &["endpoint", "status", "--write-out=json"]).await?;
    let size = serde_json::from_slice::<serde_json::Value>(&status)
        .ok()
        .and_then(|all| all[0]["Status"]["dbSize"].as_u64());
    let size =
        size.ok_or_else(|| StepError::new("etcdctl endpoint status printed no database size", REMEDY))?;
    // Counted with the backups before upgrades, so that it never replaces one of an admin.
    let wanted = BackupJob { taken: clock::now(), asked: Some(upkeep::upgrade_request(job.cause.intent())) };
    if !backup::records(&host.dir)?
        .iter()
        .any(|it| it.asked == wanted.asked && wanted.taken.since(it.taken) < HOUR_MS)
    {
        backup::take_from(host, &wanted, Some((source, size))).await?;
    }
    let store = rel_path(STORE)?;
    let free = host.root.make_dirs(&store).and_then(|()| host.root.sub(&store)?.free_bytes());
    let (free, needed) = (free.map_err(|e| StepError::disk(STORE, &e))?, size.saturating_add(backup::SPARE));
    if free < needed {
        let text =
            format!("a new member needs {} MiB in /{STORE}, and {} MiB are free", needed >> 20, free >> 20);
        return Err(StepError::new(text, "make room there, which may also repair the old member"));
    }
    Ok(Outcome::Done)
}

/// Replaces the member after [`prepare`], or continues to. [`Outcome::Already`] if the old one has recovered.
///
/// # Errors
/// Another member is unhealthy, or a step makes no progress.
pub(crate) async fn replace(host: &Host, job: &Job) -> Result<Outcome, StepError> {
    let (mut record, members) = (Record::read(&host.dir)?, Members::read(host, job).await?);
    let present = members.own.as_ref().map(|own| own.id);
    if members.is_own_healthy(host).await {
        record.begun.take_if(|begun| begun.old == present);
        record.write(&host.dir)?;
        return finish(host, job).await;
    }
    members.check_others(host).await?;
    // This commits to nothing: after a failure, the intent is needed and everything is checked again.
    start_pod(host, &new_manifest(host, job, &members)?).await?;
    // A new order also replaces what an unfinished replacement has added, but keeps the files that this one kept.
    let at = record.begun.map_or_else(clock::now, |begun| begun.at);
    let begun = record.begun.filter(|it| it.cause == job.cause).unwrap_or(Begun {
        cause: job.cause,
        old: present,
        at,
    });
    record.begun = Some(begun);
    if let Cause::Healing(intent) = job.cause {
        record.healed = Some(intent);
    }
    record.write(&host.dir)?;
    let mut timer = host.stall_timer(STALL_LIMIT);
    loop {
        // etcd refuses changes for some seconds after a member has connected, and a promotion until the learner has all data.
        match step(host, job, &begun).await {
            Ok(true) => return finish(host, job).await,
            Ok(false) => timer = host.stall_timer(STALL_LIMIT),
            Err(error) => {
                timer.check().map_err(|_| error)?;
                sleep(PAUSE).await;
            }
        }
    }
}

/// Takes the next step. True if none is left.
async fn step(host: &Host, job: &Job, begun: &Begun) -> Result<bool, StepError> {
    let members = Members::read(host, job).await?;
    let endpoints = members.endpoints();
    match &members.own {
        Some(own) if Some(own.id) == begun.old => {
            host.status.set("removing the old member");
            members.check_others(host).await?;
            ask(host, &endpoints, &["member", "remove", &format!("{:x}", own.id)]).await?;
        }
        None if members.is_corrupt => {
            host.status.set("disarming etcd's alarm");
            members.check_others(host).await?;
            // This also ends the alarm of a full database, which the next write raises again.
            ask(host, &endpoints, &["alarm", "disarm"]).await?;
        }
        None => {
            host.status.set("adding the new member");
            keep_files(host, begun).await?;
            // The name is only printed: a member publishes its own when it starts.
            let url = format!("--peer-urls={}", peer_url(job));
            ask(host, &endpoints, &["member", "add", "new", "--learner", &url]).await?;
        }
        Some(own) if own.is_learner => {
            host.status.set("copying the data from the other members");
            ask(host, &endpoints, &["member", "promote", &format!("{:x}", own.id)]).await?;
        }
        Some(_) if members.is_own_healthy(host).await => return Ok(true),
        Some(_) => return Err(StepError::new("the new member is not healthy", REMEDY)),
    }
    Ok(false)
}

fn new_manifest(host: &Host, job: &Job, members: &Members) -> Result<String, StepError> {
    stray_manifests::check(&host.root, &["etcd"])?;
    let old = read(&host.root, MANIFEST)?.ok_or_else(|| StepError::damaged(MANIFEST))?;
    let others =
        members.others.iter().flat_map(|it| it.peers.iter().map(|url| (it.name.clone(), url.clone())));
    let token = format!("{KEPT}{}", clock::now().0);
    etcd_member::rejoining(&old, &peer_url(job), &Vec::from_iter(others), &token).map_err(|why| {
        StepError::new(
            format!("/{MANIFEST} cannot be used: {why}"),
            "correct it, or detach this node and attach it again",
        )
    })
}

/// Writes the manifest, and waits until the kubelet has created its pod. etcd ends at once with the damaged files, so the
/// proof is the pod's log directory, whose name has the manifest's hash.
async fn start_pod(host: &Host, manifest: &str) -> Result<(), StepError> {
    let pods = || -> BTreeSet<OsString> {
        let all = std::fs::read_dir(host.root.path().join("var/log/pods")).into_iter().flatten().flatten();
        all.map(|it| it.file_name())
            .filter(|name| name.to_string_lossy().starts_with("kube-system_etcd-"))
            .collect()
    };
    let (before, since) = (pods(), Instant::now());
    host.status.set("waiting for the kubelet to create a new etcd pod");
    write(&host.root, MANIFEST, manifest)?;
    let (mut timer, mut watchdog) = (host.stall_timer(STALL_LIMIT), Watchdog::start());
    while pods().is_subset(&before) {
        if let Err(stalled) = timer.check() {
            let text = format!("the kubelet has not created the new etcd pod, and {stalled}");
            return Err(StepError::new(text, "`qb node logs NODE kubelet` shows why; it is tried again"));
        }
        if since.elapsed() >= KUBELET_LIMIT {
            watchdog.pod_is_missing(host).await;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Moves the removed member's files aside, in place of those of an earlier replacement, and ends its process.
async fn keep_files(host: &Host, begun: &Begun) -> Result<(), StepError> {
    let error = |e: std::io::Error| StepError::disk(format!("/{STORE}"), &e);
    let (data, kept) = (rel_path(DATA)?, rel_path(&format!("{STORE}/{KEPT}{}", begun.at.0))?);
    let store = host.root.sub(&rel_path(STORE)?).map_err(error)?;
    if host.root.has_dir(&data) && !host.root.has_dir(&kept) {
        let is_ours = |name: &str| name.strip_prefix(KEPT).is_some_and(|time| time.parse::<u64>().is_ok());
        for name in store.names().map_err(error)?.iter().filter(|name| is_ours(name.as_str())) {
            store.remove_tree(name).map_err(error)?;
        }
        host.root.rename(&data, &kept).map_err(error)?;
        eprintln!("the files of the old etcd member are in /{kept}");
    }
    signal(host, "SIGKILL", &running(host, "etcd").await?).await?;
    // What is there now was written by an etcd that is not a member.
    host.root.remove_tree(&data).and_then(|()| store.sync_names()).map_err(error)
}
