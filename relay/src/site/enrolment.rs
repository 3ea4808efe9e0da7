//! The enrolment file of a site, as the relay provides it.

use std::net::{IpAddr, SocketAddr};

use qb_model::NodeId;
use qb_model::charter::CharterRelay;
use qb_portal::Answer;
use qb_portal::view::{NodeView, Problem};

use super::LiveSite;
use super::packed::PackedSite;
use super::views::ViewKind;

/// Addresses of nodes in an enrolment file. One that answers is enough, and the file has the relays, too.
const SEEDS: usize = 3;
/// The default port for join requests. Reports of nodes contain addresses without ports.
const KNOCK_PORT: u16 = 7444;

/// Makes the enrolment file: charter, relays with their keys, addresses of nodes. It contains no secret, and nobody can
/// join a site with it alone.
pub(crate) fn enrolment(site: &LiveSite) -> Answer<String> {
    let verified = site.verified();
    let relays = verified.trust.relays().iter();
    let relays: Vec<_> =
        relays.map(|(key, relay)| CharterRelay { url: relay.url.clone(), key: *key }).collect();
    let seeds = seeds(site, &verified);
    let failed = |_| Problem::internal("Writing the enrolment file");
    let bytes = qb_model::enrolment::write(&verified.charter, &relays, &seeds).map_err(failed)?;
    String::from_utf8(bytes).map_err(|_| Problem::internal("Writing the enrolment file"))
}

/// Addresses for join requests, of the members that were authorized first. Later members change nothing, so that the
/// digest of a package stays the same. Addresses that a gateway reported in a wrong form are left out.
fn seeds(site: &LiveSite, verified: &PackedSite) -> Vec<SocketAddr> {
    let nodes = site.views.get::<Vec<NodeView>>(ViewKind::Nodes).map(|(nodes, _)| nodes).unwrap_or_default();
    let members = nodes.iter().filter_map(|node| {
        let address = node.facts.as_ref()?.addresses.first()?;
        Some((verified.roster.entry(&node.id)?, node.id, address.as_str()))
    });
    first_seeds(members)
}

/// Selects from members with the audit record of their authorization and their agent's address.
fn first_seeds<'a>(members: impl Iterator<Item = (u64, NodeId, &'a str)>) -> Vec<SocketAddr> {
    let addresses = members.filter_map(|(entry, node, address)| {
        let ip = address.parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified())?;
        Some((entry, node, SocketAddr::new(ip, KNOCK_PORT)))
    });
    let mut all: Vec<_> = addresses.collect();
    all.sort_unstable();
    all.into_iter().map(|(.., seed)| seed).take(SEEDS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_of_the_members_that_came_first_and_of_addresses_only() {
        let node = |n: u8| NodeId([n; 32]);
        let first = [(7, node(9), "10.0.0.9"), (1, node(8), "10.0.0.8"), (1, node(2), "fd00::2")];
        let seeds = first_seeds(first.into_iter());
        let text: Vec<String> = seeds.iter().map(ToString::to_string).collect();
        assert_eq!(text, ["[fd00::2]:7444", "10.0.0.8:7444", "10.0.0.9:7444"]);
        let later = [
            (8, node(0), "10.0.0.1"),
            (0, node(1), "token=abc"),
            (0, node(3), ""),
            (0, node(4), "0.0.0.0"),
            (0, node(5), "10.0.0.1:7443"),
        ];
        assert_eq!(first_seeds(later.into_iter().chain(first)), seeds);
    }
}
