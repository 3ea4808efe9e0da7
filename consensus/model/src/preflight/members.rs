//! What an attach has to do with nodes that serve already: it neither causes nor cures what is wrong with them,
//! and a node that dies must not keep its own replacement out.

use super::identity::shared_addresses;
use super::parties::Parties;
use super::{Finding, HostCheck, Severity, sort};
use crate::orders::action::NodeRole;

/// Makes warnings of the errors that concern nothing but nodes that serve. What is between one of them and a new
/// one stays as bad as it is.
pub fn spare_members(findings: &mut [Finding], hosts: &[HostCheck]) {
    for finding in findings.iter_mut().filter(|f| f.severity == Severity::Error) {
        if !concerns_new(finding, hosts) {
            finding.severity = Severity::Warning;
        }
    }
    sort(findings);
}

fn concerns_new(finding: &Finding, hosts: &[HostCheck]) -> bool {
    let named = match Parties::decode(&finding.subject) {
        Parties::Hosts(names) => names,
        Parties::Pair(from, to) => vec![from, to],
    };
    // Names that no host has stand for several, as `5 nodes`: new ones may be among them.
    if named.iter().any(|name| !hosts.iter().any(|host| host.host.as_str() == *name)) {
        return true;
    }
    let is_named = |host: &HostCheck| named.contains(&host.host.as_str());
    // Two hosts may have one name.
    if hosts.iter().any(|host| !host.serving && is_named(host)) {
        return true;
    }
    match finding.code.as_str() {
        // What a control plane node signs must be valid on the new ones.
        "NET-CLOCK" => hosts.iter().any(|host| host.role == NodeRole::ControlPlane && is_named(host)),
        // Only who has it too is named: the address may be that of a new one.
        "NET-ADDRESS-DUPLICATE" => shared_addresses(hosts).values().any(|shared| {
            shared.claimants.iter().any(|at| is_named(&hosts[*at]))
                && shared.owners.iter().any(|at| !hosts[*at].serving)
        }),
        _ => false,
    }
}
