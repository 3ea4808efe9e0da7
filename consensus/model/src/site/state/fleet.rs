//! The site as a member of a fleet. docs/design/rollouts.md has the rules.
//!
//! `receive` verifies what the relay offers, `run` decides whose turn it is, and `steps` turns a step into an intent.
//! `backlog` drops what later orders have replaced.

mod backlog;
mod receive;
mod run;
mod steps;

use std::sync::Arc;

pub use backlog::BACKLOG_LEVEL;
pub(crate) use run::Turn;
pub(crate) use steps::Decision;

use super::SiteState;
use super::apply::StateEvent;
use crate::basics::ids::{Millis, NodeId};
use crate::fleet::bootstrap::FOUNDER;
use crate::fleet::queue::{OpenOrder, OrderStatus, Progress, Queue};
use crate::fleet::rollout::SiteResult;
use crate::fleet::sync::{Want, WantedResults};
use crate::orders::action::FleetHead;
use crate::orders::intent::Intent;
use crate::orders::statement::SignedBytes;
use crate::signing::envelope::Envelope;
use crate::site::command::FleetCommand;

const NO_FLEET: &str = "the site is not in a fleet";
const NOT_OPEN: &str = "the fleet order is not open";

impl SiteState {
    /// The site's last entry of the fleet log, or the head at which it joined. None outside a fleet.
    pub fn fleet_head(&self) -> Option<FleetHead> {
        self.fleet.as_ref().map(|queue| queue.chain.head())
    }

    /// What the site asks of its relay. None outside a fleet.
    pub fn fleet_want(&self) -> Option<Want> {
        let (queue, membership) = (self.fleet.as_ref()?, self.trust.fleet()?);
        let results = |order: &OpenOrder| {
            let own = order.wave.as_ref().filter(|_| order.pending().next().is_some())?;
            let (wave, max_failures) = (own.member.wave, order.max_failures);
            Some((order.seq, WantedResults { wave, max_failures, tally: own.tally.clone() }))
        };
        Some(Want {
            fleet: membership.fleet,
            people: membership.people.as_ref().map(|people| people.head().seq),
            head: queue.chain.head(),
            is_behind: queue.is_behind,
            parts: self.open_orders().filter(|order| order.lacks_part).map(|order| order.seq).collect(),
            rollouts: self.open_orders().filter_map(results).collect(),
        })
    }

    /// The sequence numbers of the fleet orders that the site has not finished.
    pub fn fleet_open_orders(&self) -> Vec<u64> {
        self.open_orders().map(|order| order.seq).collect()
    }

    /// The open and the latest closed fleet orders, by sequence number. Those that were not meant for the site are absent.
    pub fn fleet_orders(&self) -> Vec<OrderStatus> {
        let status = |order: &OpenOrder| {
            let detail = match self.fleet_turn(order, self.log_time) {
                Turn::Wait(why) => why,
                _ => order.note.as_ref().map(|(text, _)| text.clone()).unwrap_or_default(),
            };
            let is_running = order.has_started() || order.soak.is_some();
            OrderStatus {
                seq: order.seq,
                progress: if is_running { Progress::Running } else { Progress::Waiting },
                detail,
            }
        };
        let closed = self.fleet.iter().flat_map(|queue| queue.closed.iter().cloned());
        let mut all = Vec::from_iter(self.open_orders().map(status).chain(closed));
        all.sort_by_key(|status| status.seq);
        all
    }

    /// The site's signed results of rollouts that have not expired.
    pub fn fleet_results(&self) -> Vec<SignedBytes> {
        let all = self.fleet.iter().flat_map(|queue| queue.results.values());
        all.filter(|own| own.expires >= self.log_time).filter_map(|own| own.signed.clone()).collect()
    }

    /// The results that no node has signed yet, and that this one may sign.
    pub fn fleet_unsigned_results(&self, node: &NodeId) -> Vec<SiteResult> {
        let all = self.fleet.iter().flat_map(|queue| queue.results.values());
        let unsigned = all.filter(|own| own.signed.is_none() && own.result.member.nodes.contains(node));
        unsigned.map(|own| own.result.clone()).collect()
    }

