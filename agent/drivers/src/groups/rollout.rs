//! Whose turn it is to restart its services, and how far each member is. Every node works that out from the site's state and
//! the reports of the others. Its executor then asks for a permit.

use qb_model::action::{Label, NodeRole};
use qb_model::board::{Board, GroupCheck, GroupProgress, GroupStep};
use qb_model::ids::{Digest, HostName, Millis};
use qb_model::state::{Cluster, SiteState};
use serde::{Deserialize, Serialize};

use super::{Effective, digest, marks_of};

/// Most workers that restart at the same time.
const MOST_AT_ONCE: usize = 10;

/// What the control plane's executor is told about a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMember {
    /// Its name in Kubernetes.
    pub host: HostName,
    /// The labels of its machine.
    pub labels: Vec<Label>,
    /// The fields that `qb cluster label` and `qb cluster taint` set on it.
    pub own: Vec<String>,
    /// Whether it reports that it runs with its settings.
    pub is_applied: bool,
}

/// A member that has joined.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its name, labels and progress.
    pub listed: GroupMember,
    /// Its role.
    pub role: NodeRole,
    /// What its groups give it.
    pub effective: Effective,
    /// What it reports about exactly these settings.
    pub progress: Option<GroupProgress>,
    /// Whether it is known to be away.
    pub is_silent: bool,
}

impl Member {
    fn step(&self) -> GroupStep {
        let unreported = if self.listed.is_applied { GroupStep::Applied } else { GroupStep::Waiting };
        self.progress.as_ref().map_or(unreported, |progress| progress.step)
    }
}

/// The members of a cluster in the order of their turns: workers first, and then by name.
#[derive(Debug, Clone, Default)]
pub struct Rollout {
    /// The members.
    pub members: Vec<Member>,
    /// What control plane nodes that answer have found; none if no such node answers.
    pub checks: Option<Vec<GroupCheck>>,
    /// Whether all wait for an upgrade, a restore or a rotation, in a site without permits.
    pub is_busy: bool,
}

