//! The newest records of the audit chain, and how many of their bodies are kept.
//!
//! A head commits to a record's digest and outcome, not to its body, so that the chain can be verified without its
//! oldest bodies. Which bodies are dropped depends on the records alone, so every replica has the same ones.
//!
//! From [`WINDOW_LEVEL`] on, a record also leaves once no intent can name it as its anchor any more, after two weeks. The
//! state then follows how busy a site is, and not how old. The archive has the rest.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{MAX_AUDIT, SiteState};
use crate::basics::ids::Digest;
use crate::basics::limits::{AUDIT_BYTES, AUDIT_LEAST, REFUSED_BYTES, REFUSED_ENTRY_BYTES};
use crate::basics::shared::Sequence;
use crate::judgement::chain::AuditRecord;
use crate::orders::outcome::Outcome;

/// The feature level from which old records leave the state before it is full.
pub const WINDOW_LEVEL: u32 = 4;
/// Most records that leave for each new one, so that applying one entry stays short.
const DROPPED_AT_ONCE: usize = 64;

type Records = Sequence<Arc<AuditRecord>>;

/// Records in order. Refused intents have a budget of their own, so that a flood of them does not displace the bodies
/// that prove who may do what.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Records", into = "Records")]
pub(super) struct Audit {
    records: Records,
    refused: Bodies,
    others: Bodies,
}

/// The bodies of one of the two kinds of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bodies {
    /// Of refused intents, or of all others.
    refused: bool,
    /// All of them together.
    bytes: usize,
    /// The place of the first record of this kind that has its body; behind the last one if none has.
    first: usize,
}

impl Bodies {
    fn has(self, record: &AuditRecord) -> bool {
        record.is_refused() == self.refused && !record.body.is_empty()
    }

    /// Counts the record at the end, and drops the oldest bodies until the rest fits.
    fn add(&mut self, records: &mut Records, most: usize) {
        if let Some(last) = records.last().filter(|last| self.has(last)) {
            self.bytes += last.body.len();
        }
        self.seek(records);
        while self.bytes > most {
            let Some(oldest) = records.get_mut(self.first) else { break };
            self.bytes -= oldest.body.len();
            *oldest = Arc::new(oldest.without_body());
            self.seek(records);
        }
    }

    fn seek(&mut self, records: &Records) {
        while records.get(self.first).is_some_and(|record| !self.has(record)) {
            self.first += 1;
        }
    }

    /// Removes the first record from the sum.
    fn leaves(&mut self, record: &AuditRecord) {
        if self.has(record) {
            self.bytes -= record.body.len();
        }
        self.first = self.first.saturating_sub(1);
    }
}

impl Audit {
    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Adds the next record. The oldest one falls out if there are too many.
    pub(super) fn push(&mut self, record: AuditRecord) {
        if self.records.len() >= MAX_AUDIT {
            self.drop_oldest();
        }
        let padded = record.is_refused() && record.body.len() > REFUSED_ENTRY_BYTES;
        self.records.push(Arc::new(if padded { record.without_body() } else { record }));
        self.refused.add(&mut self.records, REFUSED_BYTES);
        self.others.add(&mut self.records, AUDIT_BYTES);
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.records.first() {
            self.refused.leaves(oldest);
            self.others.leaves(oldest);
            self.records.drop_first();
        }
    }
}

impl SiteState {
    /// The outcome of a revocation or withdrawal whose audit record has left the state, and the number of that record.
    pub fn past_outcome(&self, intent: &Digest) -> Option<(Outcome, u64)> {
        self.replay.past.outcome(intent)
    }

    /// How many of the oldest audit records the state can do without: they are no anchors, belong to no open intent, and
    /// [`AUDIT_LEAST`] others follow them.
    pub(crate) fn outdated_records(&self) -> usize {
        let anchor = self.anchors.iter().next().map_or(0, |head| head.index);
        let needed = self.pending.values().map(|open| open.index).fold(anchor, u64::min);
        let before = self.audit().first().map_or(0, |first| needed.saturating_sub(first.index));
        usize::try_from(before).unwrap_or(usize::MAX).min(self.audit().len().saturating_sub(AUDIT_LEAST))
    }

    /// Drops some of the outdated records. Called after each new one.
    pub(super) fn trim_audit(&mut self) {
        if self.feature_level < WINDOW_LEVEL {
            return;
        }
        self.replay.past.prune(self.log_time);
        for _ in 0..self.outdated_records().min(DROPPED_AT_ONCE) {
            let oldest = self.audit.records.first();
            if !oldest.is_some_and(|record| self.replay.past.take_over(record, self.log_time)) {
                break;
            }
            self.audit.drop_oldest();
        }
    }
}

impl Default for Audit {
    fn default() -> Self {
        Records::default().into()
    }
}

impl From<Records> for Audit {
    fn from(records: Records) -> Self {
        let count = |refused: bool| {
            let of_kind = records.iter().filter(|record| record.is_refused() == refused);
            let bytes = of_kind.map(|record| record.body.len()).sum();
            let mut bodies = Bodies { refused, bytes, first: 0 };
            bodies.seek(&records);
            bodies
        };
        let (refused, others) = (count(true), count(false));
        Self { records, refused, others }
    }
}

impl From<Audit> for Records {
    fn from(audit: Audit) -> Self {
        audit.records
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::ids::{Generation, Millis, SiteId};
    use crate::judgement::chain::{AuditKind, Head};
    use crate::orders::outcome::Reason;

    /// Adds a record with so many bytes.
    fn add(audit: &mut Audit, outcome: Outcome, size: usize) {
        let before = audit.records().last().map_or(Head::beginning(SiteId(Digest([7; 32]))), |r| r.head());
        let (kind, digest) = (AuditKind::Intent, Digest([1; 32]));
        audit.push(AuditRecord::after(&before, Millis(1), kind, digest, Some(outcome), vec![1; size]));
        let again = Audit::from(audit.records.clone());
        assert!(again == *audit, "counted anew it is the same");
    }

    fn kept(audit: &Audit, refused: bool) -> usize {
        audit.records().iter().filter(|r| r.is_refused() == refused).map(|r| r.body.len()).sum()
    }

    #[test]
    fn bodies_have_a_bound_and_what_is_refused_takes_nobody_elses() {
        let accepted = || Outcome::Accepted { generation: Generation(1) };
        let refused = || Outcome::Rejected(Reason::NotFounded {});
        let mut audit = Audit::default();
        add(&mut audit, accepted(), 1_000);
        let many = REFUSED_BYTES / REFUSED_ENTRY_BYTES + 50;
        for _ in 0..many {
            add(&mut audit, refused(), REFUSED_ENTRY_BYTES);
        }
        assert_eq!(audit.records().len(), many + 1, "the records stay");
        assert_eq!(kept(&audit, true), REFUSED_BYTES);
        assert!(
            audit.records()[1].body.is_empty() && !audit.records()[many].body.is_empty(),
            "the oldest go"
        );
        assert_eq!(kept(&audit, false), 1_000);
        add(&mut audit, refused(), REFUSED_ENTRY_BYTES + 1);
        assert!(audit.records()[many + 1].body.is_empty(), "a padded one is kept by its digest alone");
        for _ in 0..AUDIT_BYTES / (1 << 20) {
            add(&mut audit, accepted(), 1 << 20);
        }
        assert!(audit.records()[0].body.is_empty() && kept(&audit, false) == AUDIT_BYTES);
        assert_eq!(kept(&audit, true), REFUSED_BYTES);
    }
}
