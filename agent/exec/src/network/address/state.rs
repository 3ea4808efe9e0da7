//! What the rest of the executor knows of addresses.

use std::net::{IpAddr, Ipv4Addr};

use qb_drivers::host_step::NetworkMember;
use serde::{Deserialize, Serialize};

use crate::host::supervisor::UnitHealth;

/// What the loop shares with requests. A machine is a member of at most one Kubernetes cluster.
#[derive(Debug, Default)]
pub(crate) struct AddressState {
    /// The address that the agent's configuration names.
    pub(super) configured: Option<IpAddr>,
    /// What is reported while the address is lost.
    pub(crate) trouble: Option<UnitHealth>,
}

/// Where the members of a cluster are now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Addresses {
    /// This member's address. The machine has it, and `network.json` names it.
    pub(crate) own: Ipv4Addr,
    /// The other members; none until the agent has sent them. Each keeps its old address until its executor has signed the
    /// new one, and is left out while another member has the old one.
    pub(crate) peers: Option<Vec<NetworkMember>>,
}
