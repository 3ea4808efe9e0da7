//! The short form of a change of people: the entry without its signatures, and without what follows from the entry before it.
//!
//! A verifier rebuilds the payload, so a short entry cannot say anything else than the entry with its digest. The owners who sign
//! the next compaction name the last people entry, and so vouch for the missing signatures. Changes of the owners of all sites stay
//! whole, and so do those of anybody who became one since the last compaction: they lead from the first entry to its signers.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::People;
use crate::basics::ids::{Digest, Millis, Name};
use crate::basics::{json, wire};
use crate::fleet::entry::{Body, Change, Entry, FleetError, SignedEntry, site_name};
use crate::orders::action::{COMPACT_LEVEL, Role};

// Wording is fixed: short entries are stored.
pub(crate) const PREFIX: &str = "shortened ";
/// Bytes that a short entry takes in a trust log besides its text.
pub(crate) const OVERHEAD_BYTES: usize = 80;

/// Who signed an entry, when, and for which place in the log.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename = "ShortHeader")]
struct Header {
    seq: u64,
    /// None if it is the last people entry.
    parent: Option<Digest>,
    /// The same.
    people: Option<Digest>,
    by: Name,
    issued_ms: Millis,
}

impl Header {
    /// `last` is the digest of the people entry before the one that is shortened.
    fn of(entry: &Entry, last: Digest) -> Self {
        let other = |digest: Digest| (digest != last).then_some(digest);
        let Entry { seq, parent, people, issued_ms, .. } = *entry;
        Self { seq, parent: other(parent), people: other(people), by: entry.by.clone(), issued_ms }
    }

    fn payload(&self, fleet: Digest, last: Digest, body: Body) -> Vec<u8> {
        let (parent, people) = (self.parent.unwrap_or(last), self.people.unwrap_or(last));
        let Self { seq, issued_ms, .. } = *self;
        Entry { v: 1, fleet, seq, parent, people, by: self.by.clone(), issued_ms, body }.to_payload()
    }
}

/// An entry about one person. Its bytes are stored, so neither its fields, nor the order of the variants of [`Change`], nor the
/// JSON of an [`Entry`] may change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShortEntry {
    /// The digest of the entry, for readers of heads. [`Self::expand`] checks it.
    pub(crate) digest: Digest,
    header: Header,
    /// That of the entry inside, if it was appended as [`Body::Approved`].
    proposal: Option<Header>,
    change: Change,
}

impl ShortEntry {
    /// None unless the entry changes the people, and its payload is written as qb writes it.
    fn of(signed: &SignedEntry) -> Option<Self> {
        let (entry, payload) = (signed.entry(), signed.envelope().payload());
        let Body::People(change) = &entry.body else { return None };
        let header = |payload: &[u8]| Some(Header::of(&json::from_slice(payload).ok()?, entry.people));
        let (header, proposal) = match signed.approved_payload() {
            Some(inner) => (header(payload)?, Some(header(inner)?)),
            None => (Header::of(entry, entry.people), None),
        };
        let short = Self { digest: signed.digest(), header, proposal, change: change.clone() };
        (short.payload(entry.fleet, entry.people) == payload).then_some(short)
    }

    fn payload(&self, fleet: Digest, last: Digest) -> Vec<u8> {
        let mut body = Body::People(self.change.clone());
        if let Some(inner) = &self.proposal {
            body = Body::Approved { payload: STANDARD.encode(inner.payload(fleet, last, body)) };
        }
        self.header.payload(fleet, last, body)
    }

