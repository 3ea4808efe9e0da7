//! The warnings of an order that disrupts machines: what it would wait for, its downtime, and a higher feature level.
//! They change with the reports, so they are not in the plan's digest.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::groups::Effective;
use qb_model::Name;
use qb_model::action::{Action, NodeRole};
use qb_model::basics::driver::capabilities;
use qb_model::plan::permits::{self, Blocker, Schedule, Status};
use qb_model::site::permit::{Component, Operation};
use qb_model::state::{NodeRecord, Obstacle, SiteState};
use qb_portal::view::PlannedNode;

use super::Planner;

/// Most causes of a wait that a plan names.
const MAX_CAUSES: usize = 5;
const ENABLES_PERMITS: &str = "! site  begins to use permits: afterwards agents of 0.3 or earlier cannot join, and no node can return to them";

fn is_control_plane(node: &NodeRecord) -> bool {
    node.phase.role() == Some(NodeRole::ControlPlane)
}

fn has_kubernetes(state: &SiteState, cluster: &Name) -> bool {
    state.cluster(cluster).is_some_and(|it| capabilities(it.driver.as_str()).kubernetes)
}

/// Whether a power-off takes most control plane nodes away while the voters still wait for their turn.
fn loses_witnesses_early(state: &SiteState, cluster: &Name) -> bool {
    let is_late = |node: &&NodeRecord| {
        node.seat.is_some() && is_control_plane(node) && node.phase.cluster() == Some(cluster)
    };
    state.nodes().values().filter(is_late).count() * 2 < state.control_plane(cluster)
}

