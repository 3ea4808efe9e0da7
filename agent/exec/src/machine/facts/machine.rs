//! Which machine this is: the system's own id, and the hardware addresses of its network cards. A copied disk has the
//! same id, but not the same cards. Both leave this file as digests only.

use std::collections::BTreeSet;
use std::path::Path;

use qb_model::dsse::{Purpose, digest_of};
use qb_model::ids::Digest;

/// The identity of a machine. Parts that cannot be read are left out and not compared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    /// Digest of `/etc/machine-id`.
    id: Option<Digest>,
    /// Digests of the addresses of its network cards.
    cards: BTreeSet<Digest>,
}

pub(super) fn digest(what: &[u8]) -> Digest {
    digest_of(Purpose::Knock.media_type(), what)
}

/// The identity of this machine.
pub fn this_machine() -> Machine {
    let read = |path: &Path| std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned());
    let id = read(Path::new("/etc/machine-id")).filter(|id| !id.is_empty());
    let cards = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    // Only cards have a device: bridges and tunnels do not.
    let cards = cards.map(|entry| entry.path()).filter(|card| card.join("device").exists());
    let cards = cards
        // A bond gives its own address to its cards, and may take another at each boot.
        .flat_map(|card| ["address", "bonding_slave/perm_hwaddr"].map(|file| read(&card.join(file))))
        .flatten()
        .map(|at| digest(at.as_bytes()));
    Machine { id: id.map(|id| digest(id.as_bytes())), cards: cards.collect() }
}

/// Digest of an id that changes with every boot.
pub fn boot_id() -> Digest {
    digest(&std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default())
}

impl Machine {
    /// One digest of all parts.
    pub fn digest(&self) -> Digest {
        digest(self.text().as_bytes())
    }

    /// Whether both are the same machine: the same id, and at least one card in common. Parts that are unknown on
    /// either side are not compared.
    pub fn is(&self, other: &Self) -> bool {
        let id = self.id.is_none() || other.id.is_none() || self.id == other.id;
        let cards = self.cards.is_empty() || other.cards.is_empty() || !self.cards.is_disjoint(&other.cards);
        id && cards
    }

    /// The text that is stored: one line for the id, one for each card.
    pub fn text(&self) -> String {
        let id = self.id.iter().map(|id| format!("id {id}\n"));
        id.chain(self.cards.iter().map(|card| format!("card {card}\n"))).collect()
    }

    /// Parses the text of [`Self::text`]; none if it is not valid.
    pub fn parse(text: &str) -> Option<Self> {
        let mut out = Self::default();
        for line in text.lines() {
            match line.split_once(' ')? {
                ("id", id) => out.id = Some(id.parse().ok()?),
                ("card", card) => drop(out.cards.insert(card.parse().ok()?)),
                _ => return None,
            }
        }
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(id: u8, cards: &[u8]) -> Machine {
        let of = |n: &u8| digest(&[*n]);
        Machine { id: (id > 0).then(|| of(&id)), cards: cards.iter().map(of).collect() }
    }

    #[test]
    fn a_copied_disk_is_told_from_a_new_card() {
        for (now, same) in [
            (machine(1, &[10, 11]), true),
            (machine(1, &[11, 12]), true),
            (machine(1, &[]), true),
            (machine(0, &[10]), true),
            (machine(0, &[]), true),
            (machine(1, &[12]), false),
            (machine(2, &[10, 11]), false),
        ] {
            assert_eq!(machine(1, &[10, 11]).is(&now), same, "{now:?}");
        }
    }

    #[test]
    fn what_is_written_is_read() {
        for held in [machine(1, &[10, 11]), machine(0, &[]), this_machine()] {
            assert_eq!(Machine::parse(&held.text()), Some(held));
        }
        for text in ["id x", "card", "disk 1", "id"] {
            assert_eq!(Machine::parse(text), None, "{text}");
        }
        assert!(this_machine().is(&this_machine()));
    }
}
