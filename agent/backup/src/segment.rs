//! A segment of a site's audit archive: consecutive records in one file that never changes. Voters keep segments on their
//! disks, and backup targets hold them sealed.
//!
//! ```text
//! qb-audit/1 LF | SHA-256 of the rest | postcard: the head before the first record, the records
//! ```

use std::fmt;

use qb_model::chain::{AuditKind, AuditRecord, Head, tick_digest};
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::statement::{NodeCommand, SignedBytes, Statement as _};
use qb_model::token::Entry;
use qb_model::{Digest, Millis, wire};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Kind, SiteDescription};

const MAGIC: &[u8] = b"qb-audit/1\n";
/// Most bytes of a segment's file.
pub const SEGMENT_BYTES: u64 = 3 << 20;

/// Why bytes are not a segment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    /// The first line is another one.
    #[error("it is not a segment of an audit archive that this release can read")]
    Other,
    /// Its checksum or encoding is wrong, or it has no record.
    #[error("it is damaged")]
    Damaged,
    /// A record contradicts the hash chain.
    #[error("its record {0} does not match the hash chain")]
    Record(u64),
}

/// The place of a segment in the audit chain. As text, it is the segment's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// The number of its last record. Spans are sorted by it.
    pub last: u64,
    /// The number of its first record.
    pub first: u64,
    /// The [`Span::short`] head before its first record.
    pub before: u128,
    /// The same after its last record.
    pub head: u128,
}

impl Span {
    /// The first half of a head.
    pub fn short(head: &Digest) -> u128 {
        head.0.first_chunk().copied().map_or(0, u128::from_be_bytes)
    }

    /// The span of a name; none unless it is written exactly as [`fmt::Display`] does.
    pub fn parse(name: &str) -> Option<Self> {
        let [first, last, before, head] = name.split('-').collect::<Vec<_>>()[..] else { return None };
        let hex = |text| u128::from_str_radix(text, 16).ok();
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        let span = Self { first, last, before: hex(before)?, head: hex(head)? };
        ((1..=last).contains(&first) && last < u64::MAX && span.to_string() == name).then_some(span)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:010}-{:032x}-{:032x}", self.first, self.last, self.before, self.head)
    }
}

/// What a sealed segment says of itself. `taken` is when it was sealed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SegmentDescription(pub SiteDescription);

impl Kind for SegmentDescription {
    const MAGIC: &'static [u8] = b"qb-backup-of-audit/1\n";
    fn digest(&self) -> Digest {
        self.0.digest
    }
}

/// At least one record. Each follows the one before it, and has its body unless it was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    before: Digest,
    records: Vec<AuditRecord>,
}

/// The digest under which a record's body is chained; none if the body is not of the record's kind.
fn body_digest(record: &AuditRecord) -> Option<Digest> {
    let body = &record.body;
    Some(match record.kind {
        AuditKind::Intent | AuditKind::Approval | AuditKind::Recovery | AuditKind::Fleet => {
            Envelope::parse(body).ok()?.digest()
        }
        AuditKind::NodeCommand => {
            let signed = SignedBytes::from_bytes(Purpose::Command, body, NodeCommand::MAX).ok()?;
            signed.open::<NodeCommand>().ok()?.digest()
        }
        AuditKind::TokenEntry => Entry::open(body).ok()?.digest(),
        AuditKind::Tick => tick_digest(body),
    })
}

impl Segment {
    /// The records that follow the head `before`.
    ///
    /// # Errors
    /// There is none, one does not follow, or one lacks its body.
    pub fn new(before: Digest, records: Vec<AuditRecord>) -> Result<Self, SegmentError> {
        let index = records.first().and_then(|first| first.index.checked_sub(1));
        let mut head = Head { index: index.ok_or(SegmentError::Damaged)?, hash: before, log_time: Millis(0) };
        for record in &records {
            head = head.next(record.log_time, &record.digest, record.outcome.as_ref());
            if head != record.head() || record.lacks_body() {
                return Err(SegmentError::Record(record.index));
            }
        }
        Ok(Self { before, records })
    }

