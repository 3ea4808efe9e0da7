//! Verifies a site's whole audit log, record by record, so that memory does not grow with the records' size.
//!
//! A log that has all its records is verified from the charter. Where old ones are gone, the rest is verified under the
//! trust log, and must lead to a head that a majority of the voters has signed.

use qb_model::Digest;
use qb_model::attest::{self, Attestation, Attested};
use qb_model::audit::{ChainFault, Walk};
use qb_model::chain::{AuditRecord, ChainBreak, ChainProof, Head};
use qb_model::charter::Charter;
use qb_model::limits::{AUDIT_BYTES, AUDIT_LEAST};
use qb_model::trust::TrustState;
use serde::Serialize;

use crate::error::{Error, sentence};
use crate::text::{count, short_hash};

/// Bytes of bodies that a state holds at least once it has dropped one: no body is as long as the difference.
const KEPT_BYTES: usize = AUDIT_BYTES - (1 << 20);

/// Records up to a checkpoint that a state holds at least. Some more may have left it since the checkpoint.
const KEPT_RECORDS: usize = AUDIT_LEAST - 200;

/// Records that cannot be verified, because they are gone or only their digests are left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// The number of the first one.
    pub first: u64,
    /// The number of the last one.
    pub last: u64,
}

/// What a log proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// Its end, and how many records of each kind were verified.
    pub proof: ChainProof,
    /// The records that were not verified, oldest first.
    pub gaps: Vec<Gap>,
    /// If there are gaps: the number of the record whose head the voters have signed.
    pub checkpoint: Option<u64>,
}

/// The verification so far.
pub struct Verifier {
    charter: Charter,
    attestation: Option<Attestation>,
    /// What the attestation proves, once a gap has made it necessary.
    signed: Option<(Attested, TrustState)>,
    walk: Walk,
    /// The last record, verified or not.
    head: Head,
    gaps: Vec<Gap>,
    checkpoint: Option<u64>,
    /// Records and bytes of bodies since the last one that the site has dropped.
    kept: (usize, usize),
    /// The most of those that count. A door can invent the ticks after the checkpoint, so those do not, and
    /// few of their bytes.
    most_kept: (usize, usize),
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::failed(sentence(&why.to_string()))
}

impl Verifier {
    /// Starts before the first record. The `attestation` is needed only if records are gone, and must be older than the
    /// last record.
    pub fn new(charter: Charter, attestation: Option<Attestation>) -> Self {
        let walk = Walk::new(&charter);
        let (head, gaps) = (walk.head(), Vec::new());
        Self {
            charter,
            attestation,
            signed: None,
            walk,
            head,
            gaps,
            checkpoint: None,
            kept: (0, 0),
            most_kept: (usize::MAX, usize::MAX),
        }
    }

    /// The number of the next record.
    pub fn next_index(&self) -> u64 {
        self.head.index.saturating_add(1)
    }

    /// Verifies the next record. The first one may have any number.
    ///
    /// # Errors
    /// It is not valid, or it follows a gap and there is no valid checkpoint.
    pub fn push(&mut self, record: &AuditRecord) -> Result<(), Error> {
        let at = self.next_index();
        let broken = |why| invalid(ChainBreak { at, why });
        let is_late_start = at == 1 && record.index > 1;
        let is_in_gap = self.walk.head() != self.head;
        if record.lacks_body() || is_late_start {
            self.kept = (0, 0);
        } else {
            self.kept.0 += 1;
            self.kept.1 += if record.is_refused() { 0 } else { record.body.len() };
        }
        if record.lacks_body()
            || is_late_start
            || (is_in_gap && (record.is_refused() || !self.resume(record)?))
        {
            let next = self.head.next(record.log_time, &record.digest, record.outcome.as_ref());
            // The first record's head is the starting point. What it says itself is not proved.
            if !is_late_start && next != record.head() {
                return Err(broken(if record.index == at {
                    ChainFault::Head
                } else {
                    ChainFault::Gap(record.index)
                }));
            }
            let first = self.gaps.pop_if(|_| is_in_gap).map_or(at, |gap| gap.first);
            self.gaps.push(Gap { first, last: record.index });
            self.checkpoint = None;
        } else {
            self.walk.step(record).map_err(broken)?;
            if self.signed.as_ref().is_some_and(|(signed, _)| signed.chain_head == record.head) {
                self.checkpoint = Some(record.index);
                self.most_kept = (self.kept.0, self.kept.1 + (8 << 20));
            }
        }
        self.head = record.head();
        Ok(())
    }

    fn lacks(&self, why: &str) -> Error {
        let Gap { first, last } = self.gaps.last().copied().unwrap_or(Gap { first: 0, last: 0 });
        Error::failed(format!("The log lacks entries {} to {}, {why}.", count(first), count(last)))
    }

    /// Continues after a gap, with the trust of this record's time. False if the trust log has dropped entries that this needs.
    fn resume(&mut self, record: &AuditRecord) -> Result<bool, Error> {
        if let Some(document) = self.attestation.take() {
            let unsigned =
                |why| self.lacks(&format!("and its checkpoint is not valid: {why}")).remedy("qb site verify");
            let proof = document.decode().map_err(unsigned)?;
            let mut verifier = attest::Verifier::new(self.charter.site_id());
            let signed = verifier.verify(&proof).map_err(unsigned)?;
            self.signed = Some((signed, verifier.trust_of(&proof).map_err(unsigned)?));
        }
        let Some((_, newest)) = &self.signed else {
            let remedy = "verify or export it again with this qb, while a majority of the voters is online";
            return Err(self.lacks("and has no checkpoint to verify the rest from").remedy(remedy));
        };
        let Some(trust) = newest.for_audit_from(record) else { return Ok(false) };
        self.walk.skip_to(self.head, trust);
        Ok(true)
    }

    /// Ends the verification. `head` is the end of the log according to the door or the file.
    ///
    /// # Errors
    /// Records are missing at the end, or where no site drops them; or the log does not lead to the checkpoint.
    pub fn finish(self, head: Digest) -> Result<History, Error> {
        let remedy = "export the log again, or connect to another machine with --door";
        if self.head.hash != head {
            let (end, head) = (short_hash(&self.head.hash.0), short_hash(&head.0));
            return Err(Error::failed(format!("The log ends at {end}, but its head is {head}."))
                .remedy(format!("entries are missing at the end: {remedy}")));
        }
        if !self.gaps.is_empty() {
            let kept = (self.kept.0.min(self.most_kept.0), self.kept.1.min(self.most_kept.1));
            if kept.0 < KEPT_RECORDS && kept.1 < KEPT_BYTES {
                return Err(self
                    .lacks("which are too recent for a site to have dropped them")
                    .remedy(remedy));
            }
            let has_trust = |(signed, _): &(Attested, _)| self.walk.trust().contains(&signed.trust_head);
            if self.checkpoint.is_none() || !self.signed.as_ref().is_some_and(has_trust) {
                return Err(self
                    .lacks("and the rest does not lead to the voters' checkpoint")
                    .remedy(remedy));
            }
        }
        Ok(History { proof: self.walk.into_proof(), gaps: self.gaps, checkpoint: self.checkpoint })
    }
}
