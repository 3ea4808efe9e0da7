//! The steps on a host whose cluster plain kubeadm made.

use qb_model::action::NodeRole;
use qb_model::ids::{HostName, Name, Version};
use serde::{Deserialize, Serialize};

use crate::path::RelPath;

/// What an order takes a machine and its cluster for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    /// The cluster's name in the site.
    pub cluster: Name,
    /// The version of its control plane.
    pub version: Version,
    /// The name of this machine's Node.
    pub name: HostName,
    /// This machine's address in the site.
    pub address: String,
    /// All members, this one included.
    pub members: Vec<(HostName, NodeRole)>,
    /// Whether qb is to upgrade and maintain the machine.
    pub is_managed: bool,
}

/// A step on an adopted host. Each compares by itself, and can be interrupted and repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Adoption {
    /// Examines the host, and records it as adopted if it is as expected. From then on nothing resets it.
    Check {
        /// What the order says.
        expected: Expected,
    },
    /// Lets the executor's loops find the node.
    Watch {
        /// Its IP address.
        address: String,
        /// Its slot, which gives it its turns.
        slot: u16,
    },
    /// Records that the node may be upgraded and maintained.
    Manage,
    /// Refuses if the cluster has a control plane node that is not a member.
    CheckMembers {
        /// The members.
        members: Vec<(HostName, NodeRole)>,
    },
    /// Replaces kubelet, kubeadm and kubectl with those of a tree, and restarts the kubelet.
    Programs {
        /// The tree.
        tree: RelPath,
    },
    /// Hides the node from the executor's loops, and deletes qb's roles and bindings.
    Forget,
}
