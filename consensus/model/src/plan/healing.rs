//! What healing does about sick nodes of clusters, or why it does nothing.
//!
//! ```text
//! sick for a while ─> cordoned ─> still sick, a worker, and the policy says so ─> replaced from the pool
//!                        └─ well again ─> released <─ the other machine is well ──────┘
//! ```
//! When many nodes are unhealthy at once, the cause is more likely the network or qb itself, and nothing is done.

use super::{text, why};
use crate::basics::driver::capabilities;
use crate::basics::ids::{Millis, NodeId};
use crate::basics::words::span;
use crate::orders::action::HealingPolicy;
use crate::orders::action::NodeRole;
use crate::reports::board::{Board, KUBELET_CERTIFICATE, MaintenanceStep, REBOOT_MS, STORE, Subject};
use crate::signing::strict::is_plain_text;
use crate::site::state::{Cluster, HealingNode, HealingStep, NodePhase, NodeRecord, Remedy, SiteState};

/// What the decision rests on.
pub struct Healing<'a> {
    /// The site.
    pub state: &'a SiteState,
    /// The latest reports.
    pub board: &'a Board,
    /// Since when the node that decides has received reports. No fault counts as older, so that neither a new leader
    /// nor a wrong clock hastens anything.
    pub watching: Millis,
    /// The site's time.
    pub now: Millis,
}

/// A node that is sick, or that healing has not released yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    /// The node.
    pub node: NodeId,
    /// What is wrong, as words that follow "it"; none if nothing is any more.
    pub fault: Option<String>,
    /// The step that is due, or why none is.
    pub next: Result<HealingStep, String>,
}

/// The state of healing in a whole site.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Why nothing at all is done; none while healing acts.
    pub idle: Option<String>,
    /// The cases, by key. The leader takes one step and decides anew, since a step uses up budget.
    pub cases: Vec<Case>,
}

struct Unhealthy<'a> {
    node: &'a NodeRecord,
    text: String,
    since: Millis,
}

/// Whether so many are sick that they probably share a cause: several, and more than a third.
fn is_widespread(sick: usize, all: usize) -> bool {
    sick > 1 && sick * 3 > all
}

impl<'a> Healing<'a> {
    /// Checks every member of every cluster.
    pub fn assess(&self) -> Assessment {
        let (mut sick, mut members, mut much) = (Vec::new(), 0, None);
        for cluster in self.state.clusters().values() {
            let (own, all) = (self.unhealthy_in(cluster), self.serving(cluster).count());
            if is_widespread(own.len(), all) {
                much = Some(format!("{} of {all} nodes of {}", own.len(), cluster.name));
            }
            members += all;
            sick.extend(own);
        }
        let much = much.or_else(|| {
            is_widespread(sick.len(), members).then(|| format!("{} of {members} nodes", sick.len()))
        });
        let policy = match (self.state.healing_policy(), much) {
            (None, _) => Err("no policy is set (run `qb heal set`)".to_owned()),
            _ if self.state.is_healing_paused() => {
                Err("an admin paused it (run `qb heal resume`)".to_owned())
            }
            (Some((policy, _)), Some(much)) if policy.budget > 0 => {
                Err(format!("{much} are unhealthy at once, so the cause is probably not in these machines"))
            }
            (Some((policy, _)), _) => Ok(policy),
        };
        let mut nodes: Vec<NodeId> = sick
            .iter()
            .map(|one| one.node.node)
            .chain(self.state.nodes_being_healed().keys().copied())
            .collect();
        nodes.sort();
        nodes.dedup();
        let case = |node: NodeId| {
            let own = sick.iter().find(|one| one.node.node == node);
            let next = policy.clone().and_then(|policy| self.next(&policy, &node, own, &sick));
            Case {
                node,
                fault: own.map(|one| one.text.clone()),
                next: next.map(|(remedy, cause)| HealingStep { node, remedy, cause }),
            }
        };
        let cases = nodes.into_iter().map(case).collect();
        let is_off = policy.as_ref().is_ok_and(|policy| policy.budget == 0);
        Assessment {
            idle: policy.err().or(is_off.then(|| "it is turned off: qb heal set".to_owned())),
            cases,
        }
    }

