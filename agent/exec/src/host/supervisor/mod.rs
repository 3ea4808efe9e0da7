//! Runs units: starts them, restarts them after a pause, and stops them. Either as children of this process, without
//! root and systemd, or as units of systemd, which continue to run when the executor ends.
//! | file | what |
//! |---|---|
//! | `mod.rs`, `record.rs` | [`Supervisor`]: one interface for both; the records of units |
//! | `children.rs`, `unit.rs`, `process.rs` | units as children |
//! | `systemd.rs`, `systemd/` | units of systemd, over D-Bus; also the helpers and the host's own units |

mod children;
mod process;
mod record;
mod systemd;
mod unit;

use std::path::PathBuf;
use std::sync::Arc;

use qb_drivers::config::UnitDefaults;
use qb_drivers::{RelPath, StandIn};
use qb_model::ids::{Digest, Millis, Name};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::host::dir::Dir;
use crate::service::progress::StepError;
use children::Children;
pub(crate) use record::{UNITS, read_record, record_path};
pub(crate) use systemd::Systemd;

/// Who runs the units of clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Units {
    /// This process: they end with it. Needs neither root nor systemd.
    Children,
    /// systemd, over D-Bus: they continue to run when this process ends, and the next one finds them again.
    Systemd,
}

/// Identifies a unit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnitKey {
    pub(crate) cluster: Name,
    pub(crate) stand_in: StandIn,
}

/// The record of a unit on disk. The executor starts recorded units when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UnitRecord {
    /// Version of the format: 1.
    pub(crate) v: u16,
    /// The program.
    pub(crate) stand_in: StandIn,
    /// Its configuration, in the cluster's directory.
    pub(crate) config: RelPath,
    /// Digest of the configuration and of everything else that the unit reads when it starts. If it changes, the unit
    /// is restarted.
    pub(crate) inputs: Digest,
    /// How it is restarted and stopped.
    pub(crate) defaults: UnitDefaults,
}

impl UnitRecord {
    /// A digest that identifies a unit which runs with this very record.
    pub(crate) fn mark(&self) -> Digest {
        // Such a struct can always be serialized.
        Digest(Sha256::digest(serde_json::to_vec(self).unwrap_or_default()).into())
    }
}

/// The state of a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UnitState {
    /// Its process runs.
    Running,
    /// It ended, and is restarted after a pause.
    Restarting,
    /// It is being stopped.
    Stopping,
}

/// The current state of one unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitHealth {
    /// `api-server`, for instance.
    pub name: String,
    /// Its state.
    pub state: UnitState,
    /// How often it was restarted.
    pub restarts: u32,
    /// Since when it is in this state.
    pub since: Millis,
    /// Its process, if it runs.
    pub pid: Option<u32>,
    /// What is wrong, where the state does not tell it.
    #[serde(default)]
    pub detail: String,
    /// What is wrong with the machine's address, if this is about that.
    #[serde(default)]
    pub address: Option<qb_model::board::AddressFault>,
}

impl UnitHealth {
    /// Something that a cluster needs on this node and that is unhealthy, though it may not be a unit.
    pub(crate) fn unhealthy(name: &str, detail: &str) -> Self {
        Self {
            name: name.to_owned(),
            state: UnitState::Stopping,
            restarts: 0,
            since: Millis(0),
            pid: None,
            detail: detail.to_owned(),
            address: None,
        }
    }
}

/// Runs units.
pub(crate) enum Supervisor {
    Children(Children),
    Systemd(Systemd),
}

impl Supervisor {
    /// Starts a supervisor. `program` contains the stand-ins.
    pub(crate) fn start(units: Units, program: PathBuf) -> std::io::Result<Self> {
        Ok(match units {
            Units::Children => Self::Children(Children::start(program)?),
            Units::Systemd => Self::Systemd(Systemd::new(program)),
        })
    }

    /// Starts a unit. One that runs with the same record is left alone, one with another record is replaced.
    pub(crate) async fn run(&self, key: UnitKey, dir: Arc<Dir>, record: UnitRecord) -> Result<(), StepError> {
        match self {
            Self::Children(children) => {
                children.run(key, dir, record);
                Ok(())
            }
            Self::Systemd(systemd) => Ok(systemd.run(&key, &dir, &record).await?),
        }
    }

    /// Stops a unit; returns when its processes have ended.
    pub(crate) async fn stop(&self, key: UnitKey) -> Result<(), StepError> {
        match self {
            Self::Children(children) => {
                children.stop(key).await;
                Ok(())
            }
            Self::Systemd(systemd) => Ok(systemd.stop(&key).await?),
        }
    }

    /// The units of a cluster, each with the digest of its record.
    pub(crate) async fn units_of(&self, cluster: &Name) -> Result<Vec<(UnitHealth, Digest)>, StepError> {
        match self {
            Self::Children(children) => Ok(children.units_of(cluster).await),
            Self::Systemd(systemd) => Ok(systemd.units_of(cluster).await?),
        }
    }

    /// systemd, if it runs the units.
    pub(crate) fn systemd(&self) -> Option<&Systemd> {
        match self {
            Self::Children(_) => None,
            Self::Systemd(systemd) => Some(systemd),
        }
    }

    /// Stops children. Units of systemd continue to run.
    pub(crate) async fn close(&self) {
        if let Self::Children(children) = self {
            children.close().await;
        }
    }
}
