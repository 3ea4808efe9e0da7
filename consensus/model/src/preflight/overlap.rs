//! The findings between the networks that a cluster takes for itself and the addresses of its nodes.

use std::net::Ipv4Addr;

use super::{Findings, HostCheck, other_machine, seen};
use crate::orders::settings::{Settings, Subnet};

/// Pod and service networks to suggest when the chosen ones overlap, in order of preference.
const OTHERS: [(Subnet, Subnet); 4] = [
    (subnet(10, 244, 16), subnet(10, 96, 16)),
    (subnet(10, 200, 16), subnet(10, 201, 16)),
    (subnet(172, 20, 16), subnet(172, 21, 16)),
    (subnet(192, 168, 17), Subnet { address: Ipv4Addr::new(192, 168, 128, 0), bits: 17 }),
];

const fn subnet(one: u8, two: u8, bits: u8) -> Subnet {
    Subnet { address: Ipv4Addr::new(one, two, 0, 0), bits }
}

/// Networks for pods and services in which no host has an address. Those that no host has a route to come first.
pub(super) fn free_networks(hosts: &[HostCheck]) -> Option<(Subnet, Subnet)> {
    let own: Vec<Subnet> = hosts.iter().flat_map(addresses).map(Subnet::host).collect();
    let surveys = hosts.iter().filter_map(|host| host.survey.as_ref());
    let routes: Vec<Subnet> =
        surveys.flat_map(|survey| survey.open.routes.iter().flatten()).copied().collect();
    let avoids = |settings: &Settings, taken: &[Subnet]| {
        !settings.networks().iter().any(|(_, network)| taken.iter().any(|other| other.overlaps(*network)))
    };
    let all = OTHERS.into_iter().map(|(pods, services)| Settings { pods, services, ..Settings::default() });
    let free = all.filter(|settings| settings.check().is_ok() && avoids(settings, &own));
    // Only the routes into the two networks that can be chosen count here.
    let is_routed = |network: Subnet| routes.iter().any(|route| route.overlaps(network));
    let best = free.min_by_key(|settings| is_routed(settings.pods) || is_routed(settings.services));
    best.map(|settings| (settings.pods, settings.services))
}

/// Adds the findings of all hosts: at most one for each network of each.
pub(super) fn judge(hosts: &[HostCheck], settings: &Settings, out: &mut Findings) {
    let others = free_networks(hosts);
    for host in hosts {
        let own: Vec<Ipv4Addr> = addresses(host).collect();
        for (word, network) in settings.networks() {
            let Some(address) = own.iter().find(|own| network.holds(Subnet::host(**own))) else { continue };
            let text = format!("has the address {address}, which is in the cluster's {word} {network}");
            let remedy = match others {
                Some((pods, services)) => format!(
                    "a cluster's networks cannot be changed, so create one with other networks: qb cluster create NAME --driver kubeadm --pods {pods} --services {services}"
                ),
                None => other_machine(host.host.as_str()),
            };
            let seen = seen(address.to_string(), format!("no address in {network}"));
            out.add("NET-OVERLAP", host.host.as_str(), text, seen, remedy);
        }
        routes(host, settings, out);
    }
}

/// Adds what a host has routes to, and would lose. One that serves has routes to its cluster's networks.
fn routes(host: &HostCheck, settings: &Settings, out: &mut Findings) {
    let Some(survey) = host.survey.as_ref().filter(|_| !host.serving) else { return };
    let own: Vec<Ipv4Addr> = addresses(host).collect();
    for (word, network) in settings.networks() {
        // A network that the host has an address in has a finding of its own.
        let taken = |route: &&Subnet| {
            route.overlaps(network) && !own.iter().any(|own| network.holds(Subnet::host(*own)))
        };
        let Some(route) = survey.open.routes.iter().flatten().find(taken) else { continue };
        let text = format!("has a route to {route}, which overlaps the cluster's {word} {network}");
        let remedy = "if you need this route, create the cluster with other networks: qb cluster create NAME --driver kubeadm --pods NETWORK --services NETWORK".to_owned();
        let seen = seen(route.to_string(), format!("no route into {network}"));
        out.add("NET-ROUTE-OVERLAP", host.host.as_str(), text, seen, remedy);
    }
}

/// The addresses of a host itself. One that serves has those of its cluster too: of it, only the one that
/// others reach counts.
fn addresses(host: &HostCheck) -> impl Iterator<Item = Ipv4Addr> {
    let most = if host.serving { 1 } else { usize::MAX };
    let main =
        host.facts.iter().flat_map(|facts| &facts.addresses).filter_map(|address| address.parse().ok());
    let links = host.survey.iter().flat_map(|survey| &survey.open.addresses).copied();
    main.chain(links).take(most)
}
