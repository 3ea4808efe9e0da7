//! Findings about a host's names, clock, routes and DNS, and about hosts that share an identity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::packages::install_package;
use super::parties::{NAMED, Parties};
use super::survey::{Open, Resolver, Survey};
use super::{Aim, Findings, HostCheck, Subject, count, listed, seen};
use crate::basics::ids::Digest;

/// Adds the findings of one host, for a real Kubernetes.
pub(super) fn judge(host: &Subject<'_>, survey: &Survey, out: &mut Findings) {
    let (name, open) = (host.name, &survey.open);
    names(host, open, out);
    clock(host, open, out);
    if open.default_route == Some(false) {
        let text = "has no default route, so it cannot reach the cluster's Services".to_owned();
        let remedy = format!("on {name}: ip route add default via GATEWAY, and make the change permanent");
        out.add("HOST-ROUTE", name, text, seen("no default route", "a default route"), remedy);
    }
    let is_own = |r: &Resolver| r.address.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if open.resolvers.iter().all(is_own) {
        let text = match open.resolvers.first() {
            Some(own) => format!("has only the local DNS server {}, which pods cannot reach", own.address),
            None => "has no DNS server configured".to_owned(),
        };
        let remedy = format!("on {name}: add `nameserver ADDRESS` to /etc/resolv.conf or its source");
        out.add("HOST-RESOLVER-NONE", name, text, seen("no DNS server", "a DNS server"), remedy);
    }
    let silent: Vec<&str> =
        open.resolvers.iter().filter(|r| !r.answers).map(|r| r.address.as_str()).collect();
    if let Some(first) = silent.first() {
        let text =
            format!("gets no answer from {}: {}", count(silent.len(), "DNS server"), silent.join(", "));
        let remedy = format!("on {name}: correct nameserver {first} in /etc/resolv.conf or its source");
        out.add("HOST-RESOLVER", name, text, seen("silent", "an answer"), remedy);
    }
}

fn names(host: &Subject<'_>, open: &Open, out: &mut Findings) {
    let is_loopback = |text: &&String| text.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if let Some(elsewhere) = open.localhost.iter().find(|text| !is_loopback(text)) {
        let text = format!("resolves localhost to {elsewhere} instead of 127.0.0.1");
        let remedy = format!("on {}: map localhost to 127.0.0.1 in /etc/hosts", host.name);
        out.add("HOST-LOCALHOST", host.name, text, seen(elsewhere, "127.0.0.1"), remedy);
    }
    let own = |text: &&String| {
        is_loopback(text) || text.parse::<Ipv4Addr>().map_or(true, |ip| open.addresses.contains(&ip))
    };
    if let Some(elsewhere) = open.own_name.iter().find(|text| !own(text)) {
        let address =
            host.check.facts.as_ref().and_then(|f| f.addresses.first()).cloned().unwrap_or_default();
        let text = format!("resolves its own name to {elsewhere}, which is not one of its addresses");
        let remedy = format!("on {0}: map {0} to {address} in /etc/hosts", host.name);
        out.add("HOST-NAME-ELSEWHERE", host.name, text, seen(elsewhere, address), remedy);
    }
}

fn clock(host: &Subject<'_>, open: &Open, out: &mut Findings) {
    // A container has the clock of the machine around it.
    let Some(time) = open.time.as_ref().filter(|_| !open.nested) else { return };
    let install = install_package(&open.distribution, "chrony");
    let (what, how) = match (time.service.as_str(), time.synchronized) {
        // timedatectl only starts a service that is installed.
        ("", _) => (
            "has no time synchronization running".to_owned(),
            format!("timedatectl set-ntp true; if that fails: {install}"),
        ),
        (service, Some(false)) => (
            format!("runs {service}, but its clock is not synchronized"),
            "check its time servers with `chronyc sources` or `timedatectl timesync-status`".to_owned(),
        ),
        _ => return,
    };
    let remedy = format!("on {}: {how}", host.name);
    out.add("HOST-CLOCK-UNSYNCED", host.name, what, seen("not synchronized", "synchronized"), remedy);
}

