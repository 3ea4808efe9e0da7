//! Clusters and their members, as intents and the signed results of nodes show them.

use std::collections::BTreeSet;

use super::{Origin, VerifiedCluster, VerifiedSite, VerifiedUpgrade};
use crate::basics::ids::{Digest, Generation, Name, NodeId, Version};
use crate::orders::action::{Action, NodeRole, Placement};
use crate::orders::intent::ObjectRef;
use crate::orders::settings::{ChosenSettings, KUBEADM, Settings};
use crate::orders::statement::NodeCommand;
use crate::site::assignment::{NodeResult, Stage};
use crate::site::state::{HealingStep, Remedy};

fn created(
    driver: Name,
    (version, bundle): (&Version, Digest),
    settings: Option<ChosenSettings>,
    origin: &Origin,
) -> VerifiedCluster {
    let (version, created) = (version.clone(), origin.clone());
    VerifiedCluster { driver, version, bundle, settings, created, upgrade: None, upgraded: BTreeSet::new() }
}

impl VerifiedSite {
    /// Applies an order whose outcome is the new generation of its cluster. Others are ignored.
    pub(super) fn apply_cluster_order(&mut self, action: &Action, origin: &Origin, generation: Generation) {
        let cluster = match action {
            Action::ClusterCreate { cluster, driver, version, bundle, settings } => {
                // A restore of the site may have dropped an earlier cluster of this name.
                self.delete(cluster);
                let settings = Settings::of(settings.as_ref()).ok().and_then(|all| all.chosen());
                self.clusters
                    .insert(cluster.clone(), created(driver.clone(), (version, *bundle), settings, origin));
                cluster
            }
            Action::ClusterAdopt { cluster, version, bundle, nodes } => {
                let Ok(driver) = KUBEADM.parse() else { return };
                let new = created(driver, (version, *bundle), Settings::adopted().chosen(), origin);
                self.clusters.entry(cluster.clone()).or_insert(new);
                for one in nodes {
                    self.nodes.entry(one.node).and_modify(|known| known.name = one.name.clone());
                    self.attach(cluster, one.node, Some(one.role));
                }
                cluster
            }
            Action::ClusterDelete { cluster } | Action::ClusterRelease { cluster } => {
                return self.delete(cluster);
            }
            Action::ClusterAttach { cluster, placement: Placement::Explicit { nodes }, .. } => {
                nodes.iter().for_each(|placed| self.attach(cluster, placed.node, Some(placed.role)));
                cluster
            }
            Action::ClusterAttach { cluster, placement, .. } => {
                if let Placement::Named { nodes, .. } = placement {
                    nodes.iter().for_each(|node| self.attach(cluster, *node, None));
                }
                self.placed_by_leader.insert(cluster.clone());
                cluster
            }
            Action::ClusterDetach { cluster, nodes } => {
                self.detach(nodes);
                cluster
            }
            Action::ClusterUpgrade { cluster, version, bundle, .. } => {
                if let Some(known) = self.clusters.get_mut(cluster) {
                    let new =
                        VerifiedUpgrade { origin: origin.clone(), version: version.clone(), bundle: *bundle };
                    let old = known.upgrade.replace(new);
                    if old.is_none_or(|old| (&old.version, &old.bundle) != (version, bundle)) {
                        known.upgraded.clear();
                    }
                }
                cluster
            }
            Action::ClusterRestore { cluster, others, .. } => {
                // The others leave, and the site attaches them again if it can.
                if !others.is_empty() {
                    self.placed_by_leader.insert(cluster.clone());
                }
                cluster
            }
            Action::ClusterUpgradeStop { cluster, .. }
            | Action::ClusterBackup { cluster }
            | Action::ClusterManage { cluster, .. }
            | Action::ClusterLabel { cluster, .. }
            | Action::ClusterAddonSet { cluster, .. }
            | Action::ClusterAddonRemove { cluster, .. } => cluster,
            _ => return,
        };
        self.generations.insert(ObjectRef::Cluster(cluster.clone()), generation);
    }

