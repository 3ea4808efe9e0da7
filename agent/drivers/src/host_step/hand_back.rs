//! The steps that hand a node back as plain kubeadm.

use qb_model::ids::HostName;
use serde::{Deserialize, Serialize};

/// A step of handing back. Each compares by itself, and can be interrupted and repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case", deny_unknown_fields)]
pub enum HandBack {
    /// Copies the cluster's directory to `hand_back::HOME`.
    Copy,
    /// Changes the cluster itself, unless another control plane node has: see `hand_back::shared`.
    Share {
        /// The names of the members, with their slots.
        members: Vec<(HostName, u16)>,
    },
    /// Has this node's controller manager give new nodes their pod ranges, and waits until it runs so.
    AllocateRanges,
    /// Starts `hand_back::NETWORK_UNIT`, and waits for `hand_back::NETWORK_READY`.
    StartNetwork,
    /// Points the units at `hand_back::HOME`, and replaces the cluster's directory with a link there. The executor then has no
    /// cluster any more.
    Switch,
}