/// Adds the findings between identities: names and addresses always, what copied disks bring for a real
/// Kubernetes.
pub(super) fn compare(hosts: &[HostCheck], aim: &Aim<'_>, out: &mut Findings) {
    duplicate_names(hosts, out);
    duplicate_addresses(hosts, out);
    let real: Vec<usize> = (0..hosts.len()).filter(|at| (aim.needs)(hosts[*at].role).real).collect();
    let groups = |id: &dyn Fn(&Survey) -> Option<Digest>| -> Vec<String> {
        let mut by: BTreeMap<Digest, Vec<usize>> = BTreeMap::new();
        for at in &real {
            if let Some(id) = hosts[*at].survey.as_ref().and_then(id) {
                by.entry(id).or_default().push(*at);
            }
        }
        by.values().filter(|same| same.len() > 1).map(|same| names_of(hosts, same)).collect()
    };
    for names in groups(&|survey| survey.open.machine_id) {
        let text = "have the same machine id, probably from a cloned disk".to_owned();
        let remedy = "on all but one: rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup && reboot".to_owned();
        out.add("HOST-ID-DUPLICATE", &names, text, seen("the same id", "one id each"), remedy);
    }
    for names in groups(&|survey| survey.open.card) {
        let text = "have the same MAC address".to_owned();
        let remedy = "give all but one a new MAC address in the hypervisor, then reboot them".to_owned();
        out.add("HOST-MAC-DUPLICATE", &names, text, seen("the same address", "one address each"), remedy);
    }
    for names in groups(&|survey| survey.privileged.as_ref().ok()?.product) {
        let text = "have the same product UUID".to_owned();
        let remedy = "give all but one a new UUID in the hypervisor, then reboot them".to_owned();
        out.add("HOST-PRODUCT-DUPLICATE", &names, text, seen("the same id", "one id each"), remedy);
    }
}

/// `a, b and 3 more`.
fn names_of(hosts: &[HostCheck], at: &[usize]) -> String {
    Parties::Hosts(at.iter().map(|at| hosts[*at].host.as_str()).collect()).to_string()
}

/// Hosts that call one address their own are all named. Who only has the address of another besides is named
/// alone: nobody is accused by another's words, and has one finding however many addresses that is.
fn duplicate_addresses(hosts: &[HostCheck], out: &mut Findings) {
    const CODE: &str = "NET-ADDRESS-DUPLICATE";
    let mut claims: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (address, Shared { owners, claimants }) in shared_addresses(hosts) {
        for at in claimants {
            claims.entry(at).or_default().push(address.to_string());
        }
        if owners.len() < 2 {
            continue;
        }
        let text = format!("have the same address, {address}");
        let remedy = format!("on one of them: ip address flush to {address}, and make the change permanent");
        let seen = seen(format!("{} machines", owners.len()), "1 machine");
        out.add(CODE, &names_of(hosts, &owners), text, seen, remedy);
    }
    for (at, addresses) in claims {
        let (name, all) = (hosts[at].host.as_str(), listed(&addresses, NAMED));
        let text = format!("also has the address of {}: {all}", count(addresses.len(), "other node"));
        let remedy =
            format!("on {name}: ip address flush to {}, and make the change permanent", addresses[0]);
        out.add(CODE, name, text, seen(all, "addresses of its own"), remedy);
    }
}

fn duplicate_names(hosts: &[HostCheck], out: &mut Findings) {
    let mut names: Vec<&str> = hosts.iter().map(|host| host.host.as_str()).collect();
    names.sort_unstable();
    for group in names.chunk_by(|a, b| a == b).filter(|group| group.len() > 1) {
        let name = group[0];
        let text = format!("is the name of {} nodes", group.len());
        let last = hosts.iter().rfind(|host| host.host.as_str() == name);
        let print = last.map(|host| crate::basics::words::fingerprint(&host.node.0)).unwrap_or_default();
        let remedy = format!("detach {print} if it is in a cluster, then: qb node rename {print} NAME");
        out.add("HOST-NAME-DUPLICATE", name, text, seen(format!("{} nodes", group.len()), "1 node"), remedy);
    }
}

/// Who has an address by which others reach a host.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// Those that are reached by it.
    pub(super) owners: Vec<usize>,
    /// Those that say to have it besides their own. They are believed about themselves alone.
    pub(super) claimants: Vec<usize>,
}

/// Addresses by which others reach a host, and that are not its alone.
pub(super) fn shared_addresses(hosts: &[HostCheck]) -> BTreeMap<Ipv4Addr, Shared> {
    let main = |host: &HostCheck| host.facts.as_ref()?.addresses.first()?.parse::<Ipv4Addr>().ok();
    let mut all: BTreeMap<Ipv4Addr, Shared> = BTreeMap::new();
    for (at, host) in hosts.iter().enumerate() {
        if let Some(address) = main(host) {
            all.entry(address).or_default().owners.push(at);
        }
    }
    for (at, host) in hosts.iter().enumerate() {
        let said: BTreeSet<Ipv4Addr> =
            host.survey.iter().flat_map(|survey| &survey.open.addresses).copied().collect();
        for address in said.into_iter().filter(|address| main(host) != Some(*address)) {
            if let Some(shared) = all.get_mut(&address) {
                shared.claimants.push(at);
            }
        }
    }
    all.retain(|_, shared| shared.owners.len() > 1 || !shared.claimants.is_empty());
    all
}