    /// Applies a command to a copy, so that the leader logs only those that have an effect.
    ///
    /// # Errors
    /// Why it would be ignored.
    pub fn check_fleet(&self, command: &FleetCommand) -> Result<(), String> {
        self.clone().apply_fleet(command, &mut Vec::new())
    }

    /// When a person signed the site's `fleet.join`. None outside a fleet, and for a site from a template, whose orders
    /// are signed before its first machine starts.
    pub(crate) fn fleet_join_time(&self) -> Option<Millis> {
        let index = self.trust.fleet()?.joined_at;
        let logged = self.trust.log().iter().rfind(|entry| entry.index == index)?;
        let join = Intent::parse(Envelope::parse(&logged.envelope).ok()?.payload()).ok()?;
        (join.by.as_str() != FOUNDER).then_some(join.issued_ms)
    }

    pub(crate) fn open_orders(&self) -> impl Iterator<Item = &OpenOrder> {
        self.fleet.iter().flat_map(|queue| queue.open.values()).map(Arc::as_ref)
    }

    fn open_order(&self, seq: u64) -> Result<Arc<OpenOrder>, String> {
        Ok(self.fleet.as_ref().ok_or(NO_FLEET)?.open.get(&seq).ok_or(NOT_OPEN)?.clone())
    }

    fn queue_mut(&mut self) -> Result<&mut Queue, String> {
        Ok(Arc::make_mut(self.fleet.as_mut().ok_or(NO_FLEET)?))
    }

    fn order_mut(&mut self, seq: u64) -> Result<&mut OpenOrder, String> {
        Ok(self.queue_mut()?.order_mut(seq).ok_or(NOT_OPEN)?)
    }

    /// Creates, moves or drops the queue after the site has joined or left.
    pub(super) fn follow_membership(&mut self) {
        match (self.trust.fleet(), &mut self.fleet) {
            (None, queue) => *queue = None,
            (Some(member), Some(queue)) if queue.joined_at == member.joined_at => {}
            (Some(member), Some(queue)) => Arc::make_mut(queue).rejoin(member),
            (Some(member), queue) => *queue = Some(Arc::new(Queue::new(self.site, member))),
        }
    }

    pub(super) fn apply_fleet(
        &mut self,
        command: &FleetCommand,
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        match command {
            FleetCommand::Offer(offer) => self.receive_offer(offer, events),
            FleetCommand::Step { order, step, holders } => self.run_step(*order, *step, holders, events),
            FleetCommand::Observe { order, observed } => self.record_observation(*order, observed, events),
            FleetCommand::Close { order } => self.close_if_ended(*order, events),
            FleetCommand::Result(signed) => self.store_result(signed),
        }
    }

    fn store_result(&mut self, signed: &SignedBytes) -> Result<(), String> {
        let result = signed.open::<SiteResult>().map_err(|e| e.to_string())?.into_value();
        if !self.fleet_unsigned_results(&NodeId(signed.key.0)).contains(&result) {
            return Err("the site does not need this result from this node".into());
        }
        self.queue_mut()?.results.entry(result.seq).and_modify(|own| own.signed = Some(signed.clone()));
        Ok(())
    }

    fn close_order(
        &mut self,
        seq: u64,
        progress: Progress,
        why: &str,
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        if self.feature_level >= BACKLOG_LEVEL {
            self.queue_mut()?.forget_a_skipped_order();
        }
        self.queue_mut()?.close(seq, progress, why);
        let why = crate::fleet::queue::stored(why);
        let text = match progress {
            Progress::Failed => format!("failed: {why}"),
            Progress::Skipped => format!("was skipped: {why}"),
            _ => "is done".to_owned(),
        };
        events.push(self.event("intent", &format!("fleet order {seq}"), text));
        Ok(())
    }
}
