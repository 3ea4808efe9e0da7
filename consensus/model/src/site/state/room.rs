//! Bounds of the state's size. A state that is too large for a snapshot would stop every voter at once.
//!
//! All that orders add to the state has one bound in bytes. Each order is counted before it is applied, with the
//! room that its later steps need: a node that is let in must be able to leave again, and orders to a member name all
//! others. The sum is computed from the state, so that a snapshot needs no counter.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::nodes::NodeRecord;
use super::{MAX_AUDIT, SiteState};
use crate::basics::ids::{HostName, Name};
use crate::basics::limits::{
    ADMINS, ANCHORS, AUDIT_BYTES, CANCELS_ADMIN, LEAVE_BYTES, ORDERED_BYTES, PAST_REVOCATIONS, PENDING,
    PENDING_BYTES, REASON_BYTES, REFUSED_BYTES, REMEDY_BYTES, REPLAY_SITE, TRUST_BYTES,
};
use crate::orders::action::{Action, Label, PlacedNode, Placement, Taint};
use crate::orders::outcome::Reason;
use crate::orders::settings::Settings;
use crate::preflight::Finding;

/// An outcome: a reason with its code.
const OUTCOME_BYTES: usize = REASON_BYTES + REMEDY_BYTES + 40;
/// Bytes of a snapshot when all tables of the state are full. Results of nodes and open fleet orders add some
/// megabytes, for which readers of snapshots must leave room.
pub const STATE_BYTES: usize = ORDERED_BYTES
    + AUDIT_BYTES
    + REFUSED_BYTES
    + MAX_AUDIT * (96 + OUTCOME_BYTES)
    + REPLAY_SITE * (176 + OUTCOME_BYTES)
    + ADMINS * CANCELS_ADMIN * 112
    + PAST_REVOCATIONS * crate::judgement::past_revocations::ROW_BYTES
    + ANCHORS * 52
    // Removals are accepted when the log is full, and the trust state is stored beside the log.
    + 2 * TRUST_BYTES
    + PENDING_BYTES
    // The last intent that was accepted, and signatures that were added later.
    + PENDING * 8 * 1024;

/// A line of a table that has a name, a digest and a time: an intent without its envelope, a revoked node, an add-on,
/// a generation.
const ROW_BYTES: usize = 168;
/// A node with its order and its part in upgrades, without labels and members.
const NODE_BYTES: usize = 1_600;
/// A member as an order names it, without its host name.
const MEMBER_BYTES: usize = 80;
/// A cluster without its lists. There is always room for its last upgrade, backup and restore, and for its deletion.
const CLUSTER_BYTES: usize = 4 * 1024 + 5 * LEAVE_BYTES;

fn named(host: &HostName) -> usize {
    MEMBER_BYTES + host.as_str().len()
}

fn labelled(labels: &[Label]) -> usize {
    labels.iter().map(|label| label.key.len() + label.value.len() + 4).sum()
}

fn marked(labels: &[Label], taints: &[Taint]) -> usize {
    let taints: usize = taints.iter().map(|taint| taint.key.len() + taint.value.len() + 5).sum();
    ROW_BYTES + labelled(labels) + taints
}

fn set(settings: &Settings) -> usize {
    settings.endpoints.iter().map(|endpoint| endpoint.as_str().len() + 2).sum()
}

fn reported(finding: &Finding) -> usize {
    let Finding { code, severity: _, subject, text, found, wanted, remedy } = finding;
    16 + [code, subject, text, found, wanted, remedy].into_iter().map(String::len).sum::<usize>()
}

fn kept(cluster: &Cluster) -> usize {
    let marks: usize = cluster.marks.values().map(|marks| marked(&marks.labels, &marks.taints)).sum();
    let placed = cluster.attach.as_ref().map_or(0, |attach| match &attach.placement {
        Placement::Auto { .. } => 0,
        Placement::Explicit { nodes } => nodes.len(),
        Placement::Named { nodes, .. } => nodes.len(),
    });
    let attaching = cluster.attach.iter().flat_map(|attach| attach.findings.iter());
    let upgrading = cluster.upgrade.iter().flat_map(|upgrade| upgrade.findings.iter());
    let findings: usize = attaching.chain(upgrading).map(reported).sum();
    let rotation = cluster.rotation.as_ref().map_or(0, |r| ROW_BYTES + r.authority.len() + r.done.len() * 32);
    let texts = cluster.public.len() + set(&cluster.settings) + findings + rotation;
    CLUSTER_BYTES + texts + marks + cluster.addons.len() * ROW_BYTES + placed * 40
}

