//! Restores a cluster's store from a backup on this control plane node. The restored store has one member; the other
//! control plane nodes join again.
//!
//! ```text
//!   manifests ──> parked/        every part has ended
//!   snapshot ──etcdctl──> /var/lib/etcd/restoring ──> member     (the old one: before-<order>)
//!   parked/ ──> manifests        the kubelet starts them
//! ```
//! An interrupted restore can be repeated. The old data is moved once, to a name with the order's number, so that a
//! repetition never mistakes half a restore for it.

pub(crate) mod adopt;
pub(crate) mod alarms;
pub(crate) mod catch_up;

use std::fs::TryLockError;
use std::io;
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::kubeadm::upkeep::backup_name;
use qb_model::ids::{Digest, Generation, HostName, Version};
use tokio::time::{Instant, sleep};

use crate::etcd::backup;
use crate::etcd::backup::on_host::{FOLDER, SNAPSHOT};
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::kubernetes::api::{has, kubectl, minor};
use crate::kubernetes::containers::{running, signal};
use crate::kubernetes::etcd;
use crate::kubernetes::kubeadm::{MANIFESTS, PARTS};
use crate::nodes::drain;
use crate::service::progress::StepError;

/// Directory for the manifests of the stopped control plane, in the cluster's directory.
const PARKED: &str = "parked";
/// Stores the order that restored the store last, in the cluster's directory.
const RESTORED: &str = "restored";
/// Bytes of a manifest.
const FILE_BYTES: u64 = 256 * 1024;
/// The store's directory, its data, and the directory into which a snapshot is unpacked.
pub(super) const STORE: &str = "var/lib/etcd";
pub(super) const DATA: &str = "var/lib/etcd/member";
const RESTORING: &str = "var/lib/etcd/restoring";
/// The file on which etcd holds an exclusive `flock` while it runs.
pub(super) const DATABASE: &str = "var/lib/etcd/member/snap/db";
/// Prefix of the old data's name; the order's number follows.
const BEFORE: &str = "before-";
/// Time limit for unpacking: 8 GiB at 16 MiB/s.
const UNPACK_LIMIT: Duration = Duration::from_secs(500);
/// How long the kubelet has to end the control plane: the pods' 30 s, and a margin.
const STOP_LIMIT: Duration = Duration::from_secs(40);
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// The revision of a restored store is raised by this number times the order's generation. No cluster writes that much
/// between a backup and its restore, so that revisions never go back.
const REVISION_STEP: u64 = 1_000_000_000;
/// kubeadm's label for control plane nodes since 1.20.
const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
const REMEDY: &str = "`qb node logs NODE kubelet` shows more; it is tried again";

/// The only member of a restored store.
pub(crate) struct OnlyMember<'a> {
    pub(crate) name: &'a HostName,
    /// Its IP address.
    pub(crate) address: &'a str,
}

/// The path of a backup's snapshot.
fn snapshot(host: &Host, digest: &Digest) -> Result<RelPath, StepError> {
    let found = backup::on_host::records(&host.dir)?.into_iter().find(|r| r.digest == *digest);
    let record = found.ok_or_else(|| {
        StepError::new(
            format!("this machine has no backup with snapshot {}", digest.short()),
            format!(
                "`qb cluster show {} -o json` lists the backups of every control plane node",
                host.cluster
            ),
        )
    })?;
    // It has no version to read once the control plane is stopped, which happens after this check has passed.
    if let Ok(running) = crate::kubernetes::control_plane::running_version(&host.root) {
        qb_drivers::kubeadm::upkeep::check_restorable(&record.version, &running)
            .map_err(|(text, remedy)| StepError::new(text, remedy))?;
    }
    rel_path(&format!("{FOLDER}/{}/{SNAPSHOT}", backup_name(record.taken)))
}