impl Planner<'_> {
    /// The warnings for an action that leads to the state `after`, with the nodes of its plan.
    pub(super) fn disruption(
        &self,
        action: &Action,
        after: &SiteState,
        planned: &[PlannedNode],
    ) -> Vec<String> {
        let state = self.state;
        if action.operations().contains(&Operation::PowerOff) {
            let early = state.clusters().keys().filter(|cluster| loses_witnesses_early(state, cluster));
            return early.filter_map(|cluster| self.fencing_warning(cluster)).collect();
        }
        // An order's further operations follow from its first.
        let Some(operation) = action.operations().first().copied().filter(|it| it.needs_permit()) else {
            return Vec::new();
        };
        let enables = permits::are_wanted_for(state, action) && permits::can_enable(state, self.board);
        let action = action.inner();
        let mut nodes =
            Vec::from_iter(state.nodes().values().filter(|node| self.disrupts(action, after, planned, node)));
        nodes.sort_by(|a, b| a.host.cmp(&b.host));
        let mut lines = self.waits((action, operation), after, &nodes, enables || state.uses_permits());
        lines.extend(self.downtime(operation, &nodes));
        if enables {
            lines.push(ENABLES_PERMITS.to_owned());
        }
        lines
    }

    /// The warnings for an order that would be queued. Its downtime is judged by the present state.
    pub(super) fn queue_warnings(
        &self,
        action: &Action,
        obstacle: &Obstacle,
        planned: &[PlannedNode],
    ) -> Vec<String> {
        let state = self.state;
        let mut lines =
            vec![format!("! order  is queued, because {obstacle}; it is checked again at its turn")];
        let nodes = state.nodes().values().filter(|node| self.disrupts(action.inner(), state, planned, node));
        if let Some(operation) = action.operations().first() {
            lines.extend(self.downtime(*operation, &Vec::from_iter(nodes)));
        }
        if !state.uses_permits() {
            lines.push(ENABLES_PERMITS.to_owned());
        }
        lines
    }

    fn disrupts(
        &self,
        action: &Action,
        after: &SiteState,
        planned: &[PlannedNode],
        node: &NodeRecord,
    ) -> bool {
        let state = self.state;
        let serves = |cluster: &Name| {
            node.phase.serves() && node.phase.cluster() == Some(cluster) && has_kubernetes(state, cluster)
        };
        let settings = |of: &SiteState, cluster: &Name| {
            Effective::of(of.groups(cluster).into_iter().map(|(group, _)| group), &node.labels).settings
        };
        let has_new_settings =
            |cluster: &Name| serves(cluster) && settings(state, cluster) != settings(after, cluster);
        let leaves = |of: &SiteState| of.clusters().values().any(|it| it.removals.contains_key(&node.node));
        let own = planned.iter().find(|it| it.node == node.node);
        match action {
            Action::NodeMaintain(order) => order.nodes.contains(&node.node),
            Action::ClusterEtcdReplace(member) => member.node == node.node,
            Action::AgentUpgrade { .. } => true,
            Action::ClusterUpgrade { .. } => own.is_some_and(|it| !it.stages.is_empty()),
            Action::ClusterAttach { .. } => own.is_some_and(|it| it.role == Some(NodeRole::ControlPlane)),
            Action::ClusterDetach { .. } | Action::NodeRevoke { .. } => leaves(after) && !leaves(state),
            // Most options leave workers alone, and the others reach the control plane, too.
            Action::ClusterConfigure(new) => serves(&new.cluster) && is_control_plane(node),
            Action::ClusterRegistryLogin(new) => serves(&new.cluster),
            Action::ClusterRotateCa { cluster, .. } => serves(cluster),
            Action::ClusterGroupSet(new) => has_new_settings(&new.cluster),
            Action::ClusterGroupRemove { cluster, .. } => has_new_settings(cluster),
            _ => false,
        }
    }

    /// One line for each cause for which some of `nodes` would wait.
    fn waits(
        &self,
        (action, operation): (&Action, Operation),
        after: &SiteState,
        nodes: &[&NodeRecord],
        has_permits: bool,
    ) -> Vec<String> {
        // A node that leaves has its claim as soon as the order is accepted.
        let state = if operation == Operation::Detach { after } else { self.state };
        let schedule = Schedule::of(state, self.board, self.now);
        let mut causes = BTreeMap::<String, (&NodeRecord, usize)>::new();
        for &node in nodes {
            let check = |batch: u16| schedule.check(&node.node, operation, batch.into()).err();
            let blocker = match action {
                Action::ClusterDetach { .. } | Action::NodeRevoke { .. } => {
                    schedule.blocker(&node.node, operation).cloned()
                }
                Action::ClusterAttach { cluster, .. } => before_join(&schedule, cluster),
                Action::ClusterUpgrade { batch, .. } | Action::AgentUpgrade { batch, .. } => check(*batch),
                Action::NodeMaintain(order) => {
                    check(order.batch).filter(|it| has_permits || holds_without_permits(it))
                }
                _ => check(1).filter(|_| has_permits),
            };
            if let Some(blocker) = blocker {
                causes.entry(blocker.words(state)).or_insert((node, 0)).1 += 1;
            }
        }
        let lines = causes.into_iter().take(MAX_CAUSES).map(|(cause, (first, all))| {
            let more = if all > 1 { format!(" and {} more", all - 1) } else { String::new() };
            format!("! {}{more}  the {} would now wait {cause}", first.host, operation.noun())
        });
        lines.collect()
    }

    /// The line for an order that takes away the API and most control plane nodes, if the cluster has fencing.
    pub(super) fn fencing_warning(&self, cluster: &qb_model::Name) -> Option<String> {
        let (set, _) = self.state.options(cluster)?;
        set.options.iter().find(|one| one.key == qb_drivers::options::FENCING && one.value == "on")?;
        Some(format!(
            "! cluster {cluster}  has fencing: labelled pods may stop, and machines with their volumes be reset; to avoid that, first run `qb cluster set {cluster} fencing=off`"
        ))
    }

    /// The clusters, and the site, that cannot spare one of `nodes`. Other operations have warnings of their own.
    fn downtime(&self, operation: Operation, nodes: &[&NodeRecord]) -> Vec<String> {
        let mut lines = Vec::new();
        if matches!(operation, Operation::Reboot | Operation::Update | Operation::Upgrade) {
            let control = nodes.iter().filter(|node| is_control_plane(node));
            for cluster in BTreeSet::from_iter(control.filter_map(|node| node.phase.cluster())) {
                let members = self.state.control_plane(cluster);
                lines.extend(self.fencing_warning(cluster).filter(|_| members == 1));
                if members <= 2 && has_kubernetes(self.state, cluster) {
                    let members =
                        if members == 1 { "one control plane node" } else { "two control plane nodes" };
                    lines.push(format!(
                        "! cluster {cluster}  has only {members}: its API is unavailable while a control plane node restarts"
                    ));
                }
            }
        }
        let voters = &self.raft.voters;
        if voters.len() <= 2
            && operation.takes().contains(&Component::Agent)
            && nodes.iter().any(|node| voters.values().any(|voter| *voter == node.node))
        {
            let voters = if voters.len() == 1 { "one voter" } else { "two voters" };
            lines.push(format!("! site  has only {voters}: it accepts no orders while a voter restarts"));
        }
        lines
    }
}

/// What a new control plane node would wait for. [`Schedule::check`] cannot tell, since the machine has no cluster yet.
fn before_join(schedule: &Schedule<'_>, cluster: &Name) -> Option<Blocker> {
    let ahead = schedule.claims().iter().find(|claim| {
        claim.cluster == Some(cluster)
            && claim.is_control_plane
            && matches!(claim.status, Status::Granted | Status::Running)
            && [Component::Kubelet, Component::Etcd, Component::Pods].into_iter().any(|it| claim.takes(it))
    })?;
    Some(Blocker::Behind { node: ahead.node, operation: ahead.request.operation })
}

/// Whether maintenance also waits for this without permits.
fn holds_without_permits(blocker: &Blocker) -> bool {
    match blocker {
        Blocker::Behind { operation, .. } => operation.is_maintenance(),
        other => matches!(other, Blocker::Redundancy { .. } | Blocker::Silent(_)),
    }
}

#[cfg(test)]
mod tests;
