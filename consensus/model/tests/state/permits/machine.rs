//! A machine's agent and executor: they find their work in the state, ask for permits, disrupt, and report.

use std::collections::{BTreeMap, VecDeque};

use qb_model::action::NodeRole;
use qb_model::agent_order::AGENT_STAGE;
use qb_model::assignment::{NodeResult, Stage};
use qb_model::board::{API_SERVER, ImagesAhead, MaintenanceProgress, MaintenanceStep, NodeReport, STORE};
use qb_model::command::Command;
use qb_model::ids::{Digest, NodeId};
use qb_model::plan::maintenance::{Queue, Turns};
use qb_model::plan::rotation::{self, Turn};
use qb_model::site::permit::{Component, LEVEL, Operation, PermitCommand, Phase, Request};
use qb_model::state::{NodeRecord, RotationProgress};
use qb_model::statement::Statement as _;

use super::oracle::Moment;
use super::world::World;
use super::{silent_unit, zone};
use crate::support::key;
use crate::support::site::{Site, done, has_work, report};

#[derive(Debug, Clone, Copy)]
enum Act {
    Ask(Phase),
    Announce,
    /// kubeadm adds a member only to a healthy etcd.
    CheckEtcd,
    Drain,
    Restart,
}

fn script(operation: Operation) -> &'static [Act] {
    use Act::{Announce, Ask, CheckEtcd, Drain, Restart};
    match operation {
        Operation::Drain => &[Ask(Phase::Drain), Drain],
        Operation::Reboot => &[Ask(Phase::Drain), Drain, Ask(Phase::Restart), Restart],
        Operation::Update => {
            &[Ask(Phase::Drain), Drain, Ask(Phase::Restart), Restart, Ask(Phase::Restart), Restart]
        }
        Operation::Upgrade => &[Drain, Ask(Phase::Restart), Restart],
        Operation::Options | Operation::Groups | Operation::Registries | Operation::Rotation => {
            &[Ask(Phase::Restart), Restart]
        }
        Operation::EtcdReplacement => &[Ask(Phase::Restart), Restart],
        Operation::Join => &[CheckEtcd, Restart],
        Operation::Renewal => &[Announce, Restart],
        Operation::AgentUpgrade | Operation::Restore | Operation::PowerOff => &[Restart],
        // Another machine does it: see `World::remove`.
        Operation::Detach => &[],
    }
}

/// An operation on one machine.
#[derive(Debug, Default)]
pub(super) struct Job {
    pub(super) order: Option<Digest>,
    pub(super) batch: usize,
    pub(super) is_cordoned: bool,
    pub(super) is_restarting: bool,
    /// What it takes that was in service when it was permitted.
    pub(super) charged: Vec<Component>,
    acts: VecDeque<Act>,
    request: Option<Request>,
    /// The step in which its drain or restart ends.
    until: usize,
}

impl Job {
    fn new(operation: Operation, order: Option<Digest>, batch: u16) -> Self {
        Self {
            order,
            batch: batch.into(),
            acts: script(operation).iter().copied().collect(),
            ..Self::default()
        }
    }
}

pub(super) struct Machine {
    pub(super) seed: u8,
    pub(super) id: NodeId,
    pub(super) is_voter: bool,
    pub(super) jobs: BTreeMap<Operation, Job>,
    /// Settings to apply and certificates to renew.
    pub(super) due: Vec<Operation>,
    /// The orders for maintenance that it has finished.
    pub(super) maintained: Vec<Digest>,
    /// What has failed, and until which step.
    pub(super) failures: Vec<(&'static [Component], usize)>,
    /// What the leader has permitted, and in which step it decided that.
    pub(super) decisions: Vec<(Operation, Phase, usize)>,
    /// One for each step.
    pub(super) history: Vec<Moment>,
    report: NodeReport,
    tickets: u64,
}

impl Machine {
    pub(super) fn new(seed: u8, record: &NodeRecord) -> Self {
        let mut report = report(seed, 0);
        (report.level, report.facts.zone) = (LEVEL, zone(seed).to_owned());
        report.ahead =
            Some(ImagesAhead { bundle: Digest([10; 32]), done: true, trouble: Default::default() });
        Self {
            seed,
            id: record.node,
            is_voter: record.seat.is_some(),
            jobs: BTreeMap::new(),
            due: Vec::new(),
            maintained: Vec::new(),
            failures: Vec::new(),
            decisions: Vec::new(),
            history: Vec::new(),
            report,
            tickets: 0,
        }
    }