/// Checks that the backup is on this node, and reads the whole snapshot.
pub(crate) async fn check_backup(host: &Host, digest: &Digest) -> Result<(), StepError> {
    let at = snapshot(host, digest)?;
    let error = |e: io::Error| StepError::disk(&at, &e);
    let file = host.dir.file(&at).map_err(error)?.ok_or_else(|| StepError::damaged(&at))?;
    host.status.set("reading the backup");
    if backup::on_host::digest(file).map_err(error)? != *digest {
        return Err(StepError::new(
            format!("{at} has changed since the backup was taken"),
            "restore another backup: `qb cluster show` lists them",
        ));
    }
    backup::on_host::status(host, &host.dir.path().join(at.as_str()).display().to_string()).await.map(drop)
}

pub(crate) fn is_restored(host: &Host, order: Generation) -> Result<bool, StepError> {
    let at = rel_path(RESTORED)?;
    let found = host.dir.read(&at, FILE_BYTES).map_err(|e| StepError::disk(&at, &e))?;
    Ok(found.is_some_and(|found| found == order.to_string().as_bytes()))
}

async fn running_part(host: &Host) -> Result<Option<&'static str>, StepError> {
    for part in PARTS {
        if !running(host, part).await?.is_empty() {
            return Ok(Some(part));
        }
    }
    Ok(None)
}

/// Whether a process has etcd's database open for writing. This also finds an etcd whose pod was renamed by hand.
///
/// A file that cannot be opened does not count, since a restore is the remedy for that.
pub(super) fn is_database_locked(host: &Host) -> Result<bool, StepError> {
    let opened = host.root.file(&rel_path(DATABASE)?).map_err(TryLockError::Error);
    match opened.and_then(|file| file.map_or(Ok(()), |file| file.try_lock_shared())) {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => {
            eprintln!("cannot check whether /{DATABASE} is in use: {error}");
            Ok(false)
        }
    }
}

/// The error for a database that is locked although all known containers have ended.
fn database_locked() -> StepError {
    StepError::new(
        format!("a process still holds the lock on /{DATABASE}"),
        format!(
            "find it with `lslocks` on that node, move its manifest out of /{MANIFESTS} if it has one, and stop it; \
             it is tried again"
        ),
    )
}

pub(crate) async fn is_control_plane_stopped(host: &Host, order: Generation) -> Result<bool, StepError> {
    if is_restored(host, order)? {
        return Ok(true);
    }
    for part in PARTS {
        let at = rel_path(&format!("{MANIFESTS}/{part}.yaml"))?;
        if host.root.mode(&at).map_err(|e| StepError::disk(&at, &e))?.is_some() {
            return Ok(false);
        }
    }
    Ok(running_part(host).await?.is_none() && !is_database_locked(host)?)
}

/// Moves the manifests away from the kubelet, and waits until all parts have ended.
///
/// What still runs after [`STOP_LIMIT`] is killed: a kubelet that started while etcd was broken ends no pod. etcd loses no
/// acknowledged write by that. Another process that holds etcd's database is not killed: it gets `limit_s` seconds to end.
pub(crate) async fn stop_control_plane(host: &Host, limit_s: u16) -> Result<(), StepError> {
    let folder = rel_path(PARKED)?;
    host.dir.make_dirs(&folder).map_err(|e| StepError::disk(&folder, &e))?;
    for part in PARTS {
        if !has(host, &format!("{MANIFESTS}/{part}.yaml"))? {
            continue;
        }
        let (from, to) =
            (rel_path(&format!("{MANIFESTS}/{part}.yaml"))?, folder.join(part).map_err(StepError::damaged)?);
        let error = |e: io::Error| StepError::disk(&from, &e);
        let content = host.root.read(&from, FILE_BYTES).map_err(error)?.unwrap_or_default();
        host.dir.write(&to, &content, 0o600).map_err(error)?;
        host.root.remove(&from).map_err(error)?;
    }
    let mut timer = host.stall_timer(Duration::from_secs(limit_s.into()));
    let since = Instant::now();
    while let Some(part) = running_part(host).await? {
        if since.elapsed() >= STOP_LIMIT {
            eprintln!("killing {part}, which the kubelet has not stopped");
            signal(host, "SIGKILL", &running(host, part).await?).await?;
        }
        if let Err(stalled) = timer.check() {
            return Err(StepError::new(format!("{part} still runs, and {stalled}"), REMEDY));
        }
        host.status.set(&format!("waiting for {part} to stop"));
        sleep(POLL_PAUSE).await;
    }
    // Not by the stall timer, for which a busy etcd is progress.
    let deadline = Instant::now() + Duration::from_secs(limit_s.into());
    while is_database_locked(host)? {
        if Instant::now() >= deadline {
            return Err(database_locked());
        }
        host.status.set("waiting for etcd to close its database");
        sleep(POLL_PAUSE).await;
    }
    Ok(())
}

