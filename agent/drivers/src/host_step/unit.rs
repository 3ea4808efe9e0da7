//! The systemd units that an action can name.

use serde::{Deserialize, Serialize};

/// A systemd unit that the driver manages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostUnit {
    /// qb's own container runtime.
    Containerd,
    /// The kubelet.
    Kubelet,
    /// The balancer of API servers.
    Balancer,
    /// The standby for the pod network.
    Network,
    /// The holder of the lease for fencing.
    Fence,
}

impl HostUnit {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Containerd => "qb-containerd.service",
            Self::Kubelet => "kubelet.service",
            Self::Balancer => "qb-balancer.service",
            Self::Network => "qb-network.service",
            Self::Fence => "qb-fence.service",
        }
    }
}

/// A service that runs a copy of one of qb's programs. [`crate::kubeadm::own_services`] has its unit file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OwnService {
    /// Forwards the node's connections to the API servers.
    Balancer,
    /// Restores the pod network and enforces network policies while the executor does not run.
    Network,
    /// Holds the node's lease and feeds its watchdog, while the option `fencing` is on.
    Fence,
}
