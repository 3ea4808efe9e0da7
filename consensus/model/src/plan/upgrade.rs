//! The planner of agent upgrades: which nodes are next, which failed, and why none is. A pure function, like
//! [`super::next`].
//!
//! ```text
//! on their way? ── late ──> halt          else wait
//! done since the last order, not proved? ── late ──> halt          else wait
//! else the next batch: first wave, then the rest; nodes without a vote, then voters one at a time,
//! the leader last and only after it handed the lead over
//! ```

use std::collections::BTreeSet;

use super::faults::fault;
use super::permits::{Blocker, Schedule};
use super::text;
use super::why::{held, overdue};
use crate::basics::ids::{Millis, NodeId};
use crate::basics::limits::{AGENT_BACK_MS, AGENT_WELL_MS, AGENT_WHY_BYTES};
use crate::basics::words::span;
use crate::plan::waiting::{Clears, WaitingOn};
use crate::reports::board::{Board, ReceivedReport, StepState};
use crate::site::command::{AgentHalt, AgentOrdered, Command};
use crate::site::permit::Operation;
use crate::site::state::{AgentUpgrade, NodeRecord, NodeUpgrade, SiteState, UpgradePhase};

/// What the leader sees.
#[derive(Debug, Clone, Copy)]
pub struct UpgradeInput<'a> {
    /// The state.
    pub state: &'a SiteState,
    /// The board.
    pub board: &'a Board,
    /// Who leads, if that is known.
    pub leader: Option<NodeId>,
    /// Who votes.
    pub voters: &'a BTreeSet<NodeId>,
    /// Whether a change of voters is under way.
    pub changing: bool,
    /// Since when this leader receives reports. Deadlines of nodes start no earlier.
    pub watching: Millis,
    /// Now.
    pub now: Millis,
}

/// What the leader should do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UpgradeDecision {
    /// Put this command into the log.
    Propose(Command),
    /// Transfer leadership to this voter, since the leader's own agent is next.
    HandOver {
        /// The voter.
        to: NodeId,
    },
}

/// Why no node gets an order now.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Wait {
    /// This node is being upgraded.
    Back(NodeId),
    /// This node is upgraded and has not shown yet that it works.
    OnTrial(NodeId),
    /// These are silent, not connected yet, or busy for their cluster.
    Away(Vec<NodeId>),
    /// The scheduler does not let this node go.
    Permit(NodeId, Blocker),
    /// A change of voters goes on.
    Voters,
}

enum Next {
    Moves(Vec<UpgradeDecision>),
    Waits(Wait),
    Nothing,
}

/// What to do next. Nothing while the upgrade waits, is halted or is done.
pub fn next(input: &UpgradeInput<'_>) -> Vec<UpgradeDecision> {
    match input.decide() {
        Next::Moves(moves) => moves,
        Next::Waits(_) | Next::Nothing => Vec::new(),
    }
}

/// Nodes that would be upgraded together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wave {
    /// The nodes, by host name.
    pub nodes: Vec<NodeId>,
    /// Whether it is a voter, which goes alone.
    pub votes: bool,
    /// Whether it is the leader, which transfers leadership first.
    pub leads: bool,
}

/// The waves of an upgrade if no node changes meanwhile: for `--plan`.
pub fn waves(input: &UpgradeInput<'_>, first: &[NodeId], batch: u16) -> Vec<Wave> {
    let mut waves = Vec::new();
    let (front, rest): (Vec<_>, Vec<_>) = input.state.nodes().values().partition(|n| first.contains(&n.node));
    for mut part in [front, rest] {
        by_host(&mut part);
        let (mut voters, others): (Vec<_>, Vec<_>) = part.into_iter().partition(|n| input.votes(n));
        // A batch is never 0: bounds of the signed form.
        for batch in others.chunks(usize::from(batch.max(1))) {
            let nodes = batch.iter().map(|n| n.node).collect();
            waves.push(Wave { nodes, votes: false, leads: false });
        }
        voters.sort_by_key(|n| Some(n.node) == input.leader);
        waves.extend(voters.iter().map(|n| Wave {
            nodes: vec![n.node],
            votes: true,
            leads: Some(n.node) == input.leader && input.voters.len() > 1,
        }));
    }
    waves
}

