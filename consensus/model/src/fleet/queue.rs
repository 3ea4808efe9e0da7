//! A site's queue of fleet orders. It is part of the replicated state, and so are the texts that are stored in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entry::SignedEntry;
use super::parts::PartProof;
use super::people::Chain;
use super::rollout::{Gate, Rollout, SiteResult, Tally, WaveMember};
use super::selector::Selector;
use super::step::{Footprint, Order, Part, Step};
use crate::basics::ids::{Digest, Millis, Name, SiteId};
use crate::basics::words::count;
use crate::judgement::trust::Membership;
use crate::orders::statement::SignedBytes;

/// The most open orders. Replaced ones make room; without any, further ones fail, so that the site can always follow the log.
pub const MAX_OPEN: usize = 512;
/// The most bytes of their entries and parts.
pub const MAX_OPEN_BYTES: usize = 6 * 1024 * 1024;
/// How many closed orders a site remembers.
pub const MAX_CLOSED: usize = 64;
/// How many of those may be skipped ones before these are forgotten first.
const KEPT_SKIPPED: usize = 16;
/// How many of its own results a site keeps for the relay.
const MAX_RESULTS: usize = 64;
/// How many heads of the log a site remembers, to tell an earlier head from that of a fork.
const RECENT_HEADS: usize = 32;
/// The most bytes of a stored reason.
const DETAIL_BYTES: usize = 400;

/// How far a site is with an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// It has changed nothing yet.
    Waiting,
    /// It has started. In a rollout, this includes the soak time.
    Running,
    /// All steps are complete, or there was nothing to change.
    Done,
    /// A step was rejected or failed, or the site did not become healthy.
    Failed,
    /// It was withdrawn, replaced or expired, or its author was removed.
    Skipped,
}

/// An order as a site reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderStatus {
    /// Its sequence number in the fleet log.
    pub seq: u64,
    /// How far it is.
    pub progress: Progress,
    /// Why it waits, failed or was skipped; may be empty.
    pub detail: String,
}

/// What the leader has observed of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observed {
    /// It is not complete, for this reason.
    Working(String),
    /// It is complete, but the site is not healthy.
    Unhealthy(String),
    /// It is complete, and the site is healthy.
    Healthy,
    /// It cannot complete.
    Failed(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepState {
    Pending,
    /// The site accepted this intent.
    Applied(Digest),
    Unchanged,
    /// The order with this sequence number replaced it.
    Replaced(u64),
}

/// The health of a site whose change is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Soak {
    pub(crate) is_healthy: bool,
    pub(crate) since: Millis,
    /// How often the site became unhealthy again.
    pub(crate) relapses: u8,
}

/// A site's place in a rollout, and what it knows of the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnWave {
    pub(crate) rollout: Rollout,
    pub(crate) member: WaveMember,
    pub(crate) tally: Tally,
}

/// An order that a site has not finished. The fields that repeat its entry save parsing that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenOrder {
    pub(crate) seq: u64,
    pub(crate) digest: Digest,
    #[serde(with = "serde_bytes")]
    pub(crate) envelope: Vec<u8>,
    pub(crate) part: Option<PartProof>,
    pub(crate) lacks_part: bool,
    pub(crate) bytes: usize,
    pub(crate) by: Name,
    pub(crate) selector: Selector,
    pub(crate) expires: Millis,
    pub(crate) series: Option<Name>,
    /// Later orders of its series whose authors may withdraw it.
    pub(crate) successors: BTreeSet<u64>,
    pub(crate) bundles: BTreeSet<Digest>,
    pub(crate) bandwidth_kbit: Option<u32>,
    pub(crate) steps: Vec<(Footprint, StepState)>,
    pub(crate) is_paused: bool,
    pub(crate) max_failures: u32,
    pub(crate) wave: Option<OwnWave>,
    pub(crate) soak: Option<Soak>,
    /// The leader's last reason why it waits, and the log time of that.
    pub(crate) note: Option<(String, Millis)>,
}

impl OpenOrder {
    /// An order without its steps; [`Self::fill`] adds them.
    pub(crate) fn new(entry: &SignedEntry, order: &Order) -> Self {
        let envelope = entry.to_bytes();
        Self {
            seq: entry.head().seq,
            digest: entry.digest(),
            bytes: envelope.len(),
            envelope,
            part: None,
            lacks_part: true,
            by: entry.entry().by.clone(),
            selector: order.selector.clone(),
            expires: order.expires_ms,
            series: order.series.clone(),
            successors: BTreeSet::new(),
            bundles: BTreeSet::new(),
            bandwidth_kbit: order.bandwidth_kbit,
            steps: Vec::new(),
            is_paused: false,
            max_failures: order.rollout.as_ref().map_or(0, |rollout| rollout.max_failures),
            wave: None,
            soak: None,
            note: None,
        }
    }

