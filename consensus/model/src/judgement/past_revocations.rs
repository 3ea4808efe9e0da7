//! What must be known of a revocation after its audit record has left the state.
//!
//! A revocation is [valid until it is delivered](super::trust::revocation), for up to a year. For so long its outcome and
//! its withdrawal are needed, or it could be sent again and take away what was granted since.

use serde::{Deserialize, Serialize};

use super::chain::{AuditKind, AuditRecord};
use super::trust::revocation::{DELIVERY_MS, UNTIL_DELIVERED};
use crate::basics::ids::{Digest, Generation, Millis, Name};
use crate::basics::limits::{DAY_MS, PAST_REVOCATIONS};
use crate::basics::shared::CopyOnWrite;
use crate::orders::action::Action;
use crate::orders::intent::Intent;
use crate::orders::outcome::{Outcome, Reason};
use crate::signing::envelope::Envelope;

/// Bytes of a row at most.
pub(crate) const ROW_BYTES: usize = 160;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Row {
    digest: Digest,
    /// The number of its audit record.
    index: u64,
    /// Log time after which neither it nor what it withdraws is valid.
    until: Millis,
    /// None if it was rejected.
    generation: Option<Generation>,
    /// The intent that it withdrew, and its own author.
    withdraws: Option<(Digest, Name)>,
}

impl Row {
    /// None if no later verdict depends on the record. Without its body, any intent may have been a revocation.
    fn of(record: &AuditRecord, now: Millis) -> Option<Self> {
        let until = record.log_time.plus(DELIVERY_MS + DAY_MS);
        if until < now || !matches!(record.kind, AuditKind::Intent | AuditKind::Approval) {
            return None;
        }
        let outcome = record.outcome.as_ref().filter(|outcome| outcome.is_final())?;
        let generation = (!record.is_refused()).then(|| outcome.generation());
        let row = Self { digest: record.digest, index: record.index, until, generation, withdraws: None };
        if record.body.is_empty() {
            return Some(row);
        }
        let intent = Intent::parse(Envelope::parse(&record.body).ok()?.payload()).ok()?;
        match intent.action {
            Action::IntentCancel { intent: other } if generation.is_some() => {
                Some(Self { withdraws: Some((other, intent.by)), ..row })
            }
            _ => (intent.note.as_deref() == Some(UNTIL_DELIVERED)).then_some(row),
        }
    }
}

/// The revocations and withdrawals of the last year whose audit records are gone, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct PastRevocations(CopyOnWrite<Vec<Row>>);

impl PastRevocations {
    /// Stores what is needed of a record that is about to be dropped. False if there is no room: the record must stay.
    pub(crate) fn take_over(&mut self, record: &AuditRecord, now: Millis) -> bool {
        let Some(row) = Row::of(record, now) else { return true };
        let has_room = self.0.len() < PAST_REVOCATIONS;
        if has_room {
            self.0.push(row);
        }
        has_room
    }

    /// Forgets those that have expired.
    pub(crate) fn prune(&mut self, now: Millis) {
        if self.0.iter().any(|row| row.until < now) {
            self.0.retain(|row| row.until >= now);
        }
    }

    /// The outcome of an intent, and the number of its record.
    pub(crate) fn outcome(&self, digest: &Digest) -> Option<(Outcome, u64)> {
        let row = self.0.iter().find(|row| row.digest == *digest)?;
        let rejected = || {
            Outcome::Rejected(Reason::Precondition {
                code: "rejected_before".into(),
                text: "the site has rejected this intent before".into(),
                remedy: Some("find the reason with qb audit list, or sign it again".into()),
            })
        };
        Some((row.generation.map_or_else(rejected, |generation| Outcome::Accepted { generation }), row.index))
    }

    /// Everybody who has withdrawn an intent.
    pub(crate) fn withdrawers(&self, digest: Digest) -> impl Iterator<Item = &Name> {
        let all = self.0.iter().filter_map(|row| row.withdraws.as_ref());
        all.filter(move |(withdrawn, _)| *withdrawn == digest).map(|(_, by)| by)
    }
}
