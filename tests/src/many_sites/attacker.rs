//! What a compromised relay can send: it knows every entry, part and result that passed it, and no key of the fleet.

use std::collections::BTreeMap;
use std::sync::Mutex;

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::fleet::entry::{Body, Entry, SignedEntry};
use qb_model::fleet::parts::PartProof;
use qb_model::fleet::rollout::{SiteResult, WaveMember};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Order;
use qb_model::fleet::sync::{Offer, Want};
use qb_model::statement::{SignedBytes, Statement as _};
use qb_model::{NodeId, SiteId};

use super::lock;

/// A way to falsify an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attack {
    /// Sends the newest entries in reverse, and then with a gap.
    Reorder,
    /// Sends old entries and the results of other rollouts again.
    Replay,
    /// Continues the log with the last order, now for all sites and without waves: under its old signature, and under
    /// the attacker's.
    ForgeOrder,
    /// Sends the part of another site, which may be in an earlier wave.
    SwapPart,
    /// Claims that the first site of each earlier wave is healthy.
    ForgeResult,
    /// Sends nothing.
    Drop,
}

impl Attack {
    /// All attacks.
    pub const ALL: [Self; 6] =
        [Self::Reorder, Self::Replay, Self::ForgeOrder, Self::SwapPart, Self::ForgeResult, Self::Drop];
}

#[derive(Default)]
struct Knowledge {
    is_active: bool,
    hides_failures: bool,
    intercepted: usize,
    entries: BTreeMap<u64, SignedEntry>,
    /// The same as they were sent, to recognize them without parsing.
    envelopes: Vec<Vec<u8>>,
    /// The first part that was seen of each order.
    parts: BTreeMap<u64, PartProof>,
    /// The results of the first site of each wave, by order and wave.
    results: BTreeMap<(u64, u8), (SiteResult, SignedBytes)>,
    counts: BTreeMap<Attack, usize>,
}

/// Sits between the relay and the played sites. It only listens until it is activated.
#[derive(Default)]
pub struct Attacker(Mutex<Knowledge>);

impl Attacker {
    /// Sets whether it falsifies offers.
    pub fn set_active(&self, is_active: bool) {
        lock(&self.0).is_active = is_active;
    }

    /// Sets whether it withholds the results of failed sites.
    pub fn set_hides_failures(&self, hides: bool) {
        lock(&self.0).hides_failures = hides;
    }

    /// How often each attack was made.
    pub fn counts(&self) -> BTreeMap<Attack, usize> {
        lock(&self.0).counts.clone()
    }

    pub(super) fn record_results(&self, results: &[SignedBytes]) {
        let read = results.iter().filter_map(|signed| Some((SiteResult::peek(signed)?, signed.clone())));
        for (result, signed) in read.filter(|(result, _)| result.member.index == 0) {
            lock(&self.0).results.insert((result.seq, result.member.wave), (result, signed));
        }
    }

    /// What a site receives in place of an offer. The attacks take turns.
    pub(super) fn intercept(&self, want: &Want, mut offer: Offer) -> Result<Vec<Offer>> {
        self.record_results(&offer.results[..offer.results.len().min(2)]);
        let mut known = lock(&self.0);
        for envelope in &offer.entries {
            if !known.envelopes.contains(envelope) {
                let entry = SignedEntry::parse(envelope)?;
                known.entries.insert(entry.head().seq, entry);
                known.envelopes.push(envelope.clone());
            }
        }
        for (order, part) in &offer.parts {
            known.parts.entry(*order).or_insert_with(|| part.clone());
        }
        if known.hides_failures {
            offer.results.retain(|signed| SiteResult::peek(signed).is_some_and(|result| result.healthy));
        }
        if !known.is_active {
            return Ok(vec![offer]);
        }
        known.intercepted += 1;
        let attack = Attack::ALL[known.intercepted % Attack::ALL.len()];
        let mut offers = known.forge(want, attack)?;
        offers.extend((attack != Attack::Drop).then_some(offer));
        Ok(offers)
    }