    pub(crate) fn fill(&mut self, order: &Order, part: Option<&Part>) {
        self.lacks_part = false;
        self.steps = order.steps_with(part).map(|step| (Footprint::of(step), StepState::Pending)).collect();
        self.bundles = order.steps_with(part).filter_map(Step::bundle).collect();
        let place = order.rollout.clone().zip(part.and_then(|part| part.wave.clone()));
        self.wave = place.map(|(rollout, member)| OwnWave { rollout, member, tally: Tally::default() });
    }

    /// Its entry, and the site's steps. None only if the stored bytes are damaged.
    pub(crate) fn parse(&self, site: SiteId) -> Option<(SignedEntry, Vec<Step>)> {
        let entry = SignedEntry::parse(&self.envelope).ok()?;
        let order = entry.order()?;
        let part = match order.parts.zip(self.part.as_ref()) {
            Some((root, proof)) => proof.open(&root, &site).ok()?,
            None => None,
        };
        let steps = order.steps_with(part.as_ref()).cloned().collect();
        Some((entry, steps))
    }

    /// The steps that are left, with their numbers.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (usize, &Footprint)> {
        let all = self.steps.iter().enumerate();
        all.filter(|(_, (_, state))| *state == StepState::Pending).map(|(at, (footprint, _))| (at, footprint))
    }

    /// The accepted steps that nodes work on, with their intents.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = (&Footprint, Digest)> {
        self.steps.iter().filter_map(|(footprint, state)| match state {
            StepState::Applied(intent) if footprint.is_long_running() || footprint.dissolves() => {
                Some((footprint, *intent))
            }
            _ => None,
        })
    }

    /// The later order that replaced it, if nothing but preparations is left of it.
    pub(crate) fn replaced_by(&self) -> Option<u64> {
        let mut by = None;
        for (footprint, state) in &self.steps {
            match state {
                StepState::Replaced(later) => by = Some(*later),
                _ if footprint.is_preparation() => {}
                _ => return None,
            }
        }
        by
    }

    /// Whether nothing would be left to do of an `earlier` order after this one. A publisher that the earlier one accepts
    /// may be needed by this one, so this one must accept it too.
    pub(crate) fn covers(&self, earlier: &Self) -> bool {
        let is_covered = |(_, step): (usize, &Footprint)| {
            self.pending()
                .any(|(_, own)| if step.is_preparation() { own == step } else { own.replaces(step) })
        };
        earlier.pending().next().is_some() && earlier.pending().all(is_covered)
    }

    pub(crate) fn has_started(&self) -> bool {
        self.steps.iter().any(|(_, state)| matches!(state, StepState::Applied(_)))
    }

    /// Why it may run no step, apart from other orders.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if self.is_paused {
            return Some("is paused".to_owned());
        }
        if self.lacks_part {
            return Some("waits for the relay to send this site's part".to_owned());
        }
        // This holds for every step: hours of downloading can lie between the first and the one that matters.
        let own = self.wave.as_ref()?;
        #[cfg(mutant)]
        if crate::mutant::planted("fleet-ignores-waves") {
            return None;
        }
        match own.tally.gate(&own.rollout.waves, self.max_failures, own.member.wave) {
            Gate::Open => None,
            Gate::Waiting { .. } => Some(format!("waits for the waves before wave {}", own.member.wave + 1)),
            Gate::Halted { failures } => {
                Some(format!("is halted, because {} failed", count(failures as usize, "site")))
            }
        }
    }

    /// Whether a step of a later order must wait for this order.
    pub(crate) fn blocks(&self, later: &Footprint) -> bool {
        // Without the part, the relay could choose the sequence of related orders.
        self.lacks_part
            || self.pending().any(|(_, own)| later.depends_on(own) && !later.replaces(own))
            || self
                .awaited()
                .any(|(own, _)| own.is_long_running() && later.is_long_running() && later.depends_on(own))
    }

    pub(crate) fn blocks_any_step_of(&self, later: &Self) -> bool {
        later.pending().any(|(_, step)| self.blocks(step))
    }

    /// Whether it may still change the site's labels.
    pub(crate) fn may_relabel(&self) -> bool {
        self.lacks_part || self.pending().any(|(_, step)| step.relabels())
    }
}

/// A result of this site, which one of the nodes that the order names has to sign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnResult {
    pub(crate) result: SiteResult,
    pub(crate) signed: Option<SignedBytes>,
    pub(crate) expires: Millis,
}

