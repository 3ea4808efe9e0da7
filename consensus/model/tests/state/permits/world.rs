//! The log, the leader and the failures. In each step something may fail, machines work and report, and the leader decides.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::assignment::Stage;
use qb_model::board::Board;
use qb_model::command::{Command, PreflightDone};
use qb_model::ids::{Millis, NodeId};
use qb_model::outcome::Outcome;
use qb_model::plan::Effect;
use qb_model::plan::first_reports::LeaderView;
use qb_model::plan::permits::{Blocker, Schedule, Status};
use qb_model::plan::upgrade::{self, UpgradeDecision, UpgradeInput};
use qb_model::site::permit::{Component, Operation, PermitCommand, Phase};
use qb_model::state::{Applied, NodePhase};

use super::MACHINES;
use super::machine::Machine;
use crate::state::sim::Random;
use crate::support::site::{Site, tick_by};
use crate::support::{OLGA, sign};

/// A machine that has missed one report still seems to answer, and one that has missed two is silent.
const STEP_MS: u64 = 3_000;
/// Steps in which failures begin.
const FAULTY_STEPS: usize = 80;

pub(super) struct World {
    pub(super) site: Site,
    pub(super) random: Random,
    pub(super) step: usize,
    pub(super) machines: Vec<Machine>,
    /// None without a majority of the voters.
    pub(super) leader: Option<usize>,
    /// Whether one operation has waited behind another.
    pub(super) has_overlapped: bool,
    elected: Millis,
    /// Late and repeated commands, with the steps in which they were sent.
    delayed: Vec<(usize, Command)>,
    events: Vec<String>,
}

