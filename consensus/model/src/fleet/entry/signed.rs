//! An entry together with its envelope.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Body, Change, Entry, FleetError};
use crate::basics::ids::{Digest, PublicKey};
use crate::basics::json;
use crate::basics::limits::{FLEET_PROPOSAL_ENTRIES, LIFETIME_MANY_MS};
use crate::fleet::step::Order;
use crate::orders::action::FleetHead;
use crate::signing::dsse::{Purpose, digest_of};
use crate::signing::envelope::{Envelope, EnvelopeSignature};
use crate::signing::key::{KeyId, KeyKind, verify_kind};

/// About the bytes that one signature adds to an envelope.
const SIGNATURE_LINE_BYTES: usize = 192;

/// A well-formed entry. Parsing says nothing about its signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedEntry {
    entry: Entry,
    envelope: Envelope,
    digest: Digest,
    /// Where it was first proposed: its own place, unless it is [`Body::Approved`].
    proposed: FleetHead,
    /// The last people entry that it named then.
    proposed_after: Digest,
    /// The payload inside [`Body::Approved`].
    approved: Option<Vec<u8>>,
}

impl SignedEntry {
    /// Reads the envelope of an entry.
    ///
    /// # Errors
    /// It is not an entry, or approves a proposal that has expired.
    pub fn parse(bytes: &[u8]) -> Result<Self, FleetError> {
        Self::from_envelope(Envelope::parse(bytes).map_err(FleetError::malformed)?)
    }

    /// Like [`Self::parse`].
    ///
    /// # Errors
    /// As there.
    pub fn from_envelope(envelope: Envelope) -> Result<Self, FleetError> {
        Self::read(envelope, Entry::parse)
    }

    /// Reads an entry that [`Self::parse`] has accepted before, without checking its form and its keys again.
    pub(crate) fn skim(bytes: &[u8]) -> Result<Self, FleetError> {
        Self::skim_envelope(
            Envelope::skim(bytes).ok_or_else(|| FleetError::malformed("it is not an envelope"))?,
        )
    }

    /// The same for the payload of an entry. The result has no signatures.
    pub(crate) fn skim_unsigned(payload: Vec<u8>) -> Result<Self, FleetError> {
        Self::skim_envelope(Envelope::sign(Purpose::FleetEntry, payload, &[]))
    }

    fn skim_envelope(envelope: Envelope) -> Result<Self, FleetError> {
        Self::read(envelope, |payload| json::from_slice(payload).map_err(FleetError::malformed))
    }

    fn read(envelope: Envelope, parse: fn(&[u8]) -> Result<Entry, FleetError>) -> Result<Self, FleetError> {
        if envelope.purpose() != Purpose::FleetEntry {
            return Err(FleetError::Malformed(format!("the envelope holds {}", envelope.purpose())));
        }
        let (entry, digest) = (parse(envelope.payload())?, envelope.digest());
        let Body::Approved { payload } = &entry.body else {
            let proposed = FleetHead { seq: entry.seq, digest };
            return Ok(Self {
                proposed_after: entry.people,
                entry,
                envelope,
                digest,
                proposed,
                approved: None,
            });
        };
        let payload = STANDARD.decode(payload).map_err(FleetError::malformed)?;
        let inner = parse(&payload)?;
        if inner.fleet != entry.fleet {
            return Err(FleetError::OtherFleet);
        }
        if matches!(inner.body, Body::Found(_) | Body::Approved { .. }) {
            return Err(FleetError::malformed("an entry of this kind cannot be approved"));
        }
        let is_recent = entry.seq.checked_sub(inner.seq).is_some_and(|age| age <= FLEET_PROPOSAL_ENTRIES);
        if !is_recent || entry.issued_ms.since(inner.issued_ms) > LIFETIME_MANY_MS {
            let text = "the entry has waited too long for its signatures";
            return Err(FleetError::refused("expired", text, "ask its author to run the command again"));
        }
        inner.body.check(entry.issued_ms)?;
        let proposed =
            FleetHead { seq: inner.seq, digest: digest_of(Purpose::FleetEntry.media_type(), &payload) };
        let entry = Entry { by: inner.by, body: inner.body, ..entry };
        Ok(Self { entry, envelope, digest, proposed, proposed_after: inner.people, approved: Some(payload) })
    }

