//! The systemd services of a Kubernetes node: kubelet, containerd and qb's own. They are restarted when their programs
//! or configuration files have changed.

use std::collections::BTreeMap;

use qb_drivers::host_step::HostUnit;
use qb_model::ids::Digest;
use sha2::{Digest as _, Sha256};

use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::{CURRENT, rel_path};
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::kubelet;
use crate::service::progress::StepError;

/// Stores the digest of the inputs with which each service was started.
const STARTED: &str = "started.json";
/// Stands in that file for a service that is being restarted.
const UNKNOWN_INPUTS: Digest = Digest([0; 32]);
/// Bytes of that file, and of a configuration file.
const FILE_BYTES: u64 = 1 << 20;
/// Directory of unit files.
const UNITS: &str = "etc/systemd/system";

/// Files in the cluster's directory that a service reads when it starts.
fn config_files(unit: HostUnit) -> &'static [&'static str] {
    match unit {
        HostUnit::Containerd => &["config/containerd.toml"],
        HostUnit::Kubelet | HostUnit::Balancer | HostUnit::Network | HostUnit::Fence => &[],
    }
}

pub(crate) async fn is_running(host: &Host, unit: HostUnit) -> Result<bool, StepError> {
    let status = host.units.status(unit.name()).await?;
    let by_these = read_started(&host.dir)?.get(unit.name()) == Some(&inputs(host, unit)?);
    // The kubelet restarts until kubeadm has written its configuration.
    let runs = matches!(status.active.as_str(), "active" | "activating");
    Ok(runs && status.enabled == "enabled" && !status.stale && by_these)
}

pub(crate) async fn is_enabled(host: &Host, unit: HostUnit) -> Result<bool, StepError> {
    let status = host.units.status(unit.name()).await?;
    Ok(status.file == format!("/{UNITS}/{}", unit.name()) && status.enabled == "enabled" && !status.stale)
}

/// Makes a service start at boot. It is not started now: kubeadm configures and starts the kubelet.
///
/// systemd reads all its units again only where that is needed: it takes tenths of a second, and seconds with many mounts.
pub(crate) async fn enable(host: &Host, unit: HostUnit) -> Result<(), StepError> {
    let name = unit.name();
    let ours = format!("/{UNITS}/{name}");
    let mut status = host.units.status(name).await?;
    // systemd reads the file of a new unit by itself. Of another, it notices a change only by the file's time.
    let is_new = status.file == ours && status.active == "inactive" && status.enabled == "disabled";
    if !is_new || status.stale {
        host.units.reload().await?;
        status = host.units.status(name).await?;
    }
    if status.file != ours {
        let found =
            if status.file.is_empty() { "does not exist".to_owned() } else { format!("is {}", status.file) };
        return Err(StepError::new(
            format!("the unit {name} {found}, not {ours}"),
            "remove the package that provides it, then the step runs again",
        ));
    }
    if status.enabled != "enabled" {
        host.units.enable(name, true).await?;
        // Newer releases of systemd count the new link as a change of every unit.
        if host.units.status(name).await?.stale {
            host.units.reload().await?;
        }
    }
    Ok(())
}

pub(crate) async fn start(host: &Host, unit: HostUnit) -> Result<(), StepError> {
    let name = unit.name();
    enable(host, unit).await?;
    if unit == HostUnit::Kubelet {
        kubelet::set_grace(host).await?;
    }
    let inputs = inputs(host, unit)?;
    let mut all = read_started(&host.dir)?;
    // If the restart fails or is interrupted, the process may be the old or the new one. It must then match neither.
    if let Some(before) = all.get_mut(name) {
        *before = UNKNOWN_INPUTS;
        store_started(host, &all)?;
    }
    host.units.restart(name).await?;
    let mut all = read_started(&host.dir)?;
    all.insert(name.to_owned(), inputs);
    store_started(host, &all)
}