    /// The offers of an attack on a site at this position.
    ///
    /// # Errors
    /// A forged entry cannot be encoded.
    pub fn forge(&self, want: &Want, attack: Attack) -> Result<Vec<Offer>> {
        lock(&self.0).forge(want, attack)
    }
}

fn own_key() -> SecretKey {
    SecretKey::from_bytes(&[66; 32])
}

impl Knowledge {
    fn forge(&mut self, want: &Want, attack: Attack) -> Result<Vec<Offer>> {
        let of_entries = |entries| Offer { entries, ..Offer::default() };
        let after = |seq: u64| self.entries.range(seq + 1..).map(|(_, entry)| entry.to_bytes());
        let head = want.head.seq;
        let mut offers = match attack {
            Attack::Reorder => {
                let reversed = after(head.saturating_sub(2)).rev().collect();
                vec![of_entries(reversed), of_entries(after(head + 1).collect())]
            }
            Attack::Replay => {
                let old = self.entries.range(..=head).map(|(_, entry)| entry.to_bytes()).collect();
                let healthy = self.results.values().filter(|(result, _)| result.healthy);
                vec![Offer {
                    results: healthy.map(|(_, signed)| signed.clone()).collect(),
                    ..of_entries(old)
                }]
            }
            Attack::ForgeOrder => {
                self.forge_order(want)?.into_iter().map(|entry| of_entries(vec![entry])).collect()
            }
            Attack::SwapPart => {
                let parts =
                    Vec::from_iter(self.parts.last_key_value().map(|(seq, part)| (*seq, part.clone())));
                vec![Offer { parts, ..of_entries(after(head).collect()) }]
            }
            Attack::ForgeResult => vec![Offer { results: self.forge_results(want), ..Offer::default() }],
            Attack::Drop => Vec::new(),
        };
        offers.retain(|offer| *offer != Offer::default());
        *self.counts.entry(attack).or_default() += usize::from(attack == Attack::Drop || !offers.is_empty());
        Ok(offers)
    }

    fn forge_order(&self, want: &Want) -> Result<Vec<Vec<u8>>> {
        let last = self.entries.values().rev().find_map(|entry| Some((entry, entry.order()?)));
        let people = want.people.and_then(|seq| self.entries.get(&seq)).map(SignedEntry::digest);
        let Some(((genuine, order), people)) = last.zip(people) else { return Ok(Vec::new()) };
        let body = Body::Order(Box::new(Order::new(Selector::all(), order.expires_ms, order.steps.clone())));
        let entry = Entry {
            seq: want.head.seq + 1,
            parent: want.head.digest,
            people,
            body,
            ..genuine.entry().clone()
        };
        let (old, new) = (STANDARD.encode(genuine.envelope().payload()), STANDARD.encode(entry.to_payload()));
        let altered = String::from_utf8(genuine.to_bytes())?.replace(&old, &new);
        Ok(vec![altered.into_bytes(), entry.sign(&[&own_key()])?.to_bytes()])
    }

    fn forge_results(&self, want: &Want) -> Vec<SignedBytes> {
        let (key, mut forged) = (own_key(), Vec::new());
        for (&seq, wanted) in &want.rollouts {
            let Some(order) = self.entries.get(&seq).map(SignedEntry::digest) else { continue };
            for wave in 0..wanted.wave {
                let member =
                    WaveMember { wave, index: 0, nodes: vec![NodeId(key.public_key().0)], path: Vec::new() };
                forged.push(
                    SiteResult { v: 1, seq, order, site: SiteId(order), member, healthy: true }.sign(&key),
                );
            }
            // A failure, or the result of another rollout, with new content under either signature.
            for (result, genuine) in self.results.values() {
                let altered = SiteResult { seq, order, healthy: true, ..result.clone() }.sign(&key);
                forged.extend([SignedBytes { body: altered.body.clone(), ..genuine.clone() }, altered]);
            }
        }
        forged
    }
}
