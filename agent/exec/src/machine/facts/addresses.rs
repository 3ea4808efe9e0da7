//! IP addresses and network links of this machine.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

use qb_model::board::LinkAddress;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::{interfaces, read_text};

/// Destinations that show which address the machine uses towards the internet. These are addresses for documentation:
/// nobody has them, and nothing is sent there.
const INTERNET: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)), 9),
];

/// The addresses of a machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Addresses {
    /// Addresses of its links that are up and lead to other machines.
    pub own: BTreeSet<IpAddr>,
    /// The source address that the system would use towards each seed, then towards the internet.
    pub sources: Vec<IpAddr>,
}

/// Beginnings of the names of links that pod networks, container runtimes and hypervisors make on a machine. Other
/// machines cannot reach its addresses there.
const INSIDE: [&str; 14] = [
    "cali",
    "cilium",
    "cni",
    "docker",
    "flannel",
    "kube-",
    "lxc",
    "nodelocaldns",
    "podman",
    "qb-",
    "tunl",
    "veth",
    "virbr",
    "vxlan",
];

/// Whether a link leads to containers or virtual machines of this machine.
fn is_inside(link: &str) -> bool {
    // Docker names the bridges of its networks so; `br-lan` is somebody's own.
    let is_id = |name: &str| name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    link.strip_prefix("br-").is_some_and(is_id) || INSIDE.iter().any(|beginning| link.starts_with(beginning))
}

/// Reads the machine's addresses. Nothing is sent: connecting a datagram socket only looks up the route.
pub fn addresses(seeds: &[SocketAddr]) -> Addresses {
    let own = usable_addresses().into_iter().map(|one| one.address).collect();
    let sources = seeds.iter().chain(&INTERNET).filter_map(source).collect();
    Addresses { own, sources }
}

/// The addresses of the links that are up and lead to other machines.
pub(crate) fn usable_addresses() -> Vec<LinkAddress> {
    let links = interfaces::list();
    // Some drivers do not report whether their link is up: those count as up.
    let down = |link: &if_addrs::Interface| link.oper_status == if_addrs::IfOperStatus::Down;
    links.into_iter().filter(|link| !down(link) && !is_inside(&link.name)).map(with_link).collect()
}

fn source(to: &SocketAddr) -> Option<IpAddr> {
    let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    // The executor's unit forbids it to bind a socket.
    let socket = UdpSocket::from(socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None).ok()?);
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Whether this machine has an address, so that a port can be opened there.
pub fn has_address(ip: IpAddr) -> bool {
    let bound = UdpSocket::bind((ip, 0));
    !bound.is_err_and(|e| e.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Bytes of the largest packet on the link with this address; none if it cannot be read.
pub fn mtu(address: IpAddr) -> Option<u32> {
    Link::read(Path::new("/"), &link_name(address)?).mtu
}

/// The name of the link that has an address.
pub(super) fn link_name(address: IpAddr) -> Option<String> {
    let links = interfaces::list();
    links.into_iter().find(|link| link.ip() == address).map(|link| link.name)
}

/// The link and prefix with which this machine has an address.
pub(crate) fn link_address(address: IpAddr) -> Option<LinkAddress> {
    interfaces::list().into_iter().find(|link| link.ip() == address).map(with_link)
}

fn with_link(link: if_addrs::Interface) -> LinkAddress {
    let prefix = match &link.addr {
        if_addrs::IfAddr::V4(own) => own.prefixlen,
        if_addrs::IfAddr::V6(own) => own.prefixlen,
    };
    LinkAddress { address: link.ip(), prefix, link: link.name }
}

/// IPv4 addresses of this machine that other machines can reach.
pub(super) fn reachable_v4() -> Vec<Ipv4Addr> {
    let links = interfaces::list();
    let v4 = links.iter().filter_map(|link| match link.ip() {
        IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_link_local() => Some(ip),
        _ => None,
    });
    v4.collect::<BTreeSet<_>>().into_iter().collect()
}

/// A network link.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Link {
    /// Its hardware address; none for the loopback link.
    pub(super) card: Option<String>,
    /// Bytes of its largest packet.
    pub(super) mtu: Option<u32>,
}

impl Link {
    pub(super) fn read(root: &Path, name: &str) -> Self {
        let folder = root.join("sys/class/net").join(name);
        let text = |file: &str| read_text(&folder.join(file)).map(|text| text.trim().to_owned());
        // The loopback link has zeros only.
        let card = text("address").filter(|card| card.bytes().any(|b| !matches!(b, b'0' | b':')));
        Self { card, mtu: text("mtu").and_then(|mtu| mtu.parse().ok()) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn links_to_containers_are_told_from_those_to_other_machines() {
        for link in ["cni0", "qb-vx0", "docker0", "br-3f2a9c01d2e4", "veth1a2b", "virbr0", "flannel.1"] {
            assert!(is_inside(link), "{link}");
        }
        for link in ["eth0", "enp3s0", "bond0", "br0", "br-lan", "wlan0", "wg0", "eno1.100", "lo"] {
            assert!(!is_inside(link), "{link}");
        }
    }

    #[test]
    fn this_machine_has_addresses() {
        let found = addresses(&["127.0.0.1:9".parse().unwrap()]);
        assert!(found.own.contains(&IpAddr::from(Ipv4Addr::LOCALHOST)), "{found:?}");
        assert_eq!(found.sources.first(), Some(&IpAddr::from(Ipv4Addr::LOCALHOST)));
    }

    #[test]
    fn an_address_of_another_machine_is_known() {
        assert!(has_address("127.3.4.5".parse().unwrap()));
        assert!(!has_address("192.0.2.77".parse().unwrap()));
    }
}
