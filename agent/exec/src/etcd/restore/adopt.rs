//! Lets a cluster begin with a backup that root of this machine has put beside it: `qb backup adopt`. So a cluster whose
//! machines are all lost comes back on another one, with its authorities, its objects and its secrets.

use std::io;
use std::path::{Path, PathBuf};

use qb_backup::{ADOPTED, DESCRIPTION, Description, ENCRYPTION, IDENTITY, SNAPSHOT};
use qb_drivers::Adopted;
use qb_drivers::options::inherited::{self, Inherited};
use qb_model::assignment::{Assignment, Stage};
use qb_model::ids::{Digest, Generation, HostName, Name, Version};
use zeroize::Zeroizing;

use super::{OnlyMember, delete_node, install, others_with, remove_other_control_planes};
use crate::config::options::stored::read;
use crate::etcd::backup::on_host::{Identity, digest};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::api::kubectl;
use crate::lifecycle::join::kube::{FILES, INHERITED, IdentityFile, PKI};
use crate::service::progress::StepError;

/// Bytes of the description, and of the identity.
const FILE_BYTES: u64 = 256 * 1024;
const REMEDY: &str = "put it there again: `qb backup adopt FILE`";

/// The folder of a cluster's adopted backup, below the executor's directory.
fn folder(executor: &Path, cluster: &Name) -> PathBuf {
    executor.join(ADOPTED).join(cluster.as_str())
}

/// The executor's directory: the cluster's own is `clusters/NAME` in it.
fn executor(host: &Host) -> Result<&Path, StepError> {
    host.dir.path().ancestors().nth(2).ok_or_else(|| StepError::damaged("the executor's directory"))
}

fn open(path: &Path) -> Result<Option<Dir>, StepError> {
    match Dir::open(path) {
        Ok(dir) => Ok(Some(dir)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(StepError::disk(path.display(), &e)),
    }
}

/// The backup with which a cluster begins on this machine; none if it begins empty.
pub(crate) fn adopted(executor: &Path, cluster: &Name) -> Result<Option<Adopted>, StepError> {
    let Some(dir) = open(&folder(executor, cluster))? else { return Ok(None) };
    let bytes =
        dir.read(&rel_path(DESCRIPTION)?, FILE_BYTES).map_err(|e| StepError::disk(DESCRIPTION, &e))?;
    // It is written last: without it the backup is not complete.
    let Some(bytes) = bytes else { return Ok(None) };
    let found: Description = serde_json::from_slice(&bytes)
        .map_err(|_| StepError::new("the adopted backup has no readable metadata", REMEDY))?;
    let Description { digest, version, pods, services, .. } = found;
    Ok(Some(Adopted { snapshot: digest, version, pods, services }))
}

/// The identity of an opened backup, with the keys for Secrets that root has put beside it.
fn identity(dir: &Dir) -> Result<Identity, StepError> {
    let bytes = dir.read(&rel_path(IDENTITY)?, FILE_BYTES).map_err(|e| StepError::disk(IDENTITY, &e))?;
    let identity = bytes.map(Zeroizing::new).and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let mut identity: Identity =
        identity.ok_or_else(|| StepError::new("the adopted backup has no readable keys", REMEDY))?;
    if let Some(text) = read(dir, ENCRYPTION)? {
        identity.add(&Inherited::parse(&text));
    }
    Ok(identity)
}

/// Whether the API servers that an order configures need [`Inherited`] keys.
pub(crate) fn inherits_keys(executor: &Path, order: &Assignment) -> Result<bool, StepError> {
    if order.stage == Stage::Initialize
        && let Some(dir) = open(&folder(executor, &order.cluster))?
        // Its deletion may have been interrupted.
        && dir.mode(&rel_path(IDENTITY)?).map_err(|e| StepError::disk(IDENTITY, &e))?.is_some()
    {
        return Ok(identity(&dir)?.inherited().is_some());
    }
    Ok(Path::new(inherited::PATH).exists())
}

/// Puts the cluster's authorities and its store in place.
pub(crate) async fn adopt(
    host: &Host,
    snapshot: &Digest,
    order: Generation,
    single: &OnlyMember<'_>,
) -> Result<(), StepError> {
    let missing = || StepError::new("the adopted backup no longer exists", REMEDY);
    let dir = open(&folder(executor(host)?, &host.cluster))?.ok_or_else(missing)?;
    let error = |name: &str, e: io::Error| StepError::disk(name, &e);
    let file = dir.file(&rel_path(SNAPSHOT)?).map_err(|e| error(SNAPSHOT, e))?.ok_or_else(missing)?;
    host.status.set("reading the backup");
    if digest(file).map_err(|e| error(SNAPSHOT, e))? != *snapshot {
        return Err(StepError::new("the adopted backup has changed since it was opened", REMEDY));
    }
    let identity = identity(&dir)?;
    let mut owned = OwnedFiles::open(&host.dir, &host.root)?;
    let mut write = |file: IdentityFile, content: &str| {
        let at = rel_path(&format!("{}/{}", PKI.trim_start_matches('/'), file.path))?;
        owned.write(&at, content.as_bytes(), file.mode)
    };
    if let Some(keys) = identity.inherited() {
        // Without them the API server would never become ready.
        let text = keys.file().map(Zeroizing::new).map_err(|why| {
            StepError::new(
                format!("the adopted backup lacks the keys of encrypted Secrets, because {why}"),
                format!(
                    "copy the cluster's encryption configuration to {}; with KMS, restore {SNAPSHOT} of that \
                     folder with etcdutl instead",
                    dir.path().join(ENCRYPTION).display()
                ),
            )
        })?;
        write(INHERITED, &text)?;
    }
    for file in FILES {
        write(file, identity.file(file.path).ok_or_else(|| StepError::damaged(IDENTITY))?)?;
    }
    install(host, &dir.path().join(SNAPSHOT).display().to_string(), order, single).await
}

pub(crate) async fn is_only_node(host: &Host, name: &HostName) -> Result<bool, StepError> {
    Ok(others_with(host, name, "").await?.is_empty())
}

/// Deletes the node objects of all other machines. Their pods are then started elsewhere.
pub(crate) async fn remove_other_nodes(
    host: &Host,
    name: &HostName,
    version: &Version,
) -> Result<(), StepError> {
    remove_other_control_planes(host, name, version).await?;
    for other in others_with(host, name, "").await? {
        delete_node(host, &other).await?;
    }
    Ok(())
}

pub(crate) fn is_dropped(host: &Host) -> Result<bool, StepError> {
    Ok(open(&folder(executor(host)?, &host.cluster))?.is_none())
}

/// Restarts kube-proxy, then deletes the adopted backup, so that an interrupted step does both again.
///
/// The restored DaemonSet can start its pod before kubeadm has put this cluster's endpoint into its ConfigMap. kube-proxy
/// reads its kubeconfig only once, and would go on asking a lost machine: no Service would work.
pub(crate) async fn finish(host: &Host) -> Result<(), StepError> {
    let args = ["delete", "pods", "--namespace=kube-system", "--selector=k8s-app=kube-proxy", "--wait=false"];
    host.programs.run(kubectl(host, args)?).await?.success("kubectl delete pods", super::REMEDY)?;
    let all = executor(host)?.join(ADOPTED);
    let Some(dir) = open(&all)? else { return Ok(()) };
    dir.remove_tree(&rel_path(host.cluster.as_str())?).map_err(|e| StepError::disk(all.display(), &e))
}
