//! Installs the services that keep a node working without agent and executor.
//!
//! Each runs a copy of one of qb's programs. An upgrade of the agents therefore neither restarts nor changes it: the copy
//! is renewed when Kubernetes is upgraded on the node, which happens one node at a time. While a copy equals its
//! original, it costs no memory of its own: see [`qb_service::run_from_original`].

use std::fs::File;

use qb_drivers::kubeadm::own_services::{OwnService, PROGRAMS};

use super::services;
use crate::host::Host;
use crate::host::files::{self, rel_path};
use crate::service::progress::StepError;

/// The links to qb's programs that run. Only root writes the links and their targets.
const RUNNING: &str = "run/qb/bin";
/// Where systemd links the services when they are enabled.
pub(crate) const WANTS: &str = "etc/systemd/system/multi-user.target.wants";
/// Mode of the copies and their directory: the user `qb` runs one.
const MODE: u32 = 0o755;

/// Whether the service runs, with a copy of the present program.
pub(crate) async fn is_current(host: &Host, service: OwnService) -> Result<bool, StepError> {
    if !files::are_written(host, &[service.unit_file().map_err(StepError::damaged)?])?
        || !services::is_running(host, service.unit()).await?
    {
        return Ok(false);
    }
    let program = original(host, service)?;
    // A copy that cannot be read is written again.
    let Ok(Some(copy)) = host.root.file(&rel_path(&service.program())?) else { return Ok(false) };
    Ok(qb_service::are_equal(&program, &copy).unwrap_or(false))
}

/// Copies the present program, and starts or restarts the service.
pub(crate) async fn install(host: &Host, service: OwnService) -> Result<(), StepError> {
    let (at, mut program) = (rel_path(&service.program())?, original(host, service)?);
    let error = |e| StepError::disk(format!("/{at}"), &e);
    // First, so that a step that is interrupted after the copy is repeated.
    services::forget_start(host, service.unit())?;
    host.root.make_dirs_for(&rel_path(PROGRAMS)?, MODE).map_err(error)?;
    host.root.copy(&at, &mut program, MODE).map_err(error)?;
    files::write(host, &[service.unit_file().map_err(StepError::damaged)?])?;
    services::start(host, service.unit()).await
}

/// Installs the services on a node that an older release attached, or where they were disabled for a return to one.
pub(crate) async fn install_missing(host: &Host) -> Result<(), StepError> {
    for service in OwnService::ALL {
        let name = service.unit().name();
        // systemd reads all its directories for each such question, so it is asked only if the usual link is missing.
        let is_linked =
            host.root.link(&rel_path(&format!("{WANTS}/{name}"))?).is_ok_and(|link| link.is_some());
        let is_disabled = !is_linked && host.units.status(name).await?.enabled == "disabled";
        if is_disabled || !services::was_started(&host.dir, service.unit())? {
            install(host, service).await?;
            // So that systemd knows that its target wants the service. When a node joins, kubeadm does this.
            host.units.reload().await?;
            eprintln!("installed {name}, which keeps this node working without qb");
        }
    }
    Ok(())
}

fn original(host: &Host, service: OwnService) -> Result<File, StepError> {
    let name = service.original();
    File::open(host.root.path().join(RUNNING).join(name)).map_err(|error| {
        StepError::new(
            format!("cannot copy /{RUNNING}/{name} for {}: {error}", service.unit().name()),
            format!("run `systemctl restart {name}` on this host; the step is tried again"),
        )
    })
}
