//! Addresses that an add-on takes in the network of the nodes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_model::settings::{Settings, Subnet};

use crate::kube::{Node, Service};

/// Most addresses of one option: a node asks for each of them whether somebody has it.
pub const MOST: u32 = 1_024;

/// Addresses from one to another, both included. As text `FIRST-LAST`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{_0}-{_1}")]
pub struct Range(Ipv4Addr, Ipv4Addr);

impl Range {
    /// Reads `FIRST-LAST`, a network, or one address.
    fn parse(text: &str) -> Option<Self> {
        if let Ok(Subnet { address, bits }) = text.parse() {
            let hosts = u32::MAX.checked_shr(bits.into()).unwrap_or_default();
            let (first, last) = (address.to_bits(), address.to_bits() | hosts);
            // A network that is given as a whole may be that of the nodes, whose first and last address no host can have.
            let unusable = u32::from(bits <= 24);
            return Some(Self((first + unusable).into(), (last - unusable).into()));
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range = Self(first.trim().parse().ok()?, last.trim().parse().ok()?);
        (range.0 <= range.1).then_some(range)
    }

    /// All its addresses.
    pub fn all(self) -> impl Iterator<Item = Ipv4Addr> {
        (self.0.to_bits()..=self.1.to_bits()).map(Ipv4Addr::from_bits)
    }
}

/// Reads a list of ranges. None if one is wrong, there is none, or they have more than [`MOST`] addresses.
pub(super) fn parse(text: &str) -> Option<Vec<Range>> {
    let parts = text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty());
    let mut all = parts.map(Range::parse).collect::<Option<Vec<_>>>()?;
    all.sort();
    let count: u64 = all.iter().map(|range| u64::from(range.1.to_bits() - range.0.to_bits()) + 1).sum();
    (1..=MOST.into()).contains(&count).then_some(all)
}

/// Checks that each address is one that a host can have, is named once, and is in no network of the cluster.
pub(super) fn check(ranges: &[Range], settings: &Settings) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for address in ranges.iter().flat_map(|range| range.all()) {
        if matches!(address.octets()[0], 0 | 127 | 224..) || address.is_link_local() {
            return Err(format!("{address} is not a usable host address"));
        }
        if let Some((word, network)) =
            settings.networks().iter().find(|(_, network)| network.holds(Subnet::host(address)))
        {
            return Err(format!("{address} is in the cluster's {word} {network}"));
        }
        if !seen.insert(address) {
            return Err(format!("{address} is named twice"));
        }
    }
    Ok(())
}

/// The node that has one of these addresses, with that address. `nodes` is the API's list.
pub fn of_node<'a>(ranges: &[Range], nodes: &'a [Node]) -> Option<(Ipv4Addr, &'a str)> {
    let is_taken = |address: &Ipv4Addr| ranges.iter().any(|range| (range.0..=range.1).contains(address));
    nodes.iter().find_map(|node| {
        let mut own = node.status.addresses.iter().filter_map(|one| one.address.parse().ok());
        Some((own.find(is_taken)?, node.metadata.name.as_str()))
    })
}

/// An address that somebody on the link answers for and that no Service has, with the hardware address of whoever it is.
/// `neighbours` is the text of `/proc/net/arp`, `services` the API's list.
pub fn of_other_machine<'a>(
    ranges: &[Range],
    neighbours: &'a str,
    services: &[Service],
) -> Option<(Ipv4Addr, &'a str)> {
    /// The flag of an entry that was answered: `ATF_COM` of arp(7).
    const ANSWERED: u32 = 2;
    let given = services.iter().flat_map(|one| &one.status.load_balancer.ingress);
    let given: BTreeSet<Ipv4Addr> = given.filter_map(|one| one.ip.parse().ok()).collect();
    neighbours.lines().find_map(|line| {
        let [address, _, flags, hardware, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        let (address, flags) =
            (address.parse().ok()?, u32::from_str_radix(flags.strip_prefix("0x")?, 16).ok()?);
        let is_asked = ranges.iter().any(|range| (range.0..=range.1).contains(&address));
        (is_asked && flags & ANSWERED != 0 && !given.contains(&address)).then_some((address, hardware))
    })
}
