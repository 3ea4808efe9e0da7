//! Which rules a node needs in firewalld and ufw, the arguments that add and remove them, and how both list theirs. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_drivers::Driver as _;
use qb_drivers::addon_sets::hosts;
use qb_drivers::kubeadm::Kubeadm;
use qb_model::action::NodeRole;
use qb_model::preflight::{Port, Proto, port_text};
use qb_model::settings::{Subnet, VXLAN_PORT};
use serde::{Deserialize, Serialize};

use super::{Consent, WITNESS_PORT};
use crate::network::plan::PodMembers;

/// The zone of firewalld that accepts and forwards everything.
const TRUSTED: &str = "trusted";

/// A zone of firewalld, in its running or its stored configuration. qb changes both, since a reload would discard the
/// administrator's rules that are only in the first, and in some versions those of kube-proxy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Zone {
    pub(super) name: String,
    pub(super) is_permanent: bool,
}

/// One rule. The record of what qb has opened stores these.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Rule {
    /// A port of a zone, such as `6443/tcp`.
    Port(Zone, String),
    /// A network whose packets belong to a zone.
    Source(Zone, Subnet),
    /// What ufw allows, such as `from 10.244.0.0/16`.
    Ufw { is_route: bool, what: String },
}

impl Rule {
    /// None for a rule of ufw.
    pub(super) fn zone(&self) -> Option<&Zone> {
        match self {
            Self::Port(zone, _) | Self::Source(zone, _) => Some(zone),
            Self::Ufw { .. } => None,
        }
    }

    /// The arguments that add or remove it, after those that name its zone. ufw deletes a rule only with the same comment.
    pub(super) fn arguments(&self, is_added: bool) -> Vec<String> {
        let verb = if is_added { "add" } else { "remove" };
        match self {
            Self::Port(_, port) => vec![format!("--{verb}-port={port}")],
            Self::Source(_, network) => vec![format!("--{verb}-source={network}")],
            Self::Ufw { is_route, what } => {
                let before = is_route.then_some("route").into_iter().chain((!is_added).then_some("delete"));
                before
                    .chain(["allow"])
                    .chain(what.split(' '))
                    .chain(["comment", "qb"])
                    .map(str::to_owned)
                    .collect()
            }
        }
    }

    /// Whether the output of `firewall-cmd --list-all` for its zone, or of `ufw show added`, has it.
    pub(super) fn is_listed(&self, listing: &str) -> bool {
        match self {
            Self::Port(_, port) => {
                listing.lines().flat_map(|line| values(line, "ports:")).any(|range| holds(range, port))
            }
            Self::Source(_, network) => listing
                .lines()
                .flat_map(|line| values(line, "sources:"))
                .any(|one| one == network.to_string()),
            // Any action counts: `ufw allow` would replace an administrator's `deny` or `limit` for the same packets.
            Self::Ufw { is_route, what } => listing.lines().any(|line| {
                let words = line.split(' ').take_while(|word| *word != "comment");
                let mut words = words.filter(|word| !matches!(*word, "ufw" | "log" | "log-all")).peekable();
                words.next_if_eq(&"route").is_some() == *is_route && words.skip(1).eq(what.split(' '))
            }),
        }
    }
}

/// The values in a line such as `  ports: 80/tcp 443/tcp`; none if it has another key.
fn values<'a>(line: &'a str, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    line.trim_start().strip_prefix(key).unwrap_or_default().split_whitespace()
}

/// Whether `2379-2380/tcp` includes `2380/tcp`. firewalld joins neighbouring ports to ranges.
fn holds(range: &str, port: &str) -> bool {
    fn parse(text: &str) -> Option<(u16, u16, &str)> {
        let (numbers, proto) = text.split_once('/')?;
        let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
        Some((first.parse().ok()?, last.parse().ok()?, proto))
    }
    let both = parse(range).zip(parse(port));
    both.is_some_and(|((first, last, of), (port, _, proto))| of == proto && (first..=last).contains(&port))
}

/// The ports at which other machines must reach this node. Node ports need no rule: kube-proxy translates them first,
/// and both managers let translated packets pass.
pub(super) fn ports(consent: &Consent, overlay_port: u16) -> BTreeSet<String> {
    let role = if consent.is_control_plane { NodeRole::ControlPlane } else { NodeRole::Worker };
    let of_role = Kubeadm.requirements(role).ports.into_iter().map(|port| (port.proto, port.port));
    let addons = consent.addons.iter().filter_map(|name| hosts::of(name));
    let fencing = (consent.is_control_plane && consent.has_fencing).then_some((Proto::Udp, WITNESS_PORT));
    let all = of_role.chain(addons.flat_map(|addon| addon.needs.ports.iter().copied())).chain(fencing);
    let text = |(proto, port): (Proto, u16)| {
        let port = if (proto, port) == (Proto::Udp, VXLAN_PORT) { overlay_port } else { port };
        port_text(&Port { proto, port, service: String::new() })
    };
    all.map(text).collect()
}

/// The zones to which packets of the members belong, by the output of `firewall-cmd --get-active-zones`: those that have a
/// member's address among their sources, and that of this node's `link`, or else the `default` one.
pub(super) fn zones(active: &str, default: &str, link: &str, members: &PodMembers) -> BTreeSet<String> {
    let addresses = Vec::from_iter(members.peers.iter().chain([&members.own]).map(|member| member.address));
    let has_member = |source: &str| {
        let network = source.parse::<Ipv4Addr>().map(Subnet::host).ok().or_else(|| source.parse().ok());
        network.is_some_and(|network| addresses.iter().any(|address| network.holds(Subnet::host(*address))))
    };
    let (mut zone, mut of_link, mut all) = (default, default, BTreeSet::new());
    for line in active.lines() {
        if !line.starts_with(' ') {
            // Newer versions print `public (default)`.
            zone = line.split(' ').next().unwrap_or(line);
        } else if values(line, "interfaces:").any(|name| name == link) {
            of_link = zone;
        } else if values(line, "sources:").any(has_member) {
            all.insert(zone);
        }
    }
    all.into_iter().chain([of_link]).map(str::to_owned).collect()
}

/// The networks from which everything is accepted. In qb's own pod network, hosts send to pods on other nodes from their
/// address in the overlay. With an add-on's there is no overlay, and its addresses may be somebody else's.
fn trusted(members: &PodMembers) -> impl Iterator<Item = Subnet> + use<> {
    std::iter::once(members.networks.pods).chain((!members.external).then_some(members.networks.overlay))
}

/// The rules for firewalld.
pub(super) fn of_firewalld(
    zones: &BTreeSet<String>,
    ports: &BTreeSet<String>,
    members: &PodMembers,
) -> Vec<Rule> {
    let mut all = Vec::new();
    for is_permanent in [false, true] {
        let zone = |name: &str| Zone { name: name.to_owned(), is_permanent };
        for name in zones {
            all.extend(ports.iter().map(|port| Rule::Port(zone(name), port.clone())));
        }
        all.extend(trusted(members).map(|network| Rule::Source(zone(TRUSTED), network)));
    }
    all
}

/// The rules for ufw.
pub(super) fn of_ufw(ports: &BTreeSet<String>, members: &PodMembers) -> Vec<Rule> {
    let pods = members.networks.pods;
    let incoming = ports.iter().cloned().chain(trusted(members).map(|network| format!("from {network}")));
    let routed =
        [format!("from {pods}"), format!("to {pods}")].map(|what| Rule::Ufw { is_route: true, what });
    incoming.map(|what| Rule::Ufw { is_route: false, what }).chain(routed).collect()
}
