//! Takes nodes out of a cluster: detach, delete, and the clean-up after them.

use super::SiteState;
use super::cluster::ClusterPhase;
use super::nodes::NodePhase;
use crate::basics::driver::capabilities;
use crate::basics::ids::{Generation, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::orders::intent::ObjectRef;
use crate::orders::outcome::{Reason, refuse};
use crate::site::assignment::Citation;

impl SiteState {
    pub(super) fn detach(
        &mut self,
        name: &Name,
        nodes: &[NodeId],
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let cluster =
            self.clusters.get(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        cluster.check_stays()?;
        for node in nodes {
            let here = self
                .nodes
                .get(node)
                .is_some_and(|n| matches!(&n.phase, NodePhase::Attached { cluster: c, .. } if c == name));
            if !here {
                return Err(Reason::NodeNotInCluster { node: *node, cluster: name.clone() });
            }
        }
        self.keeps_control_plane(name, nodes)?;
        self.keeps_registry(name, nodes)?;
        for node in nodes {
            self.begin_leave(node, cites);
        }
        // Mark all of them as leaving first, so that none is chosen to take another one out.
        for leaving in nodes.iter().filter_map(|n| self.nodes.get(n).cloned()).collect::<Vec<_>>() {
            self.begin_removal(name, &leaving, cites, false);
        }
        self.forget_attached(name);
        self.settle_attach(name);
        Ok(self.bump(ObjectRef::Cluster(name.clone())))
    }

    /// A detach with choices for its drains. Nodes that already wait for their drain are drained by this intent from
    /// now on, and still leave by the earlier one.
    pub(super) fn detach_with_choices(
        &mut self,
        name: &Name,
        nodes: &[NodeId],
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let release = |node: &NodeId| self.clusters.get(name)?.removals.get(node);
        let (waiting, new): (Vec<NodeId>, Vec<NodeId>) =
            nodes.iter().partition(|node| release(node).is_some_and(|release| !release.revoked));
        let generation = self.detach(name, &new, cites)?;
        for node in &waiting {
            if let Some(release) = self.clusters.get_mut(name).and_then(|c| c.removals.get_mut(node)) {
                release.cites = cites;
            }
        }
        Ok(generation)
    }

    /// Refuses to remove the last control plane node while other members stay. In a cluster that serves, one that
    /// serves must stay.
    fn keeps_control_plane(&self, name: &Name, leaving: &[NodeId]) -> Result<(), Reason> {
        let serves = self.serves(name);
        let is_control_plane = |n: &super::NodeRecord| n.phase.role() == Some(NodeRole::ControlPlane);
        let staying: Vec<_> = self.staying(name).filter(|n| !leaving.contains(&n.node)).collect();
        let last = self.staying(name).find(|n| is_control_plane(n) && leaving.contains(&n.node));
        let kept = staying.iter().any(|n| is_control_plane(n) && (!serves || n.phase.serves()));
        match last {
            Some(last) if !kept && !staying.is_empty() => {
                Err(Reason::LastControlPlane { node: last.node, cluster: name.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Members that are not leaving.
    pub(super) fn staying(&self, name: &Name) -> impl Iterator<Item = &super::NodeRecord> {
        self.members(name).filter(|n| matches!(n.phase, NodePhase::Attached { .. }))
    }

    /// Whether a member that stays has initialized the cluster or joined it.
    fn serves(&self, name: &Name) -> bool {
        self.staying(name).any(|n| n.phase.serves())
    }

    /// The rehearsal's stand-in API server keeps its registry on the first node alone, so that node
    /// leaves last. A real control plane has no such node.
    fn keeps_registry(&self, name: &Name, leaving: &[NodeId]) -> Result<(), Reason> {
        let Some(cluster) = self.clusters.get(name) else { return Ok(()) };
        let Some(first) = cluster.first.filter(|f| leaving.contains(f)) else { return Ok(()) };
        let others_stay = self
            .members(name)
            .any(|n| matches!(n.phase, NodePhase::Attached { .. }) && !leaving.contains(&n.node));
        if !capabilities(cluster.driver.as_str()).simulated || cluster.public.is_empty() || !others_stay {
            return Ok(());
        }
        let host = self.nodes.get(&first).map(|n| n.host.to_string()).unwrap_or_default();
        refuse(
            "rehearsal_first",
            format!("{host} holds the registry of the rehearsal {name}, so it leaves last"),
            format!("detach the other nodes first, or qb cluster delete {name}"),
        )
    }

    /// Starts to take a node out of its cluster. One that has done nothing yet returns to the pool at once.
    pub(super) fn begin_leave(&mut self, node: &NodeId, cites: Citation) {
        let now = self.log_time;
        let Some(record) = self.nodes.get_mut(node) else { return };
        let NodePhase::Attached { cluster, role, .. } = record.phase.clone() else { return };
        let untouched = record.assignment.is_none();
        record.phase = if untouched {
            NodePhase::Pool
        } else {
            NodePhase::Detaching { cluster: cluster.clone(), role, cites }
        };
        if untouched {
            record.slot = None;
        }
        record.since = now;
        self.bump(ObjectRef::Node(*node));
        if let Some(cluster) = self.clusters.get_mut(&cluster) {
            cluster.offers.remove(node);
            if let Some(attach) = &mut cluster.attach {
                attach.nodes.retain(|n| n != node);
            }
            if !untouched {
                if cluster.attach.is_none() {
                    // Drop the recorded times of the last change.
                    cluster.stages.retain(|s| s.word == "leave" && s.ended.is_none());
                }
                cluster.stage_begins("leave", now);
            }
        }
    }

    /// After members left: ends an attach whose nodes are all gone, empties a cluster without
    /// members, removes one that is being deleted.
    pub(super) fn forget_attached(&mut self, name: &Name) {
        let now = self.log_time;
        self.forget_removals(name);
        self.settle_adoption(name);
        self.leave_lost_store(name);
        let left = self.members(name).count();
        let serves = self.serves(name);
        let staying: Vec<NodeId> = self.staying(name).map(|n| n.node).collect();
        let Some(cluster) = self.clusters.get_mut(name) else { return };
        cluster.marks.retain(|node, _| staying.contains(node));
        let mut finished = Vec::new();
        if cluster.attach.as_ref().is_some_and(|a| a.placed && a.nodes.is_empty()) {
            finished.extend(cluster.attach.take().map(|a| a.cites.digest));
        }
        if !serves {
            // No member has the cluster's data any more: the next one initializes it again.
            cluster.public.clear();
            cluster.offers.clear();
            if let (ClusterPhase::Ready, Some(attach)) = (cluster.phase, &cluster.attach) {
                let checked = attach.checked.is_some();
                cluster
                    .enter(if checked { ClusterPhase::Initializing } else { ClusterPhase::Preflight }, now);
            }
        }
        if cluster.first.is_some_and(|f| !staying.contains(&f)) {
            cluster.first = None;
        }
        if left == 0 {
            cluster.stage_ends("leave", now);
            if let Some(delete) = cluster.deleting {
                finished.push(delete.digest);
                self.clusters.remove(name);
                self.bump(ObjectRef::Cluster(name.clone()));
            } else if cluster.attach.is_none() {
                cluster.enter(ClusterPhase::Empty, now);
            }
        }
        self.choose_first(name);
        self.settle_cluster_upgrade(name);
        self.settle_rotation(name, now);
        self.forget_restore(name);
        self.settle_restore(name);
        for digest in finished {
            self.finish(&digest);
        }
    }

    /// Returns waiting members to the pool if a restored store is lost before they joined it. No member could take them
    /// in, and the intent of a restore does not allow a new cluster.
    fn leave_lost_store(&mut self, name: &Name) {
        let Some(cluster) = self.clusters.get(name).filter(|_| !self.serves(name)) else { return };
        let (Some(restore), Some(attach)) = (&cluster.restore, &cluster.attach) else { return };
        if attach.cites != restore.cites {
            return;
        }
        let (cites, nodes) = (restore.cites, attach.nodes.clone());
        for node in nodes {
            self.begin_leave(&node, cites);
        }
    }

    /// Chooses the member that initializes the cluster, if none is chosen: the first control plane member by host name.
    /// In a cluster that serves it is one that serves, or none, since initializing again would make a second cluster.
    pub(super) fn choose_first(&mut self, name: &Name) {
        let serves = self.serves(name);
        let first = self
            .staying(name)
            .filter(|n| n.phase.role() == Some(NodeRole::ControlPlane) && (!serves || n.phase.serves()))
            .min_by(|a, b| (&a.host, a.node).cmp(&(&b.host, b.node)))
            .map(|n| n.node);
        if let Some(cluster) = self.clusters.get_mut(name)
            && cluster.first.is_none()
        {
            cluster.first = first;
        }
    }

    pub(super) fn delete(&mut self, name: &Name, cites: Citation) -> Result<Generation, Reason> {
        self.dissolve(name, cites, ClusterPhase::Deleting)
    }

    /// Has all members leave, in the way that `phase` stands for. The cluster is forgotten after the last one.
    pub(super) fn dissolve(
        &mut self,
        name: &Name,
        cites: Citation,
        phase: ClusterPhase,
    ) -> Result<Generation, Reason> {
        let now = self.log_time;
        let cluster =
            self.clusters.get_mut(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        cluster.check_stays()?;
        cluster.deleting = Some(cites);
        let attach = cluster.attach.take();
        cluster.stages.clear();
        cluster.stage_begins("leave", now);
        cluster.enter(phase, now);
        let generation = self.bump(ObjectRef::Cluster(name.clone()));
        if let Some(attach) = attach {
            self.finish(&attach.cites.digest);
        }
        let members: Vec<NodeId> = self.members(name).map(|n| n.node).collect();
        for node in members {
            self.begin_leave(&node, cites);
        }
        self.forget_attached(name);
        Ok(generation)
    }
}
