//! The result of a round that did not complete the change.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// What an unfinished change waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Waiting {
    /// With the error of the last request.
    #[display("waiting for this node's etcd member to answer ({_0})")]
    OwnMember(String),
    #[display(
        "waiting for a majority of etcd's members; the other control plane nodes must be on and reachable"
    )]
    Quorum,
    #[display("registering the new address with etcd")]
    Registration,
    /// With the name of the member.
    #[display("etcd still lists {_0} at this node's address; start {_0}, or detach it")]
    AddressTaken(String),
    /// With the error of the last request.
    #[display("waiting for the Kubernetes API ({_0})")]
    Api(String),
    #[display("waiting for the kubelet to report the address {_0}")]
    Node(Ipv4Addr),
    /// Nothing is known to be wrong with this node's address, so this is not reported.
    #[display("checking the members of etcd")]
    Unreported,
}
