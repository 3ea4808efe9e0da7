//! What has failed, as far as reports show. A machine without a recent report counts as down altogether.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::cordons::is_cordoned;
use crate::basics::ids::{Millis, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::plan::faults::readings::newest;
use crate::reports::board::{API_SERVER, Board, SETTLE_MS, STORE, STORE_SILENT, Unit};
use crate::site::assignment::Stage;
use crate::site::permit::Component;
use crate::site::state::{NodePhase, NodeRecord, SiteState};

/// The members of a cluster that count for its limits.
#[derive(Default)]
pub(super) struct Members {
    /// The members of etcd, also those that are joining or are not removed yet.
    pub(super) etcd: Vec<NodeId>,
    /// The control plane nodes that serve.
    pub(super) api_servers: Vec<NodeId>,
    /// How many workers serve.
    pub(super) workers: usize,
    /// Those of them that cannot run pods.
    pub(super) failed_workers: Vec<NodeId>,
    /// Those of the others that are cordoned.
    pub(super) cordoned_workers: Vec<NodeId>,
    /// For each zone with workers, how many of them have not failed.
    pub(super) zones: BTreeMap<String, usize>,
}

/// What the scheduler decides on.
pub(super) struct Health<'a> {
    pub(super) state: &'a SiteState,
    pub(super) board: &'a Board,
    pub(super) now: Millis,
    /// Read once, and not at all in a site at rest.
    members: OnceCell<BTreeMap<&'a Name, Members>>,
}

/// Whether a control plane node has its order to join, and is not done.
pub(super) fn is_entering_etcd(node: &NodeRecord) -> bool {
    matches!(node.phase, NodePhase::Attached { role: NodeRole::ControlPlane, done: Some(Stage::Prepare), .. })
        && node.assignment.as_ref().is_some_and(|order| order.stage == Stage::Join)
}

/// Whether this report of a unit means that the component does not work.
fn breaks(unit: &Unit, component: Component) -> bool {
    // The runtime of an adopted node is not qb's.
    let (is_runtime, is_kubelet) =
        (["qb-containerd", "containerd"].contains(&unit.name.as_str()), unit.name == "kubelet");
    !unit.well
        && match component {
            // A member with an alarm still votes.
            Component::Etcd => unit.name == STORE && unit.state == STORE_SILENT,
            Component::ApiServer => unit.name == STORE || unit.name == API_SERVER,
            Component::Runtime => is_runtime,
            Component::Kubelet | Component::Pods => is_runtime || is_kubelet,
            Component::Agent | Component::Machine => false,
        }
}

impl<'a> Health<'a> {
    pub(super) fn new(state: &'a SiteState, board: &'a Board, now: Millis) -> Self {
        Self { state, board, now, members: OnceCell::new() }
    }

    /// Whether a machine is revoked, or does not report.
    pub(super) fn is_silent(&self, node: &NodeId) -> bool {
        self.state.node(node).is_none() || !self.board.answers(node, self.now)
    }

    fn units(&self, node: &NodeId) -> impl Iterator<Item = &Unit> {
        self.board.get(node).into_iter().flat_map(|received| &received.report.units)
    }

    pub(super) fn is_down(&self, node: &NodeId, component: Component) -> bool {
        self.is_silent(node)
            || (component == Component::Etcd && self.state.node(node).is_some_and(is_entering_etcd))
            || self.units(node).any(|unit| breaks(unit, component))
    }

    /// Whether a machine is silent, or has been out of service for longer than a restart elsewhere explains. Whatever is
    /// done to it may be its repair.
    pub(super) fn is_broken(&self, node: &NodeId) -> bool {
        let lasts = |unit: &&Unit| unit.since.is_none_or(|since| self.now.since(since) >= SETTLE_MS);
        self.is_silent(node)
            || self
                .units(node)
                .filter(lasts)
                .any(|unit| breaks(unit, Component::Pods) || breaks(unit, Component::ApiServer))
    }

    /// Whether `other` is in another zone, or may be: a new leader has no report of a machine that is rebooting.
    pub(super) fn may_differ_in_zone(&self, node: &NodeId, other: &NodeId) -> bool {
        self.zone(node).is_some_and(|own| {
            self.board.get(other).is_none() || self.zone(other).is_some_and(|theirs| theirs != own)
        })
    }

    /// The machine's zone; none if it has not reported one.
    pub(super) fn zone(&self, node: &NodeId) -> Option<&str> {
        Some(self.board.get(node)?.report.facts.zone.as_str()).filter(|zone| !zone.is_empty())
    }

    pub(super) fn members(&self, cluster: &Name) -> Option<&Members> {
        self.members.get_or_init(|| self.count_members()).get(cluster)
    }

    fn count_members(&self) -> BTreeMap<&'a Name, Members> {
        let mut all = BTreeMap::<_, Members>::new();
        let read = |(name, cluster)| Some((name, newest(self.state, self.board, cluster, self.now)?));
        let readings: BTreeMap<&Name, _> = self.state.clusters().iter().filter_map(read).collect();
        for node in self.state.nodes().values().filter(|node| node.phase.serves() || is_entering_etcd(node)) {
            let Some(cluster) = node.phase.cluster() else { continue };
            let members = all.entry(cluster).or_default();
            if node.phase.role() == Some(NodeRole::ControlPlane) {
                members.etcd.push(node.node);
                members.api_servers.extend(node.phase.serves().then_some(node.node));
            } else {
                members.workers += 1;
                let has_failed = self.is_down(&node.node, Component::Pods);
                if has_failed {
                    members.failed_workers.push(node.node);
                } else if readings
                    .get(cluster)
                    .is_some_and(|reading| is_cordoned(self.state, self.board, node, reading, self.now))
                {
                    members.cordoned_workers.push(node.node);
                }
                if let Some(zone) = self.zone(&node.node) {
                    *members.zones.entry(zone.to_owned()).or_default() += usize::from(!has_failed);
                }
            }
        }
        for cluster in self.state.clusters().values() {
            let leaving = cluster.removals.values().filter(|it| it.member.role == NodeRole::ControlPlane);
            all.entry(&cluster.name).or_default().etcd.extend(leaving.map(|it| it.member.node));
        }
        all
    }
}
