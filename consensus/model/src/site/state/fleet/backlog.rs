//! Keeps the queue of a site that was offline small: what it holds follows what is wanted, not how often that has changed.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::basics::ids::Digest;
use crate::fleet::entry::SignedEntry;
use crate::fleet::queue::{MAX_OPEN, MAX_OPEN_BYTES, OpenOrder, Progress};
use crate::fleet::sync::Offer;
use crate::orders::action::Role;
use crate::site::state::{SiteState, StateEvent};

/// The feature level from which a full queue drops replaced orders, and an order that expires unreplaced fails.
pub const BACKLOG_LEVEL: u32 = 4;
/// Of how many versions of one thing a site downloads the bundles. The earlier ones serve if the newest is rejected.
const DOWNLOADED_VERSIONS: usize = 3;
/// How many versions of one thing a full queue keeps; the next number applies while it is still full.
const KEPT_VERSIONS: [usize; 3] = [8, DOWNLOADED_VERSIONS, 1];
const TOO_MANY: &str = "the site has too many open fleet orders; withdraw some, then sign this one again";

impl SiteState {
    /// The bundles that open orders need, each with the bandwidth limit of the newest such order, in kbit/s. Those of orders
    /// that several later ones would replace at once are left out.
    pub fn fleet_bundles(&self) -> BTreeMap<Digest, Option<u32>> {
        let with_bundles = || self.open_orders().filter(|order| !order.bundles.is_empty());
        let is_free = |order: &&OpenOrder| {
            let mut earlier = self.open_orders().take_while(|earlier| earlier.seq < order.seq);
            order.obstacle().is_none() && !earlier.any(|earlier| earlier.blocks_any_step_of(order))
        };
        let free = BTreeSet::from_iter(with_bundles().filter(is_free).map(|order| order.seq));
        let is_needed = |order: &&OpenOrder| {
            let mut ready = self.replacements(order).filter(|later| free.contains(&later.seq));
            ready.nth(DOWNLOADED_VERSIONS - 1).is_none()
        };
        let all = with_bundles().filter(is_needed);
        all.flat_map(|order| order.bundles.iter().map(|bundle| (*bundle, order.bandwidth_kbit))).collect()
    }

    /// Whether the site should rise to [`BACKLOG_LEVEL`] first, because what is valid in this offer fills half of its queue.
    pub fn needs_backlog_level(&self, offer: &Offer) -> bool {
        let is_half_full = |state: &Self, (orders, bytes): (usize, usize)| {
            state.open_orders().count() + orders > MAX_OPEN / 2
                || state.open_orders().map(|order| order.bytes).sum::<usize>() + bytes > MAX_OPEN_BYTES / 2
        };
        let offered = (offer.entries.len(), offer.entries.iter().map(Vec::len).sum());
        if self.feature_level >= BACKLOG_LEVEL || !is_half_full(self, offered) {
            return false;
        }
        let mut after = self.clone();
        after.receive_offer(offer, &mut Vec::new()).is_ok() && is_half_full(&after, (0, 0))
    }

    /// The later open orders of which each would leave nothing of `order`, oldest first.
    pub(super) fn replacements<'a>(&'a self, order: &'a OpenOrder) -> impl Iterator<Item = &'a OpenOrder> {
        let later = self.fleet.iter().flat_map(|queue| queue.open.range(order.seq..).skip(1));
        later.map(|(_, later)| &**later).filter(move |later| {
            (order.successors.contains(&later.seq) || later.covers(order))
                && !later.is_paused
                && !later.lacks_part
                && later.expires >= order.expires.min(self.log_time)
                && self.is_selected(later)
                && self.trust.fleet().is_some_and(|member| member.role_of(&later.by) >= Some(Role::Operator))
        })
    }

    /// Below [`BACKLOG_LEVEL`], fails the order `seq` if it has filled the queue.
    pub(super) fn fail_if_overfull(&mut self, seq: u64, events: &mut Vec<StateEvent>) -> Result<(), String> {
        if self.feature_level >= BACKLOG_LEVEL || !self.queue_mut()?.is_overfull() {
            return Ok(());
        }
        self.close_order(seq, Progress::Failed, TOO_MANY, events)
    }

    /// From [`BACKLOG_LEVEL`] on, makes room in a full queue. If that is not enough, the newest orders fail. It compares all
    /// orders with one another, so it runs once for an offer.
    pub(super) fn make_room(&mut self, events: &mut Vec<StateEvent>) -> Result<(), String> {
        let is_overfull = |state: &Self| {
            state.feature_level >= BACKLOG_LEVEL
                && state.fleet.as_ref().is_some_and(|queue| queue.is_overfull())
        };
        for versions in KEPT_VERSIONS {
            if is_overfull(self) {
                let replaced =
                    self.open_orders().filter_map(|it| Some((it.seq, self.closed_for(it, versions)?)));
                for (seq, later) in Vec::from_iter(replaced) {
                    self.close_order(seq, Progress::Skipped, &format!("replaced by order {later}"), events)?;
                }
            }
        }
        while let Some(newest) =
            self.open_orders().last().map(|order| order.seq).filter(|_| is_overfull(self))
        {
            self.close_order(newest, Progress::Failed, TOO_MANY, events)?;
        }
        Ok(())
    }

    /// The last of so many later orders that would replace one that has not started; none if an order in between needs it.
    /// They have not been judged yet, so they count only if their authors could withdraw it anyway.
    fn closed_for(&self, order: &OpenOrder, versions: usize) -> Option<u64> {
        let people = self.trust.fleet()?.active().filter(|_| !order.has_started())?;
        let entry = LazyCell::new(|| SignedEntry::parse(&order.envelope).ok());
        let counts = |later: &&OpenOrder| {
            // A rollout may halt before this site's wave, so it never replaces the only other version.
            (versions > 1 || later.wave.is_none())
                && (later.by == order.by
                    || entry.as_ref().is_some_and(|it| people.may_control(&later.by, it.entry())))
        };
        let last = self.replacements(order).filter(counts).nth(versions - 1)?.seq;
        let mut between = self.fleet.as_ref()?.open.range(order.seq..last).skip(1);
        let is_needed =
            between.any(|(seq, other)| !order.successors.contains(seq) && order.blocks_any_step_of(other));
        (!is_needed).then_some(last)
    }
}