fn by_host(nodes: &mut [&NodeRecord]) {
    nodes.sort_by(|a, b| (&a.host, a.node).cmp(&(&b.host, b.node)));
}

impl<'a> UpgradeInput<'a> {
    fn decide(&self) -> Next {
        let Some(upgrade) = self.state.agent_upgrade().filter(|u| u.rolling()) else { return Next::Nothing };
        if self.state.held(&upgrade.cites) {
            return Next::Nothing;
        }
        let mut waits = None;
        for (node, is) in &upgrade.nodes {
            let wait = match is {
                NodeUpgrade::Ordered { at, .. } => self.late(*at).then(|| self.why_away(upgrade, node)),
                NodeUpgrade::Done { at, .. } if *at >= upgrade.ordered_at => {
                    let Some(unproved) = self.unproved(upgrade, node, is) else { continue };
                    self.late(*at).then_some(unproved)
                }
                // Nodes that were done before the last order have shown before it that they work.
                NodeUpgrade::Done { .. } | NodeUpgrade::Returned { .. } => continue,
            };
            if let Some(why) = wait {
                return Next::Moves(vec![halt(upgrade, node, why)]);
            }
            let on_its_way = matches!(is, NodeUpgrade::Ordered { .. });
            waits.get_or_insert(if on_its_way { Wait::Back(*node) } else { Wait::OnTrial(*node) });
        }
        match waits {
            Some(wait) => Next::Waits(wait),
            None => self.next_batch(upgrade),
        }
    }

    /// The first wave until it is done, then all other nodes.
    fn next_batch(&self, upgrade: &'a AgentUpgrade) -> Next {
        let left = |n: &&NodeRecord| !upgrade.nodes.contains_key(&n.node);
        let all: Vec<&NodeRecord> = self.state.nodes().values().filter(left).collect();
        let first: Vec<&NodeRecord> =
            all.iter().copied().filter(|n| upgrade.first.contains(&n.node)).collect();
        let mut wave = if first.is_empty() { all } else { first };
        by_host(&mut wave);
        let (ready, away): (Vec<_>, Vec<_>) = wave.into_iter().partition(|n| self.ready(n));
        let (voters, others): (Vec<_>, Vec<_>) = ready.into_iter().partition(|n| self.votes(n));
        let schedule = self.schedule();
        let blocker = |n: &NodeRecord| schedule.check(&n.node, Operation::AgentUpgrade, 1).err();
        let waits = |n: &NodeRecord| blocker(n).map(|blocker| Next::Waits(Wait::Permit(n.node, blocker)));
        let batch = others.iter().filter(|n| blocker(n).is_none()).take(usize::from(upgrade.batch));
        let orders = Vec::from_iter(batch.map(|n| self.order(upgrade, n)));
        if !orders.is_empty() {
            return Next::Moves(orders);
        }
        if let Some(waits) = others.first().and_then(|n| waits(n)) {
            return waits;
        }
        if voters.is_empty() {
            let away: Vec<NodeId> = away.iter().map(|n| n.node).collect();
            return if away.is_empty() { Next::Nothing } else { Next::Waits(Wait::Away(away)) };
        }
        if self.changing {
            return Next::Waits(Wait::Voters);
        }
        let Some(voter) = voters.iter().find(|n| Some(n.node) != self.leader) else {
            return waits(voters[0]).unwrap_or_else(|| self.leader_itself(upgrade, voters[0]));
        };
        waits(voter).unwrap_or_else(|| Next::Moves(vec![self.order(upgrade, voter)]))
    }

