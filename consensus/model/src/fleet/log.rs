//! A verified fleet log: for `qb` and the relay. A site keeps only its end.
//!
//! `compact` drops the entries that are no longer in force, and `history` reads a log without them.

mod compact;
mod history;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub use compact::Retention;

use crate::basics::ids::{Digest, Millis, Name, SiteId};
use crate::basics::limits::{FLEET_CHANNELS, FLEET_SITES, ISSUED_AHEAD_MS};
use crate::basics::words::span;
use crate::fleet::entry::{Body, Entry, FleetError, ListedSite, SignedEntry};
use crate::judgement::trust::{Chain, Compaction, Held, People};
use crate::orders::action::{Action, Channel, FleetHead, FleetLimits, Label};
use crate::orders::outcome::Reason;
use crate::signing::envelope::Envelope;

/// What later entries have made of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderState {
    /// Sites carry it out until it expires.
    Active,
    /// Sites do not start it.
    Paused,
    /// It has ended.
    Withdrawn,
}

/// A verified log and what follows from it. Copies share the entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FleetLog {
    entries: Vec<Arc<SignedEntry>>,
    chain: Chain,
    people: People,
    sites: BTreeMap<SiteId, ListedSite>,
    /// The listed sites by name.
    names: BTreeMap<Name, SiteId>,
    channels: BTreeMap<Name, Channel>,
    orders: BTreeMap<u64, OrderState>,
    /// The entries that had no effect.
    ignored: BTreeSet<u64>,
    has_history: bool,
}

impl FleetLog {
    /// A log of one entry. The caller compares [`Self::id`] with the fleet that it expects.
    ///
    /// # Errors
    /// The entry does not create a fleet, or a founder has not signed it.
    pub fn new(first: &[u8]) -> Result<Self, FleetError> {
        let first = SignedEntry::parse(first)?;
        Ok(Self {
            chain: Chain::at(first.head()),
            people: People::found(&first)?,
            entries: vec![Arc::new(first)],
            sites: BTreeMap::new(),
            names: BTreeMap::new(),
            channels: BTreeMap::new(),
            orders: BTreeMap::new(),
            ignored: BTreeSet::new(),
            has_history: false,
        })
    }

