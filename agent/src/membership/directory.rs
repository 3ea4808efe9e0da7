//! The directory that each voter sends to the other nodes: addresses of members, who votes, and who holds
//! links to relays.
//!
//! Changes are numbered, and each node says up to which number it has them. So nothing is sent while nothing
//! changes, and a node that was offline receives what it missed. Addresses are sorted, and merging adds only
//! new ones, so that a node's stored list does not change back and forth when several voters send different
//! addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_mesh::Mesh;
use qb_model::{NodeId, PublicKey};

use crate::context::node::Node;
use crate::messages::{Addresses, DirectoryVersion, Members};
use crate::uplink::table::{self, Uplinks};

/// Number of addresses that are sent for each member: usually one for each network that it is reachable on.
const MAX_SENT: usize = 2;
/// Number of addresses that a node stores for each member. Different voters may reach it at different
/// addresses.
const MAX_STORED: usize = 4;

/// How old the directory may be before it is collected again, at least and for each member. Every node asks for it once a
/// second, and collecting takes longer the more there are.
const LIST_AGE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_millis(10));

/// The directory that this node sends to others, and when it was last collected.
#[derive(Default)]
pub struct Directory(Mutex<(Option<Instant>, List)>);

impl Directory {
    /// The changes that a node does not have yet, given how far it has them; `None` if there are none.
    pub fn changes_since(
        &self,
        node: &Node,
        uplinks: &Uplinks,
        seen: Option<DirectoryVersion>,
    ) -> Option<Members> {
        let mut list = self.0.lock();
        let now = Instant::now();
        let age = LIST_AGE.0.max(LIST_AGE.1 * list.1.addresses.len().min(200) as u32);
        if list.0.is_none_or(|at| now.duration_since(at) >= age) {
            let state = node.site();
            let mut known = node.mesh().map(Mesh::addresses).unwrap_or_default();
            known.entry(node.id()).or_default().insert(0, node.mesh_address());
            known.retain(|node, _| state.nodes().contains_key(node));
            let text = |(node, list): (NodeId, Vec<SocketAddr>)| {
                (node, list.iter().map(ToString::to_string).collect())
            };
            let mut voters: Vec<NodeId> = node.raft().voters.values().copied().collect();
            voters.sort();
            list.1.update(known.into_iter().map(text), voters, table::holders(node, uplinks));
            list.0 = Some(now);
        }
        list.1.changes_since(node.identity.incarnation, seen)
    }
}

/// The numbered directory of one voter.
#[derive(Debug, Default)]
pub struct List {
    /// Number of the last change.
    change: u64,
    /// Addresses of each member, with the number of the change that brought them.
    addresses: BTreeMap<NodeId, (u64, Vec<String>)>,
    voters: Vec<NodeId>,
    uplinks: Vec<(NodeId, Vec<PublicKey>)>,
}

impl List {
    /// Replaces the content. If anything is different, that counts as one change.
    pub fn update(
        &mut self,
        addresses: impl IntoIterator<Item = (NodeId, Vec<String>)>,
        voters: Vec<NodeId>,
        uplinks: Vec<(NodeId, Vec<PublicKey>)>,
    ) {
        let next = self.change + 1;
        let mut fresh = BTreeMap::new();
        for (node, mut list) in addresses {
            list.truncate(MAX_SENT);
            list.sort();
            let same = self.addresses.get(&node).filter(|(_, before)| *before == list);
            let since = same.map_or(next, |(since, _)| *since);
            fresh.insert(node, (since, list));
        }
        let moved = fresh.values().any(|(since, _)| *since == next);
        if moved || self.voters != voters || self.uplinks != uplinks {
            self.change = next;
        }
        (self.addresses, self.voters, self.uplinks) = (fresh, voters, uplinks);
    }

