//! The first check of every attach: refuses a host with another Kubernetes on it, or without programs that only its
//! distribution can provide.

use qb_drivers::RelPath;
use qb_drivers::host_step::HostUnit;
use qb_model::preflight::packages::{PackageManager, TOOLS, install_tools};

use crate::host::Host;
use crate::host::cluster_dir::HOST_RECORD;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::machine::facts::unprivileged::distribution;
use crate::service::progress::StepError;

const FOLDERS: [&str; 4] = ["usr/sbin", "usr/bin", "sbin", "bin"];
const KUBERNETES: &str = "etc/kubernetes";
const ETCD: &str = "var/lib/etcd";

/// Checks the host. There is nothing to apply.
pub(crate) async fn check(host: &Host) -> Result<bool, StepError> {
    // Programs that only some releases need are checked by preflight, which knows the release, and by kubeadm.
    let missing: Vec<_> =
        TOOLS.iter().filter(|tool| tool.is_needed(None) && !has_program(host, tool.program)).collect();
    if !missing.is_empty() {
        let names: Vec<_> = missing.iter().map(|tool| tool.program).collect();
        return Err(StepError::new(
            format!("required programs are missing: {}", names.join(", ")),
            format!("{}; the step is tried again", install_tools(&distribution(host.root.path()), &missing)),
        ));
    }
    units(host).await?;
    if !is_ours(host)? {
        for folder in [KUBERNETES, ETCD] {
            if !is_empty(host, folder)? {
                return Err(StepError::new(
                    format!(
                        "/{folder} of this machine is not empty, and does not belong to cluster {}",
                        host.cluster
                    ),
                    format!(
                        "if no other Kubernetes is on this machine, move it away (`mv /{folder} /root/`); the step is tried again"
                    ),
                ));
            }
        }
    }
    Ok(true)
}

fn has_program(host: &Host, name: &str) -> bool {
    FOLDERS.iter().any(|folder| host.root.path().join(folder).join(name).is_file())
}

/// Whether this cluster is on this machine already: then the record of the host exists.
fn is_ours(host: &Host) -> Result<bool, StepError> {
    let at = rel_path(HOST_RECORD)?;
    Ok(host.dir.mode(&at).map_err(|e| StepError::disk(&at, &e))?.is_some())
}

async fn units(host: &Host) -> Result<(), StepError> {
    let ours = OwnedFiles::open(&host.dir, &host.root)?;
    let known: Vec<&RelPath> = ours.paths().collect();
    for unit in [HostUnit::Kubelet, HostUnit::Containerd] {
        let seen = host.units.status(unit.name()).await?;
        let file = seen.file.trim_start_matches('/');
        if !file.is_empty() && !known.iter().any(|path| path.as_str() == file) {
            let manager = PackageManager::of(&distribution(host.root.path()));
            let command =
                manager.map(|manager| format!(" (`{}`)", manager.remove("kubelet"))).unwrap_or_default();
            return Err(StepError::new(
                format!("this machine has a {} that is not qb's: /{file}", unit.name()),
                format!(
                    "remove the package that provides it{command}, or the file if no package does; the step is tried again"
                ),
            ));
        }
    }
    Ok(())
}

/// Whether a directory is missing or has only empty directories: packages may create those.
fn is_empty(host: &Host, folder: &str) -> Result<bool, StepError> {
    let dir = match host.root.sub(&rel_path(folder)?) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(true),
        dir => dir.map_err(|e| StepError::disk(format!("/{folder}"), &e))?,
    };
    for name in dir.names().map_err(|e| StepError::disk(format!("/{folder}"), &e))? {
        match dir.sub(&name) {
            Ok(below) if below.names().is_ok_and(|names| names.is_empty()) => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}
