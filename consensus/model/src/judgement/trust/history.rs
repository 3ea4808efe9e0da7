//! The trust of earlier times, and whether one log continues another, although either may have dropped entries.

use sha2::{Digest as _, Sha256};

use super::entry::reaches;
use super::shortening::next_compaction;
use super::{TrustEntry, TrustError, TrustFault, TrustState, retrace};
use crate::basics::ids::{Digest, Millis};
use crate::judgement::chain::AuditRecord;
use crate::orders::action::{Action, Role};
use crate::orders::charter::Charter;
use crate::orders::intent::{Expect, Intent};
use crate::orders::outcome::Outcome;
use crate::signing::envelope::Envelope;

/// The position of the `trust.compact` that follows the last placeholder for a change.
pub(super) fn compacted_at(log: &[TrustEntry]) -> Option<usize> {
    let last = log.iter().rposition(TrustEntry::is_dropped_change)?;
    (last..log.len()).find(|at| matches!(log[*at].action(), Some(Action::TrustCompact { .. })))
}

/// The trust under which earlier records were judged. Asked in ascending order, it reads the log once for all of them.
#[derive(Debug)]
pub struct Past<'a> {
    now: &'a TrustState,
    then: Option<TrustState>,
}

impl Past<'_> {
    /// Like [`TrustState::before`].
    ///
    /// # Errors
    /// The state was not derived from its log.
    pub fn before(&mut self, index: u64) -> Result<&TrustState, TrustError> {
        let log = &self.now.log;
        let end = log.partition_point(|entry| entry.index < index);
        if end == log.len() {
            return Ok(self.now);
        }
        let mut then = match self.then.take().filter(|then| then.log.len() <= end) {
            Some(then) => then,
            None => self.now.at_charter()?,
        };
        for (at, entry) in log[..end].iter().enumerate().skip(then.log.len()) {
            retrace(&mut then, entry).map_err(|why| TrustError { at, index: entry.index, why })?;
        }
        Ok(self.then.insert(then))
    }
}

impl TrustState {
    /// The number of entries in the site's history, also of dropped ones.
    pub fn length(&self) -> u64 {
        self.log.iter().map(TrustEntry::span).sum()
    }

    /// Whether the site has only ever appended to this log, and has no rotation that it will drop.
    pub fn is_append_only(&self) -> bool {
        self.changes().filter(|(_, entry)| !entry.is_placeholder()).count() == self.log.len()
    }

    /// What a reader with this head lacks. That is the whole log if the head is unknown, or if entries may have been dropped since.
    pub fn entries_after(&self, head: &Digest) -> &[TrustEntry] {
        if *head == self.head {
            return &[];
        }
        let from = self.log.iter().position(|entry| entry.parent == *head).unwrap_or_default();
        let has_dropped = (from..self.log.len()).any(|at| self.is_rotation(at) || self.log[at].is_short())
            || compacted_at(&self.log).is_some_and(|at| at >= from);
        &self.log[if has_dropped { 0 } else { from }..]
    }

    /// The shortest beginning of the log that has at least `length` entries and can be replayed by itself.
    pub(crate) fn beginning(&self, length: usize) -> &[TrustEntry] {
        let start = self.log.get(..length).unwrap_or(&self.log);
        let of_site = compacted_at(&self.log).filter(|_| start.iter().any(TrustEntry::is_dropped_change));
        let of_fleet =
            start.iter().rposition(TrustEntry::is_short).and_then(|at| next_compaction(&self.log, at));
        match of_site.max(of_fleet) {
            // The entries up to that compaction may need another.
            Some(needed) if needed >= start.len() => self.beginning(needed + 1),
            _ => start,
        }
    }

    /// The trust under which the audit record with this index was judged. If entries were dropped, it knows only the signers
    /// of orders that were in force then.
    ///
    /// # Errors
    /// This state was not derived from its log.
    pub fn before(&self, index: u64) -> Result<Self, TrustError> {
        self.past().before(index).cloned()
    }

