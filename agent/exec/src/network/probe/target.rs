//! Who probes, and what.

use std::net::IpAddr;

use qb_model::ids::NodeId;
use qb_model::preflight::{Proto, Served};

/// A port to probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    /// Transport.
    pub proto: Proto,
    /// Number.
    pub port: u16,
    /// What a node that works sends there.
    pub how: Served,
}

/// A node to probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The node that must answer.
    pub node: NodeId,
    /// Its address.
    pub address: IpAddr,
    /// Its ports.
    pub ports: Vec<Asked>,
}

/// The node that probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Prober {
    /// Its own address, as others know it.
    pub address: IpAddr,
    /// Packet size in bytes that the network between nodes must carry.
    pub packet: u16,
}