impl SiteState {
    /// Bytes that the accepted orders may need at most. Never less than they use now.
    pub fn ordered_bytes(&self) -> usize {
        // The list of members in an order, for each cluster.
        let mut lists: BTreeMap<&Name, usize> =
            self.clusters.values().map(|cluster| (&cluster.name, set(&cluster.settings))).collect();
        for node in self.nodes.values() {
            if let Some(name) = node.phase.cluster() {
                *lists.entry(name).or_default() += named(&node.host);
            }
        }
        let weigh = |node: &NodeRecord| {
            let next = node.phase.cluster().and_then(|name| lists.get(name)).copied().unwrap_or(0);
            // The last order may name more members than the cluster has now.
            let last = node.assignment.as_ref().map_or(0, |order| {
                set(&order.settings) + order.members.iter().map(|member| named(&member.host)).sum::<usize>()
            });
            NODE_BYTES + LEAVE_BYTES + labelled(&node.labels) + next.max(last)
        };
        let nodes: usize = self.nodes.values().map(weigh).sum();
        let clusters: usize = self.clusters.values().map(kept).sum();
        let intents: usize = self.intents.values().map(|live| live.envelope.len()).sum();
        let rows = self.intents.len() + self.tombstones.len() + self.generations.len();
        // A standing order is no larger than its intent.
        let standing = self.standing.values().filter_map(|ordered| self.intents.get(&ordered.cites.digest));
        nodes
            + clusters
            + intents
            + self.proposals.bytes()
            + rows * ROW_BYTES
            + self.origins.iter().map(|(object, origins)| origins.bytes(object)).sum::<usize>()
            + standing.map(|live| live.envelope.len()).sum::<usize>()
    }

    /// The percentage in use of whichever of the site's limits is nearest, and what that limit is for.
    pub(crate) fn fullest(&self) -> (u64, &'static str) {
        let admitted =
            (self.nodes.len() + self.tombstones.len()) as u64 * 100 / super::pool::MAX_TOMBSTONES as u64;
        let ordered = self.ordered_bytes() as u64 * 100 / ORDERED_BYTES as u64;
        (admitted, "nodes, including revoked ones").max((ordered, "nodes, clusters, add-ons and settings"))
    }

    pub(super) fn takes(&self, more: usize) -> Result<(), Reason> {
        if self.ordered_bytes().saturating_add(more) <= ORDERED_BYTES {
            return Ok(());
        }
        Err(Reason::Precondition {
            code: "site_full".into(),
            text: format!(
                "the site has {} MiB for what is ordered, and this does not fit",
                ORDERED_BYTES >> 20
            ),
            remedy: Some(
                "detach nodes, revoke those that are gone, or use another site: qb node list".into(),
            ),
        })
    }

    /// Whether there is room for an order with an envelope of this size. Removals, and orders that keep clusters and
    /// agents working, may use reserved room, unless their envelope is padded.
    pub(super) fn room_to_order(&self, action: &Action, size: usize) -> Result<(), Reason> {
        let (aside, more) = match action.base() {
            // These add nothing to the state.
            Action::IntentCancel { .. }
            | Action::IntentRelease { .. }
            | Action::ProposalClose { .. }
            | Action::AgentUpgradeStop { .. }
            | Action::ClusterUpgradeStop { .. }
            | Action::ClusterRotationPause { .. }
            | Action::TokenRevoke { .. }
            | Action::SiteResume { .. } => return Ok(()),
            Action::NodeLabel { node, labels } => {
                let before = self.nodes.get(node).map_or(0, |node| labelled(&node.labels));
                let after = labelled(labels);
                return if after <= before { Ok(()) } else { self.takes(after - before) };
            }
            Action::NodeRevoke { .. }
            | Action::ClusterDelete { .. }
            | Action::ClusterRelease { .. }
            | Action::ClusterAddonRemove { .. }
            | Action::ClusterUpgrade { .. }
            | Action::ClusterBackup { .. }
            | Action::ClusterRestore { .. }
            | Action::ClusterRotateCa { .. }
            | Action::AgentUpgrade { .. } => (LEAVE_BYTES, 0),
            Action::ClusterDetach { nodes, .. } => (nodes.len().saturating_mul(LEAVE_BYTES), 0),
            Action::NodeAuthorize { nodes } => {
                let new = nodes.iter().filter(|named| !self.nodes.contains_key(&named.node)).count();
                (0, new * (NODE_BYTES + LEAVE_BYTES + ROW_BYTES))
            }
            Action::ClusterCreate { .. } | Action::ClusterAdopt { .. } => (0, CLUSTER_BYTES + ROW_BYTES),
            Action::ClusterLabel { labels, taints, .. } => (0, marked(labels, taints)),
            _ => (0, ROW_BYTES),
        };
        if size <= aside { Ok(()) } else { self.takes(size + ROW_BYTES + more) }
    }