    /// What it says. For [`Body::Approved`], author and body are those of the entry inside.
    pub fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Its order, if it is one.
    pub fn order(&self) -> Option<&Order> {
        if let Body::Order(order) = &self.entry.body { Some(order) } else { None }
    }

    /// Whether it creates a fleet that begins with a trusted portal.
    pub(crate) fn founds_trusting_fleet(&self) -> bool {
        matches!(&self.entry.body, Body::Found(founding) if founding.trusts_portal())
    }

    /// Whether it compacts the changes of people.
    pub(crate) fn is_compaction(&self) -> bool {
        matches!(self.entry.body, Body::People(Change::Compact {}))
    }

    /// About the bytes of its envelope with so many signatures. Its own do not count, since whoever carries it can change them.
    pub(crate) fn stored_bytes(&self, signatures: u8) -> usize {
        self.envelope.payload().len().div_ceil(3) * 4 + SIGNATURE_LINE_BYTES * usize::from(signatures)
    }

    /// Its digest, which does not cover the signatures.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The head of the log after it.
    pub fn head(&self) -> FleetHead {
        FleetHead { seq: self.entry.seq, digest: self.digest }
    }

    /// The digest that it had while it waited for signatures; its own if it never waited.
    pub fn proposal(&self) -> Digest {
        self.proposed.digest
    }

    /// The sequence number for which it was first signed.
    pub(crate) fn proposed_at(&self) -> u64 {
        self.proposed.seq
    }

    /// The last people entry when it was first signed.
    pub(crate) fn proposed_after(&self) -> Digest {
        self.proposed_after
    }

    /// Whether it was appended inside [`Body::Approved`].
    pub(crate) fn is_approval(&self) -> bool {
        self.approved.is_some()
    }

    /// The payload inside [`Body::Approved`].
    pub(crate) fn approved_payload(&self) -> Option<&[u8]> {
        self.approved.as_deref()
    }

    /// Its envelope.
    pub fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Its envelope as bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.envelope.to_bytes()
    }

    /// Whether this key has signed it validly.
    pub fn is_signed_by(&self, id: KeyId) -> bool {
        !self.signatures(&|key| (*key == id.key).then_some(id.kind)).is_empty()
    }

    /// The valid signatures, sorted by key and one for each. `kind_of` says how a key signs, or that it is unknown.
    pub(crate) fn signatures(&self, kind_of: &dyn Fn(&PublicKey) -> Option<KeyKind>) -> Vec<EntrySignature> {
        let verify = |line: &EnvelopeSignature| {
            let id = line.keyid.parse::<KeyId>().ok().filter(|id| kind_of(&id.key) == Some(id.kind))?;
            let covers =
                |payload: &[u8]| verify_kind(id.kind, Purpose::FleetEntry, payload, &id.key, &line.sig);
            let covers_place = covers(self.envelope.payload());
            #[cfg(mutant)]
            let covers_place = covers_place || crate::mutant::planted("unsigned-fleet-entry");
            let is_valid = covers_place || self.approved.as_deref().is_some_and(covers);
            is_valid.then(|| EntrySignature { key: id.key, covers_place, line: line.clone() })
        };
        let mut valid: Vec<EntrySignature> = self.envelope.signatures().iter().filter_map(verify).collect();
        valid.sort_by_key(|one| (one.key, !one.covers_place));
        valid.dedup_by_key(|one| one.key);
        valid
    }
}

/// A signature of an entry that was verified.
pub(crate) struct EntrySignature {
    pub(crate) key: PublicKey,
    /// False if it covers only the proposal inside, and so not the entry's place in the log.
    pub(crate) covers_place: bool,
    pub(crate) line: EnvelopeSignature,
}
