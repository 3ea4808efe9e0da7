//! The turns of all machines of one order. The reports are read once, so that asking for every machine costs no more
//! than the site is large.

use std::collections::{BTreeMap, BTreeSet};

use super::released;
use super::turns::{Turns, is_joining, waves};
use crate::basics::ids::{Digest, NodeId};
use crate::orders::action::{Maintenance, Task};
use crate::plan::text;
use crate::reports::board::MaintenanceStep;
use crate::site::state::NodeRecord;

/// What the machines of one order wait for.
pub struct Queue<'a> {
    turns: &'a Turns<'a>,
    intent: Digest,
    /// The orders that go first, oldest first.
    earlier: Vec<Earlier<'a>>,
    /// The order, or what all its machines wait for.
    order: Result<&'a Maintenance, String>,
    waves: Waves<'a>,
}

/// An earlier order that is within its window and has not halted.
struct Earlier<'a> {
    order: &'a Maintenance,
    /// Its machines that have not ended their part.
    left: BTreeSet<NodeId>,
    /// Whether other machines wait for it, too.
    holds_all: bool,
}

/// How far the waves of an order are. They are numbered from 0.
#[derive(Default)]
struct Waves<'a> {
    numbers: BTreeMap<NodeId, usize>,
    /// The machines that have failed, in the order of their turns.
    failed: Vec<&'a NodeRecord>,
    /// Whether a failure also halts the machines beside it, which may have waited for a permit since.
    halts_own_wave: bool,
    /// The first machine that is neither done nor skipped.
    first_open: Option<&'a NodeRecord>,
    /// See [`released::begun`].
    begun: Vec<(&'a NodeRecord, bool)>,
}

impl<'a> Earlier<'a> {
    /// None if it holds nobody up. `later` is the task of the order that would wait.
    fn of(turns: &Turns<'_>, order: &'a Maintenance, intent: &Digest, later: Task) -> Option<Self> {
        // These can be done in any sequence, and the later one may be the repair that the earlier one waits for.
        if turns.state.uses_permits()
            && order.task.may_restart()
            && (later.may_restart() || later == Task::Uncordon)
        {
            return None;
        }
        turns.check_window_of(order).ok()?;
        let round = order.round(intent, turns.now);
        let step = |of: &NodeId| turns.progress_in(of, &round).map(|progress| progress.step);
        if order.nodes.iter().any(|of| step(of) == Some(MaintenanceStep::Failed)) {
            return None;
        }
        let open = order.nodes.iter().filter(|of| !step(of).is_some_and(MaintenanceStep::is_final));
        let left = Vec::from_iter(open.filter_map(|of| turns.state.node(of)));
        let holds_all = later.disrupts() && released::holds_all(turns.state, order.task, &left);
        Some(Self { order, left: left.iter().map(|one| one.node).collect(), holds_all })
    }
}

impl<'a> Waves<'a> {
    fn of(turns: &Turns<'a>, order: &Maintenance, intent: &Digest) -> Self {
        let (mut all, round) = (Self::default(), order.round(intent, turns.now));
        for (number, wave) in waves(turns.state, order).into_iter().enumerate() {
            for one in wave {
                all.numbers.insert(one.node, number);
                let step = turns.progress_in(&one.node, &round).map(|progress| progress.step);
                if step == Some(MaintenanceStep::Failed) {
                    all.failed.push(one);
                }
                let is_passed = step.map_or_else(|| is_joining(one), |step| step == MaintenanceStep::Done);
                if !is_passed && all.first_open.is_none() {
                    all.first_open = Some(one);
                }
            }
        }
        Self { begun: released::begun(turns, round), halts_own_wave: turns.state.uses_permits(), ..all }
    }

    fn check(&self, node: &NodeRecord) -> Result<(), String> {
        let number = |of: &NodeRecord| self.numbers.get(&of.node).copied();
        let own = number(node);
        // A failure in a later wave counts, too: this node may have been skipped.
        if let Some(failed) = self.failed.iter().find(|other| self.halts_own_wave || number(other) != own) {
            return Err(text::after_failure(&failed.host));
        }
        if let Some(earlier) = self.first_open.filter(|other| own.is_none() || number(other) < own) {
            return Err(text::after_node(&earlier.host));
        }
        // Votes move, and windows open: whoever is under way outside this wave ends first, whatever the order.
        let is_beside = |other: &NodeRecord| own.is_some() && number(other) == own;
        let busy = self.begun.iter().find(|(other, is_in_this)| !(*is_in_this && is_beside(other)));
        busy.map_or(Ok(()), |(other, _)| Err(text::after_node(&other.host)))
    }
}

impl<'a> Queue<'a> {
    /// Reads the state and the reports for the order with this intent.
    pub fn of(turns: &'a Turns<'a>, intent: &Digest) -> Self {
        let orders = turns.state.maintenance(turns.now);
        let own = orders.iter().find(|(_, cites)| cites.digest == *intent).map(|(order, _)| *order);
        let order = own.ok_or_else(text::order_ended);
        let mut queue = Self { turns, intent: *intent, earlier: Vec::new(), order, waves: Waves::default() };
        if own.is_some_and(|order| order.task == Task::PowerOff) {
            return queue;
        }
        let disrupts = own.is_some_and(|order| order.task.disrupts());
        for (order, cites) in orders.iter().take_while(|(_, cites)| cites.digest != *intent) {
            if order.task != Task::PowerOff {
                queue.earlier.extend(own.and_then(|own| Earlier::of(turns, order, &cites.digest, own.task)));
            }
        }
        let Some(order) = own else { return queue };
        if let Err(why) = turns.check_window_of(order) {
            queue.order = Err(why);
        } else if disrupts && turns.state.maintenance_policy().consent && turns.consent().is_none() {
            queue.order = Err(text::no_consent());
        } else if disrupts {
            queue.waves = Waves::of(turns, order, intent);
        }
        queue
    }

    /// Whether a node may begin.
    ///
    /// # Errors
    /// What it waits for, as words that follow "waits".
    pub fn check(&self, node: &NodeRecord) -> Result<(), String> {
        if let Some(first) = self.earlier.iter().find(|one| one.holds_all || one.left.contains(&node.node)) {
            return Err(text::after_order(&first.order.name));
        }
        let order = self.order.clone()?;
        if order.task == Task::PowerOff {
            return self.turns.check_power_off(node, order, &self.intent);
        }
        if !order.task.disrupts() {
            return Ok(());
        }
        if let Some(cluster) = node.phase.cluster().filter(|_| is_joining(node)) {
            return Err(text::until_joined(cluster));
        }
        self.waves.check(node)?;
        if order.task.may_restart() { released::check_majorities(self.turns, node) } else { Ok(()) }
    }
}

impl Turns<'_> {
    /// Whether a node may begin the order with this intent. To ask for many nodes, use one [`Queue`].
    ///
    /// # Errors
    /// What it waits for, as words that follow "waits".
    pub fn check(&self, node: &NodeRecord, intent: &Digest) -> Result<(), String> {
        Queue::of(self, intent).check(node)
    }
}