    /// Whether there is room for a node that comes in by a join token.
    pub(super) fn room_to_enter(&self, labels: &[Label], size: usize) -> Result<(), Reason> {
        self.takes(size + labelled(labels) + NODE_BYTES + LEAVE_BYTES + 2 * ROW_BYTES)
    }

    /// Whether there is room for these nodes in a cluster: each order to one of its members names all of them.
    pub(super) fn room_among(&self, name: &Name, nodes: &[PlacedNode]) -> Result<(), Reason> {
        let hosts = nodes.iter().filter_map(|placed| self.nodes.get(&placed.node));
        let new: usize = hosts.map(|node| named(&node.host)).sum();
        let (mut members, mut list) = (0_usize, self.clusters.get(name).map_or(0, |c| set(&c.settings)));
        for member in self.members(name) {
            (members, list) = (members + 1, list + named(&member.host));
        }
        self.takes(members * new + nodes.len() * (list + new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::{Digest, Generation, Millis, NodeId, RaftId, SealKey, SiteId};
    use crate::orders::action::{NodeRole, RevokeMode};
    use crate::orders::outcome::Outcome;
    use crate::site::assignment::{Assignment, Citation, Member, Stage};
    use crate::site::state::{LiveIntent, NodePhase, Quarantine, Tombstone};

    fn size<T: serde::Serialize>(value: &T) -> usize {
        postcard::to_vec(value).unwrap().len()
    }

    /// The longest values that there can be.
    const CITES: Citation = Citation { digest: Digest([9; 32]), index: u64::MAX };
    const LATE: Millis = Millis(u64::MAX);

    fn longest_node() -> NodeRecord {
        let (host, name): (HostName, Name) =
            ("h".repeat(63).parse().unwrap(), "n".repeat(63).parse().unwrap());
        let (node, most) = (NodeId([9; 32]), Generation(u64::MAX));
        let address = "2001:db80:aaaa:bbbb:cccc:dddd:eeee:ffff".to_owned();
        let role = NodeRole::Worker;
        let member = Member { node, host: host.clone(), address: address.clone(), role, slot: u16::MAX };
        let mut record = NodeRecord::new(node, host, CITES, LATE);
        record.phase =
            NodePhase::Attached { cluster: name.clone(), role, done: Some(Stage::Restore), cites: CITES };
        record.slot = Some(u16::MAX);
        record.quarantine = Some(Quarantine { since: LATE, machines: ["m".repeat(128), "m".repeat(128)] });
        record.seal = Some((SealKey([9; 32]), u64::MAX));
        record.address = Some(address);
        record.said = (u64::MAX, u64::MAX);
        record.assignment = Some(Assignment {
            site: SiteId(Digest([9; 32])),
            node,
            generation: most,
            cluster: name.clone(),
            driver: name,
            version: "100000.100000.100000-rc.1".parse().unwrap(),
            bundle: Digest([9; 32]),
            settings: Settings::default(),
            role,
            stage: Stage::Restore,
            members: vec![member],
            first: node,
            cites: CITES,
            created_by: CITES,
        });
        (record.assigned_at, record.assignments, record.agent_orders) = (LATE, most, most);
        record.seat = Some(RaftId(u64::MAX));
        record
    }

    #[test]
    fn nothing_is_larger_than_it_weighs() {
        let node = longest_node();
        let order = node.assignment.as_ref().unwrap();
        assert!(size(&order.members[0]) <= named(&node.host));
        // Its parts in upgrades and in its cluster have the rest.
        let rest = 400;
        assert!(size(&(node.node, &node)) + rest <= NODE_BYTES + named(&node.host));
        let (by, host) = ("n".repeat(63).parse().unwrap(), node.host.clone());
        let live =
            LiveIntent { cites: CITES, at: LATE, by, envelope: Vec::new(), finished: Some(LATE), held: true };
        assert!(size(&(CITES.digest, live)) <= ROW_BYTES);
        let tomb = Tombstone { host, cites: CITES, at: LATE, mode: RevokeMode::Isolate };
        assert!(size(&(node.node, tomb)) <= ROW_BYTES);
    }

    #[test]
    fn a_reason_is_kept_with_a_bound() {
        let long = Reason::Precondition {
            code: "agent_upgrade_running".into(),
            text: "ø".repeat(500),
            remedy: Some("x".repeat(500)),
        };
        let short = Outcome::Rejected(long.shortened());
        assert!((REASON_BYTES..=OUTCOME_BYTES).contains(&size(&short)));
        let long = Outcome::Rejected(Reason::Malformed { what: "ø".repeat(500) }.shortened());
        assert!(size(&long) <= OUTCOME_BYTES);
    }
}
