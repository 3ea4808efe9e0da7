//! Keeps the queue of a site that was offline small: what it holds follows what is wanted, not how often that has changed.

use std::collections::BTreeMap;

use crate::basics::ids::Digest;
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

impl SiteState {
    /// The bundles that open orders need, each with the bandwidth limit of the newest such order, in kbit/s. Those of orders
    /// that several later ones would replace at once are left out.
    pub fn fleet_bundles(&self) -> BTreeMap<Digest, Option<u32>> {
        let is_needed = |order: &&OpenOrder| {
            let mut ready = self.replacements(order).filter(|later| later.obstacle().is_none());
            !order.bundles.is_empty() && ready.nth(DOWNLOADED_VERSIONS - 1).is_none()
        };
        let all = self.open_orders().filter(is_needed);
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

    /// Makes room in a full queue. If none can be made, the order `seq` that has filled it fails.
    pub(super) fn make_room(&mut self, seq: u64, events: &mut Vec<StateEvent>) -> Result<(), String> {
        for versions in KEPT_VERSIONS {
            if self.feature_level >= BACKLOG_LEVEL && self.queue_mut()?.is_overfull() {
                self.close_replaced(versions, events)?;
            }
        }
        if !self.queue_mut()?.is_overfull() {
            return Ok(());
        }
        let why = "the site has too many open fleet orders; withdraw some, then sign this one again";
        self.close_order(seq, Progress::Failed, why, events)
    }

    /// Closes the orders that have not started, and that so many later ones would replace. Those have not been judged yet, so
    /// they count only if their authors could withdraw the order anyway.
    fn close_replaced(&mut self, versions: usize, events: &mut Vec<StateEvent>) -> Result<(), String> {
        let replaced_by = |order: &OpenOrder| {
            let is_allowed =
                |later: &&OpenOrder| later.by == order.by || self.may_control(&later.by, order.seq);
            Some((order.seq, self.replacements(order).filter(is_allowed).nth(versions - 1)?.seq))
        };
        let unstarted = self.open_orders().filter(|order| !order.has_started());
        for (seq, later) in Vec::from_iter(unstarted.filter_map(replaced_by)) {
            self.close_order(seq, Progress::Skipped, &format!("replaced by order {later}"), events)?;
        }
        Ok(())
    }
}