    /// A reader of the trust of earlier times, for several records.
    pub fn past(&self) -> Past<'_> {
        Past { now: self, then: None }
    }

    fn at_charter(&self) -> Result<Self, TrustError> {
        let charter = Charter::verify(&self.charter).map_err(|_| TrustError {
            at: 0,
            index: 0,
            why: TrustFault::Parent,
        });
        Ok(Self::from_charter(&charter?))
    }

    /// The trust with which the audit chain can be verified from this record on. None if that needs a dropped entry.
    pub fn for_audit_from(&self, record: &AuditRecord) -> Option<Self> {
        let end = self.log.partition_point(|entry| entry.index < record.index);
        let mut log = &self.log[..end];
        let is_compacted = log.iter().any(TrustEntry::is_dropped_change);
        if is_compacted && compacted_at(&self.log)? > end
            || is_compacted && compacted_at(&self.log)? == end && self.log[end].index != record.index
        {
            return None;
        }
        let last_keys = (0..end).rfind(|at| self.is_rotation(*at)).map(|at| &self.log[at]);
        let mut shortened = None;
        if let Some(dropped) = last_keys.filter(|entry| entry.is_placeholder()) {
            // The keys are unknown until the next rotation, which also tells how many were before it.
            let named = rotated_head(record)?;
            if reaches(&named, &dropped.parent) {
                log = &log[..end - 1];
                shortened =
                    Some(TrustEntry::for_rotations(dropped.parent, &named, dropped.index, dropped.log_time));
            }
        }
        let mut trust = self.at_charter().ok()?;
        log.iter().chain(&shortened).try_for_each(|entry| retrace(&mut trust, entry)).ok()?;
        Some(trust)
    }

    /// A hash of the owners' keys, and of all changes with their subjects. An honest compaction changes it at no head.
    pub fn owners_digest(&self) -> Digest {
        let (permanent, droppable) = self.change_digests();
        let mut hash = Sha256::new().chain_update(permanent.0).chain_update(droppable.0);
        for (name, owner) in self.admins().iter().filter(|(_, admin)| admin.role == Role::Owner) {
            for (key, held) in &owner.keys {
                hash.update(key.0);
                hash.update(held.expires.unwrap_or(Millis(u64::MAX)).0.to_be_bytes());
                hash.update([held.class as u8]);
                hash.update(name.as_str());
                hash.update([0]);
            }
        }
        Digest(hash.finalize().into())
    }

    /// Whether the log had this [`Self::owners_digest`] at this head, if it was compacted since. A head alone does not prove
    /// that: a removed owner could replace their removal by a placeholder, and sign the compaction themselves.
    pub fn had_owners(&self, head: &Digest, owners: impl FnOnce() -> Digest) -> bool {
        let earlier = compacted_at(&self.log).and_then(|last| self.log.get(..=last)).unwrap_or_default();
        let Some(next) = earlier.iter().find(|entry| reaches(&entry.parent, head)) else { return true };
        self.before(next.index).is_ok_and(|then| then.owners_digest() == owners())
    }

    /// Whether the last compaction came after this head. Only a later head proves that the log leads through true changes.
    pub fn is_compacted_after(&self, head: &Digest) -> bool {
        let earlier = compacted_at(&self.log).and_then(|last| self.log.get(..=last)).unwrap_or_default();
        earlier.iter().any(|entry| reaches(&entry.parent, head))
    }

    /// Whether this log is `known` or continues it.
    pub fn extends(&self, known: &Self) -> bool {
        self.contains(&known.head) && self.had_owners(&known.head, || known.owners_digest())
    }
}

/// The head that a record names, if it is an accepted rotation.
fn rotated_head(record: &AuditRecord) -> Option<Digest> {
    let intent = Intent::parse(Envelope::parse(&record.body).ok()?.payload()).ok()?;
    let is_rotation = matches!(intent.action, Action::SsoRotate { .. })
        && matches!(record.outcome, Some(Outcome::Accepted { .. }));
    intent.expect.iter().find_map(|expect| match expect {
        Expect::Trust { hash } if is_rotation => Some(*hash),
        _ => None,
    })
}
