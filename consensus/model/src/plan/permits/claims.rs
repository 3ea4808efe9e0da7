//! Collects what is under way or due: the requests of machines, and the work that the leader orders.

use super::blocker::Blocker;
use super::health::{Health, is_entering_etcd};
use crate::basics::driver::capabilities;
use crate::basics::ids::{HostName, Millis, Name, NodeId};
use crate::basics::limits::AGENT_WELL_MS;
use crate::orders::action::NodeRole;
use crate::plan::members::reached;
use crate::plan::{cluster_upgrade, maintenance, removal};
use crate::reports::board::{MaintenanceStep, REBOOT_MS, StepState};
use crate::site::assignment::{Citation, Stage};
use crate::site::permit::{Component, Operation, Permit, Phase, Request};
use crate::site::state::{Cluster, MemberUpgrade, NodeRecord, NodeUpgrade, SiteState};

/// Most workers that restart their kubelets at the same time, where that makes no pod unready.
const SETTINGS_BATCH: usize = 10;

/// Where a claim stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// It is not judged yet. No finished [`super::Schedule`] has such a claim.
    Due,
    /// It may begin now.
    Granted,
    /// It is under way.
    Running,
    /// It keeps failing, has not come back, or is on hold. Only the machine's health counts from then on.
    Stalled,
    /// It has to wait.
    Waiting(Blocker),
}

/// An operation on one machine that is under way or due.
#[derive(Debug, Clone)]
pub struct Claim<'a> {
    /// The machine.
    pub node: NodeId,
    /// Its name. A revoked machine is no longer on the roster.
    pub host: &'a HostName,
    /// The cluster that relies on it; none in the pool, and before it joins.
    pub cluster: Option<&'a Name>,
    /// Whether it is in that cluster's control plane.
    pub is_control_plane: bool,
    /// What it does.
    pub request: Request,
    /// How many workers its order disrupts at a time.
    pub batch: usize,
    /// Whether its drain is done, so that the cluster lacks the node also while it waits.
    pub is_drained: bool,
    /// Since when it waits or runs, by log time.
    pub since: Millis,
    /// Where it stands.
    pub status: Status,
}

impl<'a> Claim<'a> {
    pub(super) fn new(state: &SiteState, node: &'a NodeRecord, request: Request, since: Millis) -> Self {
        let is_leaving = |name| state.cluster(name).is_some_and(|it| it.removals.contains_key(&node.node));
        let is_member = node.phase.serves() || request.operation == Operation::Join;
        let cluster = node.phase.cluster().filter(|name| is_member || is_leaving(name));
        Self {
            node: node.node,
            host: &node.host,
            cluster,
            is_control_plane: cluster.is_some() && node.phase.role() == Some(NodeRole::ControlPlane),
            request,
            batch: 1,
            is_drained: false,
            since,
            status: Status::Due,
        }
    }

    /// Whether its operation takes this component away, and the machine has it.
    pub fn takes(&self, component: Component) -> bool {
        self.request.operation.takes().contains(&component)
            && match component {
                Component::Agent | Component::Machine => true,
                Component::ApiServer | Component::Etcd => self.is_control_plane,
                Component::Runtime | Component::Kubelet | Component::Pods => self.cluster.is_some(),
            }
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self.status, Status::Granted | Status::Running)
    }

    /// Whether it may restart services at any moment.
    pub(super) fn restarts(&self) -> bool {
        self.is_active() && self.request.phase == Phase::Restart
    }

    pub(super) fn is_holder(&self) -> bool {
        self.is_active() || (self.is_drained && self.status != Status::Stalled)
    }
}

/// All claims of a site: the holders, then the others by age.
pub(super) fn collect<'a>(health: &Health<'a>) -> Vec<Claim<'a>> {
    let state = health.state;
    let mut requested =
        Vec::from_iter(state.permits().filter(|(_, it)| it.request.operation != Operation::Detach));
    requested.sort_by_key(|(_, permit)| permit.index);
    let requested =
        requested.into_iter().filter_map(|(id, permit)| Some(of_permit(health, state.node(&id)?, permit)));
    let mut all = Vec::from_iter(requested);
    for cluster in state.clusters().values() {
        add_removals(health, cluster, &mut all);
        add_upgrade(health, cluster, &mut all);
        add_etcd_changes(health, cluster, &mut all);
    }
    add_agent_upgrade(health, &mut all);
    add_reported(health, &mut all);
    for claim in all.iter_mut().filter(|claim| claim.is_holder() && is_overdue(health, claim)) {
        claim.status = Status::Stalled;
    }
    all.sort_by_key(|claim| (!claim.is_holder(), claim.since));
    all
}

