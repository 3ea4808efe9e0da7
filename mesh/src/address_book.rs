//! Addresses of nodes. Pure. They are hints: the handshake proves who answers. A failed dial removes none, since a peer
//! that is down usually comes back at the same address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use qb_model::NodeId;

use crate::limits::{ADDRESS_BOOK_NODES, ADDRESSES_PER_NODE};

/// Addresses per node: confirmed ones first, the newest of each kind first.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    nodes: BTreeMap<NodeId, Entry>,
    /// Counts changes: the entry with the lowest stamp leaves a full book.
    clock: u64,
}

#[derive(Debug, Default)]
struct Entry {
    confirmed: Vec<SocketAddr>,
    heard: Vec<SocketAddr>,
    touched: u64,
}

impl Entry {
    fn all(&self) -> Vec<SocketAddr> {
        self.confirmed.iter().chain(&self.heard).copied().collect()
    }

    /// Drops the oldest of each kind, down to the bound. Half of the places are for unconfirmed addresses, so that a node
    /// that moved often can still be found at its new address.
    fn trim(&mut self) {
        let heard = self.heard.len().min(ADDRESSES_PER_NODE / 2);
        self.confirmed.truncate(ADDRESSES_PER_NODE - heard);
        self.heard.truncate(ADDRESSES_PER_NODE - self.confirmed.len());
    }
}

impl AddressBook {
    /// Adds unconfirmed addresses, best first. Returns whether one of them is new.
    pub(crate) fn learn(&mut self, node: NodeId, addresses: &[SocketAddr]) -> bool {
        let usable = addresses.iter().filter(|a| dialable(a)).take(ADDRESSES_PER_NODE);
        let usable: Vec<SocketAddr> = usable.copied().collect();
        if usable.is_empty() {
            return false;
        }
        let entry = self.entry(node);
        let before = entry.all();
        for address in usable.iter().rev() {
            if !entry.confirmed.contains(address) {
                entry.heard.retain(|a| a != address);
                entry.heard.insert(0, *address);
            }
        }
        entry.trim();
        entry.all().iter().any(|a| !before.contains(a))
    }

    /// Records that the node proved its key at this address.
    pub(crate) fn confirm(&mut self, node: NodeId, address: SocketAddr) {
        let entry = self.entry(node);
        entry.heard.retain(|a| *a != address);
        entry.confirmed.retain(|a| *a != address);
        entry.confirmed.insert(0, address);
        entry.trim();
    }

    /// Records that `other` answered at an address of `node`. A dial ends with its first handshake, so that address would
    /// hide the node's others. It stays if there is no other.
    pub(crate) fn reassign(&mut self, node: NodeId, address: SocketAddr, other: NodeId) {
        if let Some(entry) = self.nodes.get_mut(&node).filter(|entry| entry.all().len() > 1) {
            entry.heard.retain(|a| *a != address);
            entry.confirmed.retain(|a| *a != address);
        }
        if self.nodes.contains_key(&other) {
            self.confirm(other, address);
        }
    }

    /// The node's addresses, best first.
    pub(crate) fn of(&self, node: NodeId) -> Vec<SocketAddr> {
        self.nodes.get(&node).map(Entry::all).unwrap_or_default()
    }

    /// Whether one of these nodes was seen at an address, whatever the port.
    pub(crate) fn is_at(&self, nodes: &BTreeSet<NodeId>, address: IpAddr) -> bool {
        let seen = |entry: &Entry| {
            entry.confirmed.iter().chain(&entry.heard).any(|a| a.ip().to_canonical() == address)
        };
        self.nodes.iter().any(|(node, entry)| seen(entry) && nodes.contains(node))
    }

    /// Every node's addresses.
    pub(crate) fn all(&self) -> BTreeMap<NodeId, Vec<SocketAddr>> {
        self.nodes.iter().map(|(node, entry)| (*node, entry.all())).collect()
    }

    fn entry(&mut self, node: NodeId) -> &mut Entry {
        self.clock += 1;
        if !self.nodes.contains_key(&node) && self.nodes.len() >= ADDRESS_BOOK_NODES {
            let oldest = self.nodes.iter().min_by_key(|(_, e)| e.touched).map(|(n, _)| *n);
            oldest.map(|n| self.nodes.remove(&n));
        }
        let entry = self.nodes.entry(node).or_default();
        entry.touched = self.clock;
        entry
    }
}