    /// A process that goes down with these components forgets its requests. The executor has those in use on its disk.
    pub(super) fn restart_processes(&mut self, components: &[Component]) {
        if !components.contains(&Component::Agent) {
            return;
        }
        self.report.incarnation += 1;
        for (operation, job) in &mut self.jobs {
            let is_of_agent = matches!(operation, Operation::Upgrade | Operation::Rotation);
            job.request
                .take_if(|it| is_of_agent || (components.contains(&Component::Machine) && !it.has_begun));
        }
    }
}

impl World {
    /// One step of a machine.
    pub(super) fn work(&mut self, at: usize) {
        let (wanted, step) = (self.wanted(at), self.step);
        let machine = &mut self.machines[at];
        let is_leaving = self.site.blue().removals.contains_key(&machine.id);
        machine.failures.retain(|(_, until)| step < *until);
        machine.jobs.retain(|operation, job| {
            job.is_restarting &= step < job.until;
            match operation {
                Operation::Detach => is_leaving,
                Operation::Drain | Operation::Reboot | Operation::Update | Operation::PowerOff => true,
                _ => job.is_restarting || wanted.iter().any(|it| (it.0, it.1) == (*operation, job.order)),
            }
        });
        if machine.is_down(Component::Agent) {
            return;
        }
        for (operation, order, batch) in wanted {
            if !operation.is_maintenance() || !machine.jobs.keys().any(|it| it.is_maintenance()) {
                machine.jobs.entry(operation).or_insert_with(|| Job::new(operation, order, batch));
            }
        }
        let operations = Vec::from_iter(machine.jobs.keys().copied().filter(|it| *it != Operation::Detach));
        for operation in operations {
            while self.act(at, operation) {}
            if self.machines[at].is_down(Component::Agent) {
                return;
            }
        }
        self.do_harmless_work(at);
        let Machine { id, jobs, .. } = &self.machines[at];
        let requests = Vec::from_iter(jobs.values().filter_map(|job| job.request));
        let has_helper = jobs.values().any(|job| job.is_restarting && job.request.is_none());
        for change in self.site.state.permit_changes(*id, &requests, !has_helper) {
            self.submit(Command::Permit(PermitCommand::Change(change)));
        }
    }

    /// The operations whose turn it is on a machine, each with its order and batch.
    fn wanted(&self, at: usize) -> Vec<(Operation, Option<Digest>, u16)> {
        let (Site { state, board, now, .. }, blue) = (&self.site, self.site.blue());
        let machine = &self.machines[at];
        let record = state.node(&machine.id).unwrap();
        let mut all = Vec::new();
        if record.phase.serves() {
            all.extend(machine.due.iter().map(|operation| (*operation, None, 1)));
        }
        if let Some(order) = record.assignment.as_ref().filter(|_| has_work(state, record)) {
            let cites = Some(order.cites.digest);
            match order.stage {
                Stage::Upgrade => all.push((Operation::Upgrade, cites, blue.upgrade.as_ref().unwrap().batch)),
                Stage::Join => all.push((Operation::Join, cites, 1)),
                Stage::Restore => all.push((Operation::Restore, cites, 1)),
                _ => {}
            }
        }
        all.extend(
            state.agent_order(&machine.id).map(|it| (Operation::AgentUpgrade, Some(it.cites.digest), 1)),
        );
        if self.rotation_restarts(record) == Some(true) {
            all.push((Operation::Rotation, blue.rotating().map(|it| it.cites.digest), 1));
        }
        let turns = Turns { state, board, now: *now, check_window: &|_| Ok(()) };
        for (order, cites) in state.maintenance(*now) {
            let is_open = order.nodes.contains(&machine.id) && !machine.maintained.contains(&cites.digest);
            if is_open && Queue::of(&turns, &cites.digest).check(record).is_ok() {
                all.push((order.task.operation().unwrap(), Some(cites.digest), order.batch));
            }
        }
        all
    }