    pub(super) fn apply_node_command(&mut self, command: &NodeCommand) {
        // Results of later releases change nothing that this one knows.
        match postcard::from_bytes(&command.result) {
            Ok(NodeResult::Done { .. }) => self.stage_done(command.node, command.stage),
            Ok(NodeResult::Removed { node, .. }) => self.bump(&ObjectRef::Node(node)),
            Ok(NodeResult::Healed(HealingStep { node, remedy: Remedy::Replace(spare), .. })) => {
                let Some(cluster) = self.cluster_of(&node) else { return self.forget_inexact_generations() };
                self.detach(&[node]);
                self.bump(&ObjectRef::Cluster(cluster.clone()));
                self.attach(&cluster, spare, Some(NodeRole::Worker));
                self.bump(&ObjectRef::Cluster(cluster));
            }
            _ => {}
        }
    }

    fn stage_done(&mut self, node: NodeId, stage: u8) {
        if stage == Stage::Leave as u8 || stage == Stage::HandBack as u8 {
            self.bump(&ObjectRef::Node(node));
        }
        if stage == Stage::Leave as u8 || stage == Stage::Restore as u8 {
            // Either can end the restore of a cluster, which attaches nodes without an intent.
            self.forget_inexact_generations();
        }
        match self.cluster_of(&node) {
            Some(cluster) if stage == Stage::Upgrade as u8 => {
                if let Some(known) = self.clusters.get_mut(&cluster) {
                    known.upgraded.insert(node);
                }
                self.settle_upgrade(&cluster);
            }
            // No intent names this node, so the leader has placed it.
            None if stage == Stage::Prepare as u8 && self.placed_by_leader.len() == 1 && !self.restored => {
                if let Some(cluster) = self.placed_by_leader.first().cloned() {
                    self.attach(&cluster, node, None);
                }
            }
            _ => {}
        }
    }

    fn cluster_of(&self, node: &NodeId) -> Option<Name> {
        self.nodes.get(node)?.cluster.clone()
    }

    fn attach(&mut self, cluster: &Name, node: NodeId, role: Option<NodeRole>) {
        if let Some(known) = self.nodes.get_mut(&node) {
            (known.cluster, known.role) = (Some(cluster.clone()), role);
        }
        self.bump(&ObjectRef::Node(node));
    }

    pub(super) fn detach(&mut self, nodes: &[NodeId]) {
        let mut clusters = BTreeSet::new();
        for node in nodes {
            let Some(known) = self.nodes.get_mut(node) else { continue };
            let Some(cluster) = known.cluster.take() else { continue };
            known.role = None;
            clusters.insert(cluster);
            self.bump(&ObjectRef::Node(*node));
        }
        self.drop_marks(nodes);
        clusters.iter().for_each(|cluster| self.settle_upgrade(cluster));
    }

    fn delete(&mut self, cluster: &Name) {
        let members: Vec<NodeId> = self.members(cluster).iter().map(|node| node.id).collect();
        self.detach(&members);
        self.clusters.remove(cluster);
        self.generations.remove(&ObjectRef::Cluster(cluster.clone()));
        if self.placed_by_leader.remove(cluster) {
            self.generations.retain(|object, _| !matches!(object, ObjectRef::Node(_)));
        }
        self.drop_orphans();
    }

    /// Takes the version of the upgrade once every member has it.
    fn settle_upgrade(&mut self, name: &Name) {
        let members: BTreeSet<NodeId> = self.members(name).iter().map(|node| node.id).collect();
        let Some(cluster) = self.clusters.get_mut(name) else { return };
        cluster.upgraded.retain(|node| members.contains(node));
        if members.is_empty() {
            cluster.upgrade = None;
        } else if let Some(upgrade) = cluster.upgrade.as_ref().filter(|_| cluster.upgraded == members) {
            (cluster.version, cluster.bundle) = (upgrade.version.clone(), upgrade.bundle);
        }
    }

    fn bump(&mut self, object: &ObjectRef) {
        if let Some(generation) = self.generations.get_mut(object) {
            *generation = generation.next();
        }
    }

    fn forget_inexact_generations(&mut self) {
        for cluster in &self.placed_by_leader {
            self.generations.remove(&ObjectRef::Cluster(cluster.clone()));
        }
    }
}
