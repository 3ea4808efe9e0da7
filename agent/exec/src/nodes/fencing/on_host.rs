//! Installs and removes `qb-fence.service`, and reports its problems.

use std::path::Path;

use qb_drivers::host_step::HostUnit;
use qb_drivers::kubeadm::own_services::OwnService;
use qb_drivers::options::FENCING;
use qb_model::alerts::Metric;
use qb_model::board::Measure;

use super::{PROBLEM_FILE, PROMISE_FILE, RUNTIME};
use crate::config::options::stored::{read, stored};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::{own_services, services};
use crate::service::progress::StepError;

/// Seconds after which a service that has not rewritten its report counts as stopped.
const STALE_S: u64 = 60;

/// Whether the node with this cluster directory has applied `fencing=on`.
pub(super) fn is_on(dir: &Dir) -> Result<bool, StepError> {
    Ok(stored(dir)?.is_some_and(|applied| applied.is_on(FENCING)))
}

/// Installs or removes the service, as the applied options say. It is removed only after it has released its pods.
pub(crate) async fn follow_option(host: &Host) -> Result<(), StepError> {
    if !is_on(&host.dir)? {
        return if read(&host.dir, PROMISE_FILE)?.is_none() { remove(host).await } else { Ok(()) };
    }
    if services::was_started(&host.dir, HostUnit::Balancer)?
        && !services::was_started(&host.dir, HostUnit::Fence)?
    {
        own_services::install(host, OwnService::Fence).await?;
    }
    Ok(())
}

/// Gives the service a copy of the present program, if it is installed.
pub(crate) async fn renew(host: &Host) -> Result<(), StepError> {
    if services::was_started(&host.dir, HostUnit::Fence)? {
        own_services::install(host, OwnService::Fence).await?;
    }
    Ok(())
}

/// Stops and removes the service, if it is installed.
///
/// # Errors
/// systemd or the disk fails; or the cluster is being released, and pods would stay blocked for ever.
pub(crate) async fn remove(host: &Host) -> Result<(), StepError> {
    let (name, program) = (HostUnit::Fence.name(), rel_path(&OwnService::Fence.program())?);
    if !host.root.path().join(program.as_str()).exists() {
        return Ok(());
    }
    host.units.stop(name).await?;
    if crate::lifecycle::hand_back::home::has_begun(host.root.path())
        && read(&host.dir, PROMISE_FILE)?.is_some()
    {
        host.units.restart(name).await?;
        return Err(StepError::new(
            format!("{name} cannot release its pods without the API"),
            "it is tried again",
        ));
    }
    services::stop(host, HostUnit::Fence).await?;
    OwnedFiles::open(&host.dir, &host.root)?.remove(&rel_path(&format!("etc/systemd/system/{name}"))?)?;
    host.units.reload().await?;
    host.root.remove_tree(&rel_path(RUNTIME)?).map_err(|e| StepError::disk(RUNTIME, &e))?;
    host.root.remove(&program).map_err(|e| StepError::disk(&program, &e))
}

/// The value for the alert, if the option is on and this node's pods are not fully protected.
pub(crate) fn measure(root: &Path, dir: &Dir) -> Option<Measure> {
    if !is_on(dir).ok()? {
        return None;
    }
    let file = root.join(RUNTIME).join(PROBLEM_FILE);
    let written = file.metadata().and_then(|file| file.modified());
    let is_fresh = written.is_ok_and(|at| at.elapsed().unwrap_or_default().as_secs() < STALE_S);
    let problem = std::fs::read_to_string(file).ok().filter(|_| is_fresh);
    let problem = problem.unwrap_or_else(|| "qb-fence.service does not run".to_owned());
    (!problem.is_empty()).then(|| Metric::FencingUnavailable.at(1, problem))
}