/// Whether a holder should have been back by now.
fn is_overdue(health: &Health<'_>, claim: &Claim<'_>) -> bool {
    let (received, now) = (health.board.get(&claim.node), health.now);
    if health.is_silent(&claim.node) {
        return claim.request.operation != Operation::Detach
            && now.since(received.map_or(claim.since, |received| received.at)) >= REBOOT_MS;
    }
    if claim.status == Status::Running && claim.request.operation == Operation::Upgrade {
        return health.is_broken(&claim.node) && now.since(claim.since) >= 2 * REBOOT_MS;
    }
    // The node has `REBOOT_MS` to become ready, and less for the replacements of its pods.
    received.into_iter().flat_map(|received| &received.report.maintenance).any(|progress| {
        Some(progress.cites) == claim.request.order
            && progress.step == MaintenanceStep::Returning
            && now.since(progress.since) >= 2 * REBOOT_MS
    })
}

fn of_permit<'a>(health: &Health<'a>, node: &'a NodeRecord, permit: &Permit) -> Claim<'a> {
    let (Health { state, board, now, .. }, request) = (health, permit.request);
    let mut claim = Claim::new(state, node, request, permit.since);
    claim.is_drained =
        request.phase == Phase::Restart && request.operation.takes().contains(&Component::Pods);
    claim.batch = match request.operation {
        Operation::Options | Operation::Groups => SETTINGS_BATCH,
        Operation::Upgrade => claim
            .cluster
            .and_then(|name| state.cluster(name)?.upgrade.as_ref())
            .map_or(1, |it| it.batch.into()),
        _ => 1,
    };
    let mut blocker = None;
    if request.operation.is_maintenance() {
        let mut orders = state.maintenance(*now).into_iter();
        let order = orders.find(|(order, cites)| Some(order.round(&cites.digest, *now)) == request.order);
        claim.batch = order.map_or(1, |(order, _)| order.batch.into());
        let has_failed = |other: &&NodeId| {
            let mut reported = board.get(other).into_iter().flat_map(|received| &received.report.maintenance);
            reported.any(|it| Some(it.cites) == request.order && it.step == MaintenanceStep::Failed)
        };
        // A machine that has begun finishes in any case.
        blocker = match order {
            _ if claim.is_drained || permit.is_granted => None,
            None => Some(Blocker::OrderEnded),
            _ if request.is_outside_window => Some(Blocker::Window),
            _ if state.maintenance_policy().consent && maintenance::consent(board, *now).is_none() => {
                Some(Blocker::Consent)
            }
            Some((order, _)) => order.nodes.iter().find(has_failed).map(|failed| Blocker::Halted(*failed)),
        };
    }
    claim.status =
        if permit.is_granted { Status::Running } else { blocker.map_or(Status::Due, Status::Waiting) };
    claim
}

/// The status of a stage that the leader has ordered.
fn of_stage(health: &Health<'_>, node: &NodeRecord, cites: &Citation) -> Status {
    let work = health.board.get(&node.node).and_then(|received| received.report.work.as_ref());
    let work = work.filter(|work| work.generation == node.assignments);
    // A node does not begin an order that is on hold, which lasts until an owner acts.
    let is_held = health.state.held(cites) && work.is_none_or(|work| work.state == StepState::Done);
    if is_held || work.is_some_and(|work| work.tries > 1 || work.state == StepState::Failed) {
        Status::Stalled
    } else {
        Status::Running
    }
}

fn add_upgrade<'a>(health: &Health<'a>, cluster: &'a Cluster, all: &mut Vec<Claim<'a>>) {
    let (state, Some(upgrade)) = (health.state, &cluster.upgrade) else { return };
    // With permits, the node asks before its restart and before each further attempt.
    let phase = if state.uses_permits() { Phase::Drain } else { Phase::Restart };
    let request = Request::new(Operation::Upgrade, phase, Some(upgrade.cites.digest));
    let claim =
        |node, since| Claim { batch: upgrade.batch.into(), ..Claim::new(state, node, request, since) };
    let mut advanced = upgrade.checked.unwrap_or(upgrade.since);
    for (id, progress) in &upgrade.nodes {
        match progress {
            MemberUpgrade::Ordered { at, .. } if state.permit(id, Operation::Upgrade).is_none() => {
                let Some(node) = state.node(id).filter(|node| node.phase.serves()) else { continue };
                let own = claim(node, *at);
                let retries_unasked = own.is_control_plane && !state.uses_permits();
                all.push(Claim {
                    status: if retries_unasked {
                        Status::Running
                    } else {
                        of_stage(health, node, &upgrade.cites)
                    },
                    ..own
                });
            }
            MemberUpgrade::Done { at } => advanced = advanced.max(*at),
            _ => {}
        }
    }
    // Each node of an upgrade joins the queue anew, so that other orders get their turns in between.
    all.extend(
        cluster_upgrade::due(state, health.board, cluster, health.now)
            .into_iter()
            .map(|node| claim(node, advanced)),
    );
}