pub(crate) fn is_control_plane_started(host: &Host) -> Result<bool, StepError> {
    for part in PARTS {
        let at = rel_path(&format!("{PARKED}/{part}"))?;
        let left = host.dir.mode(&at).map_err(|e| StepError::disk(&at, &e))?.is_some();
        if left || !has(host, &format!("{MANIFESTS}/{part}.yaml"))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Gives the manifests back to the kubelet, which starts all parts.
pub(crate) fn start_control_plane(host: &Host) -> Result<(), StepError> {
    for part in PARTS {
        let (from, to) =
            (rel_path(&format!("{PARKED}/{part}"))?, rel_path(&format!("{MANIFESTS}/{part}.yaml"))?);
        let error = |e: io::Error| StepError::disk(&from, &e);
        if let Some(content) = host.dir.read(&from, FILE_BYTES).map_err(error)? {
            host.root.write(&to, &content, 0o600).map_err(error)?;
            host.dir.remove(&from).map_err(error)?;
        }
    }
    Ok(())
}

/// Makes a store from the snapshot, and puts it in place of the current one.
pub(crate) async fn restore(
    host: &Host,
    digest: &Digest,
    order: Generation,
    single: &OnlyMember<'_>,
) -> Result<(), StepError> {
    let file = host.dir.path().join(snapshot(host, digest)?.as_str()).display().to_string();
    install(host, &file, order, single).await
}

/// Makes a store from the file of a snapshot, and puts it in place of the current one.
async fn install(
    host: &Host,
    file: &str,
    order: Generation,
    single: &OnlyMember<'_>,
) -> Result<(), StepError> {
    if let Some(part) = running_part(host).await? {
        return Err(StepError::new(format!("{part} runs"), REMEDY));
    }
    let (restoring, data) = (rel_path(RESTORING)?, rel_path(DATA)?);
    let error = |e: io::Error| StepError::disk(format!("/{STORE}"), &e);
    host.root.remove_tree(&restoring).map_err(error)?;
    host.status.set("restoring etcd from the backup");
    unpack(host, file, order, single).await?;
    let made = restoring.join("member").map_err(StepError::damaged)?;
    if !host.root.has_dir(&made) {
        return Err(StepError::new("etcdctl snapshot restore created no data directory", REMEDY));
    }
    host.root.write(&made.join(alarms::MARKER).map_err(StepError::damaged)?, b"", 0o600).map_err(error)?;
    let store = host.root.sub(&rel_path(STORE)?).map_err(error)?;
    store.sync_all().map_err(error)?;
    // As late as possible: the kubelet can start a pod of another manifest while the snapshot is unpacked.
    if is_database_locked(host)? {
        return Err(database_locked());
    }
    super::replace::Record::abandon(&host.dir)?;
    let aside = rel_path(&format!("{STORE}/{BEFORE}{order}"))?;
    if !host.root.has_dir(&aside) {
        for name in store.names().map_err(error)?.iter().filter(|name| name.as_str().starts_with(BEFORE)) {
            store.remove_tree(name).map_err(error)?;
        }
        if host.root.has_dir(&data) {
            host.root.rename(&data, &aside).map_err(error)?;
        }
    }
    // Data that is still there comes from an earlier run of this order.
    host.root.remove_tree(&data).map_err(error)?;
    host.root.rename(&made, &data).map_err(error)?;
    host.root.remove_tree(&restoring).map_err(error)?;
    store.sync_all().map_err(error)?;
    let at = rel_path(RESTORED)?;
    host.dir.write(&at, order.to_string().as_bytes(), 0o600).map_err(|e| StepError::disk(&at, &e))
}

async fn unpack(
    host: &Host,
    file: &str,
    order: Generation,
    single: &OnlyMember<'_>,
) -> Result<(), StepError> {
    let (name, url) = (single.name, etcd::peer_url(single.address));
    let folder = host.root.path().join(RESTORING).display().to_string();
    let mut args = vec![
        "snapshot".to_owned(),
        "restore".to_owned(),
        file.to_owned(),
        format!("--data-dir={folder}"),
        format!("--name={name}"),
        format!("--initial-cluster={name}={url}"),
        format!("--initial-advertise-peer-urls={url}"),
    ];
    args.extend(revision_flags(host, order).await?);
    let call = Call::tree(backup::on_host::snapshot_program(host)?, args).limit(UNPACK_LIMIT);
    host.programs.run(call).await?.success("etcdctl snapshot restore", REMEDY).map(drop)
}

/// Flags that make all watchers list the cluster again. Kubelets and workloads watch for changes after the last
/// revision that they saw. The restored store would reach that revision much later, and until then they would miss all
/// changes without an error. etcd's programs have these flags since 3.5.10.
async fn revision_flags(host: &Host, order: Generation) -> Result<Vec<String>, StepError> {
    let help = host
        .programs
        .run(Call::tree(backup::on_host::snapshot_program(host)?, ["snapshot", "restore", "--help"]))
        .await?;
    let help = String::from_utf8_lossy(&help.stdout);
    if ["--bump-revision", "--mark-compacted"].iter().all(|flag| help.contains(flag)) {
        let ahead = REVISION_STEP.saturating_mul(order.0);
        return Ok(vec![format!("--bump-revision={ahead}"), "--mark-compacted".to_owned()]);
    }
    tracing::warn!(
        "the bundle's etcdctl is too old to notify nodes about the restore: when it is done, run `systemctl restart \
         kubelet` and `pkill kube-proxy` on every worker and on this machine"
    );
    Ok(Vec::new())
}

/// The other nodes with a label in the restored store; an empty one stands for all.
async fn others_with(host: &Host, name: &HostName, label: &str) -> Result<Vec<HostName>, StepError> {
    let call = kubectl(host, ["get", "nodes", "-l", label, "-o", "jsonpath={.items[*].metadata.name}"])?;
    let names = host.programs.run(call).await?.success("kubectl get nodes", REMEDY)?;
    let names = String::from_utf8_lossy(&names);
    Ok(names.split_whitespace().filter_map(|n| n.parse().ok()).filter(|n| n != name).collect())
}

pub(crate) async fn is_only_control_plane(host: &Host, name: &HostName) -> Result<bool, StepError> {
    Ok(others_with(host, name, CONTROL_PLANE_LABEL).await?.is_empty())
}

/// Deletes the node objects of the other control plane nodes: they were reset, and join again.
pub(crate) async fn remove_other_control_planes(
    host: &Host,
    name: &HostName,
    version: &Version,
) -> Result<(), StepError> {
    for other in others_with(host, name, CONTROL_PLANE_LABEL).await? {
        if minor(version) < drain::on_host::FIRST_WITHOUT_CLUSTER_STATUS {
            drain::on_host::remove_api_endpoint(host, other.as_str()).await?;
        }
        delete_node(host, &other).await?;
    }
    Ok(())
}

async fn delete_node(host: &Host, name: &HostName) -> Result<(), StepError> {
    let args = ["delete", "node", name.as_str(), "--ignore-not-found", "--timeout=15s"];
    host.programs.run(kubectl(host, args)?).await?.success("kubectl delete node", REMEDY).map(drop)
}

#[cfg(test)]
mod tests;