    /// Whether a machine's step of the rotation restarts anything; none if it is not its turn.
    fn rotation_restarts(&self, record: &NodeRecord) -> Option<bool> {
        match rotation::turn(&self.site.state, self.site.blue(), &record.node, self.site.now) {
            Turn::Take(step) => Some(rotation::restarts(step, record)),
            _ => None,
        }
    }

    fn do_harmless_work(&mut self, at: usize) {
        let record = self.site.state.node(&self.machines[at].id).unwrap();
        if !record.phase.serves() {
            self.machines[at].due.clear();
        }
        let stage =
            record.assignment.as_ref().filter(|_| has_work(&self.site.state, record)).map(|it| it.stage);
        if matches!(stage, Some(Stage::Prepare | Stage::Leave)) {
            self.say(at, &done(self.machines[at].seed));
        } else if self.rotation_restarts(record) == Some(false) {
            self.finish(at, Operation::Rotation);
        }
    }

    pub(super) fn job(&mut self, at: usize, operation: Operation) -> &mut Job {
        self.machines[at].jobs.get_mut(&operation).unwrap()
    }

    /// Does the next act of a job. Returns whether it got further.
    fn act(&mut self, at: usize, operation: Operation) -> bool {
        let machine = &mut self.machines[at];
        let job = machine.jobs.get_mut(&operation).unwrap();
        if self.step < job.until {
            return false;
        }
        machine.tickets += 1;
        let new = Request { ticket: machine.tickets, ..Request::new(operation, Phase::Restart, job.order) };
        match job.acts.front().copied() {
            Some(Act::Ask(phase)) => {
                job.request.take_if(|it| it.has_begun);
                let request = job.request.get_or_insert(Request { phase, ..new });
                if !self.site.state.is_granted(&machine.id, request) {
                    return false;
                }
                request.has_begun = true;
            }
            Some(Act::Announce) => job.request = Some(Request { has_begun: true, ..new }),
            Some(Act::CheckEtcd) => {
                if self.machines.iter().any(|it| it.has_failed(Component::Etcd)) {
                    return false;
                }
            }
            Some(Act::Drain) => {
                (job.is_cordoned, job.until) = (true, self.step + 1 + self.random.below(4));
                self.note(at, &format!("drains for {operation:?}"));
                self.check_drain(at, operation, Phase::Drain);
            }
            Some(Act::Restart) => {
                let longest = if operation == Operation::PowerOff { 12 } else { 3 };
                (job.is_restarting, job.until) = (true, self.step + 1 + self.random.below(longest));
                // The voters are told before the machine goes down.
                if operation.takes().contains(&Component::Machine) {
                    self.announce_shutdown(at);
                }
                self.machines[at].restart_processes(operation.takes());
                self.note(at, &format!("restarts for {operation:?}"));
                self.check_restart(at, operation);
            }
            None => {
                if self.finish(at, operation) {
                    self.machines[at].jobs.remove(&operation);
                    self.note(at, &format!("has finished {operation:?}"));
                }
                return false;
            }
        }
        self.job(at, operation).acts.pop_front();
        true
    }

    /// Records the result of a job. False if the log does not have it yet.
    fn finish(&mut self, at: usize, operation: Operation) -> bool {
        let machine = &mut self.machines[at];
        let result = match operation {
            Operation::Upgrade | Operation::Join | Operation::Restore => done(machine.seed),
            Operation::AgentUpgrade => {
                let version = self.site.state.agent_order(&machine.id).unwrap().version;
                machine.report.facts.agent = version.to_string();
                NodeResult::AgentUpgraded { version, level: LEVEL }
            }
            Operation::Rotation => {
                let rotation = self.site.blue().rotating().unwrap();
                let (intent, step) = (rotation.cites.digest, rotation.step);
                NodeResult::Rotated(RotationProgress { intent, step, at: self.site.now, authority: vec![1] })
            }
            _ => {
                machine.maintained.extend(machine.jobs[&operation].order);
                if let Some(place) = machine.due.iter().position(|it| *it == operation) {
                    machine.due.remove(place);
                }
                return true;
            }
        };
        self.say(at, &result)
    }