impl World {
    pub(super) fn new(site: Site, random: Random) -> Self {
        Self {
            machines: MACHINES.map(|seed| Machine::new(seed, site.record(seed))).collect(),
            elected: site.now,
            site,
            random,
            step: 0,
            leader: Some(0),
            has_overlapped: false,
            delayed: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, at: usize, text: &str) {
        self.events.push(format!("step {}: {} {text}", self.step, self.machines[at].seed));
    }

    /// The last events, the claims and the machines, for a run that has failed.
    pub(super) fn describe(&self) -> String {
        let Site { state, board, now, .. } = &self.site;
        let mut lines = self.events[self.events.len().saturating_sub(25)..].to_vec();
        for claim in Schedule::of(state, board, *now).claims() {
            let status = match &claim.status {
                Status::Waiting(blocker) => format!("waits {}", blocker.words(state)),
                other => format!("{other:?}"),
            };
            let request = claim.request;
            lines.push(format!(
                "claim of {}: {:?} {:?} {status}",
                claim.host, request.operation, request.phase
            ));
        }
        for it in &self.machines {
            let phase = state.node(&it.id).unwrap().phase.word();
            lines.push(format!("{} {phase}: {:?} {:?} {:?}", it.seed, it.history.last(), it.jobs, it.due));
        }
        lines.join("\n")
    }

    fn index(&self, node: &NodeId) -> usize {
        self.machines.iter().position(|it| it.id == *node).unwrap()
    }

    /// Log time lags a little, as in a real site.
    fn tick(&mut self) {
        if self.site.now.since(self.site.state.log_time()) > 2 * STEP_MS {
            let voters = Vec::from_iter(self.machines.iter().filter(|it| it.is_voter).map(|it| it.seed));
            let tick = tick_by(&self.site.state, &voters[..=voters.len() / 2], self.site.now);
            assert_eq!(self.site.apply(&tick), Applied::Done);
        }
    }

    /// Signs and applies an order. False if the site would refuse it.
    pub(super) fn order(&mut self, action: Action) -> bool {
        self.tick();
        let intent = self.site.intent("olga", action);
        let refusal = self.site.state.preview(&intent).err();
        self.events.push(format!("step {}: {}, refusal: {refusal:?}", self.step, intent.action.name()));
        if refusal.is_none() {
            let applied = self.site.apply(&Command::Intent(sign(&intent, &[OLGA]).to_bytes()));
            assert!(
                matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }),
                "{applied:?}"
            );
        }
        refusal.is_none()
    }

    /// Applies a command that was decided in step `sent`. Returns whether it took effect.
    fn apply(&mut self, command: &Command, sent: usize) -> bool {
        self.tick();
        if self.site.apply(command) != Applied::Done {
            return false;
        }
        let allowed = match command {
            Command::Permit(PermitCommand::Grant { requests, .. }) => {
                requests.iter().map(|(node, it)| (*node, it.operation, it.phase)).collect()
            }
            Command::Assign(it) if it.stage == Stage::Upgrade => {
                vec![(it.node, Operation::Upgrade, Phase::Drain)]
            }
            Command::Assign(it) if it.stage == Stage::Join => {
                vec![(it.node, Operation::Join, Phase::Restart)]
            }
            Command::AgentOrder(it) => vec![(it.node, Operation::AgentUpgrade, Phase::Restart)],
            _ => Vec::new(),
        };
        for (node, operation, phase) in allowed {
            let at = self.index(&node);
            self.machines[at].decisions.push((operation, phase, sent));
            self.note(at, &format!("may begin {operation:?} {phase:?}, as decided in step {sent}"));
        }
        true
    }

    /// Any command may be repeated, and requests and grants may be late. Returns whether it has taken effect.
    pub(super) fn submit(&mut self, command: Command) -> bool {
        if self.leader.is_none() {
            return false;
        }
        let is_late = matches!(command, Command::Permit(_)) && self.random.one_in(8);
        let is_done = !is_late && self.apply(&command, self.step);
        if is_late || (is_done && self.random.one_in(8)) {
            self.delayed.push((self.step, command));
        }
        is_done
    }

    pub(super) fn advance(&mut self) {
        self.site.now = self.site.now.plus(STEP_MS);
        for (sent, command) in std::mem::take(&mut self.delayed) {
            if self.leader.is_some() && self.random.one_in(3) {
                self.apply(&command, sent);
            } else {
                self.delayed.push((sent, command));
            }
        }
        if self.step < FAULTY_STEPS && self.random.one_in(7) {
            self.fail();
        }
        for at in 0..self.machines.len() {
            self.work(at);
        }
        self.elect();
        for at in 0..self.machines.len() {
            self.record(at);
            let is_lost = self.elected == self.site.now && self.random.one_in(3);
            if !is_lost && !self.machines[at].is_down(Component::Agent) {
                self.report(at);
            }
        }
        if let Some(leader) = self.leader {
            self.lead();
            self.upgrade_agents(leader);
        }
        self.step += 1;
    }

    fn fail(&mut self) {
        let at = self.random.below(self.machines.len());
        let (components, longest): (&'static [Component], usize) = match self.random.below(5) {
            0 => (&[Component::Agent], 3),
            1 => (&[Component::Etcd, Component::ApiServer], 16),
            2 => (&[Component::Kubelet, Component::Pods], 16),
            _ => (Operation::PowerOff.takes(), 16),
        };
        let until = self.step + 1 + self.random.below(longest);
        self.machines[at].failures.push((components, until));
        self.machines[at].restart_processes(components);
        self.note(at, &format!("loses {components:?} until step {until}"));
    }

    fn elect(&mut self) {
        let mut voters = Vec::from_iter((0..self.machines.len()).filter(|at| self.machines[*at].is_voter));
        let majority = voters.len() / 2 + 1;
        voters.retain(|at| !self.machines[*at].is_down(Component::Agent));
        let is_deposed = self.step < FAULTY_STEPS && self.random.one_in(25);
        if voters.len() < majority {
            self.leader = None;
        } else if is_deposed || self.leader.is_none_or(|at| !voters.contains(&at)) {
            let at = self.random.pick(&voters).unwrap();
            self.hand_over(at);
        }
    }

    fn hand_over(&mut self, to: usize) {
        (self.leader, self.elected, self.site.board) = (Some(to), self.site.now, Board::default());
        self.note(to, "leads, with an empty board");
    }

    fn lead(&mut self) {
        let Site { state, board, now, .. } = &self.site;
        if !self.has_overlapped {
            self.has_overlapped = Schedule::of(state, board, *now).claims().iter().any(|claim| {
                matches!(&claim.status, Status::Waiting(Blocker::Behind { operation, .. })
                    if *operation != claim.request.operation)
            });
        }
        let view = LeaderView { state, board, led: Millis(now.since(self.elected)), now: *now };
        let mut effects = self.site.plan();
        effects.retain(|effect| !view.postpones(effect));
        for effect in effects {
            match effect {
                Effect::Propose(command) => _ = self.submit(command),
                Effect::Preflight { cluster, intent, .. } => {
                    self.submit(Command::Preflight(PreflightDone { cluster, intent, findings: Vec::new() }));
                }
                Effect::Remove { node, by, .. } => self.remove(self.index(&node), self.index(&by)),
            }
        }
    }

    fn upgrade_agents(&mut self, leader: usize) {
        let voters = BTreeSet::from_iter(self.machines.iter().filter(|it| it.is_voter).map(|it| it.id));
        let decisions = upgrade::next(&UpgradeInput {
            state: &self.site.state,
            board: &self.site.board,
            leader: Some(self.machines[leader].id),
            voters: &voters,
            changing: false,
            watching: self.elected,
            now: self.site.now,
        });
        for decision in decisions {
            match decision {
                UpgradeDecision::Propose(command) => _ = self.submit(command),
                UpgradeDecision::HandOver { to } => self.hand_over(self.index(&to)),
            }
        }
    }

    /// Whether every order has ended, and every permit is returned. An upgrade of agents may end by halting.
    pub(super) fn is_at_rest(&self) -> bool {
        let (state, blue) = (&self.site.state, self.site.blue());
        self.machines.iter().all(|it| it.jobs.is_empty() && it.due.is_empty())
            && self.delayed.is_empty()
            && state.permits().next().is_none()
            && state.nodes().values().all(|it| it.phase.serves() || it.phase == NodePhase::Pool)
            && state.agent_upgrade().is_none_or(|it| !it.rolling())
            && !blue.upgrades()
            && blue.rotating().is_none()
            && blue.restore.as_ref().is_none_or(|it| !it.is_open())
            && state.maintenance(self.site.now).iter().all(|(order, cites)| {
                order.nodes.iter().all(|id| self.machines[self.index(id)].maintained.contains(&cites.digest))
            })
    }
}
