//! Decides which nodes hold the file of a cluster's bundle, and which bundle a node gets ahead of an order. Pure.

use std::cmp::Ordering;

use qb_model::{Digest, NodeId, Version};

/// Most voters that hold a bundle.
const VOTERS: usize = 3;

/// The nodes that keep the file of a bundle for the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holders {
    /// Every node is connected to these.
    voters: Vec<NodeId>,
    /// Its copy outlasts the loss of all voters and control plane nodes, after which a restore needs the bundle.
    worker: Option<NodeId>,
}

impl Holders {
    /// Chooses among the voters, each with whether it is a control plane node, and the workers that run the bundle, each
    /// with the log index of its attach. The choice changes little as a cluster grows.
    pub fn choose(
        voters: impl Iterator<Item = (NodeId, bool)>,
        workers: impl Iterator<Item = (NodeId, u64)>,
    ) -> Self {
        let mut voters: Vec<(NodeId, bool)> = voters.collect();
        voters.sort_by_key(|(node, is_control_plane)| (!is_control_plane, *node));
        let voters: Vec<NodeId> = voters.into_iter().map(|(node, _)| node).take(VOTERS).collect();
        let others = workers.filter(|(node, _)| !voters.contains(node));
        let worker = others.min_by_key(|(node, attached)| (*attached, *node)).map(|(node, _)| node);
        Self { voters, worker }
    }

    /// Whether a node is one of them.
    pub fn include(&self, node: &NodeId) -> bool {
        self.voters.contains(node) || self.worker == Some(*node)
    }

    /// The nodes that must all have the file before `node` deletes its own. None if it must keep that.
    pub fn in_place_of(&self, node: &NodeId) -> Option<Vec<NodeId>> {
        let worker = self.worker.filter(|_| self.voters.len() == VOTERS && !self.include(node))?;
        Some(self.voters.iter().copied().chain([worker]).collect())
    }
}

/// Of bundles that were pushed and are not in use, the one that is likely to be ordered next: the newest, or on a member of
/// a cluster that `runs` a version, the newest to which that can be upgraded.
pub fn likely<'a>(
    pushed: impl Iterator<Item = (Digest, &'a Version)>,
    runs: Option<&Version>,
) -> Option<Digest> {
    let candidates = pushed.filter(|(_, version)| runs.is_none_or(|runs| follows(version, runs)));
    candidates.max_by(|(_, one), (_, other)| one.precedence(other)).map(|(digest, _)| digest)
}

/// Whether a version is newer than another, by one minor version at most.
fn follows(next: &Version, now: &Version) -> bool {
    let minor = |version: &Version| version.as_str().split('.').nth(1).and_then(|n| n.parse::<u32>().ok());
    let is_near = minor(next).zip(minor(now)).is_some_and(|(next, now)| next <= now + 1);
    is_near && next.precedence(now) == Ordering::Greater
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(n: u8) -> NodeId {
        NodeId([n; 32])
    }

    #[test]
    fn a_node_relies_on_three_voters_and_a_worker() {
        /// Voters, of which 8 and 9 are control plane nodes; workers, oldest first; those on which node 5 relies.
        type Row<'a> = (&'a [u8], &'a [u8], Option<[u8; 4]>);
        let table: [Row<'_>; 7] = [
            (&[1, 2, 9], &[6, 4, 5], Some([9, 1, 2, 6])),
            (&[1, 2, 5, 8, 9], &[1, 2, 5], Some([8, 9, 1, 2])),
            (&[1, 2, 9], &[5, 4], None),
            (&[1, 5, 9], &[4], None),
            (&[1, 2, 9], &[1, 2], None),
            (&[1, 2, 9], &[], None),
            (&[9], &[4, 5], None),
        ];
        for (voters, workers, expected) in table {
            let holders = Holders::choose(
                voters.iter().map(|n| (node(*n), *n >= 8)),
                workers.iter().map(|n| node(*n)).zip(0..),
            );
            let expected = expected.map(|all| all.map(node).to_vec());
            assert_eq!(holders.in_place_of(&node(5)), expected, "{voters:?} {workers:?}");
        }
    }

    #[test]
    fn the_newest_bundle_that_can_be_ordered_is_likely() {
        let version = |text: &str| text.parse::<Version>().unwrap();
        let pushed = ["1.33.9", "1.33.10", "1.35.0"].map(version);
        let table = [
            (None, Some(2)),
            (Some("1.33.4"), Some(1)),
            (Some("1.34.0"), Some(2)),
            (Some("1.33.10"), None),
            (Some("1.31.0"), None),
        ];
        for (runs, expected) in table {
            let all = (0..).map(|n: u8| Digest([n; 32])).zip(&pushed);
            let found = likely(all, runs.map(version).as_ref());
            assert_eq!(found, expected.map(|n| Digest([n; 32])), "{runs:?}");
        }
    }
}