    fn say(&mut self, at: usize, result: &NodeResult) -> bool {
        let Machine { seed, id, .. } = self.machines[at];
        let order = self.site.state.node(&id).unwrap().assignment.clone();
        let mut command = self.site.command(seed, order.as_ref(), result);
        command.incarnation = self.machines[at].report.incarnation;
        if matches!(result, NodeResult::AgentUpgraded { .. }) {
            (command.assignment, command.stage) =
                (self.site.state.agent_order(&id).unwrap().digest(), AGENT_STAGE);
        }
        self.submit(Command::Node(command.sign(&key(seed)).to_bytes()))
    }

    /// The leader asks the machine `by` to drain and remove another one.
    pub(super) fn remove(&mut self, at: usize, by: usize) {
        if self.machines[by].is_down(Component::Agent) {
            return;
        }
        match self.machines[at].jobs.get(&Operation::Detach).map(|job| job.until) {
            None => {
                let until = self.step + 1 + self.random.below(8);
                self.machines[at]
                    .jobs
                    .insert(Operation::Detach, Job { is_cordoned: true, until, ..Job::default() });
                self.note(at, "is drained for its removal");
                self.check_drain(at, Operation::Detach, Phase::Restart);
            }
            Some(until) if until <= self.step => {
                self.note(at, "is removed");
                self.check_removal(at);
                let node = self.machines[at].id;
                let generation = self.site.blue().removals[&node].generation;
                assert!(self.say(by, &NodeResult::Removed { node, generation }));
            }
            Some(_) => {}
        }
    }

    fn progress(&self, at: usize) -> Vec<MaintenanceProgress> {
        let machine = &self.machines[at];
        let begun = machine.jobs.iter().filter_map(|(operation, job)| {
            let step = match operation {
                Operation::PowerOff => MaintenanceStep::Off,
                _ if !operation.is_maintenance() || !job.is_cordoned => return None,
                _ if job.request?.phase == Phase::Drain => MaintenanceStep::Draining,
                _ => MaintenanceStep::Rebooting,
            };
            Some((job.order?, step))
        });
        let all = machine.maintained.iter().map(|cites| (*cites, MaintenanceStep::Done)).chain(begun);
        all.map(|(cites, step)| MaintenanceProgress {
            cites,
            step,
            since: self.site.now,
            text: String::new(),
        })
        .collect()
    }

    /// Adds the progress to the last report on the board, which gets no younger by that.
    fn announce_shutdown(&mut self, at: usize) {
        if let Some(mut heard) = self.site.board.get(&self.machines[at].id).cloned() {
            heard.report.sequence += 1;
            heard.report.maintenance = self.progress(at);
            self.site.board.hear(heard.report, heard.at);
        }
    }

    pub(super) fn report(&mut self, at: usize) {
        let (machine, now) = (&self.machines[at], self.site.now);
        let units = [
            (Component::Runtime, "qb-containerd"),
            (Component::Kubelet, "kubelet"),
            (Component::ApiServer, API_SERVER),
            (Component::Etcd, STORE),
        ];
        let count = self.membership(at).role.map_or(0, |role| if role == NodeRole::Worker { 2 } else { 4 });
        let down = units.into_iter().take(count).filter(|(component, _)| machine.is_down(*component));
        let report = NodeReport {
            sequence: now.0,
            applied: self.site.state.applied(),
            // Failures look old, so that repairs overtake within the short time that they last.
            units: down
                .map(|(it, unit)| silent_unit(unit, (!machine.has_failed(it)).then_some(now)))
                .collect(),
            maintenance: self.progress(at),
            ..machine.report.clone()
        };
        assert!(self.site.board.hear(report, now));
    }
}
