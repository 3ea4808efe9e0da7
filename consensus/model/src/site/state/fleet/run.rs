//! Decides what an open order may do next. The planner and every replica use the same rules.

use super::{BACKLOG_LEVEL, Decision};
use crate::basics::ids::Millis;
use crate::basics::words::span;
use crate::fleet::queue::{Observed, OpenOrder, Progress, Soak, StepState, stored, until_healthy};
use crate::orders::action::{Holder, Role};
use crate::orders::outcome::Outcome;
use crate::site::state::{Applied, SiteState, StateEvent};

/// How often a site may become unhealthy during its soak time, which then starts again.
const MAX_RELAPSES: u8 = 5;

/// What an open order does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Nothing, for this reason.
    Wait(String),
    /// The step with this number.
    Step(usize),
    /// No step is left, and the leader observes the outcome.
    Observe,
    /// It ends.
    Close(Progress, String),
    /// It is forgotten, because it is not meant for this site.
    Forget,
}

impl SiteState {
    pub(super) fn is_selected(&self, order: &OpenOrder) -> bool {
        self.trust.fleet().is_some_and(|membership| order.selector.matches(&membership.labels))
    }

    pub(crate) fn fleet_turn(&self, order: &OpenOrder, now: Millis) -> Turn {
        let skip = |why: String| Turn::Close(Progress::Skipped, why);
        let next = order.pending().next();
        // The wave of a replaced rollout may never open for its preparations.
        let is_replaced = order.wave.is_some() && order.replaced_by().is_some();
        let is_complete = is_replaced || (next.is_none() && !order.lacks_part);
        let is_behind = self.fleet.as_ref().is_some_and(|queue| queue.is_behind);
        #[cfg(mutant)]
        let is_behind = is_behind && !crate::mutant::planted("fleet-runs-while-behind");
        let Some(member) = self.trust.fleet().filter(|member| member.active().is_some() && !is_behind) else {
            return if is_complete {
                after_steps(order)
            } else {
                Turn::Wait("waits for the rest of the fleet log".into())
            };
        };
        let is_current =
            |one: &OpenOrder| now <= one.expires && member.role_of(&one.by) >= Some(Role::Operator);
        let mut successors = self.open_orders().filter(|later| order.successors.contains(&later.seq));
        if let Some(later) =
            successors.find(|one| is_current(one) && self.is_selected(one) && one.obstacle().is_none())
        {
            return skip(format!("replaced by order {}", later.seq));
        }
        if is_complete {
            return after_steps(order);
        }
        let earlier = || self.open_orders().take_while(|earlier| earlier.seq < order.seq);
        let wait_for = |earlier: &OpenOrder| Turn::Wait(format!("waits for order {}", earlier.seq));
        if !self.is_selected(order) {
            return match earlier().find(|earlier| earlier.may_relabel()) {
                Some(earlier) => wait_for(earlier),
                None if order.has_started() => skip("the site's labels no longer match".into()),
                None => Turn::Forget,
            };
        }
        let is_missed = || order.obstacle().is_none() && self.replacements(order).next().is_none();
        if now > order.expires && self.feature_level >= BACKLOG_LEVEL && is_missed() {
            let why = "it expired before this site had finished it; sign it again, or withdraw it";
            return Turn::Close(Progress::Failed, why.into());
        }
        if !is_current(order) {
            return skip(if now > order.expires {
                "expired".into()
            } else {
                format!("its author {} was removed, or may change nothing at this site", order.by)
            });
        }
        let obstacle = order.obstacle();
        let (None, Some((step, footprint))) = (&obstacle, next) else {
            return Turn::Wait(obstacle.unwrap_or_default());
        };
        if self.observing.is_some() {
            return Turn::Wait("waits until an owner resumes the restored site".into());
        }
        earlier().find(|earlier| earlier.blocks(footprint)).map_or(Turn::Step(step), wait_for)
    }

    pub(super) fn close_if_ended(&mut self, seq: u64, events: &mut Vec<StateEvent>) -> Result<(), String> {
        match self.fleet_turn(&*self.open_order(seq)?, self.log_time) {
            Turn::Close(progress, why) => self.close_order(seq, progress, &why, events),
            Turn::Forget => self.queue_mut().map(|queue| drop(queue.open.remove(&seq))),
            _ => Err("the fleet order has not ended".into()),
        }
    }

