//! Decides how this node's etcd member reaches the others, and which peer URL it registers. Pure.
//!
//! Peer URLs can only be changed with quorum, which takes working peer URLs. So each node redirects the URLs in its own member's
//! list to where those members are now. A node changes only its own URL, and so its certificate always names the registered one.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

pub(super) const PEER_PORT: u16 = 2380;
/// The first port of intermediate URLs. Nothing listens there: they are redirected like old ones.
const SPARE_PORT: u16 = 12380;

/// The registered peer URL of each member, by its name.
pub(super) type Urls = BTreeMap<String, SocketAddrV4>;
/// The current addresses of nodes, by their names.
pub(super) type Located = BTreeMap<String, Ipv4Addr>;
/// Where connections to a peer URL go instead. None refuses them, since they would reach another member.
pub(super) type Redirects = BTreeMap<SocketAddrV4, Option<Ipv4Addr>>;

/// What this member does about its own URL, once there is quorum.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Registration<'a> {
    Current,
    Update(SocketAddrV4),
    /// The member of this name has the URL, and etcd allows none twice.
    Taken(&'a str),
}

pub(super) fn url_at(address: Ipv4Addr) -> SocketAddrV4 {
    SocketAddrV4::new(address, PEER_PORT)
}

/// The redirects of the member `name`. One that is not in `located` is assumed to be at its registered address, unless another node is.
pub(super) fn redirects(name: &str, urls: &Urls, located: &Located) -> Redirects {
    let target = |other: &String, url: &SocketAddrV4| {
        let is_free = !located.values().any(|address| address == url.ip());
        located.get(other).copied().or(is_free.then_some(*url.ip()))
    };
    let others = urls.iter().filter(|(other, _)| *other != name);
    others
        .map(|(other, url)| (*url, target(other, url)))
        .filter(|(url, to)| to.map(url_at) != Some(*url))
        .collect()
}

/// The next step of a member that is `registered` with one URL and runs at `own`.
pub(super) fn registration<'a>(
    registered: SocketAddrV4,
    own: Ipv4Addr,
    urls: &'a Urls,
    located: &Located,
) -> Registration<'a> {
    let holder = |wanted: SocketAddrV4| urls.iter().find(|(_, url)| **url == wanted).map(|(name, _)| name);
    if registered == url_at(own) {
        return Registration::Current;
    }
    let Some(other) = holder(url_at(own)) else { return Registration::Update(url_at(own)) };
    // Members that have swapped addresses would wait for each other forever.
    let is_needed = located.values().any(|address| url_at(*address) == registered);
    let spare =
        (SPARE_PORT..u16::MAX).map(|port| SocketAddrV4::new(own, port)).find(|url| holder(*url).is_none());
    spare.filter(|_| is_needed).map_or(Registration::Taken(other), Registration::Update)
}

#[cfg(test)]
#[path = "members_tests.rs"]
mod tests;
