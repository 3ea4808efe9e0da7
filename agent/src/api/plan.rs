//! Plans: what an intent would do, with the placement and every step on every node. Pure, and changes
//! nothing.

mod adoption;
mod agents;
mod disruption;
mod volumes;

use qb_consensus::RaftView;
use qb_drivers::Observed;
use qb_drivers::kubeadm::adoption::Origin;
use qb_model::action::{Action, NodeRole, PlacedNode, Placement};
use qb_model::assignment::{Assignment, Citation, Member, Stage};
use qb_model::board::Board;
use qb_model::fields;
use qb_model::intent::Intent;
use qb_model::orders::queue;
use qb_model::outcome::Reason;
use qb_model::plan::cluster_upgrade::turns;
use qb_model::plan::{permits, place, removal};
use qb_model::state::{Cluster, NodePhase, Obstacle, SiteState};
use qb_model::{Digest, Generation, Millis, Name, NodeId, Version, sentence};
use qb_portal::view::{Head, PlanView, PlannedNode, PlannedStage, Problem};
use sha2::{Digest as _, Sha256};

use super::{addons, sso_plan};

/// The state of the site for which an intent is planned.
pub struct Planner<'a> {
    /// The state.
    pub state: &'a SiteState,
    /// The latest reports, for zones and silent nodes.
    pub board: &'a Board,
    /// The Raft group, for voters and leader.
    pub raft: &'a RaftView,
    /// The current position of the log.
    pub head: Head,
    /// The site's time, to tell which nodes are silent.
    pub now: Millis,
}

