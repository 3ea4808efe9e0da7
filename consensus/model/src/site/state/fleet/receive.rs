//! Verifies and stores what the relay offers: entries of the fleet log, parts, and results of other sites.

use std::sync::Arc;

use super::NO_FLEET;
use crate::basics::ids::{Generation, Name};
use crate::basics::limits::ISSUED_AHEAD_MS;
use crate::fleet::entry::{Body, Change, SignedEntry};
use crate::fleet::parts::PartProof;
use crate::fleet::queue::{OpenOrder, Progress};
use crate::fleet::rollout::SiteResult;
use crate::fleet::step::Order;
use crate::fleet::sync::Offer;
use crate::judgement::chain::AuditKind;
use crate::judgement::trust::People;
use crate::orders::action::{COMPACT_LEVEL, PORTAL_LEVEL};
use crate::orders::outcome::Outcome;
use crate::orders::statement::SignedBytes;
use crate::signing::envelope::needs_level_4;
use crate::site::state::{SiteState, StateEvent};

/// How much the clocks of two people who sign may differ, in milliseconds.
const CLOCK_ERROR_MS: u64 = 2 * ISSUED_AHEAD_MS;

impl SiteState {
    /// The feature level to which the site must rise before it can take an offer: that of a trusted portal, if the offer
    /// has the first entry of the site's fleet, and the fleet began with one.
    pub fn level_for_offer(&self, offer: &Offer) -> Option<u32> {
        let fleet = self.trust.fleet().filter(|_| self.feature_level < PORTAL_LEVEL)?;
        let first = SignedEntry::parse(offer.entries.first()?).ok()?;
        (first.digest() == fleet.fleet && first.founds_trusting_fleet()).then_some(PORTAL_LEVEL)
    }

    /// Whether an offer has a valid compaction of the fleet's people, for which the site must rise to [`COMPACT_LEVEL`].
    pub fn needs_compact_level(&self, offer: &Offer) -> bool {
        let is_compaction = |bytes: &Vec<u8>| SignedEntry::parse(bytes).is_ok_and(|it| it.is_compaction());
        if self.feature_level >= COMPACT_LEVEL || !offer.entries.iter().any(is_compaction) {
            return false;
        }
        // The rise ends the way back to older releases, so a relay must not cause it with an entry that nobody signed.
        let mut after = self.clone();
        after.feature_level = COMPACT_LEVEL;
        after.receive_offer(offer, &mut Vec::new()).is_ok()
            && after.trust.fleet().and_then(|fleet| fleet.people.as_ref()).is_some_and(People::is_compacted)
    }

    /// Stores what is valid and new. It fails if nothing is, so that a relay cannot fill the log.
    pub(super) fn receive_offer(
        &mut self,
        offer: &Offer,
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        let (mut has_changed, mut refusal) = (false, None);
        for envelope in &offer.entries {
            match self.receive_entry(envelope, events) {
                Ok(_) if self.trust.fleet().is_none() => {
                    let text = "left it, because the fleet trusts its portal and this site is locked";
                    events.push(self.event("intent", "fleet", text.to_owned()));
                    return Ok(());
                }
                Ok(is_new) => has_changed |= is_new,
                Err(why) => {
                    refusal = Some(why);
                    break;
                }
            }
        }
        // Parts and results of orders that are not open are expected, and an invalid one counts as missing.
        for (seq, proof) in &offer.parts {
            has_changed |= self.receive_part(*seq, proof, events).is_some();
        }
        for signed in &offer.results {
            has_changed |= self.receive_result(signed).is_some();
        }
        if has_changed {
            self.make_room(events)?;
        }
        let (queue, is_behind) = (self.queue_mut()?, offer.more || refusal.is_some());
        if has_changed || (queue.is_behind && !is_behind) {
            queue.is_behind = is_behind;
            return Ok(());
        }
        Err(refusal.unwrap_or_else(|| Offer::NOTHING_NEW.to_owned()))
    }

    /// Returns false for an entry that the site is past.
    fn receive_entry(&mut self, envelope: &[u8], events: &mut Vec<StateEvent>) -> Result<bool, String> {
        let entry = SignedEntry::parse(envelope).map_err(|e| e.to_string())?;
        let (membership, seq) = (self.trust.fleet().ok_or(NO_FLEET)?, entry.head().seq);
        let is_level_low = self.feature_level < PORTAL_LEVEL;
        let needs_level = || Err(format!("entry {seq} of the fleet needs feature level {PORTAL_LEVEL}"));
        // Replicas of release 0.3 cannot parse these, and stop here even if the site is past them.
        let is_new_kind =
            matches!(entry.entry().body, Body::People(Change::Portal { .. } | Change::Compact {}));
        if is_level_low && (is_new_kind || needs_level_4(envelope)) {
            return needs_level();
        }
        let Some(people) = membership.active() else {
            // Up to the head at which it joined, a site follows only the people entries.
            if membership.people.as_ref().is_some_and(|people| seq <= people.head().seq) {
                return Ok(false);
            }
            if is_level_low && entry.founds_trusting_fleet() {
                return needs_level();
            }
            return self.receive_people(&entry, events).map(|()| true);
        };
        let mut chain = self.fleet.as_ref().ok_or(NO_FLEET)?.chain.clone();
        if seq <= chain.head().seq {
            return Ok(false);
        }
        chain.advance(people, &entry).map_err(|e| e.to_string())?;
        let entry = SignedEntry::from_envelope(people.without_padding(&entry)).map_err(|e| e.to_string())?;
        let by = &entry.entry().by;
        match &entry.entry().body {
            body if body.is_people() => self.receive_people(&entry, events)?,
            Body::Order(order) => self.receive_order(&entry, order, events)?,
            Body::Pause { order } if self.may_control(by, *order) => self.order_mut(*order)?.is_paused = true,
            Body::Resume { order, max_failures } if self.may_control(by, *order) => {
                let open = self.order_mut(*order)?;
                (open.is_paused, open.max_failures) = (false, max_failures.unwrap_or(open.max_failures));
            }
            Body::Withdraw { order } if self.may_control(by, *order) => {
                let rest = if self.open_order(*order)?.has_started() { " after it had started" } else { "" };
                self.close_order(*order, Progress::Skipped, &format!("withdrawn by {by}{rest}"), events)?;
            }
            _ => {}
        }
        self.queue_mut()?.advance(chain);
        Ok(true)
    }