/// Nobody listens on port 0 or on an unspecified address.
fn dialable(address: &SocketAddr) -> bool {
    address.port() != 0 && !address.ip().is_unspecified() && !address.ip().is_multicast()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 7000))
    }
    const NODE: NodeId = NodeId([1; 32]);

    #[test]
    fn newest_confirmed_comes_first() {
        let mut book = AddressBook::default();
        assert!(book.learn(NODE, &[address(1), address(2)]));
        assert!(!book.learn(NODE, &[address(2)]), "known already");
        assert_eq!(book.of(NODE), [address(2), address(1)]);
        book.confirm(NODE, address(1));
        book.confirm(NODE, address(3));
        assert!(book.learn(NODE, &[address(4)]));
        assert_eq!(book.of(NODE), [address(3), address(1), address(4), address(2)]);
        assert!(!book.learn(NODE, &[address(3)]), "stays confirmed");
        assert_eq!(book.of(NODE)[0], address(3));
    }

    #[test]
    fn addresses_are_bounded_and_confirmed_ones_stay() {
        let mut book = AddressBook::default();
        book.confirm(NODE, address(200));
        for last in 1..100 {
            book.learn(NODE, &[address(last)]);
        }
        assert_eq!(book.of(NODE).len(), ADDRESSES_PER_NODE);
        assert_eq!(book.of(NODE)[..2], [address(200), address(99)]);
        for last in 1..100 {
            book.confirm(NODE, address(last));
        }
        assert_eq!(book.of(NODE).len(), ADDRESSES_PER_NODE);
        assert_eq!(book.of(NODE)[0], address(99));
    }

    #[test]
    fn a_node_that_proved_many_addresses_is_still_found_at_a_new_one() {
        let mut book = AddressBook::default();
        for last in 1..=ADDRESSES_PER_NODE as u8 {
            book.confirm(NODE, address(last));
        }
        assert_eq!(book.of(NODE).len(), ADDRESSES_PER_NODE, "nothing else needs the room");
        assert!(book.learn(NODE, &[address(100)]));
        assert!(book.of(NODE).contains(&address(100)));
        for last in 101..150 {
            assert!(book.learn(NODE, &[address(last)]));
            assert!(book.of(NODE).contains(&address(last)));
        }
        let newest = ADDRESSES_PER_NODE as u8;
        assert_eq!(book.of(NODE)[..2], [address(newest), address(newest - 1)], "half of the proven stay");
        assert_eq!(book.of(NODE).len(), ADDRESSES_PER_NODE);
    }

    #[test]
    fn a_place_is_that_of_the_nodes_that_are_asked_for() {
        let mut book = AddressBook::default();
        book.learn(NODE, &[address(1)]);
        let (all, ip) = (BTreeSet::from([NODE]), address(1).ip());
        assert!(book.is_at(&all, ip));
        assert!(!book.is_at(&all, address(2).ip()) && !book.is_at(&BTreeSet::new(), ip));
    }

    #[test]
    fn nodes_that_swap_addresses_are_found_again() {
        let (mut book, other, stranger) = (AddressBook::default(), NodeId([2; 32]), NodeId([3; 32]));
        book.confirm(NODE, address(1));
        book.confirm(other, address(2));
        book.reassign(NODE, address(1), stranger);
        assert_eq!((book.of(NODE), book.of(stranger)), (vec![address(1)], vec![]));
        for (dialled, at, answers) in [(NODE, 1, other), (other, 2, NODE), (NODE, 1, other)] {
            book.reassign(dialled, address(at), answers);
        }
        assert_eq!((book.of(NODE), book.of(other)), (vec![address(2)], vec![address(1)]));
    }

    #[test]
    fn nodes_are_bounded_oldest_out() {
        let mut book = AddressBook::default();
        for n in 0..=ADDRESS_BOOK_NODES {
            let mut id = [0u8; 32];
            id[..8].copy_from_slice(&(n as u64).to_be_bytes());
            book.learn(NodeId(id), &[address(1)]);
        }
        assert_eq!(book.all().len(), ADDRESS_BOOK_NODES);
        assert!(book.of(NodeId([0; 32])).is_empty());
    }

    #[test]
    fn addresses_that_nobody_listens_on_are_left_out() {
        let mut book = AddressBook::default();
        for text in ["0.0.0.0:1", "[::]:1", "127.0.0.1:0", "224.0.0.1:5"] {
            assert!(!book.learn(NODE, &[text.parse().expect("an address")]), "{text}");
        }
        assert!(book.all().is_empty());
    }
}
