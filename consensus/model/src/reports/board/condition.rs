//! What is wrong with a node. Reports carry this as a text, which is converted here.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{CUT, NOT_REGISTERED, Subject, Trouble};

/// What a trouble says about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeCondition<'a> {
    /// It has no Node object.
    NotRegistered,
    /// It is not ready.
    NotReady,
    /// It has not reported its status.
    Unknown,
    /// Its pods do not reach those of this node, or of this many nodes.
    CutOff(&'a str),
}

impl Trouble {
    /// None if it is not about a node, or has any other reason.
    pub(crate) fn node_condition(&self) -> Option<NodeCondition<'_>> {
        let Subject::Node(_) = self.subject() else { return None };
        match self.reason.as_str() {
            NOT_REGISTERED => Some(NodeCondition::NotRegistered),
            reason if reason.starts_with("NotReady") => Some(NodeCondition::NotReady),
            reason if reason.starts_with("Unknown") => Some(NodeCondition::Unknown),
            reason => reason.strip_prefix(CUT).map(NodeCondition::CutOff),
        }
    }

    /// Whether it is about a member without a Node object.
    pub(crate) fn is_unregistered(&self) -> bool {
        self.node_condition() == Some(NodeCondition::NotRegistered)
    }
}

/// An address on a network link. It is displayed as the arguments of `ip address add`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{address}/{prefix} dev {link}")]
pub struct LinkAddress {
    /// The address.
    pub address: IpAddr,
    /// The length of its network's prefix.
    pub prefix: u8,
    /// The name of the link.
    pub link: String,
}

/// Why a member has neither the address by which its cluster knows it, nor another one. The order of the variants is the
/// wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressFault {
    /// qb can use no other address. It holds the lost one, if its link is known.
    Lost(Option<LinkAddress>),
    /// The new address is inside a network of the cluster.
    Overlap,
}

impl LinkAddress {
    /// Reads the displayed form. None unless it is safe in a command that people paste.
    pub fn parse(text: &str) -> Option<Self> {
        let (network, link) = text.split_once(" dev ")?;
        let (address, prefix) = network.split_once('/')?;
        let (address, prefix) = (address.parse().ok()?, prefix.parse().ok()?);
        Some(Self { address, prefix, link: link.to_owned() }).filter(Self::is_safe)
    }

    /// Whether it is safe in a command that people paste.
    pub(crate) fn is_safe(&self) -> bool {
        !self.link.is_empty() && self.link.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c))
    }
}

#[cfg(test)]
mod tests {
    use super::{LinkAddress, NodeCondition, Trouble};

    #[test]
    fn the_texts_are_those_of_released_agents() {
        for (about, reason, condition) in [
            ("node h1", "a member, but not registered in Kubernetes", Some(NodeCondition::NotRegistered)),
            ("node h1", "NotReady: no network", Some(NodeCondition::NotReady)),
            ("node h1", "Unknown", Some(NodeCondition::Unknown)),
            ("node h1", "DiskPressure", None),
            ("pod a/b", "Unknown", None),
        ] {
            assert_eq!(Trouble::of_core(about, reason).node_condition(), condition, "{reason}");
        }
    }

    #[test]
    fn a_lost_address_is_read_only_if_it_is_safe_to_paste() {
        for (link, is_safe) in [("eno1.100", true), ("eth0;reboot", false), ("", false)] {
            let lost = LinkAddress { address: [10, 0, 0, 1].into(), prefix: 24, link: link.to_owned() };
            let read = LinkAddress::parse(&lost.to_string());
            assert_eq!(read, is_safe.then_some(lost));
        }
    }
}
