//! Judges each disruption when it begins, by what is really down. It reads neither reports nor claims.
//!
//! qb answers for all that it has permitted, and for each failure that has lasted since the step before the leader's
//! decision: reports show it by then. Operations that need no permit count as failures. Taking what was down at the
//! decision costs nothing.

use qb_model::action::NodeRole;
use qb_model::site::permit::{Component, Operation, Phase};

use super::machine::{Job, Machine};
use super::world::World;
use super::zone;

/// The groups that rely on a machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Membership {
    /// From the end of its join until it is removed.
    pub(super) role: Option<NodeRole>,
    is_leaving: bool,
    is_voter: bool,
}

impl Membership {
    fn provides(self, component: Component) -> bool {
        match component {
            Component::Agent => self.is_voter,
            Component::Etcd => self.role == Some(NodeRole::ControlPlane),
            Component::ApiServer => self.role == Some(NodeRole::ControlPlane) && !self.is_leaving,
            _ => self.role == Some(NodeRole::Worker) && !self.is_leaving,
        }
    }
}

/// A machine at the time of one step's decisions.
#[derive(Debug)]
pub(super) struct Moment {
    membership: Membership,
    down: Vec<Component>,
    failed: Vec<Component>,
}

impl Machine {
    fn restarts(&self) -> impl Iterator<Item = (&Operation, &Job)> {
        self.jobs.iter().filter(|(_, job)| job.is_restarting)
    }

    pub(super) fn has_failed(&self, component: Component) -> bool {
        self.failures.iter().any(|(components, _)| components.contains(&component))
            || self.restarts().any(|(it, _)| !it.needs_permit() && it.takes().contains(&component))
    }

    pub(super) fn is_down(&self, component: Component) -> bool {
        self.has_failed(component) || self.restarts().any(|(it, _)| it.takes().contains(&component))
    }

    fn decided(&self, operation: Operation, phase: Phase) -> usize {
        let last = self.decisions.iter().rfind(|it| (it.0, it.1) == (operation, phase));
        last.unwrap_or_else(|| panic!("{} begins {operation:?} without a permit", self.seed)).2
    }

    /// What a report could show as down in a step.
    fn down_at(&self, step: usize) -> Vec<Component> {
        self.history[step - 1..=step].iter().flat_map(|it| it.down.iter().copied()).collect()
    }

    /// Whether qb has taken a component, or knew in step `decided` of the failure that it still has.
    fn is_known_down(&self, component: Component, decided: usize) -> bool {
        let shows = |it: &Moment| it.membership.provides(component) && it.failed.contains(&component);
        let is_taken = |job: &Job| {
            job.charged.contains(&component) && (job.is_restarting || component == Component::Pods)
        };
        self.jobs.values().any(is_taken)
            || (self.has_failed(component) && self.history[decided - 1..].iter().all(shows))
    }
}

impl World {
    pub(super) fn membership(&self, at: usize) -> Membership {
        let Machine { id, is_voter, .. } = self.machines[at];
        let phase = &self.site.state.node(&id).unwrap().phase;
        let is_leaving = self.site.blue().removals.contains_key(&id);
        Membership { role: phase.role().filter(|_| phase.serves() || is_leaving), is_leaving, is_voter }
    }

    pub(super) fn record(&mut self, at: usize) {
        let membership = self.membership(at);
        let machine = &mut self.machines[at];
        let down =
            Vec::from_iter(Operation::PowerOff.takes().iter().copied().filter(|it| machine.is_down(*it)));
        let failed = down.iter().copied().filter(|it| machine.has_failed(*it)).collect();
        machine.history.push(Moment { membership, down, failed });
    }

    /// How many other machines provided a component in step `decided`, and for which of their outages qb answers.
    fn others(&self, at: usize, component: Component, decided: usize) -> (usize, Vec<u8>) {
        let joins = |it: &Machine| {
            component == Component::Etcd && it.restarts().any(|(it, _)| *it == Operation::Join)
        };
        let others = self.machines.iter().filter(|it| {
            it.id != self.machines[at].id && (it.history[decided].membership.provides(component) || joins(it))
        });
        (
            others.clone().count(),
            others.filter(|it| it.is_known_down(component, decided)).map(|it| it.seed).collect(),
        )
    }

