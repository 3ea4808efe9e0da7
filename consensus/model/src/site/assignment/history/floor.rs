//! Decides whether an intent is older than one that an executor has accepted for the same thing.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Millis};
use crate::basics::limits::ISSUED_AHEAD_MS;
use crate::judgement::cited::Citation;
use crate::orders::intent::Intent;

/// What is known about an intent's place in the site's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub(super) digest: Digest,
    /// As the agent names it. It is not signed, so it only protects against an honest agent whose state is behind.
    pub(super) index: u64,
    pub(super) anchor: u64,
    pub(super) issued: Millis,
    pub(super) expires: Millis,
    /// The fleet order and the step that it was derived from. Such an intent has no anchor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<(u64, usize)>,
}

impl Position {
    /// The position of an intent whose signatures and digest were verified.
    pub fn of(intent: &Intent, cites: &Citation) -> Self {
        let (anchor, issued, expires) = (intent.anchor.index, intent.issued_ms, intent.expires_ms);
        Self { digest: cites.digest, index: cites.index, anchor, issued, expires, step: intent.fleet_step() }
    }
}

/// The newest intent for one field, and enough about earlier ones to recognize them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IntentFloor {
    pub(super) current: Option<Position>,
    /// The highest anchor of all accepted intents, and when that intent was issued.
    pub(super) highest: (u64, Millis),
    /// Earlier intents that [`Self::expired_before`] does not rule out.
    replaced: Vec<Position>,
    /// The newest derived intent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    derived: Option<Position>,
}

impl IntentFloor {
    /// Whether signed values prove that the site accepted it earlier. A lower anchor alone does not, since an intent can
    /// wait at a relay. Times alone do not, since the site's clock can be set back.
    pub(super) fn expired_before((anchor, issued): (u64, Millis), other: &Position) -> bool {
        other.anchor < anchor && other.expires.plus(ISSUED_AHEAD_MS) < issued
    }

    /// Whether it comes from the newest fleet step or an earlier one. Digests do not tell, since an agent can derive a
    /// step again with other values. Sequence numbers alone do not, since they start again in another fleet.
    fn is_derived_again(&self, new: &Position) -> bool {
        #[cfg(mutant)]
        if crate::mutant::planted("older-fleet-step-again") {
            return false;
        }
        new.step.is_some()
            && self.derived.is_some_and(|last| new.step <= last.step && new.issued <= last.issued)
    }

    /// Whether its signers may not have known the newest accepted intent.
    pub(super) fn was_signed_earlier(&self, new: &Position) -> bool {
        match new.step {
            Some(_) => new.issued < self.highest.1,
            None => new.anchor < self.highest.0 || self.derived.is_some_and(|last| new.expires < last.issued),
        }
    }

    /// The intents that it still knows one by one.
    pub(super) fn positions(&self) -> impl Iterator<Item = &Position> {
        self.current.iter().chain(&self.replaced).chain(&self.derived)
    }

    pub(super) fn is_current(&self, intent: &Position) -> bool {
        self.current.is_some_and(|current| current.digest == intent.digest)
    }

    /// Makes an intent the current one. Returns false, and changes nothing, if it is older.
    pub(super) fn advance(&mut self, new: Position) -> bool {
        if self.is_current(&new) {
            return true;
        }
        let is_older = self.current.is_some_and(|current| new.index < current.index)
            || self.replaced.iter().any(|old| old.digest == new.digest)
            || self.is_derived_again(&new)
            || Self::expired_before(self.highest, &new);
        #[cfg(mutant)]
        let is_older = is_older && !crate::mutant::planted("older-intent-again");
        if is_older {
            return false;
        }
        self.end();
        self.current = Some(new);
        if new.step.is_some() {
            self.derived = Some(new);
            self.replaced.retain(|old| old.step.is_none() || old.step > new.step || old.issued > new.issued);
        } else {
            self.highest = self.highest.max((new.anchor, new.issued));
        }
        self.replaced.retain(|old| !Self::expired_before(self.highest, old));
        true
    }

    /// Refuses the current intent from now on.
    pub(super) fn end(&mut self) {
        self.replaced.extend(self.current.take());
    }
}