/// A site's position in the fleet log, and its orders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Queue {
    pub(crate) site: SiteId,
    /// The audit index of the `fleet.join` that it belongs to.
    pub(crate) joined_at: u64,
    pub(crate) chain: Chain,
    /// The digests of the last entries, oldest first.
    recent: Vec<Digest>,
    /// Whether the relay has announced more than the site has.
    pub(crate) is_behind: bool,
    pub(crate) open: BTreeMap<u64, Arc<OpenOrder>>,
    /// In the sequence in which they were closed.
    pub(crate) closed: Vec<OrderStatus>,
    pub(crate) results: BTreeMap<u64, OwnResult>,
}

impl Queue {
    pub(crate) fn new(site: SiteId, member: &Membership) -> Self {
        Self {
            site,
            joined_at: member.joined_at,
            chain: Chain::at(member.joined),
            recent: vec![member.joined.digest],
            is_behind: false,
            open: BTreeMap::new(),
            closed: Vec::new(),
            results: BTreeMap::new(),
        }
    }

    pub(crate) fn advance(&mut self, chain: Chain) {
        if self.recent.len() >= RECENT_HEADS {
            self.recent.remove(0);
        }
        self.recent.push(chain.head().digest);
        self.chain = chain;
    }

    /// Continues after the site has joined its fleet again. Orders up to the head named there are void. The position
    /// moves only if the site was behind that head, or on a fork.
    pub(crate) fn rejoin(&mut self, member: &Membership) {
        let joined = member.joined;
        let unfinished =
            self.open.values().filter(|order| order.lacks_part || order.pending().next().is_some());
        for seq in Vec::from_iter(unfinished.map(|order| order.seq).filter(|seq| *seq <= joined.seq)) {
            self.close(seq, Progress::Skipped, "the site has joined the fleet again since");
        }
        self.joined_at = member.joined_at;
        let has_later_people = member.people.iter().any(|people| people.head().seq > joined.seq);
        if !has_later_people && !self.recent.contains(&joined.digest) {
            (self.chain, self.recent) = (Chain::at(joined), vec![joined.digest]);
            self.open.retain(|seq, _| *seq <= joined.seq);
            self.closed.retain(|status| status.seq <= joined.seq);
            self.results.retain(|seq, _| *seq <= joined.seq);
        }
    }

    pub(crate) fn order_mut(&mut self, seq: u64) -> Option<&mut OpenOrder> {
        self.open.get_mut(&seq).map(Arc::make_mut)
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.open.len() > MAX_OPEN
            || self.open.values().map(|order| order.bytes).sum::<usize>() > MAX_OPEN_BYTES
    }

    /// Marks the steps of earlier orders that a step of order `seq` has made unnecessary.
    pub(crate) fn replace_with(&mut self, seq: u64, step: &Footprint) {
        for order in self.open.range_mut(..seq).map(|(_, order)| order) {
            if order.steps.iter().any(|(earlier, _)| step.replaces(earlier)) {
                for (_, state) in Arc::make_mut(order).steps.iter_mut().filter(|(one, _)| step.replaces(one))
                {
                    *state = StepState::Replaced(seq);
                }
            }
        }
    }

    /// Makes room among the closed orders, so that hundreds of replaced ones do not push a failure out of the site's report.
    pub(crate) fn forget_a_skipped_order(&mut self) {
        let is_skipped = |status: &OrderStatus| status.progress == Progress::Skipped;
        let are_many = self.closed.iter().filter(|status| is_skipped(status)).count() >= KEPT_SKIPPED;
        if let Some(oldest) = self.closed.iter().position(is_skipped)
            && are_many
            && self.closed.len() >= MAX_CLOSED
        {
            self.closed.remove(oldest);
        }
    }

    /// Closes an order. A skipped rollout has no result, so later waves count the site as failed.
    pub(crate) fn close(&mut self, seq: u64, progress: Progress, detail: &str) {
        let Some(order) = self.open.remove(&seq) else { return };
        self.closed.push(OrderStatus { seq, progress, detail: stored(detail) });
        if self.closed.len() > MAX_CLOSED {
            self.closed.remove(0);
        }
        let Some(own) = order.wave.as_ref().filter(|_| progress != Progress::Skipped) else { return };
        let (member, healthy) = (own.member.clone(), progress == Progress::Done);
        let result = SiteResult { v: 1, seq, order: order.digest, site: self.site, member, healthy };
        if self.results.len() >= MAX_RESULTS {
            self.results.pop_first();
        }
        self.results.insert(seq, OwnResult { result, signed: None, expires: order.expires });
    }
}

/// Why the soak time has not begun.
pub(crate) fn until_healthy(fault: &str) -> String {
    format!("waits until the site is healthy: {fault}")
}

/// A reason as the state stores it: on one line, and bounded.
pub(crate) fn stored(text: &str) -> String {
    let kept = text.char_indices().take_while(|(at, _)| *at < DETAIL_BYTES);
    kept.map(|(_, c)| if c.is_control() { ' ' } else { c }).collect()
}