    /// Reads a file.
    ///
    /// # Errors
    /// See [`SegmentError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, SegmentError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(SegmentError::Other)?;
        let checked =
            rest.split_first_chunk::<32>().filter(|(sum, body)| sum[..] == Sha256::digest(body)[..]);
        let (_, body) = checked.ok_or(SegmentError::Damaged)?;
        let (before, records) = wire::from_plain(u32::MAX, body).map_err(|_| SegmentError::Damaged)?;
        Self::new(before, records)
    }

    /// The bytes of its file.
    ///
    /// # Errors
    /// A record cannot be encoded.
    pub fn encode(&self) -> Result<Vec<u8>, wire::WireError> {
        let body = wire::plain(u32::MAX, &(&self.before, &self.records), Vec::new())?;
        Ok([MAGIC, &Sha256::digest(&body)[..], &body].concat())
    }

    /// Checks that the bodies are the ones that the chain names, for a segment that another machine has sent.
    ///
    /// # Errors
    /// The first record with another body.
    pub fn check_bodies(&self) -> Result<(), SegmentError> {
        let is_wrong = |it: &&AuditRecord| !it.body.is_empty() && body_digest(it) != Some(it.digest);
        self.records.iter().find(is_wrong).map_or(Ok(()), |record| Err(SegmentError::Record(record.index)))
    }

    /// Its place in the chain.
    pub fn span(&self) -> Span {
        let (last, head) = self.records.last().map_or((0, self.before), |last| (last.index, last.head));
        let first = self.records.first().map_or(0, |first| first.index);
        Span { first, last, before: Span::short(&self.before), head: Span::short(&head) }
    }

    /// Its records, oldest first.
    pub fn records(&self) -> &[AuditRecord] {
        &self.records
    }

    /// The head after the record with this number, which may also be the one before the segment.
    pub fn head_at(&self, index: u64) -> Option<Digest> {
        match usize::try_from(index.checked_add(1)?.checked_sub(self.span().first)?).ok()? {
            0 => Some(self.before),
            place => self.records.get(place - 1).map(|record| record.head),
        }
    }

    /// The records with the numbers `first` to `last`; none unless it has them all.
    pub fn part(&self, first: u64, last: u64) -> Option<Self> {
        let before = self.head_at(last).and(self.head_at(first.checked_sub(1)?))?;
        let records = self.records.iter().filter(|record| (first..=last).contains(&record.index));
        Self::new(before, records.cloned().collect()).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::SiteId;

    use super::*;

    fn ticks() -> Segment {
        let mut head = Head::beginning(SiteId(Digest([7; 32])));
        let tick = |n: u8| {
            let record =
                AuditRecord::after(&head, Millis(1), AuditKind::Tick, tick_digest(&[n]), None, vec![n]);
            head = record.head();
            record
        };
        Segment::new(Digest([7; 32]), (1..=4).map(tick).collect()).unwrap()
    }

    #[test]
    fn no_changed_or_missing_byte_goes_unnoticed() {
        let bytes = ticks().encode().unwrap();
        assert_eq!(Segment::decode(&bytes), Ok(ticks()));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Segment::decode(&changed).is_err() && Segment::decode(&bytes[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn records_must_be_those_of_the_chain() {
        let with = |change: fn(&mut Vec<AuditRecord>)| {
            let Segment { before, mut records } = ticks();
            change(&mut records);
            Segment::new(before, records)?.check_bodies()
        };
        assert_eq!(with(|_| ()), Ok(()));
        assert_eq!(with(Vec::clear), Err(SegmentError::Damaged));
        assert_eq!(with(|all| drop(all.remove(1))), Err(SegmentError::Record(3)));
        assert_eq!(with(|all| all[1].body.clear()), Err(SegmentError::Record(2)));
        assert_eq!(with(|all| all[1].body = vec![9]), Err(SegmentError::Record(2)));
        assert_eq!(with(|all| all[1].kind = AuditKind::Intent), Err(SegmentError::Record(2)));
    }

    #[test]
    fn a_part_continues_the_part_before_it() {
        let (early, late) = (ticks().part(1, 2).unwrap().span(), ticks().part(3, 4).unwrap().span());
        assert_eq!((early.last, early.head, late.head), (2, late.before, ticks().span().head));
        assert_eq!(
            [(0, 2), (3, 5), (3, 2)].map(|(first, last)| ticks().part(first, last)),
            [None, None, None]
        );
        assert_eq!(Span::parse(&late.to_string()), Some(late));
        assert_eq!(Span::parse(&Span { first: 5, ..late }.to_string()), None);
    }
}