    fn schedule(&self) -> Schedule<'a> {
        Schedule::with_voters(self.state, self.board, self.voters.clone(), self.now)
    }

    /// Upgrades the leader: transfers leadership to another voter first, if possible one with the new version.
    fn leader_itself(&self, upgrade: &AgentUpgrade, me: &NodeRecord) -> Next {
        let others = self.voters.iter().filter(|v| Some(**v) != self.leader && self.hears(v));
        match others.min_by_key(|v| (!upgrade.is_done(v), **v)) {
            Some(to) => Next::Moves(vec![UpgradeDecision::HandOver { to: *to }]),
            // The only voter: the site accepts no changes while it restarts.
            None => Next::Moves(vec![self.order(upgrade, me)]),
        }
    }

    fn order(&self, upgrade: &AgentUpgrade, node: &NodeRecord) -> UpgradeDecision {
        UpgradeDecision::Propose(Command::AgentOrder(AgentOrdered {
            upgrade: upgrade.cites.digest,
            node: node.node,
            generation: node.agent_orders.next(),
        }))
    }

    fn received(&self, node: &NodeId) -> Option<&'a ReceivedReport> {
        self.board.present(node, self.now)
    }

    fn hears(&self, node: &NodeId) -> bool {
        Some(*node) == self.leader || self.received(node).is_some()
    }

    fn votes(&self, node: &NodeRecord) -> bool {
        node.seat.is_some() || self.voters.contains(&node.node)
    }

    /// Whether a node can be upgraded now: it sends reports, and its cluster does not wait for it.
    fn ready(&self, node: &NodeRecord) -> bool {
        let works = |h: &ReceivedReport| {
            let order = node.assignment.as_ref().map(|a| a.generation);
            h.report.work.as_ref().is_some_and(|w| Some(w.generation) == order && w.state != StepState::Done)
        };
        node.present() && self.received(&node.node).is_some_and(|h| !works(h))
    }

    fn late(&self, since: Millis) -> bool {
        self.now.since(since.max(self.watching)) >= AGENT_BACK_MS
    }

    /// What is still missing to show that an upgraded node works: reports from the start that finished the upgrade, with
    /// the new version, by an agent that follows the log, for long enough. None if nothing is missing.
    fn unproved(&self, upgrade: &AgentUpgrade, node: &NodeId, is: &NodeUpgrade) -> Option<String> {
        let NodeUpgrade::Done { at, index, incarnation, .. } = is else { return None };
        let version = &upgrade.version;
        let Some(received) = self.board.get(node).filter(|h| h.at >= *at) else {
            return Some(format!("has not reported since its upgrade to {version}"));
        };
        let report = &received.report;
        if report.facts.agent != version.as_str() {
            return Some(format!("runs {} again", plain(&report.facts.agent)));
        }
        if report.incarnation > *incarnation {
            // Maintenance may have had its turn on this machine while the next one waited.
            let orders = self.state.maintenance(self.now);
            let may_reboot =
                orders.iter().any(|(order, _)| order.task.may_restart() && order.nodes.contains(node));
            if may_reboot && report.restarts == 0 && received.at >= at.plus(AGENT_WELL_MS) {
                return None;
            }
            return Some(format!("restarted unexpectedly after its upgrade to {version}"));
        }
        if report.applied < *index {
            return Some(format!("runs {version} and does not follow the site's log"));
        }
        let well = received.at >= at.plus(AGENT_WELL_MS);
        (!well).then(|| format!("has not run {version} for {} s", AGENT_WELL_MS / 1_000))
    }

    /// Why a node that is being upgraded has not finished, as far as its reports tell.
    fn why_away(&self, upgrade: &AgentUpgrade, node: &NodeId) -> String {
        let within = AGENT_BACK_MS / 1_000;
        match self.received(node).map(|h| plain(&h.report.facts.agent)) {
            None => format!("has not come back within {within} s"),
            Some(runs) if runs == upgrade.version.as_str() => {
                format!("runs {runs} but was not ready within {within} s")
            }
            Some(runs) => format!("still runs {runs} after {within} s"),
        }
    }

    fn host(&self, node: &NodeId) -> String {
        self.state
            .node(node)
            .map_or_else(|| crate::basics::words::fingerprint(&node.0), |n| n.host.to_string())
    }
}

/// Cleans a text that a node reported, for people.
fn plain(text: &str) -> String {
    text.chars().filter(|c| c.is_ascii_graphic()).take(32).collect()
}

fn halt(upgrade: &AgentUpgrade, node: &NodeId, mut why: String) -> UpgradeDecision {
    // Apply refuses longer texts.
    why.truncate(AGENT_WHY_BYTES);
    UpgradeDecision::Propose(Command::AgentHalt(AgentHalt {
        upgrade: upgrade.cites.digest,
        node: *node,
        why,
    }))
}

