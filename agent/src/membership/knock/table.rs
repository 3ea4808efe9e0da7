//! The machines that knock at this node. The table has a size limit: when it is full, the machine of the
//! largest subnet that has been silent for longest is removed. So a flood from one subnet does not push out
//! machines of others.

use std::collections::BTreeMap;
use std::net::IpAddr;

use qb_model::{Millis, NodeId};

use crate::messages::Waiting;

/// Largest number of machines in the table.
pub const MAX_WAITING: usize = 256;
/// A machine that has not knocked for this long is removed, in milliseconds.
pub const FORGET_MS: u64 = 60_000;

/// The waiting machines by key, each with its subnet.
#[derive(Debug, Default)]
pub struct KnockTable {
    entries: BTreeMap<NodeId, (Waiting, [u8; 8])>,
}

/// The part of an address that names its subnet: /24 for IPv4, /64 for IPv6.
fn subnet(address: IpAddr) -> [u8; 8] {
    let mut out = [0; 8];
    match address.to_canonical() {
        IpAddr::V4(v4) => out[..3].copy_from_slice(&v4.octets()[..3]),
        IpAddr::V6(v6) => out.copy_from_slice(&v6.octets()[..8]),
    }
    out
}

impl KnockTable {
    /// Records a knock. For a machine that has knocked before, the time of its first knock stays.
    pub fn record(&mut self, mut knock: Waiting, from: IpAddr) {
        let net = subnet(from);
        if let Some((earlier, _)) = self.entries.get(&knock.node) {
            knock.since = earlier.since;
        } else if self.entries.len() >= MAX_WAITING {
            self.make_room();
        }
        self.entries.insert(knock.node, (knock, net));
    }

    /// Removes one machine: of the subnet with the most entries, the one whose last knock is the oldest.
    fn make_room(&mut self) {
        let mut counts: BTreeMap<[u8; 8], usize> = BTreeMap::new();
        for (_, net) in self.entries.values() {
            *counts.entry(*net).or_default() += 1;
        }
        let Some((fullest, _)) = counts.into_iter().max_by_key(|(_, n)| *n) else { return };
        let oldest = self
            .entries
            .values()
            .filter(|(_, net)| *net == fullest)
            .min_by_key(|(w, _)| w.last)
            .map(|(w, _)| w.node);
        if let Some(node) = oldest {
            self.entries.remove(&node);
        }
    }

    /// Removes machines that have gone silent, or that `waits` says are no longer waiting.
    pub fn prune(&mut self, now: Millis, waits: impl Fn(&NodeId) -> bool) {
        self.entries.retain(|node, (w, _)| waits(node) && now.since(w.last) < FORGET_MS);
    }

    /// All waiting machines.
    pub fn list(&self) -> Vec<Waiting> {
        self.entries.values().map(|(w, _)| w.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use qb_model::Digest;

    fn knock(node: u16, last: u64) -> Waiting {
        let mut id = [0; 32];
        id[..2].copy_from_slice(&node.to_be_bytes());
        Waiting {
            node: NodeId(id),
            host: format!("n{node}").parse().unwrap(),
            knock: Digest([0; 32]),
            facts: crate::messages::tests::report().facts,
            since: Millis(last),
            last: Millis(last),
            mesh: Vec::new(),
        }
    }

    #[test]
    fn a_flood_from_one_subnet_does_not_push_out_another() {
        let mut table = KnockTable::default();
        table.record(knock(9_999, 1), "10.9.9.9".parse().unwrap());
        for n in 0..2_000 {
            table.record(knock(n, 100 + u64::from(n)), "10.0.0.1".parse().unwrap());
        }
        assert_eq!(table.list().len(), MAX_WAITING);
        assert!(table.list().iter().any(|w| w.host.as_str() == "n9999"));
    }

    /// Ten thousand machines from four subnets, and one from a fifth.
    #[test]
    fn four_full_subnets_push_out_one_another() {
        let mut table = KnockTable::default();
        table.record(knock(10_001, 1), "::ffff:10.9.9.9".parse().unwrap());
        for n in 0..10_000 {
            let from = IpAddr::from([10, 0, (n % 4) as u8, (n % 251) as u8]);
            table.record(knock(n, 100 + u64::from(n)), from);
            assert!(table.entries.len() <= MAX_WAITING);
        }
        assert!(table.list().iter().any(|w| w.host.as_str() == "n10001"));
        let newest = table.list().iter().filter(|w| w.last > Millis(9_700)).count();
        assert!(newest > MAX_WAITING / 2, "the oldest leave first: {newest}");
    }

    #[test]
    fn the_first_time_is_kept_and_silence_forgets() {
        let mut table = KnockTable::default();
        table.record(knock(1, 10), "10.0.0.1".parse().unwrap());
        table.record(knock(1, 50), "10.0.0.1".parse().unwrap());
        assert_eq!(table.list()[0].since, Millis(10));
        table.prune(Millis(50 + FORGET_MS), |_| true);
        assert!(table.list().is_empty());
    }
}
