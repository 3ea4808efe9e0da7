//! Rules as chains of iptables. Pure.
//!
//! They stand in the table `mangle`: after Services are translated, and before kube-proxy accepts anything. What they accept
//! still passes the host's own filter.
//!
//! ```text
//!   FORWARD > QB-POLICY: a known connection? > QB-POLICY-OUT: may the sender? > QB-POLICY-IN: may the receiver?
//! ```

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_model::settings::Subnet;
use sha2::{Digest as _, Sha256};

use super::objects::Protocol;
use super::rules::{Allowed, Ports, Rules};
use crate::network::plan::BRIDGE;
use crate::network::tables::Table;

/// The first chain, with whose name those of all others begin.
const FIRST: &str = "QB-POLICY";
const OUT: &str = "QB-POLICY-OUT";
const IN: &str = "QB-POLICY-IN";

/// Rules, each as its chain and the rest of its line.
pub(super) type Lines = Vec<(String, String)>;

/// The rules for IPv4 on the node whose pods are in `own`.
pub(super) fn ipv4(rules: &Rules, own: Subnet) -> Lines {
    if *rules == Rules::default() {
        return Lines::new();
    }
    let first = [
        "-m conntrack --ctstate RELATED,ESTABLISHED -j RETURN".to_owned(),
        format!("! -s {own} -i {BRIDGE} -j DROP"),
        format!("-i {BRIDGE} -j {OUT}"),
        format!("-d {own} -j {IN}"),
    ];
    let mut lines = Lines::from(first.map(|rule| (FIRST.to_owned(), rule)));
    lines.push((IN.to_owned(), format!("! -d {own} -j ACCEPT")));
    lines.extend(direction(rules.egress.as_ref(), OUT, ["-s", "--dst-range"], IN));
    lines.extend(direction(rules.ingress.as_ref(), IN, ["-d", "--src-range"], "ACCEPT"));
    lines
}

/// Pods of one node have link-local addresses of IPv6, which would be a way round all policies.
pub(super) fn ipv6(rules: &Rules) -> Lines {
    Lines::from_iter((*rules != Rules::default()).then(|| (FIRST.to_owned(), format!("-i {BRIDGE} -j DROP"))))
}

/// The chain of one direction, and one for each set of peers. What is allowed goes to `next`, which never returns.
fn direction(allowed: Option<&Allowed>, chain: &str, [pod, peer]: [&str; 2], next: &str) -> Lines {
    let line = |rule| (chain.to_owned(), rule);
    let Some(allowed) = allowed else { return vec![line(format!("-j {next}"))] };
    let mut lines: Lines = allowed.open.iter().map(|open| line(format!("{pod} {open} -j {next}"))).collect();
    // A pod reaches itself, through a Service too.
    lines.extend(allowed.isolated.iter().map(|own| line(format!("-s {own} -d {own} -j {next}"))));
    for (number, (ranges, pods)) in allowed.peers.iter().enumerate() {
        let peers = format!("{chain}-{number}");
        lines.extend(
            pods.iter().map(|(own, ports)| line(format!("{pod} {own}{} -j {peers}", matching(*ports)))),
        );
        for (first, last) in ranges {
            let range = format!("{}-{}", Ipv4Addr::from_bits(*first), Ipv4Addr::from_bits(*last));
            lines.push((peers.clone(), format!("-m iprange {peer} {range} -j {next}")));
        }
    }
    lines.push(line("-j DROP".to_owned()));
    lines
}

fn matching(ports: Ports) -> String {
    let Some((protocol, first, last)) = ports else { return String::new() };
    let protocol = match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    };
    format!(" -p {protocol} --dport {first}:{last}")
}

/// The input of `iptables-restore --noflush` that replaces the rules at once; none if they are there. Versions of iptables
/// print one rule differently, so a digest in a comment and the number of rules are compared.
pub(super) fn change(lines: &Lines, tables: &[Table]) -> Option<String> {
    let absent = Table::default();
    let table = tables.iter().find(|table| table.name == "mangle").unwrap_or(&absent);
    let rules: String = lines.iter().map(|(chain, rule)| format!("-A {chain} {rule}\n")).collect();
    let digest: String = Sha256::digest(&rules).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    let old: BTreeSet<&str> = table.ours().into_iter().filter(|chain| chain.starts_with(FIRST)).collect();
    let new: BTreeSet<&str> = lines.iter().map(|(chain, _)| chain.as_str()).collect();
    let jumps: Vec<_> = table.jumps().filter(|rule| rule.target.as_deref() == Some(FIRST)).collect();
    let count = table.rules.iter().filter(|rule| rule.chain.starts_with(FIRST)).count();
    if old == new
        && count == lines.len()
        && (new.is_empty() || jumps.iter().any(|rule| rule.text.contains(&digest)))
    {
        return None;
    }
    let mut script = "*mangle\n".to_owned();
    // Naming a chain empties it.
    script.extend(old.union(&new).map(|chain| format!(":{chain} - [0:0]\n")));
    script.extend(jumps.iter().map(|rule| format!("-D {} {}\n", rule.chain, rule.text)));
    if !new.is_empty() {
        script += &format!("{rules}-A FORWARD -m comment --comment {digest} -j {FIRST}\n");
    }
    script.extend(old.difference(&new).map(|chain| format!("-X {chain}\n")));
    Some(script + "COMMIT\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::tables::parse;

    #[test]
    fn rules_are_set_again_only_when_they_differ() {
        let rules = Rules { ingress: Some(Allowed::default()), egress: None };
        let [lines, others] =
            ["10.244.1.0/24", "10.244.2.0/24"].map(|own| ipv4(&rules, own.parse().unwrap()));
        let set = change(&lines, &[]).unwrap();
        assert_eq!(change(&lines, &parse(&set).unwrap()), None);
        assert!(change(&others, &parse(&set).unwrap()).is_some());
        for lost in set.lines().filter(|line| line.starts_with("-A")) {
            assert!(change(&lines, &parse(&set.replace(lost, "")).unwrap()).is_some(), "{lost}");
        }
        assert_eq!(change(&Lines::new(), &[]), None);
    }
}
