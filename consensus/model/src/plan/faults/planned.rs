//! Tells the effects of planned restarts from faults.
//!
//! A reboot, an upgrade, a restore, new options and new certificates take services down on purpose. Only what follows
//! from that is expected, and only for a limited time. This decides a cluster's state and its alert. Planners do not use
//! it: for them, a node that is down on purpose is down.

use super::diagnosis::Diagnosis;
use super::machine::silence;
use super::readings::{kubernetes, unhealthy_units};
use super::restarts::{downtime_ms, reboots};
use crate::basics::ids::Millis;
use crate::plan::members::is_control_plane;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{
    API_SERVER, Board, KubernetesHealth, NodeCondition, POD_NETWORK, REBOOT_MS, SETTLE_MS, SILENT_MS, STORE,
    Subject, Trouble, Unit,
};
use crate::site::state::{Cluster, NodeRecord, SiteState};

/// The units that fail on any node while the control plane has no majority.
const NEED_MAJORITY: [&str; 3] = [API_SERVER, STORE, POD_NETWORK];

/// The planned restarts in one cluster.
pub struct Planned<'a> {
    state: &'a SiteState,
    board: &'a Board,
    cluster: &'a Cluster,
    now: Millis,
    /// The members that restart, each with the milliseconds for which it may be down.
    restarts: Vec<(&'a NodeRecord, u64)>,
    /// Whether the control plane loses its majority with any one node.
    needs_all: bool,
}

impl<'a> Planned<'a> {
    /// Finds the members that restart as planned at `now`.
    pub fn new(state: &'a SiteState, board: &'a Board, cluster: &'a Cluster, now: Millis) -> Self {
        let restart = |node: &'a NodeRecord| Some((node, downtime_ms(state, board, cluster, node, now)?));
        let restarts = state.members(&cluster.name).filter_map(restart).collect();
        Self { state, board, cluster, now, restarts, needs_all: state.control_plane(&cluster.name) <= 2 }
    }

    /// The restarting members that can still explain something that began at `since`.
    fn causes(&self, since: Option<Millis>) -> impl Iterator<Item = &NodeRecord> {
        let age = since.map_or(u64::MAX, |since| self.now.since(since));
        self.restarts.iter().filter(move |(_, limit)| age < *limit).map(|(node, _)| *node)
    }

    /// Whether a planned restart explains that this unit of a member is not well.
    pub fn explains_unit(&self, node: &NodeRecord, unit: &Unit) -> bool {
        let needs_majority = self.needs_all && NEED_MAJORITY.contains(&unit.name.as_str());
        self.causes(unit.since)
            .any(|cause| cause.node == node.node || (needs_majority && is_control_plane(cause)))
    }

    /// Whether a planned restart explains this trouble of a reading.
    pub fn explains(&self, trouble: &Trouble, health: &KubernetesHealth) -> bool {
        // A restored store has the Nodes of its backup until all members are registered and have reported.
        let is_restored =
            self.cluster.restore.as_ref().is_some_and(|restore| self.now.since(restore.since) < SETTLE_MS);
        let is_unready = matches!(
            trouble.node_condition(),
            Some(NodeCondition::NotRegistered | NodeCondition::Unknown | NodeCondition::NotReady)
        );
        if is_restored && is_unready {
            return true;
        }
        // Nodes that do not reach each other have no time of their own.
        self.causes(trouble.since.or(Some(health.read))).any(|cause| {
            let host = cause.host.as_str();
            if let Subject::Node(node) = trouble.subject() {
                return match trouble.node_condition() {
                    Some(NodeCondition::CutOff(other)) => node == host || other == host,
                    condition => node == host && condition == Some(NodeCondition::NotReady),
                };
            }
            let needs_it =
                self.needs_all || matches!(trouble.subject(), Subject::ApiServer | Subject::Lease(..));
            health.pod_nodes.get(&trouble.about).is_some_and(|node| node == host)
                || (trouble.core && needs_it && is_control_plane(cause))
        })
    }

    /// What is wrong with a member, and does not follow from a planned restart.
    pub(crate) fn fault(&self, node: &NodeRecord) -> Option<WaitingOn> {
        let Self { state, board, cluster, now, .. } = *self;
        if let Some(silent) = silence(board, node, now) {
            let received = board.get(&node.node)?;
            let is_away = received.report.maintenance.iter().any(|progress| progress.step.is_away());
            // The voters' verdict that it is gone can outlast its first reports after the boot.
            let is_back = now.since(received.at) < SILENT_MS && reboots(state, &received.report, now);
            let is_planned = is_back || (is_away && now.since(received.at) < REBOOT_MS);
            return (!is_planned).then_some(silent);
        }
        let mut units = unhealthy_units(state, board, cluster, &node.node, now);
        units.retain(|unit| !self.explains_unit(node, unit));
        Diagnosis { state, board, cluster, now }.of(node, &units)
    }

    /// Whether a member or something that the cluster itself needs has a fault.
    pub fn is_degraded(&self) -> bool {
        let Self { state, board, cluster, now, .. } = *self;
        state.members(&cluster.name).any(|node| node.phase.serves() && self.fault(node).is_some())
            || kubernetes(state, board, cluster, now).is_some_and(|health| {
                health.troubles.iter().any(|trouble| trouble.core && !self.explains(trouble, &health))
            })
    }
}
