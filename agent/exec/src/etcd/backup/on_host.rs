//! Takes backups of the cluster's store on this control plane node. A backup has a snapshot of etcd, the cluster's
//! identity (keys and certificates that a restore needs), and a record of both.
//!
//! ```text
//!   backups/taking/ snapshot.db, identity.json, record.json ──on the disk──> backups/<milliseconds>/
//! ```
//! Snapshot and identity hold all secrets of the cluster. Directories have mode 0700, files 0600. The contents leave this
//! machine sealed to people only: see `export.rs`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::kubeadm::upkeep::{BackupRecord, backup_name, surplus_of};
use qb_drivers::options::inherited::Inherited;
use qb_model::ids::{Digest, Millis};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::encryption;
use crate::config::options::stored::read;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::{rel_path, tree};
use crate::host::jobs::order::BackupJob;
use crate::host::programs::Call;
use crate::kubernetes::control_plane::running_version;
use crate::kubernetes::etcd;
use crate::lifecycle::join::kube;
use crate::service::progress::StepError;

/// Directory of backups, in the cluster's directory.
pub(crate) const FOLDER: &str = "backups";
/// A backup that is not complete yet.
const TAKING: &str = "taking";
/// The snapshot of etcd.
pub(crate) const SNAPSHOT: &str = "snapshot.db";
/// The cluster's identity.
pub(crate) const IDENTITY: &str = "identity.json";
/// The record: time, version, size, digest.
pub(crate) const RECORD: &str = "record.json";
/// The file of a backup that says why it lacks the keys for Secrets that qb did not make.
const INCOMPLETE: &str = "incomplete";
/// Bytes of a record.
const RECORD_BYTES: u64 = 16 * 1024;
/// Bytes of one file of the identity.
const PEM_BYTES: u64 = 16 * 1024;
/// Most backups that are listed. Fewer are kept.
const MOST: usize = 64;
/// etcd's database. A snapshot has the same size.
const STORE: &str = "var/lib/etcd/member/snap/db";
/// Bytes that must stay free besides the snapshot: etcd stops when the disk is full.
pub(crate) const SPARE: u64 = 256 << 20;
/// Time limit for a snapshot: 8 GiB, the largest database, at 16 MiB/s.
const SAVE_LIMIT: Duration = Duration::from_secs(600);
/// Time limit for checking a snapshot, which reads all of it.
pub(crate) const STATUS_LIMIT: Duration = SAVE_LIMIT;
/// The program that checks and restores snapshots since etcd 3.6. Before, `etcdctl` did.
const UTILITY: &str = "bin/etcdutl";
const REMEDY: &str = "it is tried again; `qb cluster show` shows the newest backup";

/// The files of the cluster's identity, by their path below `/etc/kubernetes/pki`.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    v: u16,
    #[zeroize(skip)]
    files: BTreeMap<String, Secret>,
}

impl Identity {
    /// The content of a file below `/etc/kubernetes/pki`; none if it is missing.
    pub(crate) fn file(&self, path: &str) -> Option<&str> {
        self.files.get(path).map(|secret| secret.0.as_str())
    }

    /// The keys for Secrets that qb did not make; none if the cluster had none, or the backup is older than 0.4.0.
    pub(crate) fn inherited(&self) -> Option<Inherited> {
        Inherited::of(self.file(kube::SA_KEY)?)
    }

    /// Sets these keys.
    pub(crate) fn add(&mut self, keys: &Inherited) {
        if let Some(file) = self.files.get_mut(kube::SA_KEY) {
            *file = Secret(keys.added_to(&file.0));
        }
    }
}

#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
struct Secret(String);

/// The output of `snapshot status`.
#[derive(Deserialize)]
pub(crate) struct Status {
    revision: u64,
    #[serde(rename = "totalKey")]
    keys: u64,
}

/// The backups in a cluster's directory, newest first. Backups without a valid record are left out.
pub(crate) fn records(cluster: &Dir) -> Result<Vec<BackupRecord>, StepError> {
    let error = |e: io::Error| StepError::disk(FOLDER, &e);
    let folder = match cluster.sub(&rel_path(FOLDER)?) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        folder => folder.map_err(error)?,
    };
    let mut all = Vec::new();
    for name in folder.names().map_err(error)?.iter().rev().take(MOST) {
        let at = name.join(RECORD).map_err(StepError::damaged)?;
        let Ok(Some(bytes)) = folder.read(&at, RECORD_BYTES) else { continue };
        let record = serde_json::from_slice::<BackupRecord>(&bytes).ok();
        all.extend(record.filter(|r| r.v == 1 && backup_name(r.taken) == name.as_str()));
    }
    all.sort_by_key(|record| std::cmp::Reverse(record.taken));
    Ok(all)
}

