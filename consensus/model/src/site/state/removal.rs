//! Leaving members that a control plane member has to remove from the cluster first, and its confirmation.

use super::SiteState;
use super::nodes::NodeRecord;
use crate::basics::driver::capabilities;
use crate::basics::ids::{Generation, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::orders::intent::ObjectRef;
use crate::site::assignment::{Assignment, Citation, Member, Stage};
use crate::site::removal::Removal;

impl SiteState {
    /// The leaving node's order to leave, as proof for the control plane member `by` that removes it. A revoked node gets no
    /// such order itself. None while the intent is held, or if `by` cannot remove nodes.
    pub fn removal_order(&self, name: &Name, node: &NodeId, by: &NodeId) -> Option<Assignment> {
        let cluster = self.clusters.get(name)?;
        let removal = cluster.removals.get(node)?;
        if self.held(&removal.cites) || !self.may_remove(name, by) {
            return None;
        }
        let mut order = self.assignment(cluster, node, (removal.member.role, Stage::Leave), removal.cites);
        if removal.revoked {
            order.members.push(removal.member.clone());
            order.members.sort_by_key(|m| m.node);
        }
        Some(Assignment { generation: removal.generation, first: cluster.first.unwrap_or(*by), ..order })
    }

    /// Whether a node is a control plane member that stays, so that it can remove others.
    pub fn may_remove(&self, name: &Name, by: &NodeId) -> bool {
        self.nodes.get(by).is_some_and(|n| n.phase.cluster() == Some(name) && is_control_plane(n))
    }

    /// Records that a leaving member has to be removed, if control plane members stay that can do it. Call it after the
    /// member was marked as leaving.
    pub(super) fn begin_removal(
        &mut self,
        name: &Name,
        leaving: &NodeRecord,
        cites: Citation,
        revoked: bool,
    ) {
        let Some(cluster) = self.clusters.get(name) else { return };
        let member = as_member(leaving).filter(|_| leaving.assignment.is_some());
        let (Some(member), true) = (member, capabilities(cluster.driver.as_str()).kubernetes) else { return };
        // The Node and the etcd member of an adopted machine are not qb's to delete.
        if cluster.deleting.is_some()
            || cluster.is_adopted()
            || !self.staying(name).any(|n| n.node != leaving.node && is_control_plane(n))
        {
            return;
        }
        let (generation, since) = (leaving.assignments.next(), self.log_time);
        let removal = Removal { member, cites, generation, since, revoked };
        if let Some(cluster) = self.clusters.get_mut(name) {
            cluster.removals.entry(leaving.node).or_insert(removal);
        }
    }

    /// Continues the removal of a leaving member that was revoked meanwhile.
    pub(super) fn removal_revoked(&mut self, name: &Name, node: &NodeId, cites: Citation) {
        let removal = self.clusters.get_mut(name).and_then(|c| c.removals.get_mut(node));
        if let Some(removal) = removal {
            (removal.revoked, removal.cites) = (true, cites);
        }
    }

    /// Drops all removals if no control plane member is left.
    pub(super) fn forget_removals(&mut self, name: &Name) {
        let nobody = !self.staying(name).any(is_control_plane);
        if let Some(cluster) = self.clusters.get_mut(name).filter(|c| nobody || c.deleting.is_some()) {
            cluster.removals.clear();
        }
    }

    /// Records that a control plane member has removed a node.
    pub(super) fn removed(
        &mut self,
        by: &NodeId,
        node: &NodeId,
        generation: Generation,
    ) -> Result<String, String> {
        let record = self.nodes.get(by).ok_or("not on the roster")?;
        let name = record.phase.cluster().cloned().filter(|_| is_control_plane(record));
        let name = name.ok_or("only control plane nodes that serve take others out")?;
        let cluster = self.clusters.get_mut(&name).ok_or("no such cluster")?;
        match cluster.removals.get(node) {
            Some(removal) if removal.generation == generation => {}
            Some(_) => return Err("answers an earlier way out of that node".into()),
            None => return Err("that node is not to be taken out".into()),
        }
        let removal = cluster.removals.remove(node).ok_or("that node is not to be taken out")?;
        self.bump(ObjectRef::Node(*node));
        self.finish_detach(&name);
        Ok(format!("{} was removed from cluster {name}", removal.member.host))
    }
}

/// A node as a member of its cluster. None if it never announced an address, since it got no orders then.
pub(super) fn as_member(node: &NodeRecord) -> Option<Member> {
    Some(Member {
        node: node.node,
        host: node.host.clone(),
        address: node.address.clone()?,
        role: node.phase.role()?,
        slot: node.slot?,
    })
}

/// Whether a node is a ready control plane member that is not leaving.
pub(crate) fn is_control_plane(node: &NodeRecord) -> bool {
    node.phase.serves() && node.phase.role() == Some(NodeRole::ControlPlane)
}
