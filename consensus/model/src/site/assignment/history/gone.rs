//! Folds the objects that a site no longer has into one floor, so that a history grows with what exists.
//!
//! Only the agent says what is gone. That needs no proof: the shared floor refuses the object's intents, also the newest.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::floor::{IntentFloor, Position};
use super::{History, Object};
use crate::basics::ids::Millis;
use crate::basics::limits::{DAY_MS, FLEET_ORDER_MS};
use crate::judgement::cited::Citation;
use crate::orders::action::Action;

/// Milliseconds for which an object that is gone keeps its own floors. The shared floor refuses intents of any name, so all
/// that were signed before must have expired by then, or have reached the executor.
const KEPT_MS: u64 = 30 * DAY_MS;
/// The same for one that a fleet has set, whose orders live longer.
const KEPT_DERIVED_MS: u64 = FLEET_ORDER_MS + KEPT_MS;

/// Whether objects of this kind are folded. They must be short-lived, or be passed on as soon as they exist: an old
/// intent that is first cited after a fold is refused.
pub(super) fn can_go(action: &Action) -> bool {
    matches!(
        action.inner(),
        Action::ClusterAddonSet { .. }
            | Action::ClusterAddonRemove { .. }
            | Action::ClusterGrant(_)
            | Action::ClusterGroupSet(_)
            | Action::ClusterLabel { .. }
            | Action::ClusterEtcdReplace(_)
            | Action::BackupVolumesRestore(_)
    )
}

/// The highest signed values among the intents of folded objects. Each value may come from another intent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SharedFloor {
    /// Anchor and time of issue, of intents that were signed for this site.
    local: (u64, Millis),
    /// Fleet order, step and time of issue, of derived intents.
    derived: Option<((u64, usize), Millis)>,
}

impl SharedFloor {
    /// True for every intent that a folded floor knew, or refused by its signed values.
    pub(super) fn refuses(&self, intent: &Position) -> bool {
        let is_covered = match intent.step {
            None => intent.anchor <= self.local.0 && intent.issued <= self.local.1,
            Some(step) => self.derived.is_some_and(|(last, issued)| step <= last && intent.issued <= issued),
        };
        is_covered || IntentFloor::expired_before(self.local, intent)
    }

    fn add(&mut self, floor: &IntentFloor) {
        self.local = higher(self.local, floor.highest);
        for intent in floor.positions() {
            match intent.step {
                None => self.local = higher(self.local, (intent.anchor, intent.issued)),
                Some(step) => {
                    self.derived = Some(higher(self.derived.unwrap_or_default(), (step, intent.issued)));
                }
            }
        }
    }
}

fn higher<T: Ord>(one: (T, Millis), other: (T, Millis)) -> (T, Millis) {
    (one.0.max(other.0), one.1.max(other.1))
}

impl Object {
    fn positions(&self) -> impl Iterator<Item = &Position> {
        self.floors.values().flat_map(IntentFloor::positions)
    }

    fn may_be_folded(&self) -> bool {
        match &self.value {
            // Else an agent could omit older labels from a later set.
            Some(Action::ClusterLabel { .. }) => self.may_be_dropped,
            Some(value) => can_go(value),
            // An add-on.
            None => true,
        }
    }
}

impl History {
    /// Notes which objects of a cluster have none of their intents in use in a state at index `head`, and folds those
    /// that have long been gone. Time is that of the newest verified intent, which no agent can move.
    pub fn fold_gone(&mut self, head: u64, in_use: &[Citation]) {
        let verified = self.objects.values().flat_map(Object::positions).chain(self.membership.positions());
        let Some(now) = verified.map(|intent| intent.issued).max() else { return };
        let in_use: BTreeSet<_> = in_use.iter().map(|cites| cites.digest).collect();
        let folded = &mut self.folded;
        self.objects.retain(|_, object| {
            let is_gone = object.may_be_folded()
                && (object.floors.values().filter_map(|floor| floor.current))
                    .all(|at| at.index < head && !in_use.contains(&at.digest));
            object.gone_since = is_gone.then_some(object.gone_since.unwrap_or(now));
            let is_derived = object.positions().any(|intent| intent.step.is_some());
            let kept_ms = if is_derived { KEPT_DERIVED_MS } else { KEPT_MS };
            let is_due = object.gone_since.is_some_and(|since| since.plus(kept_ms) < now);
            if is_due {
                let shared = folded.get_or_insert_with(SharedFloor::default);
                object.floors.values().for_each(|floor| shared.add(floor));
            }
            !is_due
        });
    }
}
