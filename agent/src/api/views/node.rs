//! Nodes as the API shows them: every column of `qb node list` and every line of `qb node show` is filled
//! here.
//!
//! What a node reports about itself comes from the board (`qb_model::board::NodeReport`), and is collected on
//! the node in `monitor::reports::contents`. What the site decided about it comes from its record in the
//! state.

use qb_model::action::Eligible;
use qb_model::board::Work;
use qb_model::plan::level::FIRST_REPORT_MS;
use qb_model::plan::why;
use qb_model::state::{NodePhase, NodeRecord};
use qb_model::waiting::WaitingOn;
use qb_portal::view::{MaintenanceView, NodeState, NodeView, WorkView};

use super::queue::Blockers;
use super::{SiteData, rehearsal, upgrades};
use crate::messages::Waiting;

impl SiteData<'_> {
    /// Says that a node is silent if it has not reported since the voters started, as after a power cut. Reports are
    /// kept in memory, so there is no old one whose age would show it.
    pub(super) fn never_reported(&self, record: &NodeRecord) -> Option<WaitingOn> {
        if self.board.get(&record.node).is_some() {
            return None;
        }
        let starts =
            self.raft.voters.values().filter_map(|voter| Some(self.board.get(voter)?.report.started));
        let (since, host) = (starts.max()?.max(record.since), record.host.as_str());
        (self.now.since(since) >= FIRST_REPORT_MS).then(|| {
            let text = "is silent: no report since the voters started".to_owned();
            let remedy = ("operator", "systemctl status qb-agent".to_owned());
            WaitingOn {
                host: Some(host.to_owned()),
                ..WaitingOn::person("node.silent", host, text, since, remedy)
            }
        })
    }

    /// All nodes, sorted by name: members, revoked ones, and those that wait for admission if they were
    /// requested.
    pub fn nodes(&self) -> Vec<NodeView> {
        let blockers = Blockers::new(self);
        let mut orders = self.maintenance(&blockers);
        let member = |n: &NodeRecord| self.node(n, orders.remove(&n.node).unwrap_or_default(), &blockers);
        let mut all: Vec<NodeView> = self.state.nodes().values().map(member).collect();
        all.extend(
            self.waiting.iter().filter(|w| self.state.node(&w.node).is_none()).map(|w| self.waiting(w)),
        );
        all.extend(self.revoked());
        all.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        all
    }

    fn waiting(&self, w: &Waiting) -> NodeView {
        NodeView {
            knock: Some(w.knock),
            facts: Some(w.facts.clone()),
            report_age_ms: Some(self.now.since(w.last)),
            waiting_on: Some(why::of_waiting_node(w.host.as_str(), w.since)),
            ..NodeView::new(w.node, w.host.clone(), NodeState::Waiting, w.since)
        }
    }

    fn revoked(&self) -> impl Iterator<Item = NodeView> {
        self.state
            .tombstones()
            .iter()
            .map(|(id, tomb)| NodeView::new(*id, tomb.host.clone(), NodeState::Revoked, tomb.at))
    }

    /// The view of a member.
    fn node(
        &self,
        record: &NodeRecord,
        maintenance: Vec<MaintenanceView>,
        blockers: &Blockers<'_>,
    ) -> NodeView {
        let entry = self.board.get(&record.node);
        let queued = || self.queued_maintenance(&record.node, blockers);
        let state = match record.phase {
            NodePhase::Pool => NodeState::Pool,
            NodePhase::Attached { .. } => NodeState::Attached,
            NodePhase::Detaching { .. } => NodeState::Detaching,
        };
        let cluster = record.phase.cluster().and_then(|c| self.state.cluster(c));
        let mut roles = Vec::new();
        if self.raft.voters.values().any(|v| *v == record.node) {
            roles.push("voter".to_owned());
        }
        if self.raft.leader == Some(record.node) {
            roles.push("leader".to_owned());
        }
        NodeView {
            generation: self.state.generation(&qb_model::intent::ObjectRef::Node(record.node)),
            cluster: record.phase.cluster().cloned(),
            role: record.phase.role(),
            rehearsal: cluster.is_some_and(rehearsal),
            roles,
            probation: record.probation,
            no_vote: !record.may_vote && self.state.trust().policy().voters == Eligible::All,
            let_in_as: record.let_in_as.clone(),
            executor: entry.map(|h| h.report.executor.clone()).filter(|version| !version.is_empty()),
            quarantine: record.quarantine.iter().flat_map(|q| q.machines.clone()).collect(),
            labels: record.labels.iter().map(|l| format!("{}={}", l.key, l.value)).collect(),
            facts: entry.map(|h| h.report.facts.clone()),
            report_age_ms: entry.map(|h| self.now.since(h.at)),
            load_milli: entry.map(|h| h.report.load_milli),
            memory_used_bytes: entry.map(|h| h.report.memory_used_bytes),
            disk_bytes: entry.map(|h| h.report.facts.disk_bytes),
            disk_free_bytes: entry.map(|h| h.report.facts.disk_free_bytes),
            uptime_s: entry.map(|h| h.report.uptime_s),
            work: self.work(record),
            agent_upgrade: upgrades::of_node(self.state, &record.node),
            waiting_on: self
                .under_maintenance(record)
                .map(|step| queued().unwrap_or(step))
                .or_else(|| why::of_node(self.state, self.board, record, self.now))
                .or_else(queued)
                .or_else(|| self.never_reported(record)),
            maintenance,
            updates: entry.and_then(|h| h.report.updates.as_ref()).map(super::maintenance::updates),
            ..NodeView::new(record.node, record.host.clone(), state, record.since)
        }
    }

    /// The work that a node reports, if it belongs to the node's current order.
    pub(super) fn work(&self, record: &NodeRecord) -> Option<WorkView> {
        let assignment = record.assignment.as_ref()?;
        let work_report = self.board.get(&record.node)?.report.work.as_ref()?;
        (work_report.generation == assignment.generation).then(|| work(work_report))
    }
}

fn work(work: &Work) -> WorkView {
    WorkView {
        stage: work.stage.word().to_owned(),
        step: work.step,
        steps: work.steps,
        title: work.title.clone(),
        state: work.state.word().to_owned(),
        since: work.since,
        error: work.error.as_ref().map(|(what, remedy)| format!("{what}: {remedy}")),
    }
}