/// Why qb cannot restore the newest backup in a cluster's directory, and what to do; none if it can.
pub(crate) fn restore_trouble(cluster: &Dir) -> Option<(String, String)> {
    let newest = records(cluster).ok()?.into_iter().next()?;
    let why = read(cluster, &format!("{FOLDER}/{}/{INCOMPLETE}", backup_name(newest.taken))).ok()??;
    Some((
        format!("the newest backup lacks the keys of encrypted Secrets, because {}", why.as_str()),
        "save the file of --encryption-provider-config yourself; with KMS, only etcdutl can restore the backup"
            .to_owned(),
    ))
}

pub(crate) fn is_taken(host: &Host, backup: &BackupJob) -> Result<bool, StepError> {
    Ok(records(&host.dir)?.iter().any(|r| r.taken == backup.taken && r.asked == backup.asked))
}

/// Takes a backup of this node's member and checks it. Older ones are deleted only after that.
pub(crate) async fn take(host: &Host, backup: &BackupJob) -> Result<(), StepError> {
    if backup.asked.is_some() {
        // `snapshot save` would wait for a member that is down until its time limit, and the agent with it.
        let status = host.programs.run(etcd::etcdctl(host, etcd::OWN, &["endpoint", "status"])).await?;
        let remedy = "`qb node logs NODE etcd` shows why etcd does not answer; it is tried again";
        etcd::without_log(status).success("etcdctl endpoint status", remedy)?;
    }
    take_from(host, backup, None).await
}

/// The same of an `other` member, given by its client URL and the bytes of its database.
pub(crate) async fn take_from(
    host: &Host,
    backup: &BackupJob,
    other: Option<(&str, u64)>,
) -> Result<(), StepError> {
    let error = |e: io::Error| StepError::disk(FOLDER, &e);
    let (endpoint, size) = other.unzip();
    // A backup of the own member may be waiting for it meanwhile.
    let taking = rel_path(&format!("{FOLDER}/{TAKING}{}", other.map_or("", |_| "-other")))?;
    host.dir.remove_tree(&taking).map_err(error)?;
    host.dir.make_dirs(&taking).map_err(error)?;
    check_space(host, size)?;
    let folder = host.dir.sub(&taking).map_err(error)?;
    host.status.set("taking an etcd snapshot");
    let file = folder.path().join(SNAPSHOT).display().to_string();
    etcd::save(host, endpoint.unwrap_or(etcd::OWN), &file, SAVE_LIMIT).await?;
    // The program may have chosen another mode.
    use std::os::unix::fs::PermissionsExt as _;
    let snapshot = folder.file(&rel_path(SNAPSHOT)?).map_err(error)?;
    let snapshot = snapshot.ok_or_else(|| StepError::new("etcdctl snapshot save left no file", REMEDY))?;
    snapshot.set_permissions(std::fs::Permissions::from_mode(0o600)).map_err(error)?;
    host.status.set("checking the snapshot");
    let status = read_back(host, &folder, &file).await?;
    let bytes = snapshot.metadata().map_err(error)?.len();
    let record = BackupRecord {
        v: 1,
        cluster: host.cluster.clone(),
        taken: backup.taken,
        asked: backup.asked,
        version: running_version(&host.root)?,
        digest: digest(snapshot).map_err(error)?,
        bytes,
        revision: status.revision,
        keys: status.keys,
    };
    let mut identity = identity(&host.root)?;
    if crate::security::rotation::record::is_half_way(&host.dir) {
        // A cluster that begins with this backup has one generation of authorities: the one that signs now.
        for (_, file) in identity.files.iter_mut().filter(|(path, _)| *path != kube::SA_KEY) {
            file.0 = qb_drivers::kubeadm::rotation::blocks(&file.0).into_iter().next().unwrap_or_default();
        }
    }
    if let Some(keys) = encryption::in_use(&host.root, crate::lifecycle::adoption::is_adopted(&host.dir))? {
        identity.add(&keys);
        if let Inherited::Missing(why) = &keys {
            eprintln!("this backup lacks the keys of encrypted Secrets, because {why}");
            folder.write(&rel_path(INCOMPLETE)?, why.as_bytes(), 0o600).map_err(error)?;
        }
    }
    let identity = serde_json::to_vec(&identity).map(Zeroizing::new);
    let identity = identity.map_err(|_| StepError::damaged(IDENTITY))?;
    folder.write(&rel_path(IDENTITY)?, &identity, 0o600).map_err(error)?;
    let text = serde_json::to_vec(&record).map_err(|_| StepError::damaged(RECORD))?;
    folder.write(&rel_path(RECORD)?, &text, 0o600).map_err(error)?;
    host.dir.sync_all().map_err(error)?;
    let name = rel_path(&format!("{FOLDER}/{}", backup_name(backup.taken)))?;
    // An incomplete backup of the same time is replaced.
    host.dir.remove_tree(&name).map_err(error)?;
    host.dir.rename(&taking, &name).map_err(error)?;
    delete_surplus(host, backup.taken)
}