    /// The voters and etcd keep their majorities, and one API server stays, unless there is no redundancy at all.
    pub(super) fn check_restart(&mut self, at: usize, operation: Operation) {
        if !operation.needs_permit() {
            return;
        }
        let machine = &self.machines[at];
        let (seed, decided) = (machine.seed, machine.decided(operation, Phase::Restart));
        let restarts = machine.restarts().filter(|(it, _)| it.needs_permit()).count();
        assert_eq!(restarts, 1, "{seed} begins {operation:?} in the middle of another restart");
        let memberships = [machine.history[decided].membership, self.membership(at)];
        let mut charged = vec![Component::Agent, Component::Etcd, Component::ApiServer];
        charged.retain(|component| {
            let serves = memberships.iter().all(|it| it.provides(*component))
                && (*component == Component::Agent || !machine.down_at(decided).contains(component));
            operation.takes().contains(component) && (serves || operation == Operation::Join)
        });
        for component in &charged {
            let (others, down) = self.others(at, *component, decided);
            let (up, all) = (others - down.len(), others + 1);
            let works = if *component == Component::ApiServer { up > 0 } else { 2 * up > all };
            assert!(
                works || down.is_empty(),
                "{operation:?} of {seed} leaves {up} of {all} {component:?}: {down:?} are down"
            );
        }
        let job = self.job(at, operation);
        job.charged.retain(|it| *it == Component::Pods);
        job.charged.extend(charged);
    }

    /// etcd has a majority without a member that is removed.
    pub(super) fn check_removal(&self, at: usize) {
        let machine = &self.machines[at];
        let was_down =
            machine.down_at(machine.decided(Operation::Detach, Phase::Restart)).contains(&Component::Etcd);
        if self.membership(at).provides(Component::Etcd) && !was_down {
            let (others, down) = self.others(at, Component::Etcd, self.step);
            assert!(
                2 * down.len() < others,
                "{} leaves {others} etcd members: {down:?} are down",
                machine.seed
            );
        }
    }

    /// One control plane node is cordoned at a time. Cordoned workers are of one order and one zone, and within the budget.
    pub(super) fn check_drain(&mut self, at: usize, operation: Operation, phase: Phase) {
        let (machine, role) = (&self.machines[at], self.membership(at).role);
        let (seed, own, decided) =
            (machine.seed, &machine.jobs[&operation], machine.decided(operation, phase));
        let (then, is_worker) = (machine.history[decided].membership, role == Some(NodeRole::Worker));
        let is_in_service = role.is_some() && then.role == role && machine.down_at(decided).is_empty();
        // A control plane node's removal gives way while it waits for etcd, so only `check_removal` judges it.
        if !is_in_service || (operation == Operation::Detach && !is_worker) {
            return;
        }
        let mut cordoned = 1;
        for (_, other) in
            self.machines.iter().enumerate().filter(|(it, _)| *it != at && self.membership(*it).role == role)
        {
            for (theirs, job) in other.jobs.iter().filter(|(_, job)| job.charged.contains(&Component::Pods)) {
                let is_in_batch =
                    is_worker && (*theirs, job.order, zone(other.seed)) == (operation, own.order, zone(seed));
                assert!(
                    is_in_batch,
                    "{operation:?} drains {seed} while {theirs:?} has cordoned {}",
                    other.seed
                );
                cordoned += 1;
            }
        }
        // Nodes that leave for good have no budget.
        if is_worker && operation != Operation::Detach {
            assert!(cordoned <= own.batch, "{operation:?} drains {cordoned} workers at a time");
            let (others, down) = self.others(at, Component::Pods, decided);
            let budget = (others + 1).div_ceil(3).max(own.batch);
            assert!(
                down.len() < budget,
                "{operation:?} drains {seed} beside {down:?}, with a budget of {budget}"
            );
        }
        self.job(at, operation).charged.push(Component::Pods);
    }
}
