//! One item of a review: whether it is in scope, and what is done about it.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::proofs::verified::Origin;
use qb_model::{Millis, Name, PublicKey};

/// What is reviewed, and by whom.
#[derive(Debug, Clone)]
pub(super) struct Scope {
    /// The stolen keys.
    pub(super) keys: BTreeSet<PublicKey>,
    /// The first audit record that may be the thief's.
    pub(super) from: u64,
    /// The values of `--keep`.
    pub(super) keep: Vec<String>,
    /// The key of whoever reviews, which is never revoked.
    pub(super) reviewer: Option<PublicKey>,
    /// Whether the review goes through a relay.
    pub(super) at_relay: bool,
}

/// Whether a value of `--keep` selects an item.
pub(super) fn selects(keep: &str, item: &str) -> bool {
    keep == "all" || item.strip_prefix(keep).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Scope {
    pub(super) fn is_stolen(&self, origin: &Origin) -> bool {
        origin.cites.index >= self.from && self.has_signed(origin)
    }

    pub(super) fn has_signed(&self, origin: &Origin) -> bool {
        origin.keys.iter().any(|key| self.keys.contains(key))
    }

    pub(super) fn keeps(&self, item: &str) -> bool {
        self.keep.iter().any(|keep| selects(keep, item))
    }
}

/// What `qb admin revert` does about a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// Signs this action.
    Revert(Box<Action>),
    /// Sets one field of the object of this action, or resets it.
    RevertField(Box<Action>, String, Option<String>),
    /// Keeps it, for this reason.
    Keep(&'static str),
    /// Leaves it to the owner, with this advice.
    Manual(String),
    /// Refuses to run, because the earlier value is unknown.
    Undecided,
}

impl Decision {
    pub(super) fn revert(action: Action) -> Self {
        Self::Revert(Box::new(action))
    }
}

/// Gives a field that will be restored the new value of a rightful order, if that order changed it.
pub(super) fn carry_field<T: PartialEq + Clone>(field: &mut T, old: &T, new: &T) {
    if old != new {
        field.clone_from(new);
    }
}

/// One change of a stolen key that is still in effect.
#[derive(Debug, Clone)]
pub(super) struct Finding {
    /// Its name for `--keep`, such as `option/prod/audit-log`.
    pub(super) item: String,
    pub(super) record: u64,
    pub(super) at: Millis,
    pub(super) by: Name,
    pub(super) change: String,
    pub(super) decision: Decision,
}

impl Finding {
    pub(super) fn new(item: String, origin: &Origin, change: String, decision: Decision) -> Self {
        Self { item, record: origin.cites.index, at: origin.at, by: origin.by.clone(), change, decision }
    }
}