    pub(super) fn run_step(
        &mut self,
        seq: u64,
        step: usize,
        holders: &[Holder],
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        let order = self.open_order(seq)?;
        if self.fleet_turn(&order, self.log_time) != Turn::Step(step) {
            return Err("it is not the turn of this step".into());
        }
        let decision = self.decide_step(&order, step, holders, self.log_time);
        // Only a step whose signatures were judged may cancel others.
        let replaces = !matches!(decision, Decision::Omit);
        let state = match decision {
            Decision::Wait(why) => return Err(why),
            Decision::Close(progress, why) => return self.close_order(seq, progress, &why, events),
            Decision::Omit | Decision::Unchanged => StepState::Unchanged,
            Decision::Settle { verdict, .. } => {
                let Applied::Intent { digest, outcome, .. } = self.settle(*verdict, events) else {
                    return Err("the step got no outcome".into());
                };
                let outcome = if let Outcome::Duplicate { first, .. } = outcome { *first } else { outcome };
                if let Outcome::Rejected(reason) = outcome {
                    return self.close_order(seq, Progress::Failed, &reason.to_string(), events);
                }
                StepState::Applied(digest)
            }
        };
        if replaces {
            self.queue_mut()?.replace_with(seq, &order.steps[step].0);
        }
        let open = self.order_mut(seq)?;
        (open.steps[step].1, open.note) = (state, None);
        if open.pending().next().is_none()
            && let Turn::Close(progress, why) = after_steps(open)
        {
            return self.close_order(seq, progress, &why, events);
        }
        Ok(())
    }

    pub(super) fn record_observation(
        &mut self,
        seq: u64,
        observed: &Observed,
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        let (order, now) = (self.open_order(seq)?, self.log_time);
        let fault = match (self.fleet_turn(&order, now), observed) {
            (Turn::Step(_) | Turn::Observe, Observed::Failed(why)) => {
                return self.close_order(seq, Progress::Failed, why, events);
            }
            (Turn::Step(_) | Turn::Observe, Observed::Working(why)) => {
                self.order_mut(seq)?.note = Some((stored(why), now));
                return Ok(());
            }
            (Turn::Observe, Observed::Healthy) => None,
            (Turn::Observe, Observed::Unhealthy(why)) => Some(why),
            _ => return Err("it is not the turn of this fleet order".into()),
        };
        let Some(rollout) = order.wave.as_ref().map(|own| &own.rollout) else {
            return self.close_order(seq, Progress::Done, "", events);
        };
        let soak = next_soak(order.soak, fault.is_none(), now);
        let lasted = now.since(soak.since);
        #[cfg(mutant)]
        let lasted = if crate::mutant::planted("fleet-no-soak") { u64::MAX } else { lasted };
        let (progress, text) = match fault {
            None if lasted < rollout.soak_ms => {
                (Progress::Running, format!("is healthy, and must stay so for {}", span(rollout.soak_ms)))
            }
            None if self.is_reverted(&order) => {
                (Progress::Failed, "the change was undone at the site".into())
            }
            None if order.has_started() => (Progress::Done, String::new()),
            None => (Progress::Done, "nothing to change".into()),
            Some(why) if lasted >= rollout.deadline_ms || soak.relapses > MAX_RELAPSES => {
                (Progress::Failed, format!("the site is not healthy after the change: {why}"))
            }
            Some(why) => (Progress::Running, until_healthy(why)),
        };
        if progress != Progress::Running {
            return self.close_order(seq, progress, &text, events);
        }
        if order.soak == Some(soak) {
            return Err("the site's health has not changed".into());
        }
        let open = self.order_mut(seq)?;
        (open.soak, open.note) = (Some(soak), Some((stored(&text), now)));
        Ok(())
    }
}

fn next_soak(before: Option<Soak>, is_healthy: bool, now: Millis) -> Soak {
    match before {
        Some(same) if same.is_healthy == is_healthy => same,
        Some(other) => {
            Soak { is_healthy, since: now, relapses: other.relapses.saturating_add(u8::from(!is_healthy)) }
        }
        None => Soak { is_healthy, since: now, relapses: 0 },
    }
}

/// The turn of an order that has no step left.
fn after_steps(order: &OpenOrder) -> Turn {
    let replaced =
        |(_, state): &(_, StepState)| if let StepState::Replaced(by) = state { Some(*by) } else { None };
    match order.steps.iter().rev().find_map(replaced) {
        Some(later) if order.replaced_by().is_some() => {
            Turn::Close(Progress::Skipped, format!("replaced by order {later}"))
        }
        // The site cannot vouch for a step that it does not run.
        Some(later) if order.wave.is_some() => {
            Turn::Close(Progress::Skipped, format!("partly replaced by order {later}"))
        }
        _ if order.wave.is_some() || order.awaited().next().is_some() => Turn::Observe,
        _ if order.has_started() => Turn::Close(Progress::Done, String::new()),
        _ => Turn::Close(Progress::Done, "nothing to change".into()),
    }
}
