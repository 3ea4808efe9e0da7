//! The systemd units of the host, as a trait. `supervisor/systemd/` implements it over D-Bus.

use futures::future::BoxFuture;

use crate::service::progress::StepError;

/// The current state of a unit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct UnitStatus {
    /// `active`, `activating`, `failed`, `inactive`.
    pub(crate) active: String,
    /// Its unit file; empty if there is none.
    pub(crate) file: String,
    /// `enabled`, `disabled`, `static`; empty if there is no unit file.
    pub(crate) enabled: String,
    /// Its environment variables.
    pub(crate) environment: Vec<String>,
    /// Whether the unit file changed since systemd read it.
    pub(crate) stale: bool,
}

/// What steps need of systemd. Tests use a table instead.
pub(crate) trait HostUnits: Send + Sync {
    /// The state of a unit. For an unknown unit all fields are empty.
    fn status<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<UnitStatus, StepError>>;
    /// Makes systemd read all unit files again.
    fn reload(&self) -> BoxFuture<'_, Result<(), StepError>>;
    /// Sets whether a unit starts at boot.
    fn enable<'a>(&'a self, name: &'a str, on: bool) -> BoxFuture<'a, Result<(), StepError>>;
    /// Starts or restarts a unit; returns when it runs.
    fn restart<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>>;
    /// Has a running service read its configuration again, by SIGHUP.
    fn read_again<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>>;
    /// Stops a unit and clears its failed state; returns when its processes have ended. An unknown unit counts as
    /// stopped.
    fn stop<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>>;
}