impl Rollout {
    /// Reads the state and the reports.
    pub fn of(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Self {
        let groups = state.groups(&cluster.name);
        let is_busy = qb_model::plan::permits::released::holds_groups(state, cluster, now);
        let mut rollout = Self { is_busy, ..Self::default() };
        for node in state.members(&cluster.name).filter(|node| node.phase.serves()) {
            let effective = Effective::of(groups.iter().map(|(group, _)| *group), &node.labels);
            let report = board.get(&node.node).map(|heard| &heard.report.groups);
            let reported = report.and_then(|report| report.own.as_ref());
            let progress = reported.filter(|own| own.settings == digest(&effective.settings)).cloned();
            let is_applied = match reported {
                None => effective.settings.is_empty(),
                Some(_) => progress.as_ref().is_some_and(|own| own.step == GroupStep::Applied),
            };
            let (role, answers) =
                (node.phase.role().unwrap_or(NodeRole::Worker), board.answers(&node.node, now));
            if role == NodeRole::ControlPlane && answers {
                rollout.checks.get_or_insert_default().extend(report.and_then(|report| report.check.clone()));
            }
            let own = cluster.marks.get(&node.node).map(|own| marks_of(&own.labels, &own.taints));
            let own = own.unwrap_or_default().into_keys().collect();
            let listed =
                GroupMember { host: node.host.clone(), labels: node.labels.clone(), own, is_applied };
            let is_silent = !answers && (report.is_some() || board.gone(&node.node).is_some());
            rollout.members.push(Member { listed, role, effective, progress, is_silent });
        }
        rollout.members.sort_by_key(|member| (member.role != NodeRole::Worker, member.listed.host.clone()));
        rollout
    }

    /// The digest of what all members are to have.
    pub fn desired(&self) -> Digest {
        digest(&Vec::from_iter(
            self.members.iter().map(|one| (&one.listed.host, &one.listed.own, &one.effective)),
        ))
    }

    /// Whether a member may restart its services now. One worker goes first. Each that has succeeded with the same settings
    /// lets one more restart at the same time. Control plane nodes go last, and alone.
    ///
    /// # Errors
    /// What it waits for.
    pub fn turn(&self, host: &HostName) -> Result<(), String> {
        let at = self.members.iter().position(|member| member.listed.host == *host);
        let (at, own) = at.and_then(|at| Some((at, self.members.get(at)?))).ok_or("it has not joined yet")?;
        if self.is_busy {
            return Err("waits for the end of an upgrade, a restore or a rotation".to_owned());
        }
        let others = || self.members.iter().enumerate().filter(|(place, _)| *place != at);
        let alike = |step: GroupStep| {
            let all = others().map(|(_, other)| other);
            all.filter(move |other| {
                other.step() == step && other.effective.settings == own.effective.settings
            })
        };
        if let Some(failed) = alike(GroupStep::Failed).next().filter(|_| own.step() != GroupStep::Failed) {
            return Err(format!("halted, because {} cannot apply the same settings", failed.listed.host));
        }
        // A node that fell silent while it restarted may have been harmed by the settings.
        let ahead = Vec::from_iter(others().filter(|(place, other)| match other.step() {
            GroupStep::Applying => true,
            GroupStep::Waiting => *place < at && !other.is_silent && !self.is_halted(other),
            GroupStep::Applied | GroupStep::Failed => false,
        }));
        let allowed = match own.role {
            NodeRole::Worker => (1 + alike(GroupStep::Applied).count()).min(MOST_AT_ONCE),
            NodeRole::ControlPlane => 1,
        };
        match ahead.first() {
            Some((_, first)) if ahead.len() >= allowed => Err(format!("waits for {}", first.listed.host)),
            _ => Ok(()),
        }
    }

    fn is_halted(&self, member: &Member) -> bool {
        let has_failed = |other: &&Member| other.step() == GroupStep::Failed;
        self.members
            .iter()
            .filter(has_failed)
            .any(|other| other.effective.settings == member.effective.settings)
    }

    /// How far each member is that has groups, or has not finished giving them up, with what it observed or lacks.
    pub fn statuses(&self) -> Vec<(&Member, GroupStep, String)> {
        let (desired, checks) = (self.desired(), self.checks.as_deref().unwrap_or_default());
        let check = checks.iter().find(|check| check.desired == desired);
        let all = self.members.iter().map(|member| {
            let (step, text) = status(member, check, !checks.is_empty());
            (member, step, text)
        });
        all.filter(|(member, step, _)| !member.effective.groups.is_empty() || *step != GroupStep::Applied)
            .collect()
    }

    /// The first member that lacks something of its groups, and why; none once all have everything.
    pub fn unfinished(&self) -> Option<String> {
        let (member, _, text) =
            self.statuses().into_iter().find(|(_, step, _)| *step != GroupStep::Applied)?;
        Some(format!("the groups are not applied on {}: {text}", member.listed.host))
    }
}

/// `has_check` says that some check was reported. If it is not the current one, a removal may still be on its way.
fn status(member: &Member, check: Option<&GroupCheck>, has_check: bool) -> (GroupStep, String) {
    let reported = member.progress.as_ref().map(|own| own.text.clone());
    if member.step() != GroupStep::Applied {
        let silent = member.is_silent.then(|| "it does not answer".to_owned());
        let text =
            silent.or(reported).unwrap_or_else(|| "it has not reported on its settings yet".to_owned());
        return (member.step(), text);
    }
    let Some(check) = check else {
        return match has_check || !member.effective.groups.is_empty() {
            true => (GroupStep::Waiting, "no control plane node has checked its Node yet".to_owned()),
            false => (GroupStep::Applied, String::new()),
        };
    };
    match check.pending.iter().find(|pending| pending.host == member.listed.host.as_str()) {
        Some(pending) if pending.has_failed => (GroupStep::Failed, pending.text.clone()),
        Some(pending) => (GroupStep::Waiting, pending.text.clone()),
        None => (GroupStep::Applied, reported.unwrap_or_default()),
    }
}
