//! A fleet's compaction in a site's trust log: which entries become [short](super::people::short), and their replay.
//!
//! Invariants: a short entry is followed by the compaction that vouches for it before the log ends, and before another chain of
//! people entries begins; shortening changes no head, and no trust of an earlier time.

use std::sync::Arc;

use super::people::short::{Compaction, Held, ShortEntry};
use super::{TrustEntry, TrustState};
use crate::fleet::entry::{Body, FleetError, SignedEntry};

/// The position of the first compaction of a fleet from this position on.
pub(super) fn next_compaction(log: &[TrustEntry], from: usize) -> Option<usize> {
    (from..log.len())
        .find(|at| SignedEntry::skim(&log[*at].envelope).is_ok_and(|signed| signed.is_compaction()))
}

/// The position of the last short entry, if no compaction follows it.
pub(super) fn unvouched(log: &[TrustEntry]) -> Option<usize> {
    log.iter().rposition(TrustEntry::is_short).filter(|last| next_compaction(log, *last).is_none())
}

/// The people entries since the last first entry of a fleet, oldest first, with their positions.
fn people_entries(log: &[TrustEntry]) -> (Vec<usize>, Vec<Held<'_>>) {
    let mut chain = Vec::new();
    for (at, entry) in log.iter().enumerate().rev() {
        if entry.is_short() {
            chain.push((at, Held::Short(&entry.envelope)));
        } else if let Ok(signed) = SignedEntry::skim(&entry.envelope) {
            let is_first = matches!(signed.entry().body, Body::Found(_));
            chain.push((at, Held::Whole(Arc::new(signed))));
            if is_first {
                break;
            }
        }
    }
    chain.into_iter().rev().unzip()
}

impl TrustState {
    /// What the fleet's next people entry does to the earlier ones, by their positions in the log. None unless it is a compaction.
    ///
    /// # Errors
    /// There is nothing to compact, or it begins a chain while short entries lack their compaction.
    pub(super) fn compaction_by(&self, signed: &SignedEntry) -> Result<Option<Compaction>, FleetError> {
        match self.fleet().and_then(|fleet| fleet.people.as_ref()) {
            None if unvouched(&self.log).is_some() => {
                Err(FleetError::malformed("no compaction vouches for the short entries before it"))
            }
            Some(people) if signed.is_compaction() => {
                let (positions, chain) = people_entries(&self.log);
                let mut compaction = Compaction::of(&chain, people)?;
                compaction.shortened.iter_mut().for_each(|(at, _)| *at = positions[*at]);
                Ok(Some(compaction))
            }
            _ => Ok(None),
        }
    }

    /// Stores the result of [`Self::compaction_by`].
    pub(super) fn shorten(&mut self, compaction: Compaction) {
        for (at, text) in compaction.shortened {
            let whole = std::mem::replace(&mut self.log[at].envelope, text);
            let short = self.log[at].envelope.len();
            self.log_bytes = self.log_bytes.saturating_sub(whole.len() as u64).saturating_add(short as u64);
        }
    }

    /// Changes the people as a short entry says, without copying them: a log can have five times as many as whole entries.
    ///
    /// # Errors
    /// It cannot be the next people entry. The trust may be half changed then.
    pub(super) fn apply_short(&mut self, short: &ShortEntry) -> Result<(), FleetError> {
        let fleet = self.fleet.as_deref_mut().ok_or(FleetError::OtherFleet)?;
        let (person, signed) = short.expand(fleet.people.as_ref().ok_or(FleetError::OtherFleet)?)?;
        fleet.check_place(&signed)?;
        let was_active = fleet.active().is_some();
        let people = fleet.people.as_mut().ok_or(FleetError::OtherFleet)?;
        let held = people.admins().get(person).into_iter().flat_map(|admin| admin.keys.keys().copied());
        let mut keys = Vec::from_iter(held.filter(|key| !people.is_compromised(key)));
        people.apply(&signed)?;
        keys.retain(|key| people.is_compromised(key));
        if keys.is_empty() && was_active == fleet.active().is_some() {
            fleet.derive_admin(person, &mut self.members);
        } else {
            self.follow_people(&keys);
        }
        Ok(())
    }
}