/// What the upgrade of agents waits for; none if there is none, or it is done.
pub fn waiting_on(input: &UpgradeInput<'_>) -> Option<WaitingOn> {
    let upgrade = input.state.agent_upgrade()?;
    let version = &upgrade.version;
    let subject = "upgrade";
    let since = upgrade.since;
    if let UpgradePhase::Halted { node, why } = &upgrade.phase {
        let text = match node {
            Some(node) => text::agent_failed(version, input.host(node), why),
            None => text::agents_stopped(version, why),
        };
        let remedy = ("owner", again(input, upgrade));
        return Some(WaitingOn::person("agent.halted", subject, text, since, remedy));
    }
    if upgrade.rolling() && input.state.held(&upgrade.cites) {
        return Some(held(input.state, subject, &upgrade.cites.digest, since));
    }
    let Next::Waits(wait) = input.decide() else { return None };
    let waits = describe(input, upgrade, &wait)?;
    if !overdue::is_overdue(&waits, input.now) {
        return Some(waits);
    }
    let (cause, command) = match &wait {
        Wait::Away(nodes) => {
            let node = input.state.node(nodes.first()?)?;
            (fault(input.state, input.board, node, input.now), format!("qb node show {}", node.host))
        }
        Wait::Permit(_, blocker) => {
            (Some(input.schedule().waiting_on(blocker, subject, since)), "qb site queue".to_owned())
        }
        Wait::Back(_) | Wait::OnTrial(_) | Wait::Voters => (None, "qb node list".to_owned()),
    };
    Some(overdue::limit(waits.with_remedy_of(cause), input.now, &command))
}

/// Words a wait of an upgrade that is neither halted nor held.
fn describe(input: &UpgradeInput<'_>, upgrade: &AgentUpgrade, wait: &Wait) -> Option<WaitingOn> {
    let (subject, version, since) = ("upgrade", &upgrade.version, upgrade.ordered_at.max(upgrade.since));
    let (code, text) = match wait {
        Wait::Back(node) => ("agent.back", text::agent_restarting(input.host(node), version)),
        Wait::OnTrial(node) => {
            ("agent.well", text::agent_on_trial(input.host(node), version, span(AGENT_WELL_MS)))
        }
        Wait::Permit(_, blocker @ Blocker::Behind { .. }) => {
            return Some(input.schedule().waiting_on(blocker, subject, since));
        }
        Wait::Permit(node, _) => ("agent.quorum", text::agent_quorum(input.host(node))),
        Wait::Voters => ("agent.voters", text::voters_changing()),
        Wait::Away(nodes) => return away(input, upgrade, nodes),
    };
    Some(WaitingOn::itself(code, subject, text, since))
}

/// None of the remaining nodes can be upgraded now. In the first wave a person must act, since the upgrade cannot
/// continue. Later no one has to, since nodes are upgraded when they are back.
fn away(input: &UpgradeInput<'_>, upgrade: &AgentUpgrade, nodes: &[NodeId]) -> Option<WaitingOn> {
    let since = upgrade.ordered_at.max(upgrade.since);
    let node = nodes.first()?;
    let host = input.host(node);
    let text =
        if input.received(node).is_none() { text::agent_unreachable(host) } else { text::agent_busy(host) };
    let more = u32::try_from(nodes.len() - 1).unwrap_or(u32::MAX);
    let cause = WaitingOn::itself("agent.away", "upgrade", text, since);
    if upgrade.first.contains(node) && input.received(node).is_none() {
        let (role, command) = (Some("owner".to_owned()), Some("qb agent stop".to_owned()));
        return Some(WaitingOn { clears: Clears::Person, role, command, more, ..cause });
    }
    Some(WaitingOn { more, ..cause })
}

/// The command that starts a halted upgrade again with the same first node.
fn again(input: &UpgradeInput<'_>, upgrade: &AgentUpgrade) -> String {
    let first = upgrade.first.iter().find(|n| input.state.node(n).is_some());
    let first =
        first.or_else(|| input.state.nodes().keys().next()).map(|n| input.host(n)).unwrap_or_default();
    format!("qb agent upgrade {} --first {first}", upgrade.bundle)
}
