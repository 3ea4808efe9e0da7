//! Changes of single fields of a standing object. The state machine, `qb` and executors share these functions.
//!
//! The value of an object is the plain action that would set all of it, or none while it does not exist. An order that
//! declares `to_fields` can be wrapped in `with.fields`, which changes only the named fields. Other objects are replaced
//! whole, and count as one field named [`WHOLE`].

mod text;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub(crate) use text::{from_members, members, sentence};
pub use undo::{Reversal, removal, reversal, weakens};

use super::action::Action;
use super::standing::Change;
use super::validate::{self, ValueError, ensure};
use crate::basics::ids::{Name, NodeId};

/// The feature level from which sites accept `with.fields` and record which intent changed each field.
pub const LEVEL: u32 = 3;
/// The name of the only field of an object that is replaced whole.
pub const WHOLE: &str = "*";

/// The fields that have a value, by name.
pub type Values = BTreeMap<String, String>;
/// New values by field. None resets a field.
pub type Changes = BTreeMap<String, Option<String>>;

/// Identifies a standing object. Its text is unique, too. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectId {
    /// The setting with this key, such as `options of prod`.
    Setting(String),
    /// An add-on: its cluster and its name.
    Addon(Name, Name),
    /// The labels and taints of a node in a cluster.
    ClusterLabels(Name, NodeId),
    /// The site's security policy.
    Policy,
    /// The labels of a node at the site.
    NodeLabels(NodeId),
}

impl ObjectId {
    /// The object that an action sets, changes or removes.
    pub fn of(action: &Action) -> Option<Self> {
        Some(match action.inner() {
            Action::NodeLabel { node, .. } => Self::NodeLabels(*node),
            Action::PolicySet { .. } => Self::Policy,
            order => match (order.order().stores)(order)? {
                Change::Setting { key, .. } => Self::Setting(key),
                Change::Addon(cluster, name, _) => Self::Addon(cluster, name),
                Change::Labels(cluster, node, ..) => Self::ClusterLabels(cluster, node),
            },
        })
    }

    /// The options of a cluster.
    pub fn options(cluster: &Name) -> Self {
        Self::Setting(super::action::options_key(cluster))
    }

    /// The site's policy for drains.
    pub fn drain_policy() -> Self {
        Self::Setting(super::action::DRAIN_POLICY_KEY.to_owned())
    }

    /// The site's policy for maintenance.
    pub fn maintenance_policy() -> Self {
        Self::Setting(super::action::MAINTENANCE_POLICY_KEY.to_owned())
    }

    /// The schedule of backups.
    pub fn backup_schedule() -> Self {
        Self::Setting(super::action::SCHEDULE_KEY.to_owned())
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(key) => f.write_str(key),
            Self::Addon(cluster, name) => write!(f, "add-on {name} of cluster {cluster}"),
            Self::ClusterLabels(cluster, node) => write!(f, "labels of {node} in cluster {cluster}"),
            Self::Policy => f.write_str("security policy"),
            Self::NodeLabels(node) => write!(f, "labels of {node}"),
        }
    }
}

/// A field with its value before and after a change. None means that it is not set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// Its name.
    pub field: String,
    /// The value before.
    pub old: Option<String>,
    /// The value after.
    pub new: Option<String>,
}

/// Whether the object of this action can be changed field by field.
pub fn is_divisible(action: &Action) -> bool {
    let order = action.inner();
    (order.order().to_fields)(order).is_some()
}

/// Whether a member of an action only says which object it changes. The sentence of the action has those.
pub fn is_identity(action: &Action, field: &str) -> bool {
    !is_divisible(action)
        && ["admin", "cluster", "host", "name", "namespace", "node", "rule", "subject"].contains(&field)
}

/// Whether an action removes its object.
pub fn removes(action: &Action) -> bool {
    let order = action.inner();
    matches!(
        (order.order().stores)(order),
        Some(Change::Setting { value: None, .. } | Change::Addon(_, _, None))
    )
}

/// The fields of a value. For an object that is replaced whole they are for display only: a manifest or a certificate
/// has several lines, and a sealed secret is shown by its fingerprint.
pub fn values(value: &Action) -> Values {
    let order = value.inner();
    (order.order().to_fields)(order).unwrap_or_else(|| members(order))
}

