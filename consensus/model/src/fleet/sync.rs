//! What a site asks of its relay, and what the relay offers. The site verifies all of an offer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::entry::{Body, SignedEntry};
use super::log::FleetLog;
use super::parts::PartProof;
use super::rollout::{Gate, SiteResult, Tally};
use crate::basics::ids::Digest;
use crate::orders::action::FleetHead;
use crate::orders::statement::SignedBytes;

/// An offer ends with the entry that takes it over this many bytes.
const ENTRY_BYTES: usize = 512 * 1024;
/// The most parts in an offer.
const MAX_PARTS: usize = 8;
/// The most results in an offer.
const MAX_RESULTS: usize = 1_024;

/// How far a site is, and what it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Want {
    /// The fleet.
    pub fleet: Digest,
    /// The sequence number of its last people entry; none before it has entry 0.
    pub people: Option<u64>,
    /// Its last entry, or the head at which it joined.
    pub head: FleetHead,
    /// Whether it runs nothing, because the last offer announced more.
    pub is_behind: bool,
    /// The orders whose part it lacks.
    pub parts: Vec<u64>,
    /// The rollouts in which it has steps left, by order.
    pub rollouts: BTreeMap<u64, WantedResults>,
}

/// What a site knows of a rollout in which it has steps left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedResults {
    /// Its wave.
    pub wave: u8,
    /// The failures that are tolerated.
    pub max_failures: u32,
    /// The results that it has.
    pub tally: Tally,
}

/// What the relay delivers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Envelopes of entries, oldest first.
    pub entries: Vec<Vec<u8>>,
    /// The site's parts, by order.
    pub parts: Vec<(u64, PartProof)>,
    /// Signed results of other sites, failures first.
    pub results: Vec<SignedBytes>,
    /// Whether another offer follows. The site runs nothing until then.
    pub more: bool,
}

/// The verified results of a fleet's rollouts, as a relay holds them.
#[derive(Debug, Clone, Default)]
pub struct Results {
    by_order: BTreeMap<u64, OrderResults>,
    /// The archived orders that sites have asked for since the log was last compacted.
    recalled: BTreeMap<u64, SignedEntry>,
}

#[derive(Debug, Clone, Default)]
struct OrderResults {
    tally: Tally,
    /// By whether it is healthy, wave and position, so that failures come first.
    signed: BTreeMap<(bool, u8, u32), (SiteResult, SignedBytes)>,
}

impl Results {
    /// The entry of an order whose results are held.
    pub fn entry<'a>(&'a self, log: &'a FleetLog, order: u64) -> Option<&'a SignedEntry> {
        log.get(order).or_else(|| self.recalled.get(&order))
    }

    /// Takes results for an archived order again, because a site still has it open. The caller adds those that it has stored.
    pub fn recall(&mut self, order: SignedEntry) {
        self.recalled.insert(order.entry().seq, order);
    }

    /// Forgets the results of archived orders.
    pub fn forget_archived(&mut self, log: &FleetLog) {
        self.recalled.clear();
        self.by_order.retain(|seq, _| !log.is_archived(*seq));
    }

    /// Verifies a result and adds it. Returns it if it is valid and new.
    pub fn add(&mut self, log: &FleetLog, signed: &SignedBytes) -> Option<SiteResult> {
        let claimed = SiteResult::peek(signed)?;
        if self.tally(claimed.seq).is_some_and(|tally| !tally.lacks(&claimed)) {
            return None;
        }
        let entry = self.entry(log, claimed.seq)?;
        let result = entry.order()?.rollout.as_ref()?.verify(&entry.digest(), signed)?;
        let (known, member) = (self.by_order.entry(result.seq).or_default(), &result.member);
        known.tally.add(&result);
        known.signed.remove(&(true, member.wave, member.index));
        known.signed.insert((result.healthy, member.wave, member.index), (result.clone(), signed.clone()));
        Some(result)
    }

    /// The results of the order with this sequence number.
    pub fn tally(&self, order: u64) -> Option<&Tally> {
        self.by_order.get(&order).map(|known| &known.tally)
    }

