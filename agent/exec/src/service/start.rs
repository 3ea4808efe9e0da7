//! Opens an executor and starts what it does by itself.

use crate::config::options;
use crate::etcd::upkeep;
use crate::machine::guard;
use crate::machine::maintenance;
use crate::network::policies;
use crate::service::exec::{Exec, ExecConfig, ExecError};

impl Exec {
    /// Opens the executor's directory, starts the units that are recorded there, and begins to maintain the clusters
    /// on this machine: pod networks and other settings of the host, certificates, backups.
    ///
    /// # Errors
    /// The directory or what is stored in it cannot be used.
    pub async fn open(config: ExecConfig) -> Result<Self, ExecError> {
        let exec = Self::open_state(config).await?;
        exec.resume_maintenance();
        exec.restore_networks();
        exec.start_watch();
        exec.start_workloads();
        exec.spawn_loop(upkeep::run);
        exec.spawn_loop(crate::etcd::replace::damage::run);
        exec.spawn_loop(crate::network::address::run);
        exec.spawn_loop(guard::run);
        exec.spawn_loop(crate::lifecycle::address_change::run);
        exec.spawn_loop(policies::heartbeat);
        exec.spawn_loop(policies::run);
        exec.spawn_loop(options::run);
        exec.spawn_loop(maintenance::steps::run);
        Ok(exec)
    }
}