/// Deletes surplus backups. `now` is the time of the newest one, so that it never counts as one from the future.
fn delete_surplus(host: &Host, now: Millis) -> Result<(), StepError> {
    for name in surplus_of(&records(&host.dir)?, now) {
        let at: RelPath = rel_path(&format!("{FOLDER}/{name}"))?;
        host.dir.remove_tree(&at).map_err(|e| StepError::disk(&at, &e))?;
    }
    Ok(())
}

fn check_space(host: &Host, size: Option<u64>) -> Result<(), StepError> {
    let error = |e: io::Error| StepError::disk(FOLDER, &e);
    let adopted = crate::lifecycle::adoption::Record::read(&host.dir)?.unwrap_or_default();
    let store = match (size, adopted.etcd_data) {
        (Some(size), _) => size,
        (None, Some(data)) => {
            std::fs::metadata(format!("{data}/member/snap/db")).map_err(|e| StepError::disk(&data, &e))?.len()
        }
        (None, None) => {
            let store = host.root.file(&rel_path(STORE)?).map_err(error)?;
            store.ok_or_else(|| StepError::damaged(format!("/{STORE}")))?.metadata().map_err(error)?.len()
        }
    };
    // The snapshot, and the store that is made of it for a moment.
    let store = store.saturating_mul(2).saturating_add(adopted.evicts_below);
    let free = host.dir.free_bytes().map_err(error)?;
    if free >= store.saturating_add(SPARE) {
        return Ok(());
    }
    Err(StepError::new(
        format!("a backup needs {} MiB, and {} MiB are free", (store + SPARE) >> 20, free >> 20),
        "make room on the disk of this machine (`df -h`); it is tried again",
    ))
}

/// Checks a whole snapshot.
pub(crate) async fn status(host: &Host, file: &str) -> Result<Status, StepError> {
    let args = ["snapshot", "status", file, "--write-out=json"];
    let call = Call::tree(snapshot_program(host)?, args).limit(STATUS_LIMIT);
    let printed = host.programs.run(call).await?.success("etcdctl snapshot status", REMEDY)?;
    serde_json::from_slice(&printed)
        .map_err(|_| StepError::new("etcdctl snapshot status printed no status", REMEDY))
}

/// The program of the bundle that reads snapshots.
pub(crate) fn snapshot_program(host: &Host) -> Result<&'static str, StepError> {
    let there = tree(host)?.file(&rel_path(UTILITY)?).map_err(|e| StepError::disk(UTILITY, &e))?;
    Ok(if there.is_some() { "etcdutl" } else { "etcdctl" })
}

fn identity(root: &Dir) -> Result<Identity, StepError> {
    let mut files = BTreeMap::new();
    for file in kube::FILES {
        let at = rel_path(&format!("{}/{}", kube::PKI.trim_start_matches('/'), file.path))?;
        let bytes = root.read(&at, PEM_BYTES).map_err(|e| StepError::disk(&at, &e))?.map(Zeroizing::new);
        let text = bytes.and_then(|bytes| std::str::from_utf8(&bytes).ok().map(str::to_owned));
        let text =
            text.filter(|text| !text.is_empty()).ok_or_else(|| StepError::damaged(format!("/{at}")))?;
        files.insert(file.path.to_owned(), Secret(text));
    }
    Ok(Identity { v: 1, files })
}

/// SHA-256 of a file.
pub(crate) fn digest(mut file: impl io::Read) -> io::Result<Digest> {
    let (mut hash, mut piece) = (Sha256::new(), vec![0; 64 * 1024]);
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(Digest(hash.finalize().into())),
            n => hash.update(&piece[..n]),
        }
    }
}

/// Makes a scratch store of a snapshot, as a restore would, which also checks its checksum. That store must have the
/// snapshot's revision. Returns its status.
async fn read_back(host: &Host, folder: &Dir, file: &str) -> Result<Status, StepError> {
    const SCRATCH: &str = "scratch";
    let taken = status(host, file).await?;
    let scratch = folder.path().join(SCRATCH).display().to_string();
    let call =
        Call::tree(snapshot_program(host)?, ["snapshot", "restore", file, &format!("--data-dir={scratch}")]);
    host.programs.run(call.limit(SAVE_LIMIT)).await?.success("etcdctl snapshot restore", REMEDY)?;
    let restored = status(host, &format!("{scratch}/member/snap/db")).await?;
    folder.remove_tree(&rel_path(SCRATCH)?).map_err(|e| StepError::disk(SCRATCH, &e))?;
    if restored.revision != taken.revision || restored.keys == 0 {
        let Status { revision, keys } = restored;
        let text = format!(
            "the backup has revision {}, but a test restore has revision {revision} with {keys} keys",
            taken.revision
        );
        return Err(StepError::new(text, REMEDY));
    }
    Ok(restored)
}

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