    /// The results that a site lacks, for those rollouts in which they would open or halt its wave. A site is
    /// therefore not contacted for each single result.
    pub fn wanted(&self, log: &FleetLog, want: &Want) -> Vec<SignedBytes> {
        let mut all = Vec::new();
        for (seq, wanted) in &want.rollouts {
            let rollout = self.entry(log, *seq).and_then(|entry| entry.order()?.rollout.as_ref());
            let (Some(rollout), Some(known)) = (rollout, self.by_order.get(seq)) else { continue };
            let gate = |tally: &Tally| tally.gate(&rollout.waves, wanted.max_failures, wanted.wave);
            let ours = gate(&known.tally);
            if std::mem::discriminant(&ours) == std::mem::discriminant(&gate(&wanted.tally)) {
                continue;
            }
            let healthy_before = if ours == Gate::Open { wanted.wave } else { 0 };
            let useful = known.signed.range(..(true, healthy_before, 0)).map(|(_, one)| one);
            let lacking = useful.filter(|(result, _)| wanted.tally.lacks(result));
            all.extend(lacking.take(MAX_RESULTS - all.len()).map(|(_, signed)| signed.clone()));
        }
        all
    }
}

impl Offer {
    /// Why a site ignores an offer that is not invalid.
    pub const NOTHING_NEW: &str = "the offer holds nothing new";

    /// What a site lacks; none if there is nothing to send. `part` returns the site's proof for a root of parts.
    ///
    /// A site that is on a fork refuses the entries, so stop when an offer leaves its [`Want`] unchanged.
    pub fn for_site(
        want: &Want,
        log: &FleetLog,
        results: &Results,
        part: &mut dyn FnMut(&Digest) -> Option<PartProof>,
    ) -> Option<Self> {
        Self::with_archive(want, log, &BTreeMap::new(), results, part)
    }

    /// Like [`Self::for_site`], for a site that needs entries which the log no longer holds. `archived` has some of those
    /// that follow the site's head, and the orders whose parts it lacks. The offer ends before the first that is missing.
    pub fn with_archive(
        want: &Want,
        log: &FleetLog,
        archived: &BTreeMap<u64, SignedEntry>,
        results: &Results,
        part: &mut dyn FnMut(&Digest) -> Option<PartProof>,
    ) -> Option<Self> {
        let mut offer = Self { results: results.wanted(log, want), ..Self::default() };
        let get = |seq: u64| log.get(seq).or_else(|| archived.get(&seq));
        let mut proof = |seq: u64| Some((seq, part(&get(seq)?.order()?.parts?)?));
        offer.parts = want.parts.iter().copied().filter_map(&mut proof).take(MAX_PARTS).collect();
        let people = log.missing(want.people, u64::MAX).take_while(|entry| entry.head().seq <= want.head.seq);
        let (mut bytes, mut reached) = (0, want.head.seq);
        for entry in people.chain((want.head.seq.saturating_add(1)..=log.head().seq).map_while(get)) {
            // Without its part, a site cannot tell what an order replaces. Orders that came ahead of theirs would fill its queue.
            if bytes >= ENTRY_BYTES || offer.parts.len() == MAX_PARTS {
                offer.more = true;
                break;
            }
            let envelope = entry.to_bytes();
            (bytes, reached) = (bytes + envelope.len(), reached.max(entry.head().seq));
            offer.entries.push(envelope);
            offer.parts.extend(proof(entry.head().seq));
            // The results were chosen for the old limit on failures. Others may halt the site under the new one.
            if let Body::Resume { order, max_failures: Some(_) } = &entry.entry().body {
                offer.more |= want.rollouts.contains_key(order);
            }
        }
        // The site can ask for the results of a rollout only once it has its part, and they may halt it.
        offer.more |= offer.parts.len() == MAX_PARTS
            || offer.parts.iter().any(|(seq, _)| results.tally(*seq).is_some() || log.is_archived(*seq))
            || (reached > want.head.seq && reached < log.head().seq);
        (want.is_behind || offer != Self::default()).then_some(offer)
    }

    /// Splits it into offers that each fit into a command. All but the last announce more.
    pub fn split(self) -> Vec<Self> {
        /// Bytes of a piece, unless it has a single item.
        const PIECE_BYTES: usize = 128 * 1024;
        fn with_room<'a>(pieces: &'a mut Vec<(usize, Offer)>, item: &impl Serialize) -> &'a mut Offer {
            let bytes = postcard::to_vec(item).map_or(0, |bytes| bytes.len());
            if pieces.last().is_none_or(|(used, _)| used + bytes > PIECE_BYTES) {
                pieces.push((0, Offer { more: true, ..Offer::default() }));
            }
            let last = pieces.len() - 1;
            pieces[last].0 += bytes;
            &mut pieces[last].1
        }
        let mut pieces = Vec::new();
        for entry in self.entries {
            with_room(&mut pieces, &entry).entries.push(entry);
        }
        for part in self.parts {
            with_room(&mut pieces, &part).parts.push(part);
        }
        for result in self.results {
            with_room(&mut pieces, &result).results.push(result);
        }
        with_room(&mut pieces, &()).more = self.more;
        pieces.into_iter().map(|(_, piece)| piece).collect()
    }
}
