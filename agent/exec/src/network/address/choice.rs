//! Decides which address replaces one that the machine has lost. Pure.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use qb_model::board::LinkAddress;
use qb_model::ids::Millis;
use qb_model::settings::Subnet;
use serde::{Deserialize, Serialize};

/// How long a new address on the same link must last before the cluster changes to it.
const SHORT_WAIT: Duration = Duration::from_secs(10);
/// The same for any other address, since the lost one may only be late.
const LONG_WAIT: Duration = Duration::from_secs(60);
/// How the names of wireless, mobile and dial-up links begin. Such a link often comes up only while the cable is out.
const BACKUP_LINKS: [&str; 3] = ["wl", "ww", "ppp"];
/// Most entries in each list of a [`Record`].
const REMEMBERED: usize = 64;

/// What the executor remembers of this member's addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// Rises with each new address. It is at least the time of that change, so that it also rises after a new attach.
    pub(super) counter: u64,
    /// The member's address, as it was last seen on the machine.
    pub(super) own: Option<LinkAddress>,
    /// Its earlier addresses, newest first.
    pub(super) former: Vec<LinkAddress>,
    /// Addresses that the machine had at the same time: all on the same link, and one of each other link.
    others: Vec<LinkAddress>,
}

/// The machine's addresses at one moment.
pub(super) struct Seen {
    /// Those of links that are up and lead to other machines.
    pub(super) usable: Vec<LinkAddress>,
    /// The source addresses of its default routes.
    pub(super) routed: Vec<IpAddr>,
    /// The one that the agent's configuration names.
    pub(super) configured: Option<IpAddr>,
}

impl Record {
    /// Records that the machine has the member's address `own`, among `all`.
    pub(super) fn update(&mut self, own: &LinkAddress, all: &[LinkAddress], now: Millis) {
        let old = self.own.replace(own.clone());
        if let Some(old) = old.filter(|old| old.address != own.address) {
            self.former.retain(|known| *known != old);
            self.former.insert(0, old);
            self.former.truncate(REMEMBERED);
            self.counter = now.0.max(self.counter.saturating_add(1));
        } else if self.counter == 0 {
            self.counter = now.0;
        }
        // Virtual addresses that come and go would fill the list, and a link that is not in it can replace the member's.
        let is_full = self.others.len() >= REMEMBERED;
        let makes_room = |other: &LinkAddress| is_full && other.link == own.link && !all.contains(other);
        self.others.retain(|other| other.address != own.address && !makes_room(other));
        for one in all.iter().filter(|one| one.address != own.address && host_v4(one).is_some()) {
            if !self.had(one) && self.others.len() < REMEMBERED {
                self.others.push(one.clone());
            }
        }
    }

    fn is_own_link(&self, one: &LinkAddress) -> bool {
        self.own.as_ref().is_some_and(|own| own.link == one.link)
    }

    /// Whether the machine had this address, or used this other link, while it had the member's address.
    fn had(&self, one: &LinkAddress) -> bool {
        let mut on_link = self.others.iter().filter(|other| other.link == one.link);
        on_link.any(|other| other.address == one.address || !self.is_own_link(one))
    }

    /// Whether the member may change to this other link: it was there before, or it is a wired one that was unused.
    fn may_change_to(&self, one: &LinkAddress) -> bool {
        let is_backup = BACKUP_LINKS.iter().any(|prefix| one.link.starts_with(prefix));
        self.former.iter().any(|former| former.link == one.link) || !(is_backup || self.had(one))
    }

    /// The address that replaces the lost one, and how long it must last first. None if there is none, or several fit.
    pub(super) fn replacement(&self, seen: &Seen) -> Option<(Ipv4Addr, Duration)> {
        if let Some(named) = seen.usable.iter().find(|one| Some(one.address) == seen.configured) {
            return Some((host_v4(named)?, SHORT_WAIT));
        }
        // Virtual addresses have a label or no network. Some clouds give every machine an address without a network.
        let is_virtual = |one: &LinkAddress| {
            let has_no_network = one.prefix == 32 && self.own.as_ref().is_none_or(|own| own.prefix < 32);
            has_no_network || one.link.contains(':') || one.link == "lo"
        };
        let rate = |one: &LinkAddress| {
            let is_routed = seen.routed.contains(&one.address);
            let wait = match (self.is_own_link(one), self.had(one)) {
                (true, false) => SHORT_WAIT,
                // The new address may have come a while before the old one went.
                (true, true) if is_routed => LONG_WAIT,
                // The cable is in another port.
                (false, _) if self.may_change_to(one) => LONG_WAIT,
                _ => return None,
            };
            Some(((!self.is_own_link(one), !is_routed), host_v4(one)?, wait))
        };
        let mut all = Vec::from_iter(seen.usable.iter().filter(|one| !is_virtual(one)).filter_map(rate));
        all.sort();
        let &(rank, address, wait) = all.first()?;
        all.get(1).is_none_or(|next| next.0 != rank).then_some((address, wait))
    }