/// The fields in which two values of an object differ, by name.
pub fn difference(old: Option<&Action>, new: Option<&Action>) -> Vec<Difference> {
    let (old, new) = (old.map(values).unwrap_or_default(), new.map(values).unwrap_or_default());
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let compare = |field: &String| Difference {
        field: field.clone(),
        old: old.get(field).cloned(),
        new: new.get(field).cloned(),
    };
    names.into_iter().map(compare).filter(|field| field.old != field.new).collect()
}

/// The value of the object of `like` that has these fields, and defaults for the rest.
fn build(like: &Action, fields: &Values) -> Result<Action, ValueError> {
    let order = like.inner();
    (order.order().from_fields)(order, fields)
}

/// The value of an object after an action; none if the action removes it. The result may exceed the order's bounds:
/// [`whole`] checks them.
pub fn merge(old: Option<&Action>, action: &Action) -> Option<Action> {
    let Action::WithFields { order, fields } = action else {
        return (!removes(action)).then(|| action.base().clone());
    };
    let mut merged = old.map(values).unwrap_or_default();
    merged.retain(|field, _| !fields.contains(field));
    merged.extend(values(order).into_iter().filter(|(field, _)| fields.contains(field)));
    // This fails only for an invalid wrapper or the value of another object.
    build(order, &merged).ok()
}

/// The value of an object after these actions, oldest first.
pub fn fold<'a>(actions: impl IntoIterator<Item = &'a Action>) -> Option<Action> {
    actions.into_iter().fold(None, |value, action| merge(value.as_ref(), action))
}

/// The fields that an action changes, and which its signer therefore answers for. A whole set does not change the
/// fields that it repeats.
pub fn changed(old: Option<&Action>, action: &Action) -> Vec<String> {
    if !is_divisible(action) {
        return vec![WHOLE.to_owned()];
    }
    let (defaults, new) = (build(action, &Values::new()).ok(), merge(old, action));
    let differing = difference(old.or(defaults.as_ref()), new.as_ref());
    if old.is_some() || !differing.is_empty() {
        return differing.into_iter().map(|one| one.field).collect();
    }
    // It creates the object with its defaults, which can have an effect: a schedule deletes backups.
    let named = action.named_fields();
    values(action).into_keys().filter(|field| named.is_empty() || named.contains(field)).collect()
}

/// The `with.fields` action that makes these changes. `like` is any action for the same object: only what identifies
/// the object is taken from it.
///
/// # Errors
/// The object is replaced whole, there is no change, or a field or a value is invalid.
pub fn set(like: &Action, changes: &Changes) -> Result<Action, ValueError> {
    let new = changes.iter().filter_map(|(field, value)| Some((field.clone(), value.clone()?)));
    let order = Box::new(build(like, &new.collect())?);
    let action = Action::WithFields { order, fields: changes.keys().cloned().collect() };
    validate::action(&action)?;
    Ok(action)
}

/// Turns `with.fields` into the whole set that has the same effect on `old`, for sites below [`LEVEL`]. Any other action
/// is returned as it is. Whoever signs the result must have verified `old`.
///
/// # Errors
/// The merged value is invalid.
pub fn whole(old: Option<&Action>, action: &Action) -> Result<Action, ValueError> {
    if action.named_fields().is_empty() {
        return Ok(action.clone());
    }
    let merged =
        merge(old, action).ok_or_else(|| ValueError::new("fields", "do not belong to this order"))?;
    validate::action(&merged)?;
    Ok(merged)
}

/// The value that is in force while these fields are on hold, because a compromised key changed them. [`WHOLE`] among
/// them means that it is unknown which fields the key changed. The result is never less strict than `value`.
pub fn while_held(value: &Action, held: &[String]) -> Action {
    #[cfg(mutant)]
    if crate::mutant::planted("held-fails-open") {
        return value.clone();
    }
    let mut fields = values(value);
    for field in held {
        (value.order().while_held)(&mut fields, field);
    }
    // An object that is replaced whole has no fields to restrict.
    build(value, &fields).unwrap_or_else(|_| value.clone())
}

/// Checks that the order inside `with.fields` has the named fields, and carries nothing else.
pub(crate) fn check_mask(order: &Action, fields: &[String]) -> Result<(), ValueError> {
    ensure(order.inner() == order && is_divisible(order), "order", "cannot be changed field by field")?;
    let mut named = values(order);
    named.retain(|field, _| fields.contains(field));
    validate::action(order)?;
    ensure(build(order, &named)? == *order, "order", "has a value for a field that is not named")?;
    // An empty text stands for the default, so only the names are checked here.
    build(order, &fields.iter().map(|field| (field.clone(), String::new())).collect()).map(drop)
}
