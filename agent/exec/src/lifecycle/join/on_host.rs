//! On the joining node: copies the parts of an opened join secret to where kubeadm reads them, and deletes them after
//! the join.

use qb_drivers::RelPath;
use secrecy::ExposeSecret as _;

use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::kubeadm::has_joined;
use crate::lifecycle::join::kube::{FILES, KubeSecret};
use crate::service::progress::StepError;

/// Directory of the cluster's identity.
const PKI: &str = "etc/kubernetes/pki";
/// Bytes of an opened secret.
const SECRET_BYTES: u64 = 64 * 1024;

fn read(host: &Host, at: &RelPath) -> Result<Option<KubeSecret>, StepError> {
    let bytes =
        host.dir.read(at, SECRET_BYTES).map_err(|e| StepError::disk(at, &e))?.map(zeroize::Zeroizing::new);
    bytes.map(|bytes| KubeSecret::decode(&bytes).ok_or_else(|| StepError::damaged(at))).transpose()
}

pub(crate) fn is_placed(host: &Host, secret: &RelPath, discovery: &RelPath) -> Result<bool, StepError> {
    let Some(opened) = read(host, secret)? else { return has_joined(host) };
    let found = host.dir.read(discovery, SECRET_BYTES).map_err(|e| StepError::disk(discovery, &e))?;
    let kubeconfig = opened.kubeconfig()?;
    if found.is_none_or(|found| found != kubeconfig.expose_secret().as_bytes()) {
        return Ok(false);
    }
    let ours = OwnedFiles::open(&host.dir, &host.root)?;
    for (file, content) in opened.files() {
        if !ours.has(
            &rel_path(&format!("{PKI}/{}", file.path))?,
            content.expose_secret().as_bytes(),
            file.mode,
        )? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn place(host: &Host, secret: &RelPath, discovery: &RelPath) -> Result<(), StepError> {
    let opened = read(host, secret)?.ok_or_else(|| StepError::damaged(secret))?;
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    for (file, content) in opened.files() {
        let at = rel_path(&format!("{PKI}/{}", file.path))?;
        ours.write(&at, content.expose_secret().as_bytes(), file.mode)?;
    }
    if let Some((above, _)) = discovery.as_str().rsplit_once('/') {
        host.dir.make_dirs(&rel_path(above)?).map_err(|e| StepError::disk(discovery, &e))?;
    }
    let kubeconfig = opened.kubeconfig()?;
    // The kubeconfig comes last: if it exists, everything else does, too.
    host.dir
        .write(discovery, kubeconfig.expose_secret().as_bytes(), 0o600)
        .map_err(|e| StepError::disk(discovery, &e))
}

pub(crate) fn are_deleted(host: &Host, paths: &[RelPath]) -> Result<bool, StepError> {
    for path in paths {
        if host.dir.mode(path).map_err(|e| StepError::disk(path, &e))?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn delete_all(host: &Host, paths: &[RelPath]) -> Result<(), StepError> {
    paths.iter().try_for_each(|path| host.dir.remove(path).map_err(|e| StepError::disk(path, &e)))
}

/// If the number of files changes, this code has to change, too.
const _: () = assert!(FILES.len() == 8);
