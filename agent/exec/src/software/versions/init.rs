//! Restarts the two units of qb, with systemd over D-Bus.

use super::state::Program;
use crate::service::exec::Exec;

/// Restarts units.
pub(super) enum Init {
    /// systemd, over the connection of the supervisor.
    Systemd(Exec),
    /// A simulation for tests.
    #[cfg(test)]
    Fake(std::sync::Arc<super::tests::World>),
}

/// The unit of a program.
fn unit(which: Program) -> String {
    format!("{}.service", which.name())
}

const NO_SYSTEMD: &str = "this executor does not use systemd";

impl Init {
    /// Requests a restart, without waiting for it. A stopped agent stays stopped: its next start picks the version.
    pub(super) async fn restart(&self, which: Program) -> Result<(), String> {
        match self {
            Self::Systemd(exec) => {
                let systemd = exec.0.supervisor.systemd().ok_or(NO_SYSTEMD)?;
                systemd.restart(&unit(which), which == Program::Agent).await.map_err(|e| e.to_string())
            }
            #[cfg(test)]
            Self::Fake(world) => world.restart(which),
        }
    }

    /// The main process of the agent's unit.
    pub(super) async fn agent_pid(&self) -> Result<Option<u32>, String> {
        match self {
            Self::Systemd(exec) => {
                let systemd = exec.0.supervisor.systemd().ok_or(NO_SYSTEMD)?;
                let unit_report = systemd.report(&unit(Program::Agent)).await.map_err(|e| e.to_string())?;
                Ok(unit_report.and_then(|unit_report| unit_report.pid))
            }
            #[cfg(test)]
            Self::Fake(world) => Ok(world.agent_pid()),
        }
    }

    /// A report about a unit; empty if there is nothing to report.
    pub(super) async fn unit_report(&self, which: Program) -> String {
        match self {
            Self::Systemd(exec) => {
                let Some(systemd) = exec.0.supervisor.systemd() else { return String::new() };
                match systemd.report(&unit(which)).await {
                    Ok(Some(unit_report)) => unit_report.to_string(),
                    Ok(None) => "its unit is not loaded".to_owned(),
                    Err(error) => error.to_string(),
                }
            }
            #[cfg(test)]
            Self::Fake(world) => world.unit_report(which),
        }
    }
}