    /// Verifies the log of the fleet `id`.
    ///
    /// # Errors
    /// It is empty or of another fleet, or an entry does not follow.
    pub fn replay(
        id: Digest,
        entries: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Self, FleetError> {
        let mut entries = entries.into_iter();
        let first = entries.next().ok_or_else(|| FleetError::malformed("the log is empty"))?;
        let mut log = Self::new(first.as_ref())?;
        if log.id() != id {
            return Err(FleetError::OtherFleet);
        }
        for entry in entries {
            log.append(entry.as_ref())?;
        }
        Ok(log)
    }

    /// Appends the next entry, if a site would accept it too. An entry that only [`Self::check_new`] refuses for its
    /// content is appended without effect.
    ///
    /// # Errors
    /// It cannot be the next entry. Nothing has changed then.
    pub fn append(&mut self, bytes: &[u8]) -> Result<&SignedEntry, FleetError> {
        self.push(self.chain.clone(), SignedEntry::parse(bytes)?)
    }

    fn push(&mut self, mut chain: Chain, signed: SignedEntry) -> Result<&SignedEntry, FleetError> {
        chain.advance(&self.people, &signed)?;
        if signed.entry().body.is_people() {
            self.people = self.people_after(&signed)?;
        }
        Ok(self.store(chain, signed))
    }

    /// The people after a people entry, whoever has signed it.
    fn people_after(&self, signed: &SignedEntry) -> Result<People, FleetError> {
        let mut people = self.people.changed_by(signed)?;
        self.compaction_by(signed)?.iter().for_each(|compaction| people.count_compaction(compaction));
        Ok(people)
    }

    /// What sites do to the earlier people entries when they get this one. None unless it is a compaction.
    fn compaction_by(&self, signed: &SignedEntry) -> Result<Option<Compaction>, FleetError> {
        let people = self.entries.iter().filter(|earlier| earlier.entry().body.is_people());
        let chain = || Vec::from_iter(people.map(|earlier| Held::Whole(Arc::clone(earlier))));
        signed.is_compaction().then(|| Compaction::of(&chain(), &self.people)).transpose()
    }

    /// Adds an entry, which is the head of `chain`. The caller has applied it if it is a people entry.
    fn store(&mut self, chain: Chain, signed: SignedEntry) -> &SignedEntry {
        if signed.entry().body.is_people() || self.check_content(&signed).is_ok() {
            self.record(signed.entry());
        } else {
            self.ignored.insert(signed.entry().seq);
        }
        self.chain = chain;
        self.entries.push_mut(Arc::new(signed))
    }

    fn record(&mut self, entry: &Entry) {
        match &entry.body {
            Body::Order(_) => self.orders.extend([(entry.seq, OrderState::Active)]),
            Body::Pause { order } | Body::Resume { order, .. } | Body::Withdraw { order }
                if !self.orders.contains_key(order) => {}
            Body::Pause { order } => self.orders.extend([(*order, OrderState::Paused)]),
            Body::Resume { order, .. } => self.orders.extend([(*order, OrderState::Active)]),
            Body::Withdraw { order } => self.orders.extend([(*order, OrderState::Withdrawn)]),
            Body::Sites { set, remove } => {
                for old in remove.iter().filter_map(|site| self.sites.remove(site)) {
                    self.names.remove(&old.name);
                }
                self.names.extend(set.iter().map(|listed| (listed.name.clone(), listed.site)));
                self.sites.extend(set.iter().map(|listed| (listed.site, listed.clone())));
            }
            Body::ChannelSet(channel) => self.channels.extend([(channel.name.clone(), (**channel).clone())]),
            Body::ChannelRemove { name } => self.channels.retain(|other, _| other != name),
            _ => {}
        }
    }

    /// Checks an entry that was just signed: it can be appended, has an effect, and names about the time `now`.
    ///
    /// # Errors
    /// [`FleetError::Conflict`] if it must be signed again for a newer head, [`FleetError::Pending`] if it lacks
    /// signatures, or the rule that it breaks.
    pub fn check_new(&self, bytes: &[u8], now: Millis) -> Result<SignedEntry, FleetError> {
        let signed = SignedEntry::parse(bytes)?;
        self.chain.clone().advance(&self.people, &signed)?;
        check_clock(signed.entry().issued_ms.0.abs_diff(now.0))?;
        self.check_content(&signed)?;
        Ok(signed)
    }

    /// Checks an entry that waits for signatures, for whichever recent head it was signed. Returns how many people
    /// have signed it, and how many must.
    ///
    /// # Errors
    /// More signatures would not make it acceptable.
    pub fn check_proposal(&self, bytes: &[u8], now: Millis) -> Result<(u8, u8), FleetError> {
        let signed = SignedEntry::parse(bytes)?;
        let entry = signed.entry();
        self.approval(signed.envelope(), entry.by.clone(), now)?;
        check_clock(entry.issued_ms.since(now))?;
        let counts = self.people.count_signers(&signed)?;
        self.check_content(&signed)?;
        Ok(counts)
    }

    /// The next entry, with a waiting one and its signatures inside. The person `by` must still sign it.
    ///
    /// # Errors
    /// The waiting entry has expired, is too large, belongs to another log, or is already in this one.
    pub fn approval(&self, waiting: &Envelope, by: Name, now: Millis) -> Result<Envelope, FleetError> {
        let inner = SignedEntry::from_envelope(waiting.clone())?;
        let outer =
            self.next(by, now, Body::Approved { payload: STANDARD.encode(waiting.payload()) }).sign(&[])?;
        SignedEntry::from_envelope(outer.clone())?;
        let parent = FleetHead { seq: inner.entry().seq.saturating_sub(1), digest: inner.entry().parent };
        if !self.may_contain(&parent) {
            return Err(FleetError::Conflict { head: self.head().seq });
        }
        if let Some(done) = self.entries.iter().find(|other| other.proposal() == inner.digest()) {
            let text = format!("the entry is already in the fleet's log, as number {}", done.entry().seq);
            return Err(FleetError::refused("duplicate", text, "qb fleet audit"));
        }
        Ok(outer.with_signatures(self.people.without_padding(&inner).signatures().to_vec()))
    }

    fn check_content(&self, signed: &SignedEntry) -> Result<(), FleetError> {
        match &signed.entry().body {
            body if body.is_people() => self.people_after(signed).map(drop),
            Body::Pause { order } | Body::Resume { order, .. } | Body::Withdraw { order } => {
                self.check_control(&signed.entry().by, *order)
            }
            Body::Sites { set, remove } => self.check_sites(set, remove),
            Body::ChannelSet(new)
                if self.channels.len() >= FLEET_CHANNELS && !self.channels.contains_key(&new.name) =>
            {
                Err(Reason::Cap { what: "channels of the fleet".into(), max: FLEET_CHANNELS as u64 }.into())
            }
            Body::ChannelRemove { name } | Body::ChannelTest { name }
                if !self.channels.contains_key(name) =>
            {
                let text = format!("the fleet has no channel {name}");
                Err(FleetError::refused("unknown_channel", text, "qb fleet channel list"))
            }
            _ => Ok(()),
        }
    }

    fn check_control(&self, by: &Name, seq: u64) -> Result<(), FleetError> {
        let (code, text) = match self.orders.get(&seq).zip(self.get(seq)) {
            // A site that is offline may still have it open, and decides by itself who may change it.
            None if self.is_archived(seq) => return Ok(()),
            None => ("unknown_order", format!("the fleet has no order {seq}")),
            Some((OrderState::Withdrawn, _)) => ("withdrawn", format!("order {seq} was withdrawn")),
            Some((_, order)) if self.people.may_control(by, order.entry()) => return Ok(()),
            Some((_, order)) => {
                ("role", format!("{by} may not change order {seq}; ask {} or an owner", order.entry().by))
            }
        };
        Err(FleetError::refused(code, text, "qb fleet order list"))
    }

    /// A name stands for one site, and keeps standing for it until an owner removes that site.
    fn check_sites(&self, set: &[ListedSite], remove: &[SiteId]) -> Result<(), FleetError> {
        let stays = |site: &SiteId| self.sites.get(site).filter(|_| !remove.contains(site));
        for (at, new) in set.iter().enumerate() {
            let listed = [self.names.get(&new.name), Some(&new.site)].into_iter().flatten().filter_map(stays);
            let conflicts = |other: &&ListedSite| (other.site == new.site) != (other.name == new.name);
            if let Some(other) = listed.chain(&set[..at]).find(conflicts) {
                let text = format!("the fleet already lists site {} as {}", other.site.short(), other.name);
                return Err(FleetError::refused(
                    "name_in_use",
                    text,
                    "remove that site first: qb fleet leave",
                ));
            }
        }
        let added = set.iter().filter(|new| !self.sites.contains_key(&new.site)).count();
        if self.sites.len() + added > FLEET_SITES {
            return Err(Reason::Cap { what: "sites of the fleet".into(), max: FLEET_SITES as u64 }.into());
        }
        Ok(())
    }

    /// The entry that would follow the head.
    pub fn next(&self, by: Name, now: Millis, body: Body) -> Entry {
        let (head, people) = (self.head(), self.people.head().digest);
        Entry {
            v: 1,
            fleet: self.id(),
            seq: head.seq + 1,
            parent: head.digest,
            people,
            by,
            issued_ms: now,
            body,
        }
    }

    /// The order by which a site joins at the current head.
    pub fn join(&self, mut labels: Vec<Label>, limits: FleetLimits) -> Action {
        labels.sort();
        let (name, people) = (self.name().clone(), self.people.head().digest);
        Action::FleetJoin { fleet: self.id(), name, head: self.head(), people, labels, limits }
    }

    /// What a site lacks that has the people entries up to `people`, and is at entry `head`. Oldest first,
    /// and without archived entries.
    pub fn missing(&self, people: Option<u64>, head: u64) -> impl Iterator<Item = &SignedEntry> {
        self.entries.iter().map(|signed| &**signed).filter(move |signed| {
            let entry = signed.entry();
            entry.seq > head || (entry.body.is_people() && Some(entry.seq) > people)
        })
    }

    /// The fleet's id: the digest of its first entry.
    pub fn id(&self) -> Digest {
        self.people.fleet()
    }

    /// The fleet's name.
    pub fn name(&self) -> &Name {
        self.people.name()
    }

    /// The last entry.
    pub fn head(&self) -> FleetHead {
        self.chain.head()
    }

    /// The people after the last entry.
    pub fn people(&self) -> &People {
        &self.people
    }

    /// The entries that it holds, oldest first. Unless some are archived, the index is the sequence number.
    pub fn entries(&self) -> &[Arc<SignedEntry>] {
        &self.entries
    }

    /// The entry with this sequence number, unless it is archived.
    pub fn get(&self, seq: u64) -> Option<&SignedEntry> {
        let at = self.entries.binary_search_by_key(&seq, |signed| signed.entry().seq).ok()?;
        self.entries.get(at).map(|signed| &**signed)
    }

    /// Whether this is or was the head, and is not archived.
    pub fn contains(&self, head: &FleetHead) -> bool {
        self.get(head.seq).is_some_and(|entry| entry.digest() == head.digest)
    }

    /// The listed sites.
    pub fn sites(&self) -> &BTreeMap<SiteId, ListedSite> {
        &self.sites
    }

    /// The channels for alerts, by name.
    pub fn channels(&self) -> &BTreeMap<Name, Channel> {
        &self.channels
    }

    /// The orders that are not archived, by sequence number.
    pub fn orders(&self) -> &BTreeMap<u64, OrderState> {
        &self.orders
    }
}

/// The delay of recovery keys and the expiry of keys are measured by the times in entries.
fn check_clock(off_ms: u64) -> Result<(), FleetError> {
    if off_ms <= ISSUED_AHEAD_MS {
        return Ok(());
    }
    let text = format!("the time in the entry is off by {}", span(off_ms));
    Err(FleetError::refused("clock", text, "check the clocks of this computer and the relay, then try again"))
}