    fn serving(&self, cluster: &'a Cluster) -> impl Iterator<Item = &'a NodeRecord> + use<'a> {
        self.state.members(&cluster.name).filter(|node| node.phase.serves())
    }

    fn unhealthy_in(&self, cluster: &'a Cluster) -> Vec<Unhealthy<'a>> {
        let troubles =
            why::kubernetes(self.state, self.board, cluster, self.now).map(|health| health.troubles);
        let sick = |node: &'a NodeRecord| {
            let (text, since) = if self.board.answers(&node.node, self.now) {
                // Neither of these two is a reason to keep pods away, and both are mended in place.
                let units = why::unhealthy_units(self.state, self.board, cluster, &node.node, self.now);
                // Nor is a fault of the paths to pods: it is one of settings, and may lie on another node.
                let unit = units
                    .into_iter()
                    .filter(|unit| crate::reports::board::PathFault::of(&unit.state).is_none())
                    .find(|unit| ![STORE, KUBELET_CERTIFICATE].contains(&unit.name.as_str()));
                let about = Subject::Node(node.host.as_str());
                // A missing Node object is created again, and says nothing about the machine.
                let mut own = troubles.iter().flatten().filter(|one| one.subject() == about);
                let trouble = own.find(|one| !one.is_unregistered() && one.path_fault().is_none());
                unit.map(|unit| (text::unhealthy(&unit.name, &unit.state), unit.since)).or_else(|| {
                    trouble.map(|trouble| {
                        (format!("is unhealthy in Kubernetes: {}", trouble.reason), trouble.since)
                    })
                })?
            } else {
                ("is silent".to_owned(), self.board.get(&node.node).map(|received| received.at))
            };
            let text = text.chars().filter(|c| is_plain_text(c.encode_utf8(&mut [0; 4]))).take(100).collect();
            Some(Unhealthy { node, text, since: since.unwrap_or_default().max(self.watching) })
        };
        self.serving(cluster).filter_map(sick).collect()
    }

    /// Whether people's orders are at work on a node, so that it may seem unhealthy. An overdue restart does not count.
    fn is_worked_on(&self, node: &NodeRecord) -> bool {
        let cluster = node.phase.cluster().and_then(|name| self.state.cluster(name));
        let is_maintained = self.board.get(&node.node).is_some_and(|received| {
            let is_recent = self.now.since(received.at) < REBOOT_MS;
            received
                .report
                .maintenance
                .iter()
                .any(|one| one.step == MaintenanceStep::Off || (is_recent && !one.step.is_final()))
        });
        is_maintained || cluster.is_some_and(|c| c.upgrades() || c.restores() || c.rotating().is_some())
    }

    fn wait(&self, since: Millis, seconds: u32, for_what: &str) -> Result<(), String> {
        match since.plus(u64::from(seconds) * 1_000).since(self.now) {
            0 => Ok(()),
            left => Err(format!("{for_what} in {}", span(left))),
        }
    }