    /// The changes after `seen`. Numbers begin anew with each start of this voter's agent, whose
    /// `incarnation` is sent with them. A node that does not say what it has receives everything; one that
    /// has everything receives `None`.
    pub fn changes_since(&self, incarnation: u64, seen: Option<DirectoryVersion>) -> Option<Members> {
        let after = seen.filter(|seen| seen.incarnation == incarnation).map_or(0, |seen| seen.change);
        if after >= self.change && seen.is_some() {
            return None;
        }
        let moved = self.addresses.iter().filter(|(_, (since, _))| *since > after);
        Some(Members {
            seen: DirectoryVersion { incarnation, change: self.change },
            addresses: moved.map(|(node, (_, list))| (*node, list.clone())).collect(),
            voters: self.voters.clone(),
            uplinks: self.uplinks.clone(),
        })
    }
}

/// Merges the addresses that a voter sent into the stored ones. Only new addresses are added, in front. So
/// the result is stable, even if voters reach a member at different addresses.
pub fn merge_addresses(stored: &mut Addresses, received: &Addresses) {
    for (node, list) in received {
        let at = match stored.binary_search_by_key(node, |(member, _)| *member) {
            Ok(at) => at,
            // An earlier release may have stored the list in another order.
            Err(at) => match stored.iter().position(|(member, _)| member == node) {
                Some(at) => at,
                None => {
                    stored.insert(at, (*node, Vec::new()));
                    at
                }
            },
        };
        let addresses = &mut stored[at].1;
        let new: Vec<String> = list.iter().filter(|address| !addresses.contains(address)).cloned().collect();
        if !new.is_empty() {
            addresses.splice(..0, new);
            addresses.truncate(MAX_STORED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(n: u8) -> NodeId {
        NodeId([n; 32])
    }
    fn at(n: u8, list: &[&str]) -> (NodeId, Vec<String>) {
        (node(n), list.iter().map(|a| (*a).to_owned()).collect())
    }

    #[test]
    fn only_changes_are_sent() {
        let mut list = List::default();
        list.update([at(1, &["b", "a"]), at(2, &["c"])], vec![node(1)], vec![]);
        let first = list.changes_since(7, Some(DirectoryVersion::default())).expect("everything");
        assert_eq!(first.addresses, [at(1, &["a", "b"]), at(2, &["c"])], "sorted");
        // The same addresses in another order are no change.
        list.update([at(1, &["a", "b"]), at(2, &["c"])], vec![node(1)], vec![]);
        assert_eq!(list.changes_since(7, Some(first.seen)), None);
        assert_eq!(
            list.changes_since(7, None).expect("everything").addresses.len(),
            2,
            "to a node that does not say what it has"
        );
        list.update([at(1, &["a", "b"]), at(2, &["d"]), at(3, &["e"])], vec![node(1)], vec![]);
        let next = list.changes_since(7, Some(first.seen)).expect("two moved");
        assert_eq!(next.addresses, [at(2, &["d"]), at(3, &["e"])]);
        list.update([at(1, &["a", "b"]), at(2, &["d"]), at(3, &["e"])], vec![node(1), node(2)], vec![]);
        let last = list.changes_since(7, Some(next.seen)).expect("another one votes");
        assert!(last.addresses.is_empty() && last.voters.len() == 2);
        // The voter restarted, so its numbers began anew.
        assert_eq!(list.changes_since(8, Some(last.seen)).expect("everything").addresses.len(), 3);
    }

    #[test]
    fn merging_different_addresses_of_a_member_is_stable() {
        let mut stored = vec![at(9, &["x"]), at(1, &["a"])];
        let (one, other) = (vec![at(1, &["a"]), at(2, &["c"])], vec![at(1, &["b"]), at(2, &["c"])]);
        merge_addresses(&mut stored, &one);
        merge_addresses(&mut stored, &other);
        let settled = stored.clone();
        for received in [&one, &other, &one] {
            merge_addresses(&mut stored, received);
            assert_eq!(stored, settled);
        }
        let of = |n| settled.iter().find(|(member, _)| *member == node(n)).unwrap().1.clone();
        assert_eq!((of(1), of(2), of(9)), (at(1, &["b", "a"]).1, at(2, &["c"]).1, at(9, &["x"]).1));
        merge_addresses(&mut stored, &vec![at(1, &["e", "f", "g"])]);
        assert_eq!(stored.iter().find(|(member, _)| *member == node(1)).unwrap().1.len(), MAX_STORED);
    }
}
