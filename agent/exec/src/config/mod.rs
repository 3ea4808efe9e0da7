//! The configuration of control plane, kubelet and container runtime.
//!
//! | part | what |
//! |---|---|
//! | `desired_state/` | verifies the intents for options, add-ons, labels and taints, and has each applied |
//! | `options/` | applies the cluster's options to this node |
//! | `groups/` | applies the settings of node groups |
//! | `registries/` | writes mirrors, certificates and logins for containerd |
//! | `kubelet_restart/` | a node's turn to restart its services for new settings |

pub(crate) mod desired_state;
pub(crate) mod groups;
pub(crate) mod kubelet_restart;
pub(crate) mod options;
pub(crate) mod registries;