impl Planner<'_> {
    /// Plans an intent.
    pub fn plan(&self, intent: &Intent) -> PlanView {
        let mut view = PlanView {
            v: 1,
            sentence: sentence::of(&intent.action, self.state),
            changes: Vec::new(),
            nodes: Vec::new(),
            rehearsal: false,
            findings: Vec::new(),
            rejected: None,
            adoptable: None,
            level_line: None,
            digest: intent.digest(),
            head: self.head.clone(),
        };
        let after = self.fill(intent, &mut view);
        let state = self.state;
        let can_queue = |_: &Obstacle| state.uses_permits() || permits::can_enable(state, self.board);
        let obstacle = state.obstacle(intent).filter(can_queue);
        let refusal = after.as_ref().err().filter(|reason| obstacle.is_none() || !state.is_temporary(reason));
        view.rejected = refusal.map(problem);
        view.digest = digest(&view);
        if let Some(obstacle) = obstacle.filter(|_| refusal.is_none()) {
            view.changes.extend(self.queue_warnings(&intent.action, &obstacle, &view.nodes));
        } else if let Ok(after) = after {
            view.changes.extend(self.volume_warnings(&intent.action));
            view.changes.extend(self.disruption(&intent.action, &after, &view.nodes));
        }
        view
    }

    /// Returns the state after the intent.
    fn fill(&self, intent: &Intent, view: &mut PlanView) -> Result<SiteState, Reason> {
        // `qb` and the pages sign the whole set instead when they get this code.
        if !intent.action.named_fields().is_empty()
            && self.state.feature_level() < fields::LEVEL
            && (self.state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling())
                || !self.state.below_level(self.board, fields::LEVEL).is_empty())
        {
            let text = "not all agents of the site support changes of single fields yet";
            return Err(refused("feature_level", text.to_owned()));
        }
        let rise = qb_model::plan::level::Rise::of(&intent.action, self.state.feature_level());
        if intent.action.is_about_proposal() {
            crate::site::level::check_level_may_rise(self.state, self.board, intent)?;
        }
        let after = self.state.preview_after_rise(intent);
        crate::site::addons::check(self.state, intent.action.base())?;
        crate::site::settings::check_options(self.state, &intent.action)?;
        crate::site::settings::check_agents(self.state, self.board, &intent.action)?;
        crate::site::settings::check_kubernetes(self.state, self.board, &intent.action)?;
        let action = self.state.merged(&intent.action)?;
        self.state.check_adopted(&action)?;
        // The nodes' health is checked at its turn.
        let is_early =
            queue::of(intent).is_some() && after.as_ref().is_err_and(|no| self.state.is_temporary(no));
        match &*action {
            Action::ClusterAttach { cluster, placement, .. } => {
                self.attach(cluster, placement, view)?;
            }
            Action::ClusterDetach { cluster, nodes } => {
                let leaving: Vec<NodeId> = nodes.clone();
                self.leave(cluster, &leaving, (Stage::Leave, "pool"), view)?;
                let now = self.now;
                if removal::detaches(self.state, self.board, cluster, nodes, now)? == Some(2) {
                    view.changes.push(format!(
                        "! cluster {cluster}  2 control plane nodes remain: the loss of either stops its API; attach one more"
                    ));
                }
            }
            Action::ClusterDelete { cluster } => {
                let all: Vec<NodeId> = self.state.members(cluster).map(|n| n.node).collect();
                self.leave(cluster, &all, (Stage::Leave, "pool"), view)?;
                view.changes.push(format!("- cluster {cluster}"));
            }
            Action::ClusterRelease { cluster } if after.is_ok() || is_early => {
                if !is_early {
                    qb_model::plan::hand_back::check(self.state, self.board, cluster, self.now)?;
                }
                let all: Vec<NodeId> = self.state.members(cluster).map(|n| n.node).collect();
                self.leave(cluster, &all, (Stage::HandBack, "pool"), view)?;
                view.changes
                    .extend(self.state.cluster(cluster).into_iter().flat_map(super::hand_back::lines));
            }
            Action::ClusterRotateCa { cluster, pause_minutes } if after.is_ok() || is_early => {
                if !is_early {
                    qb_model::plan::rotation::check(self.state, self.board, cluster, self.now)?;
                }
                view.changes = qb_drivers::kubeadm::rotation::plan(self.state, cluster, *pause_minutes);
            }
            Action::ClusterEtcdReplace(member) if after.is_ok() => {
                qb_model::plan::etcd::check(self.state, self.board, member, self.now)?;
                view.changes.push(format!("~ {}", view.sentence));
            }
            Action::ClusterAdopt { .. } | Action::ClusterManage { .. } => {
                self.adoption(&action, after.as_ref().map_err(Reason::clone)?, view)?;
            }
            Action::ClusterCreate { cluster, driver, version, settings, .. } => {
                let known = qb_drivers::driver(driver);
                view.rehearsal = known.is_some_and(|d| d.label().is_some());
                match known {
                    Some(known) => known.supports(version).map_err(|e| refused("version", e.to_string()))?,
                    None => return Err(unknown_driver(driver)),
                }
                view.changes.push(format!("+ cluster {cluster}  empty, {driver} {version}"));
                if let Some(chosen) = settings {
                    view.changes.push(format!("+ settings of {cluster}  {chosen}, cannot be changed later"));
                }
            }
            Action::ClusterUpgrade { cluster, version, bundle, batch, .. } => {
                self.upgrade(cluster, (version, *bundle, *batch), view)?;
            }
            Action::ClusterRestore { cluster, node, backup, others } => {
                self.restore(cluster, (*node, *backup), others, view)?;
                view.changes.extend(self.fencing_warning(cluster));
            }
            Action::ClusterLabel { cluster, node, host, labels, taints } => {
                let now = self.state.cluster(cluster).and_then(|c| c.marks.get(node));
                view.changes = addons::planned(cluster, host, now, (labels, taints));
            }
            Action::ClusterAddonSet { cluster, addon, manifest } => {
                view.changes = addons::planned_addon(self.state, cluster, addon, manifest);
            }
            Action::ClusterAddonRemove { cluster, addon } => {
                view.changes = addons::planned_removal(self.state, cluster, addon);
            }
            Action::NodeAuthorize { nodes } | Action::SiteFound { nodes } => {
                let lines = nodes.iter().map(|n| format!("+ node {}  waiting > pool", n.host));
                view.changes.extend(lines);
            }
            Action::NodeRevoke { node, .. } => {
                let host = self.state.node(node).map(|n| n.host.to_string()).unwrap_or_default();
                view.changes
                    .push(format!("- node {host}  revoked permanently: its key cannot be authorized again"));
            }
            Action::AgentUpgrade { version, first, batch, .. } => {
                view.changes = agents::planned(self, version, first, *batch);
            }
            Action::SsoSet { .. }
            | Action::SsoKeys { .. }
            | Action::SsoRotate { .. }
            | Action::SsoRevoke { .. }
            | Action::SsoRemove { .. } => {
                let old = self.state.trust().sso().map(|sso| (&sso.provider, sso.keys.as_slice()));
                view.changes = sso_plan::lines(&action, old, |node| super::audit::host_of(self.state, node));
            }
            _ => view.changes.push(format!("~ {}", view.sentence)),
        }
        if let Ok(after) = &after {
            view.changes.extend(qb_drivers::groups::plan::changes(&action, self.state, after));
            let states = (self.state, after);
            view.changes.extend(qb_drivers::successors::changes(
                (intent, action.as_ref()),
                states,
                self.board,
                self.now,
            ));
        }
        if let Some(rise) = rise {
            view.level_line = Some(view.changes.len());
            view.changes.push(rise.plan_line());
        }
        after
    }

    fn attach(&self, name: &Name, placement: &Placement, view: &mut PlanView) -> Result<(), Reason> {
        let cluster =
            self.state.cluster(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        let placed = place::choose(self.state, self.board, name, placement)?;
        view.rehearsal = super::views::rehearsal(cluster);
        let first = cluster.first.or_else(|| self.first(&placed));
        let have = self.state.control_plane(name);
        let more = placed.iter().filter(|p| p.role == NodeRole::ControlPlane).count();
        let generation = self.state.generation(&qb_model::intent::ObjectRef::Cluster(name.clone()));
        view.changes.push(format!(
            "~ cluster {name}  {} > ready, control plane {have} > {}, generation {} > {}",
            cluster.phase.word(),
            have + more,
            generation,
            generation.next()
        ));
        let members = self.members(name, &placed);
        for p in &placed {
            let Some(record) = self.state.node(&p.node) else { continue };
            view.changes.extend(qb_drivers::groups::plan::joining(self.state, name, record));
            let is_first = first == Some(p.node);
            let last = if is_first { Stage::Initialize } else { Stage::Join };
            let stages = [Stage::Prepare, last]
                .into_iter()
                .map(|stage| self.stage(cluster, &members, p, first.unwrap_or(p.node), stage))
                .collect::<Result<Vec<_>, Reason>>()?;
            view.nodes.push(PlannedNode {
                node: p.node,
                host: record.host.clone(),
                role: Some(p.role),
                first: is_first,
                zone: self.zone(&p.node),
                stages,
            });
        }
        view.nodes.sort_by(|a, b| (a.role, !a.first, &a.host).cmp(&(b.role, !b.first, &b.host)));
        Ok(())
    }

    fn upgrade(
        &self,
        name: &Name,
        (version, bundle, batch): (&Version, Digest, u16),
        view: &mut PlanView,
    ) -> Result<(), Reason> {
        let cluster =
            self.state.cluster(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        let known = qb_drivers::driver(&cluster.driver).ok_or_else(|| unknown_driver(&cluster.driver))?;
        known.supports(version).map_err(|e| refused("version", e.to_string()))?;
        let mut target = cluster.clone();
        (target.version, target.bundle) = (version.clone(), bundle);
        view.changes.push(format!(
            "~ cluster {name}  {} > {version}, control plane nodes one by one, then {batch} workers at a time",
            cluster.version
        ));
        let members = self.members(name, &[]);
        let resumed = cluster.upgrade.as_ref().filter(|u| u.version == *version && u.bundle == bundle);
        view.changes.extend(qb_model::alerts::upgrade_notes(self.state, self.board, cluster, resumed));
        for record in turns(self.state, cluster) {
            let Some(role) = record.phase.role() else { continue };
            let placed = PlacedNode { node: record.node, role };
            let first = cluster.first.unwrap_or(record.node);
            // A node that runs this version already has nothing to do.
            let stages = if resumed.is_some_and(|u| u.is_done(&record.node)) {
                Vec::new()
            } else {
                vec![self.stage(&target, &members, &placed, first, Stage::Upgrade)?]
            };
            view.nodes.push(PlannedNode {
                node: record.node,
                host: record.host.clone(),
                role: Some(role),
                first: cluster.first == Some(record.node),
                zone: self.zone(&record.node),
                stages,
            });
        }
        Ok(())
    }

    fn restore(
        &self,
        name: &Name,
        (node, backup): (NodeId, Digest),
        others: &[NodeId],
        view: &mut PlanView,
    ) -> Result<(), Reason> {
        let cluster =
            self.state.cluster(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        let backups = self.board.get(&node).and_then(|h| h.report.upkeep.as_ref());
        let backups =
            backups.filter(|u| u.cluster == *name).map(|u| u.backups.as_slice()).unwrap_or_default();
        let host = self.state.node(&node).map(|n| n.host.to_string()).unwrap_or_default();
        let Some(found) = backups.iter().find(|b| b.digest == backup) else {
            return Err(Reason::Precondition {
                code: "no_backup".into(),
                text: format!("{host} has no such backup of {name}, or does not answer"),
                remedy: Some(format!("qb cluster show {name}")),
            });
        };
        view.changes.push(format!(
            "! cluster {name}  etcd goes back to revision {}: all later changes are lost",
            found.revision
        ));
        let members = self.members(name, &[]);
        let placed = PlacedNode { node, role: NodeRole::ControlPlane };
        let observed = Observed { backup: Some(backup), ..Observed::default() };
        view.nodes.push(PlannedNode {
            node,
            host: host.parse().map_err(|_| Reason::UnknownNode { node })?,
            role: Some(NodeRole::ControlPlane),
            first: true,
            zone: self.zone(&node),
            stages: vec![self.stage_of(cluster, &members, &placed, (node, Stage::Restore), &observed)?],
        });
        // Only control planes of 1, 3 or 5 nodes are formed again automatically.
        let again = matches!(others.len() + 1, 1 | 3 | 5);
        let to = if again { "reset, then joins again" } else { "reset, then stays in the pool" };
        self.leave(name, others, (Stage::Leave, to), view)
    }

    fn first(&self, placed: &[PlacedNode]) -> Option<NodeId> {
        placed
            .iter()
            .filter(|p| p.role == NodeRole::ControlPlane)
            .filter_map(|p| self.state.node(&p.node))
            .min_by(|a, b| (&a.host, a.node).cmp(&(&b.host, b.node)))
            .map(|n| n.node)
    }

    fn leave(
        &self,
        name: &Name,
        nodes: &[NodeId],
        (stage, to): (Stage, &str),
        view: &mut PlanView,
    ) -> Result<(), Reason> {
        let cluster =
            self.state.cluster(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        view.rehearsal = super::views::rehearsal(cluster);
        let members = self.members(name, &[]);
        for node in nodes {
            let Some(record) = self.state.node(node) else { continue };
            let Some(role) = record.phase.role() else { continue };
            let p = PlacedNode { node: *node, role };
            let first = cluster.first.unwrap_or(*node);
            let touched = record.assignment.is_some() || matches!(record.phase, NodePhase::Detaching { .. });
            let stages =
                if touched { vec![self.stage(cluster, &members, &p, first, stage)?] } else { Vec::new() };
            view.changes.push(format!("- {}  {name} > {to}", record.host));
            view.nodes.push(PlannedNode {
                node: *node,
                host: record.host.clone(),
                role: Some(role),
                first: cluster.first == Some(*node),
                zone: self.zone(node),
                stages,
            });
        }
        Ok(())
    }

    fn members(&self, name: &Name, placed: &[PlacedNode]) -> Vec<Member> {
        let slots = self.state.slots_for(name, placed);
        let current = self.state.members(name).filter_map(|n| Some((n, n.phase.role()?, n.slot?)));
        let new =
            placed.iter().filter_map(|p| Some((self.state.node(&p.node)?, p.role, *slots.get(&p.node)?)));
        let mut members: Vec<Member> = current
            .chain(new)
            .filter_map(|(n, role, slot)| {
                Some(Member { node: n.node, host: n.host.clone(), address: n.address.clone()?, role, slot })
            })
            .collect();
        members.sort_by_key(|m| m.node);
        members
    }

    /// The steps of one node in one stage, as the driver compiles them.
    fn stage(
        &self,
        cluster: &Cluster,
        members: &[Member],
        placed: &PlacedNode,
        first: NodeId,
        stage: Stage,
    ) -> Result<PlannedStage, Reason> {
        let origin =
            if cluster.is_adopted() { Origin::Adopted { has_own_registry: false } } else { Origin::Qb };
        self.stage_of(cluster, members, placed, (first, stage), &Observed { origin, ..Observed::default() })
    }

    /// The same with observations of the node.
    fn stage_of(
        &self,
        cluster: &Cluster,
        members: &[Member],
        placed: &PlacedNode,
        (first, stage): (NodeId, Stage),
        observed: &Observed,
    ) -> Result<PlannedStage, Reason> {
        let driver = qb_drivers::driver(&cluster.driver).ok_or_else(|| unknown_driver(&cluster.driver))?;
        let nowhere = Citation { digest: cluster.created.digest, index: 0 };
        let assignment = Assignment {
            site: self.state.site(),
            node: placed.node,
            generation: self.state.next_assignment(&placed.node).unwrap_or(Generation(1)),
            cluster: cluster.name.clone(),
            driver: cluster.driver.clone(),
            version: cluster.version.clone(),
            bundle: cluster.bundle,
            settings: cluster.settings.clone(),
            role: placed.role,
            stage,
            members: members.to_vec(),
            first,
            cites: nowhere,
            created_by: cluster.created,
        };
        let steps = driver.compile(&assignment, observed).map_err(|e| refused("driver", e.to_string()))?;
        Ok(PlannedStage {
            word: stage.word().to_owned(),
            steps: steps.iter().map(|s| s.title.clone()).collect(),
        })
    }

    fn zone(&self, node: &NodeId) -> String {
        self.board.get(node).map(|h| h.report.facts.zone.clone()).unwrap_or_default()
    }
}

fn refused(code: &str, text: String) -> Reason {
    Reason::Precondition { code: code.to_owned(), text, remedy: None }
}

fn unknown_driver(driver: &Name) -> Reason {
    Reason::Precondition {
        code: "unknown_driver".into(),
        text: format!("unknown driver {driver}; this agent supports {}", qb_drivers::names().join(", ")),
        remedy: Some("qb cluster create NAME --driver rehearsal".into()),
    }
}

/// The problem for an intent that the site rejects.
pub fn problem(reason: &Reason) -> Problem {
    Problem {
        code: reason.code().to_owned(),
        status: 409,
        title: "Refused by the site".to_owned(),
        detail: reason.to_string(),
        remedy: reason.remedy(),
    }
}

/// The digest of a plan: of everything that it shows except the position of the log, this digest, and the lines that
/// `disruption`, `drain_plan` and `manual_edits` add afterwards.
pub(super) fn digest(view: &PlanView) -> qb_model::Digest {
    let mut hash = Sha256::new();
    hash.update(b"qb/plan/1\0");
    let shown = (&view.sentence, &view.changes, &view.nodes, &view.rejected);
    hash.update(serde_json::to_vec(&shown).unwrap_or_default());
    qb_model::Digest(hash.finalize().into())
}
