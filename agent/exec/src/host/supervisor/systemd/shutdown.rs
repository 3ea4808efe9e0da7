//! Asks whether the machine is shutting down. The caller sets the time limit.

use super::bus::LoginProxy;
use super::{Systemd, SystemdError};

impl Systemd {
    /// Whether systemd is stopping all units for a power-off or a halt.
    ///
    /// # Errors
    /// D-Bus does not work, or systemd refuses.
    pub(crate) async fn is_switching_off(&self) -> Result<bool, SystemdError> {
        let manager = self.manager().await?;
        let listed = manager.list_units_by_names(&["poweroff.target", "halt.target"]).await;
        Ok(listed.map_err(SystemdError::Bus)?.iter().any(|(.., job_type, _)| job_type == "start"))
    }

    /// Whether logind has announced a shutdown or reboot, which then waits for inhibitor locks.
    ///
    /// # Errors
    /// D-Bus does not work, or there is no logind.
    pub(crate) async fn is_shutdown_delayed(&self) -> Result<bool, SystemdError> {
        let bus = self.manager().await?.inner().connection().clone();
        let login = LoginProxy::new(&bus).await.map_err(SystemdError::Bus)?;
        login.preparing_for_shutdown().await.map_err(SystemdError::Bus)
    }
}
