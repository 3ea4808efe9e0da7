//! Decides which machines are checked, and what their answers mean. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_model::ids::HostName;

/// A member of the cluster and its address.
pub(super) type Machine<'a> = (&'a HostName, Ipv4Addr);

/// What a check has found about machines that were not dealt with before.
#[derive(Default)]
pub(super) struct Findings<'a> {
    /// Those that are silent.
    pub(super) lost: Vec<Ipv4Addr>,
    /// Those that answer, although their agents do not.
    pub(super) answering: Vec<&'a HostName>,
}

/// Removes the addresses that no member has any more from `handled`, so that the loss of their next holder counts.
pub(super) fn forget_unused(members: &[(&HostName, &str)], handled: &mut BTreeSet<Ipv4Addr>) {
    handled.retain(|address| members.iter().any(|(_, used)| used.parse::<Ipv4Addr>() == Ok(*address)));
}

/// The `members` to check: those whose agents are `gone` and that were not `handled` yet, and handled ones whose agents are
/// back. Members without an IPv4 address are left to Kubernetes.
pub(super) fn to_check<'a>(
    members: &[(&'a HostName, &str)],
    gone: &[HostName],
    handled: &BTreeSet<Ipv4Addr>,
) -> Vec<Machine<'a>> {
    let machines =
        members.iter().filter_map(|&(host, address)| Some((host, address.parse::<Ipv4Addr>().ok()?)));
    machines.filter(|&(host, address)| gone.contains(host) != handled.contains(&address)).collect()
}

/// Sorts the `checked` machines by whether they were `silent`. A handled one that answers is removed from `handled`, so that
/// its next silence counts.
pub(super) fn judge<'a>(
    checked: &[Machine<'a>],
    silent: &[Ipv4Addr],
    handled: &mut BTreeSet<Ipv4Addr>,
) -> Findings<'a> {
    let mut findings = Findings::default();
    for &(host, address) in checked {
        match (handled.contains(&address), silent.contains(&address)) {
            (false, true) => findings.lost.push(address),
            (false, false) => findings.answering.push(host),
            (true, false) => _ = handled.remove(&address),
            (true, true) => {}
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_address_is_forgotten_once_its_machine_has_another() {
        let host: HostName = "a".parse().unwrap();
        let (old, new) = (Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 1, 1));
        let mut handled = BTreeSet::from([old, new]);
        forget_unused(&[(&host, "10.0.1.1")], &mut handled);
        assert_eq!(handled, BTreeSet::from([new]));
    }

    #[test]
    fn a_machine_is_lost_once_for_each_silence_and_only_if_its_agent_is_gone() {
        let [host, other]: [HostName; 2] = ["a", "b"].map(|name| name.parse().unwrap());
        let (members, address) = ([(&host, "10.0.0.1"), (&other, "fd00::2")], Ipv4Addr::new(10, 0, 0, 1));
        for (is_gone, was_handled, is_silent, outcome, is_handled) in [
            (false, false, false, "unchecked", false),
            (false, false, true, "unchecked", false),
            (true, false, false, "answering", false),
            (true, false, true, "lost", false),
            (true, true, true, "unchecked", true),
            (true, true, false, "unchecked", true),
            (false, true, true, "checked", true),
            (false, true, false, "checked", false),
        ] {
            let gone = Vec::from_iter(is_gone.then(|| host.clone()).into_iter().chain([other.clone()]));
            let mut handled = BTreeSet::from_iter(was_handled.then_some(address));
            let checked = to_check(&members, &gone, &handled);
            let findings = judge(&checked, is_silent.then_some(address).as_slice(), &mut handled);
            let found = match (checked.len(), findings.lost.len(), findings.answering.len()) {
                (0, 0, 0) => "unchecked",
                (1, 0, 0) => "checked",
                (1, 1, 0) => "lost",
                (1, 0, 1) => "answering",
                _ => "more than one",
            };
            let case = (is_gone, was_handled, is_silent);
            assert_eq!((found, handled.contains(&address)), (outcome, is_handled), "{case:?}");
        }
    }
}
