//! Who a host is: its names, its clock, its way out; and hosts that are taken for one another.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::packages::install_package;
use super::survey::{Open, Resolver, Survey};
use super::{Aim, Findings, HostCheck, Subject, count, seen};
use crate::basics::ids::Digest;

/// Adds the findings of one host, for a real Kubernetes.
pub(super) fn judge(host: &Subject<'_>, survey: &Survey, out: &mut Findings) {
    let (name, open) = (host.name, &survey.open);
    names(host, open, out);
    clock(host, open, out);
    if open.default_route == Some(false) {
        let text = "has 0 default routes: services of the cluster are out of its own reach".to_owned();
        let remedy =
            format!("on {name}: ip route add default via GATEWAY, and the same where its network is set up");
        out.say("HOST-ROUTE", name, text, seen("no default route", "a default route"), remedy);
    }
    let is_own = |r: &Resolver| r.address.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if open.resolvers.iter().all(is_own) {
        let own = open.resolvers.first().map(|r| format!(", only itself at {}", r.address));
        let text = format!("asks 0 other machines for names{}", own.as_deref().unwrap_or_default());
        let remedy = format!(
            "on {name}: write nameserver ADDRESS into /etc/resolv.conf, or where that file comes from"
        );
        out.say("HOST-RESOLVER-NONE", name, text, seen("no name server", "a name server"), remedy);
    }
    let silent: Vec<&str> =
        open.resolvers.iter().filter(|r| !r.answers).map(|r| r.address.as_str()).collect();
    if let Some(first) = silent.first() {
        let all = open.resolvers.len();
        let text =
            format!("has {} of {all} name servers that do not answer: {}", silent.len(), silent.join(", "));
        let remedy = format!(
            "on {name}: correct nameserver {first} in /etc/resolv.conf, or where that file comes from"
        );
        out.say("HOST-RESOLVER", name, text, seen("silent", "an answer"), remedy);
    }
}

fn names(host: &Subject<'_>, open: &Open, out: &mut Findings) {
    let is_loopback = |text: &&String| text.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if let Some(elsewhere) = open.localhost.iter().find(|text| !is_loopback(text)) {
        let text = format!("finds localhost at {elsewhere}, not at 127.0.0.1");
        let remedy = format!(
            "on {}: write 127.0.0.1 localhost into /etc/hosts, and take the other line out",
            host.name
        );
        out.say("HOST-LOCALHOST", host.name, text, seen(elsewhere, "127.0.0.1"), remedy);
    }
    let own = |text: &&String| {
        is_loopback(text) || text.parse::<Ipv4Addr>().map_or(true, |ip| open.addresses.contains(&ip))
    };
    if let Some(elsewhere) = open.own_name.iter().find(|text| !own(text)) {
        let address =
            host.check.facts.as_ref().and_then(|f| f.addresses.first()).cloned().unwrap_or_default();
        let text = format!("finds its own name at {elsewhere}, which it does not have");
        let remedy = format!(
            "on {}: write {address} {} into /etc/hosts, and take the other line out",
            host.name, host.name
        );
        out.say("HOST-NAME-ELSEWHERE", host.name, text, seen(elsewhere, address), remedy);
    }
}

fn clock(host: &Subject<'_>, open: &Open, out: &mut Findings) {
    // A container has the clock of the machine around it.
    let Some(time) = open.time.as_ref().filter(|_| !open.nested) else { return };
    let (what, how) = match (time.service.as_str(), time.synchronized) {
        // timedatectl only starts a service that is installed.
        ("", _) => (
            "0 services keep its clock".to_owned(),
            format!(
                "timedatectl set-ntp true; if that fails: {}",
                install_package(&open.distribution, "chrony")
            ),
        ),
        (service, Some(false)) => (
            format!("1 service keeps its clock, {service}, and has not found the time"),
            "timedatectl timesync-status shows the server that it asks".to_owned(),
        ),
        _ => return,
    };
    let remedy = format!("on {}: {how}", host.name);
    out.say("HOST-CLOCK-UNSYNCED", host.name, what, seen("not synchronized", "synchronized"), remedy);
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
        let text = "have 1 machine id, as copied disks do".to_owned();
        let remedy = "on all but one: rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup && reboot".to_owned();
        out.say("HOST-ID-DUPLICATE", &names, text, seen("the same id", "one id each"), remedy);
    }
    for names in groups(&|survey| survey.open.card) {
        let text = "have 1 hardware address (MAC)".to_owned();
        let remedy =
            "give all but one a new address where the virtual machines are managed, then restart them"
                .to_owned();
        out.say("HOST-MAC-DUPLICATE", &names, text, seen("the same address", "one address each"), remedy);
    }
    for names in groups(&|survey| survey.privileged.as_ref().ok()?.product) {
        let text = "have 1 product id (UUID of the firmware)".to_owned();
        let remedy = "give all but one a new UUID where the virtual machines are managed, then restart them"
            .to_owned();
        out.say("HOST-PRODUCT-DUPLICATE", &names, text, seen("the same id", "one id each"), remedy);
    }
}

/// `a, b and 3 more`.
fn names_of(hosts: &[HostCheck], at: &[usize]) -> String {
    listed(&at.iter().map(|at| hosts[*at].host.to_string()).collect::<Vec<_>>())
}

fn listed(all: &[String]) -> String {
    const SHOWN: usize = 4;
    match all.len().saturating_sub(SHOWN) {
        0 => all.join(", "),
        more => format!("{} and {more} more", all[..SHOWN].join(", ")),
    }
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
        let text = format!("have 1 address, {address}");
        let remedy = format!(
            "on one of them: ip address del {address}/PREFIX dev LINK, and where its network is set up"
        );
        let seen = seen(format!("{} machines", owners.len()), "1 machine");
        out.say(CODE, &names_of(hosts, &owners), text, seen, remedy);
    }
    for (at, addresses) in claims {
        let (name, all) = (hosts[at].host.as_str(), listed(&addresses));
        let text = format!("has the address of {} too: {all}", count(addresses.len() as u32, "other node"));
        let remedy = format!(
            "on {name}: ip address del {}/PREFIX dev LINK, and where its network is set up",
            addresses[0]
        );
        out.say(CODE, name, text, seen(all, "addresses of its own"), remedy);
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
        out.say("HOST-NAME-DUPLICATE", name, text, seen(format!("{} nodes", group.len()), "1 node"), remedy);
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
