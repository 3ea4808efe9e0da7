//! Works out how to take back what a stolen key did to an object.

use std::collections::BTreeMap;

use super::{Difference, Values, build, changed, is_divisible, merge, values};
use crate::orders::action::Action;

/// How to take back the changes of a stolen key that are still in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reversal {
    /// The fields that it changed last. `old` is the present value, and `new` the one before its changes. They are
    /// equal if the key changed a field and changed it back.
    Fields(Vec<Difference>),
    /// The object is replaced whole: this action restores its earlier value, or removes it if it had none.
    Whole(Box<Action>),
}

/// The action that removes or turns off the object that this value belongs to. None for objects that have fields, and
/// for those that cannot be removed, such as an acknowledgement.
pub fn removal(value: &Action) -> Option<Action> {
    let order = value.inner();
    (order.order().undo)(order)
}

/// Whether a change to the object of this action lowers a protection, such as encryption or the retention of backups.
pub fn weakens(action: &Action, change: &Difference) -> bool {
    change.old != change.new && (action.inner().order().weakens)(change)
}

/// Takes the accepted actions of one object, oldest first, each with whether a stolen key signed it. Returns none if
/// others have replaced all that the key did, or if no order can undo it.
pub fn reversal(history: &[(&Action, bool)]) -> Option<Reversal> {
    let &(last, is_stolen) = history.last()?;
    if is_divisible(last) {
        let fields = stolen_fields(history, last);
        return (!fields.is_empty()).then_some(Reversal::Fields(fields));
    }
    let earlier =
        history.iter().rfind(|(_, is_stolen)| !is_stolen).and_then(|(action, _)| merge(None, action));
    earlier.or_else(|| removal(&merge(None, last)?)).filter(|_| is_stolen).map(Box::new).map(Reversal::Whole)
}

fn stolen_fields(history: &[(&Action, bool)], like: &Action) -> Vec<Difference> {
    let defaults = build(like, &Values::new()).ok();
    let fields_of = |value: Option<&Action>| value.or(defaults.as_ref()).map(values).unwrap_or_default();
    let mut earlier = BTreeMap::<String, Option<String>>::new();
    let mut value = None;
    for &(action, is_stolen) in history {
        let fields = changed(value.as_ref(), action);
        if is_stolen {
            let mut before = fields_of(value.as_ref());
            for field in fields {
                earlier.entry(field).or_insert_with_key(|field| before.remove(field));
            }
        } else {
            earlier.retain(|field, _| !fields.contains(field) && !action.named_fields().contains(field));
        }
        value = merge(value.as_ref(), action);
    }
    let mut present = fields_of(value.as_ref());
    earlier.into_iter().map(|(field, new)| Difference { old: present.remove(&field), field, new }).collect()
}
