//! What an unhealthy unit means. Agents of all releases report a unit as a name and a state, which are converted here.

use super::{
    ADDRESS_CHANGE, API_SERVER, HOST_ADDRESS, HOST_SETTINGS, KUBELET_CERTIFICATE, POD_NETWORK, STORE,
    STORE_SILENT, Unit,
};

/// The state of a service that is not running.
pub const SERVICE_STOPPED: &str = "stopped";
/// The state of a service that does not answer.
pub const SERVICE_SILENT: &str = "silent";

/// What is wrong with a member. An earlier fault can cause the later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// The machine does not have the address by which the cluster knows it.
    AddressLost,
    /// The member changes to a new address.
    AddressChange,
    /// The kubelet waits for a new certificate.
    KubeletCertificate,
    /// A service is stopped or does not answer. systemd restarts neither.
    ServiceDown,
    /// A service restarts, or fails its health check.
    ServiceFailing,
    /// Host settings cannot be applied, or another program keeps changing them.
    HostSettings,
    /// Its etcd member does not answer.
    EtcdDown,
    /// etcd has raised an alarm.
    EtcdAlarm,
    /// Its API server is not ready.
    ApiServerDown,
    /// Its pods reach no DNS or no API server.
    PodNetwork,
}

impl Fault {
    /// The fault of a unit that is not well.
    pub(crate) fn of(unit: &Unit) -> Self {
        match (unit.name.as_str(), unit.state.as_str()) {
            (HOST_ADDRESS, _) => Self::AddressLost,
            (ADDRESS_CHANGE, _) => Self::AddressChange,
            (HOST_SETTINGS, _) => Self::HostSettings,
            (KUBELET_CERTIFICATE, _) => Self::KubeletCertificate,
            (STORE, STORE_SILENT) => Self::EtcdDown,
            (STORE, _) => Self::EtcdAlarm,
            (API_SERVER, _) => Self::ApiServerDown,
            (POD_NETWORK, _) => Self::PodNetwork,
            (name, SERVICE_STOPPED | SERVICE_SILENT) if is_service(name) => Self::ServiceDown,
            _ => Self::ServiceFailing,
        }
    }
}

/// Whether a name that a node reported is safe in a command that people paste.
pub(crate) fn is_service(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