    fn next(
        &self,
        policy: &HealingPolicy,
        id: &NodeId,
        own: Option<&Unhealthy<'_>>,
        all: &[Unhealthy<'_>],
    ) -> Result<(Remedy, String), String> {
        let is_healthy =
            |node: &NodeRecord| node.phase.serves() && all.iter().all(|one| one.node.node != node.node);
        let healing = self.state.nodes_being_healed().get(id);
        if healing.is_some() && policy.budget == 0 {
            return Ok((
                Remedy::Release,
                "no longer needs a cordon, because healing was turned off".to_owned(),
            ));
        }
        if let Some(HealingNode { spare: Some(spare), since, .. }) = healing {
            // A replacement keeps its share of the budget until it has proved well, so that a fault that follows the
            // workload does not use up the pool.
            if let Some(spare) =
                self.state.node(spare).filter(|spare| spare.phase != NodePhase::Pool && !is_healthy(spare))
            {
                return Err(text::until_healthy(&spare.host));
            }
            self.wait(*since, policy.cordon_after_s, "will be released")?;
            return Ok((Remedy::Release, "was replaced".to_owned()));
        }
        if self.state.node(id).is_some_and(|node| self.is_worked_on(node)) {
            return Err("waits for the end of maintenance, an upgrade or a restore".to_owned());
        }
        match (healing, own) {
            (None, Some(sick)) if self.state.is_only_watched(sick.node) => {
                Err("is left alone: it is only watched".to_owned())
            }
            (Some(_), Some(sick)) if self.state.is_adopted(sick.node) => {
                Err("stays cordoned until it is healthy: an adopted machine is never replaced".to_owned())
            }
            (Some(healing), None) => {
                self.wait(healing.since.max(self.watching), policy.cordon_after_s, "will be released")?;
                Ok((Remedy::Release, "is healthy again".to_owned()))
            }
            (Some(healing), Some(sick)) => {
                let after_s =
                    policy.replace_after_s.filter(|_| sick.node.phase.role() == Some(NodeRole::Worker));
                let after_s = after_s.ok_or("stays cordoned until it is healthy")?;
                self.wait(healing.since.max(sick.since), after_s, "will be replaced")?;
                self.check_volumes(healing, sick.node)?;
                Ok((Remedy::Replace(self.spare(healing, sick.node)?), sick.text.clone()))
            }
            (None, Some(sick)) if policy.budget > 0 => {
                self.wait(sick.since, policy.cordon_after_s, "will be cordoned")?;
                if self.state.nodes_being_healed().len() >= policy.budget.into() {
                    return Err(format!("waits: the budget of {} is used up", policy.budget));
                }
                if !sick.node.phase.cluster().is_some_and(|name| self.state.members(name).any(is_healthy)) {
                    return Err("is left alone: no other node could take its pods".to_owned());
                }
                Ok((Remedy::Cordon, sick.text.clone()))
            }
            (None, _) => Err("is left alone".to_owned()),
        }
    }

    /// Refuses to replace a worker that has, or may have, the only volume of a claim: moving that takes a person's key.
    fn check_volumes(&self, healing: &HealingNode, sick: &NodeRecord) -> Result<(), String> {
        let (name, host) = (&healing.cluster, &sick.host);
        let runs_kubernetes = |cluster: &&Cluster| capabilities(cluster.driver.as_str()).kubernetes;
        let Some(cluster) = self.state.cluster(name).filter(runs_kubernetes) else { return Ok(()) };
        let health = why::kubernetes(self.state, self.board, cluster, self.now);
        let Some(losses) = health.and_then(|health| health.losses) else {
            return Err(format!(
                "waits until a control plane node reports whether it has local volumes, which needs a working API server \
                 and an agent of 0.4 or later: qb cluster health {name}"
            ));
        };
        let has = match losses.claims_on(host.as_str()) {
            Some(claims) if claims.is_empty() => return Ok(()),
            Some(_) => "has",
            None => "may have",
        };
        Err(format!(
            "stays cordoned, since it {has} local volumes: qb cluster detach {name} {host} --move-volumes-to NODE"
        ))
    }

    /// The machine that takes a worker's place. Voters come last, as in any attach. Of the others it is the one that
    /// has been in the pool longest, since one that was replaced itself returns there. It must belong to the same groups, or
    /// it could not take the worker's pods.
    fn spare(&self, healing: &HealingNode, sick: &NodeRecord) -> Result<NodeId, String> {
        if self.state.cluster(&healing.cluster).is_some_and(|cluster| cluster.attach.is_some()) {
            return Err(format!("waits for the attach to {} that is under way", healing.cluster));
        }
        let groups = self.state.groups_for(&healing.cluster, &sick.labels);
        let is_free = |node: &&NodeRecord| {
            node.phase == NodePhase::Pool
                && self.state.groups_for(&healing.cluster, &node.labels) == groups
                && !node.probation
                && node.present()
                && node.quarantine.is_none()
                && self.board.answers(&node.node, self.now)
                && !self.is_worked_on(node)
                && !self.state.nodes_being_healed().contains_key(&node.node)
                && self.state.members(&healing.cluster).all(|member| member.host != node.host)
        };
        let best = self
            .state
            .nodes()
            .values()
            .filter(is_free)
            .min_by_key(|node| (node.seat.is_some(), node.since, &node.host));
        best.map(|node| node.node).ok_or_else(|| {
            if self.state.groups(&healing.cluster).is_empty() {
                return "waits for a machine in the pool that is not on probation: qb node authorize"
                    .to_owned();
            }
            "waits for a machine in the pool that has the same groups and is not on probation: qb node label"
                .to_owned()
        })
    }
}