pub(crate) async fn is_stopped(host: &Host, unit: HostUnit) -> Result<bool, StepError> {
    let status = host.units.status(unit.name()).await?;
    let known = read_started(&host.dir)?.contains_key(unit.name());
    let runs = !matches!(status.active.as_str(), "inactive" | "failed" | "");
    // A service of somebody else counts as stopped: the attach is refused if there is one.
    let foreign = !status.file.is_empty() && !is_ours(host, unit, &status.file)?;
    Ok(!known && (foreign || (!runs && status.enabled != "enabled")))
}

/// Whether a unit file belongs to this cluster. Nobody else uses the names that begin with `qb-`.
fn is_ours(host: &Host, unit: HostUnit, file: &str) -> Result<bool, StepError> {
    let wanted = format!("{UNITS}/{}", unit.name());
    if file.trim_start_matches('/') != wanted {
        return Ok(false);
    }
    let ours = OwnedFiles::open(&host.dir, &host.root)?;
    Ok(unit != HostUnit::Kubelet || ours.paths().any(|path| path.as_str() == wanted))
}

pub(crate) async fn stop(host: &Host, unit: HostUnit) -> Result<(), StepError> {
    let name = unit.name();
    host.units.stop(name).await?;
    if host.units.status(name).await?.enabled == "enabled" {
        host.units.enable(name, false).await?;
    }
    forget_start(host, unit)
}

/// Whether qb has started a service for the cluster with this directory, and has not stopped it since.
pub(crate) fn was_started(dir: &Dir, unit: HostUnit) -> Result<bool, StepError> {
    Ok(read_started(dir)?.contains_key(unit.name()))
}

/// Records that a service has to be started again.
pub(crate) fn forget_start(host: &Host, unit: HostUnit) -> Result<(), StepError> {
    let mut all = read_started(&host.dir)?;
    all.remove(unit.name());
    store_started(host, &all)
}

/// Digest of everything that a service reads when it starts: unit files, configuration, programs.
fn inputs(host: &Host, unit: HostUnit) -> Result<Digest, StepError> {
    let mut hash = Sha256::new();
    let mut add = |name: &str, bytes: &[u8]| {
        hash.update(name.as_bytes());
        hash.update([0]);
        hash.update(Sha256::digest(bytes));
    };
    let current = rel_path(CURRENT)?;
    let tree = host.dir.link(&current).map_err(|e| StepError::disk(&current, &e))?.unwrap_or_default();
    // The programs of the others are not from the bundle.
    if matches!(unit, HostUnit::Containerd | HostUnit::Kubelet) {
        add(CURRENT, tree.as_bytes());
    }
    for name in config_files(unit) {
        let at = rel_path(name)?;
        let bytes = host.dir.read(&at, FILE_BYTES).map_err(|e| StepError::disk(&at, &e))?;
        add(name, &bytes.unwrap_or_default());
    }
    let mine = format!("{UNITS}/{}", unit.name());
    for path in
        OwnedFiles::open(&host.dir, &host.root)?.paths().filter(|path| path.as_str().starts_with(&mine))
    {
        let bytes = host.root.read(path, FILE_BYTES).map_err(|e| StepError::disk(path, &e))?;
        add(path.as_str(), &bytes.unwrap_or_default());
    }
    Ok(Digest(hash.finalize().into()))
}

fn read_started(dir: &Dir) -> Result<BTreeMap<String, Digest>, StepError> {
    let at = rel_path(STARTED)?;
    match dir.read(&at, FILE_BYTES).map_err(|e| StepError::disk(&at, &e))? {
        None => Ok(BTreeMap::new()),
        Some(bytes) => serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(&at)),
    }
}

fn store_started(host: &Host, all: &BTreeMap<String, Digest>) -> Result<(), StepError> {
    let at = rel_path(STARTED)?;
    let bytes = serde_json::to_vec(all).map_err(|_| StepError::damaged(&at))?;
    host.dir.write(&at, &bytes, 0o600).map_err(|e| StepError::disk(&at, &e))
}
