//! Redirects this host's connections to etcd's peers, with iptables. Nothing of it outlasts the change or a reboot.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

use super::members::{PEER_PORT, Redirects};
use crate::host::Host;
use crate::host::programs::SystemProgram::{IptablesRestore, IptablesSave};
use crate::network::kernel::Kernel;
use crate::network::on_host::{change_tables, read_tables};
use crate::network::tables::Table;
use crate::service::progress::StepError;

/// Each chain with its table, and the chain that jumps to it.
const CHAINS: [(&str, &str, &str); 3] = [
    ("nat", "QB-ETCD-TO", "OUTPUT"),
    ("nat", "QB-ETCD-FROM", "POSTROUTING"),
    ("filter", "QB-ETCD-RESET", "OUTPUT"),
];
/// Leads to this node's own member while there are rules. After a swap, its real port leads to another member.
const OWN_PORT: u16 = 12379;
const RESET: &str = "-j REJECT --reject-with tcp-reset";

/// The rules of [`CHAINS`]. `others` are the addresses of the other members.
///
/// A connection keeps the translation that it began with, and etcd reuses connections by their URL. So those that no longer lead to
/// the member with that URL are reset.
fn rules(own: Ipv4Addr, redirects: &Redirects, others: &[Ipv4Addr]) -> [Vec<String>; 3] {
    let dnat = |url: &SocketAddrV4, to: &Ipv4Addr| {
        format!("-d {} -p tcp --dport {} -j DNAT --to-destination {to}:{PEER_PORT}", url.ip(), url.port())
    };
    let (mut to, mut from, mut reset) = (vec![dnat(&SocketAddrV4::new(own, OWN_PORT), &own)], vec![], vec![]);
    for (url, target) in redirects {
        let dialled = format!(
            "-p tcp -m conntrack --ctdir ORIGINAL --ctorigdst {} --ctorigdstport {}",
            url.ip(),
            url.port()
        );
        if let Some(target) = target {
            to.push(dnat(url, target));
            // The source was chosen for the old address, and etcd compares it with the client's certificate.
            from.push(format!("-d {target} {dialled} -j SNAT --to-source {own}"));
            reset.push(format!("-d {target} {dialled} -j RETURN"));
        }
        reset.push(format!("{dialled} {RESET}"));
    }
    for other in others {
        reset.push(format!("-d {other} -p tcp --dport {PEER_PORT} -m conntrack --ctstate DNAT {RESET}"));
    }
    [to, from, reset]
}

fn has_jump(tables: &[Table], (table, chain, from): (&str, &str, &str)) -> bool {
    let jump = format!("-j {chain}");
    tables.iter().any(|found| found.name == table && found.of(from).any(|rule| rule == jump))
}

/// The port at which this host reaches the peer port of its own member.
pub(super) async fn own_port(host: &Host) -> Result<u16, StepError> {
    Ok(if has_jump(&read_tables(host, IptablesSave).await?, CHAINS[0]) { OWN_PORT } else { PEER_PORT })
}

/// Replaces the redirects. `others` are the addresses of the other members.
pub(super) async fn set(
    host: &Host,
    own: Ipv4Addr,
    redirects: &Redirects,
    others: &[Ipv4Addr],
) -> Result<(), StepError> {
    let (tables, mut script) = (read_tables(host, IptablesSave).await?, String::new());
    for (place @ (table, chain, from), rules) in CHAINS.into_iter().zip(rules(own, redirects, others)) {
        let _ = writeln!(script, "*{table}\n:{chain} - [0:0]");
        for rule in rules {
            let _ = writeln!(script, "-A {chain} {rule}");
        }
        if !has_jump(&tables, place) {
            let _ = writeln!(script, "-I {from} -j {chain}");
        }
        script += "COMMIT\n";
    }
    change_tables(host, IptablesRestore, script).await?;
    // Without a default route, a connection to the old subnet fails before any rule sees it. This check sends no packet.
    for url in redirects.keys() {
        if UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect(url)).is_err() {
            Kernel::connect()?.add_host_route(*url.ip(), own).await?;
        }
    }
    Ok(())
}

/// Removes all rules and routes of [`set`].
pub(super) async fn clear(host: &Host) -> Result<(), StepError> {
    let (tables, mut script) = (read_tables(host, IptablesSave).await?, String::new());
    for (table, chain, from) in CHAINS.into_iter().filter(|place| has_jump(&tables, *place)) {
        let _ = writeln!(script, "*{table}\n-D {from} -j {chain}\n-F {chain}\n-X {chain}\nCOMMIT");
    }
    if !script.is_empty() {
        change_tables(host, IptablesRestore, script).await?;
    }
    Ok(Kernel::connect()?.drop_host_routes().await?)
}