    /// Reads the text of a short entry. None for any other text.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let bytes = STANDARD.decode(text.strip_prefix(PREFIX.as_bytes())?).ok()?;
        // Its length counts against the fleet's room, so a door must not be able to write it differently.
        wire::from_plain(COMPACT_LEVEL, &bytes).ok().filter(|short: &Self| short.text() == text)
    }

    fn text(&self) -> Vec<u8> {
        // Serializing into memory fails for no type of the model.
        let bytes = wire::plain(COMPACT_LEVEL, self, Vec::new()).unwrap_or_default();
        format!("{PREFIX}{}", STANDARD.encode(bytes)).into_bytes()
    }

    /// The person whom it is about, and the entry without signatures.
    ///
    /// # Errors
    /// It is not the next entry of these people, or is one that must stay whole.
    pub(crate) fn expand(&self, people: &People) -> Result<(&Name, SignedEntry), FleetError> {
        let is_owner = |person: &Name| people.admins().get(person).is_some_and(|it| it.role == Role::Owner);
        // A name that is too long for the prefix would stand for one of a site's own admins.
        let person = shortened_person(&self.change, is_owner).filter(|person| site_name(person) != **person);
        let person =
            person.ok_or_else(|| FleetError::malformed("a change of this kind needs its signatures"))?;
        let last = people.head();
        let signed = SignedEntry::skim_unsigned(self.payload(people.fleet(), last.digest))?;
        let repeats = |header: &Header| [header.parent, header.people].contains(&Some(last.digest));
        if self.proposal.iter().chain([&self.header]).any(repeats) {
            return Err(FleetError::malformed("its short form repeats the digest of the entry before it"));
        }
        let follows =
            signed.digest() == self.digest && self.header.people.is_none() && self.header.seq > last.seq;
        #[cfg(mutant)]
        let follows = follows || crate::mutant::planted("any-short-entry");
        if follows { Ok((person, signed)) } else { Err(FleetError::Conflict { head: last.seq }) }
    }
}

/// The person of a change that may be short: they are no owner of all sites before it, nor after it.
fn shortened_person(change: &Change, is_owner: impl Fn(&Name) -> bool) -> Option<&Name> {
    change.person().filter(|person| !is_owner(person) && !change.makes_owner())
}

/// A people entry as a log holds it.
pub(crate) enum Held<'a> {
    Whole(Arc<SignedEntry>),
    /// The text of a [`ShortEntry`].
    Short(&'a [u8]),
}

impl Held<'_> {
    /// The person whom it makes an owner of all sites, by a new role or as a new person.
    fn promoted(&self) -> Option<&Name> {
        let Self::Whole(signed) = self else { return None };
        match &signed.entry().body {
            Body::People(change) if change.makes_owner() => change.person(),
            _ => None,
        }
    }
}

/// What a compaction does to the entries since the last one.
pub(crate) struct Compaction {
    /// An estimate of what they then take in a site's trust log. It is the same whether they are whole or short already.
    pub(crate) bytes: u64,
    /// The short forms of whole entries, by their positions in the chain.
    pub(crate) shortened: Vec<(usize, Vec<u8>)>,
}

impl Compaction {
    /// `chain` has all entries that lead to `people`.
    ///
    /// # Errors
    /// No entry came since the last compaction, or a short one is about somebody who was promoted since.
    pub(crate) fn of(chain: &[Held<'_>], people: &People) -> Result<Self, FleetError> {
        let is_compaction = |held: &Held<'_>| matches!(held, Held::Whole(signed) if signed.is_compaction());
        let first = chain.iter().rposition(is_compaction).unwrap_or_default();
        if chain.len() <= first + 1 {
            let text = "the fleet's people have not changed since its last compaction or its creation";
            return Err(FleetError::refused("nothing_to_compact", text, "qb fleet status"));
        }
        // One approver can append a promotion to any chain, so no short entry may give its person a key or free their name.
        let promoted = BTreeSet::from_iter(chain[first..].iter().filter_map(Held::promoted));
        let (mut owners, mut bytes, mut shortened) = (BTreeSet::new(), 0, Vec::new());
        for (at, held) in chain.iter().enumerate() {
            let signed = match held {
                Held::Whole(signed) => signed,
                Held::Short(_) if at < first => continue,
                Held::Short(text) => {
                    let is_promoted =
                        |short: ShortEntry| short.change.person().is_some_and(|it| promoted.contains(it));
                    if !promoted.is_empty() && ShortEntry::parse(text).is_some_and(is_promoted) {
                        return Err(FleetError::malformed("a change of a later owner needs its signatures"));
                    }
                    bytes += text.len() + OVERHEAD_BYTES;
                    continue;
                }
            };
            let body = &signed.entry().body;
            if at >= first {
                let short = ShortEntry::of(signed);
                match short.filter(|it| {
                    shortened_person(&it.change, |name| owners.contains(name) || promoted.contains(name))
                        .is_some()
                }) {
                    Some(short) => bytes += shortened.push_mut((at, short.text())).1.len() + OVERHEAD_BYTES,
                    None => bytes += signed.stored_bytes(people.owners_needed()),
                }
            }
            body.change_owners(&mut owners);
        }
        Ok(Self { bytes: bytes as u64, shortened })
    }
}