    /// Whether this order is open, and a person may pause, resume and withdraw it.
    fn may_control(&self, by: &Name, seq: u64) -> bool {
        let entry = self.open_order(seq).ok().and_then(|order| SignedEntry::parse(&order.envelope).ok());
        let people = self.trust.fleet().and_then(|membership| membership.active());
        people.zip(entry).is_some_and(|(people, order)| people.may_control(by, order.entry()))
    }

    fn receive_people(&mut self, entry: &SignedEntry, events: &mut Vec<StateEvent>) -> Result<(), String> {
        let compromised =
            self.trust.apply_fleet(entry, self.chained + 1, self.log_time).map_err(|e| e.to_string())?;
        for (admin, keys) in &compromised {
            self.hold(admin, keys);
        }
        // One offer can remove a person and add another of the same name, who must not inherit grants.
        self.prune_standing();
        let outcome = Outcome::Accepted { generation: Generation(self.trust.length()) };
        let stored = self.trust.log().last().map(|last| last.envelope.clone()).unwrap_or_default();
        self.chain_up(AuditKind::Fleet, entry.digest(), Some(outcome), stored);
        let text = format!("by {}: {}", entry.entry().by, entry.entry().body.sentence());
        events.push(self.event("intent", &format!("fleet entry {}", entry.head().seq), text));
        Ok(())
    }

    fn receive_order(
        &mut self,
        entry: &SignedEntry,
        order: &Order,
        events: &mut Vec<StateEvent>,
    ) -> Result<(), String> {
        let mut new = OpenOrder::new(entry, order);
        if !self.is_selected(&new) && !self.open_orders().any(OpenOrder::may_relabel) {
            return Ok(());
        }
        if order.parts.is_none() {
            new.fill(order, None);
        }
        let seq = new.seq;
        // The head in `fleet.join` comes from the relay, which can show an old one and deliver the rest afterwards.
        if self.fleet_join_time().is_some_and(|joined| joined.since(entry.entry().issued_ms) > CLOCK_ERROR_MS)
        {
            self.queue_mut()?.open.insert(seq, Arc::new(new));
            return self.close_order(seq, Progress::Skipped, "it was signed before the site joined", events);
        }
        let series =
            self.open_orders().filter(|earlier| earlier.series.is_some() && earlier.series == new.series);
        for earlier in Vec::from_iter(series.map(|earlier| earlier.seq)) {
            if self.may_control(&new.by, earlier) {
                self.order_mut(earlier)?.successors.insert(seq);
            }
        }
        self.queue_mut()?.open.insert(seq, Arc::new(new));
        self.fail_if_overfull(seq, events)
    }

    /// Returns none unless the part is valid and new.
    fn receive_part(&mut self, seq: u64, proof: &PartProof, events: &mut Vec<StateEvent>) -> Option<()> {
        let entry =
            SignedEntry::parse(&self.open_order(seq).ok().filter(|open| open.lacks_part)?.envelope).ok()?;
        let order = entry.order()?;
        let root = order.parts?;
        let opened = proof.open(&root, &self.site);
        if opened.is_err() && proof.is_authentic(&root, &self.site) {
            let why = "this site's part is invalid, or needs newer agents";
            return self.close_order(seq, Progress::Failed, why, events).ok();
        }
        let Some(part) = opened.ok()? else {
            return self.queue_mut().ok()?.open.remove(&seq).map(drop);
        };
        if let Some(rollout) = &order.rollout
            && !part.wave.as_ref().is_some_and(|member| rollout.includes(self.site, member))
        {
            return self.close_order(seq, Progress::Failed, "the site is in none of its waves", events).ok();
        }
        let open = self.order_mut(seq).ok()?;
        open.bytes += postcard::to_vec(proof).ok()?.len();
        open.part = Some(proof.clone());
        open.fill(order, Some(&part));
        self.fail_if_overfull(seq, events).ok()
    }

    /// Returns none unless the result is valid, new and of use to this site.
    fn receive_result(&mut self, signed: &SignedBytes) -> Option<()> {
        let claimed = SiteResult::peek(signed)?;
        let order = self.order_mut(claimed.seq).ok()?;
        let own = order.wave.as_mut()?;
        if !own.tally.lacks(&claimed) || (claimed.healthy && claimed.member.wave >= own.member.wave) {
            return None;
        }
        let result = own.rollout.verify(&order.digest, signed)?;
        own.tally.add(&result).then_some(())
    }
}