fn add_removals<'a>(health: &Health<'a>, cluster: &'a Cluster, all: &mut Vec<Claim<'a>>) {
    let state = health.state;
    let due = removal::due(state, health.board, cluster, health.now);
    // A worker stays cordoned while no member reports that could remove it, and its removal then continues unasked.
    let interrupted = cluster.removals.values().filter(|it| {
        it.member.role == NodeRole::Worker
            && state.permit(&it.member.node, Operation::Detach).is_some()
            && !state.held(&it.cites)
            && due.iter().all(|(other, _)| other.member.node != it.member.node)
    });
    for (leaving, by) in due.iter().map(|(it, by)| (*it, Some(*by))).chain(interrupted.map(|it| (it, None))) {
        let node = leaving.member.node;
        let reported =
            by.and_then(|by| health.board.get(&by)?.report.removals.iter().find(|it| it.node == node));
        let (status, since) = match (reported, state.permit(&node, Operation::Detach)) {
            // Its drain was undone, and may wait for a person for days. It is tried again whenever nothing else is due.
            (Some(reported), _) if reported.has_failed() => {
                (Status::Due, health.now.max(state.log_time()).plus(1))
            }
            (_, Some(permit)) => (Status::Running, permit.since),
            (Some(_), None) => (Status::Running, leaving.since),
            (None, None) => (Status::Due, leaving.since),
        };
        all.push(Claim {
            node,
            host: &leaving.member.host,
            cluster: Some(&cluster.name),
            is_control_plane: leaving.member.role == NodeRole::ControlPlane,
            request: Request::new(Operation::Detach, Phase::Restart, Some(leaving.cites.digest)),
            batch: removal::WORKERS,
            is_drained: false,
            since,
            status,
        });
    }
}

/// Adds a restore, and the control plane node that joins or is the next to.
fn add_etcd_changes<'a>(health: &Health<'a>, cluster: &'a Cluster, all: &mut Vec<Claim<'a>>) {
    let state = health.state;
    if let Some(restore) = cluster.restore.as_ref().filter(|restore| restore.goes_on())
        && let Some(node) = state.node(&restore.node)
    {
        let request = Request::new(Operation::Restore, Phase::Restart, Some(restore.cites.digest));
        all.push(Claim {
            status: of_stage(health, node, &restore.cites),
            ..Claim::new(state, node, request, restore.since)
        });
    }
    let Some(attach) = cluster.attach.as_ref().filter(|_| capabilities(cluster.driver.as_str()).etcd) else {
        return;
    };
    let request = Request::new(Operation::Join, Phase::Restart, Some(attach.cites.digest));
    let claim = |node: &'a NodeRecord| Claim::new(state, node, request, node.assigned_at);
    let nodes = attach.nodes.iter().filter_map(|id| state.node(id));
    let control = nodes.filter(|node| node.phase.role() == Some(NodeRole::ControlPlane));
    if let Some(node) = control.clone().find(|node| is_entering_etcd(node)) {
        all.push(Claim { status: of_stage(health, node, &attach.cites), ..claim(node) });
    } else if attach.nodes.iter().all(|id| reached(state, id, Stage::Prepare)) {
        let due = control.filter(|node| state.implied(&node.node, Stage::Join).is_some());
        all.extend(due.min_by_key(|node| (&node.host, node.node)).map(claim));
    }
}

/// Adds the agents that restart or are on trial. Which one is next depends on who leads, so its planner asks
/// [`super::Schedule::check`].
fn add_agent_upgrade<'a>(health: &Health<'a>, all: &mut Vec<Claim<'a>>) {
    let (state, now) = (health.state, health.now);
    let Some(upgrade) = state.agent_upgrade() else { return };
    let request = Request::new(Operation::AgentUpgrade, Phase::Restart, Some(upgrade.cites.digest));
    for (id, progress) in &upgrade.nodes {
        let since = match progress {
            // A node that had not begun when the upgrade halted never answers its order.
            NodeUpgrade::Ordered { at, .. } if upgrade.rolling() || now.since(*at) < REBOOT_MS => *at,
            NodeUpgrade::Done { at, .. } if now.since(*at) < AGENT_WELL_MS => *at,
            _ => continue,
        };
        all.extend(
            state
                .node(id)
                .map(|node| Claim { status: Status::Running, ..Claim::new(state, node, request, since) }),
        );
    }
}

/// Adds the maintenance that machines have begun without a permit, so that the leader's orders wait for it. With permits,
/// that is a power-off, or a restart from before the site used them.
fn add_reported<'a>(health: &Health<'a>, all: &mut Vec<Claim<'a>>) {
    let Health { state, board, now, .. } = *health;
    let counts = |step: MaintenanceStep| if state.uses_permits() { step.is_away() } else { !step.is_final() };
    for report in board.iter().map(|received| &received.report) {
        for progress in report.maintenance.iter().filter(|progress| counts(progress.step)) {
            let mut orders = state.maintenance(now).into_iter();
            let order = orders.find(|(order, cites)| order.round(&cites.digest, now) == progress.cites);
            let ended =
                if progress.step == MaintenanceStep::Off { Operation::PowerOff } else { Operation::Reboot };
            let operation = order.map_or(Some(ended), |(order, _)| order.task.operation());
            let is_known =
                all.iter().any(|it| it.node == report.node && it.request.order == Some(progress.cites));
            if let Some((node, operation)) = state.node(&report.node).zip(operation).filter(|_| !is_known) {
                let request = Request::new(operation, Phase::Restart, Some(progress.cites));
                all.push(Claim {
                    status: Status::Running,
                    ..Claim::new(state, node, request, progress.since)
                });
            }
        }
    }
}
