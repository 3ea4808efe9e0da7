//! Drops intents that are finished and that nothing rests on.

use std::collections::BTreeSet;

use super::SiteState;
use crate::basics::ids::Digest;
use crate::site::assignment::Citation;

impl SiteState {
    /// Runs after every entry, so it stops at the last citation that it looks for, and changes nothing without need.
    pub(super) fn sweep_intents(&mut self) {
        let finished = self.intents.iter().filter(|(_, live)| live.finished.is_some());
        let mut uncited: BTreeSet<Digest> = finished.map(|(digest, _)| *digest).collect();
        let are_all_cited = self.citations().any(|cites| uncited.remove(&cites.digest) && uncited.is_empty());
        if !are_all_cited {
            for digest in uncited {
                self.intents.remove(&digest);
            }
        }
    }

    /// Everything that rests on an intent. Those of nodes are the most, and come last.
    fn citations(&self) -> impl Iterator<Item = Citation> {
        let of_clusters = self.clusters.values().flat_map(|cluster| {
            [cluster.created, cluster.installed]
                .into_iter()
                .chain(cluster.upgrade.iter().map(|upgrade| upgrade.cites))
                .chain(cluster.backup.iter().map(|backup| backup.cites))
                .chain(cluster.restore.iter().map(|restore| restore.cites))
                .chain(cluster.rotation.iter().map(|rotation| rotation.cites))
                .chain(cluster.attach.iter().map(|attach| attach.cites))
                .chain(cluster.deleting)
                .chain(cluster.management())
                .chain(cluster.removals.values().map(|release| release.cites))
        });
        // Voters come first among them: the founding intent has few nodes.
        let voters = self.seats.values().filter_map(|seat| self.nodes.get(&seat.node));
        let of_nodes = voters.chain(self.nodes.values()).flat_map(|node| {
            // Also the intent that created the cluster: an absent node carries its order out much later.
            let of_order = node.assignment.iter().flat_map(|order| [order.cites, order.created_by]);
            [node.authorized].into_iter().chain(node.phase.cites()).chain(of_order)
        });
        (self.agents.upgrade.iter().map(|upgrade| upgrade.cites))
            .chain(self.tokens.values().map(|token| token.cites))
            .chain(self.standing_objects().map(|(_, cites)| cites))
            .chain(self.cited_origins().flat_map(|(_, origins)| origins.citations().chain(origins.ready)))
            .chain(self.tombstones.values().map(|tombstone| tombstone.cites))
            .chain(of_clusters)
            .chain(of_nodes)
    }
}