    /// Whether an address is in a network that the member has left, and in none of the `present` ones.
    pub(super) fn has_left(&self, address: Ipv4Addr, present: &[LinkAddress]) -> bool {
        let holds = |one: &LinkAddress| {
            let network = host_v4(one).map(|own| Subnet { address: own, bits: one.prefix });
            network.is_some_and(|network| network.bits < 32 && network.holds(Subnet::host(address)))
        };
        self.former.iter().any(holds) && !present.iter().any(holds)
    }
}

/// The address, if it is one of IPv4 that other machines can reach.
fn host_v4(one: &LinkAddress) -> Option<Ipv4Addr> {
    match one.address {
        IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_link_local() => Some(ip),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn list(text: &str) -> Vec<LinkAddress> {
        text.split_terminator(", ").map(|one| LinkAddress::parse(one).unwrap()).collect()
    }

    #[test]
    fn only_an_address_that_takes_the_place_of_the_lost_one_is_chosen() {
        let before = list("10.0.0.1/24 dev eth0, 10.0.0.9/24 dev eth0, 10.9.0.1/24 dev wwan0");
        let mut record = Record::default();
        record.update(&before[0], &before, Millis(1));
        let two = "10.1.0.1/24 dev eth0, 10.1.0.2/24 dev eth0";
        // (the addresses, that of the default route, the configured one, the choice)
        for (usable, routed, configured, expected) in [
            ("", "", "", ""),
            ("10.1.0.1/24 dev eth0, 10.2.0.1/24 dev usb0", "10.2.0.1", "", "10.1.0.1 10s"),
            ("10.1.0.1/24 dev eth1", "", "", "10.1.0.1 60s"),
            ("10.1.0.1/24 dev wlan0, 10.2.0.1/24 dev wwp0s1", "10.2.0.1", "", ""),
            ("10.1.0.1/24 dev wlan0", "", "10.1.0.1", "10.1.0.1 10s"),
            ("169.254.3.4/16 dev eth0, fd00::1/64 dev eth0", "169.254.3.4", "", ""),
            ("10.0.0.7/32 dev eth0, 10.0.0.8/24 dev eth0:1", "10.0.0.7", "", ""),
            ("10.0.0.9/24 dev eth0, 10.9.7.7/24 dev wwan0", "10.9.7.7", "", ""),
            ("10.0.0.9/24 dev eth0", "10.0.0.9", "", "10.0.0.9 60s"),
            (two, "", "", ""),
            (two, "10.1.0.2", "10.5.0.1", "10.1.0.2 10s"),
            (two, "10.1.0.2", "10.1.0.1", "10.1.0.1 10s"),
        ] {
            let routed = Vec::from_iter(routed.parse::<IpAddr>());
            let seen = Seen { usable: list(usable), routed, configured: configured.parse().ok() };
            let chosen = record.replacement(&seen).map(|(address, wait)| format!("{address} {wait:?}"));
            assert_eq!(chosen.unwrap_or_default(), expected, "{usable}");
        }
    }

    #[test]
    fn a_member_returns_to_its_former_link() {
        let (all, mut record) = (list("10.0.0.1/24 dev eth0, 10.9.0.1/24 dev usb0"), Record::default());
        record.update(&all[0], &all[..1], Millis(1));
        record.update(&all[1], &all, Millis(2));
        let seen = Seen { usable: all[..1].to_vec(), routed: Vec::new(), configured: None };
        assert_eq!(record.replacement(&seen), Some((Ipv4Addr::new(10, 0, 0, 1), LONG_WAIT)));
    }

    #[test]
    fn addresses_that_are_gone_make_room_for_a_new_link() {
        let mut record = Record::default();
        for last in 0..200 {
            let all = list(&format!("10.0.0.1/24 dev eth0, 10.5.0.{last}/32 dev eth0"));
            record.update(&all[0], &all, Millis(1));
        }
        let all = list("10.0.0.1/24 dev eth0, 10.9.0.1/24 dev wwan0");
        record.update(&all[0], &all, Millis(1));
        let seen = Seen { usable: all[1..].to_vec(), routed: Vec::new(), configured: None };
        assert_eq!(record.replacement(&seen), None);
    }

    #[test]
    fn the_counter_rises_with_each_change_whatever_the_clock_says() {
        let (all, mut record) = (list("10.0.0.1/24 dev eth0, 10.1.0.1/24 dev eth0"), Record::default());
        for (at, now, counter, has_left) in
            [(0, 50, 50, false), (0, 60, 50, false), (1, 7, 51, true), (0, 90, 90, false)]
        {
            record.update(&all[at], &[], Millis(now));
            assert_eq!(record.counter, counter);
            assert_eq!(record.has_left(Ipv4Addr::new(10, 0, 0, 200), &all[at..=at]), has_left);
        }
    }
}
