//! Actions that wrap another one to give it further members. Released variants of [`Action`] cannot grow, since
//! programs construct them. A wrapper has the name, the rights and the effect of the action inside, so a policy that
//! asks for several signatures under that action covers the wrapper, too.

use super::drain::{DrainChoices, DrainKind};
use crate::orders::fields::{check_mask, sentence as fields_sentence};
use crate::orders::registry::prelude::*;
use crate::orders::registry::rights::WRAPPER;

orders! {
    /// Adds drain choices to an order. Such a detach may name nodes that already wait for their drain, and replaces the
    /// choices for them.
    "with.drain" => WithDrain {
        /// A `cluster.detach`, a `cluster.upgrade`, or a `node.maintain` that drains.
        order: Box<Action>,
        /// The choices, at least one.
        choices: DrainChoices,
    }
    rights: WRAPPER.since(3),
    example: {
        "choices": {"delete_emptydir_data": true, "force": false, "on_timeout": "delete", "timeout_s": 90},
        "order": {"cluster.detach": {"cluster": "blue", "nodes": [example_key(101)]}}
    },
    sentence: |names| format!("{}; {}", order.text(names), choices.clause()),
    validate: check_drain(order, *choices),
    level: Some((3, "an order with choices for its drains")),

    /// Removes an add-on and deletes the named objects, even if they hold data or objects of others.
    "with.deletion" => WithDeletion {
        /// A `cluster.addon.remove`.
        order: Box<Action>,
        /// `namespace/NAME`, `crd/NAME`, `pv/NAME` or `pvc/NAMESPACE/NAME`. Those that the add-on did not create stay.
        objects: Vec<String> = set(1, 64),
    }
    rights: WRAPPER.since(3),
    example: {
        "objects": ["namespace/shop", "pvc/default/data"], "order": {"cluster.addon.remove": {"addon": "shop",
        "cluster": "blue"}}
    },
    sentence: |names| format!("{}; delete {} with all contents", order.text(names), objects.join(", ")),
    validate: check_deletion(order, objects),
    level: Some((3, "a removal that names objects to delete")),

    /// Changes only the named fields of a setting. It is rejected if another intent changed one of them after its anchor.
    "with.fields" => WithFields {
        /// A `cluster.configure`, `backup.schedule`, `maintenance.set`, `drain.set`, `node.label` or `cluster.label` with
        /// the new values. Fields that are not named must be absent or have their defaults.
        order: Box<Action>,
        /// Names of options or members, keys of labels, or `KEY:EFFECT` for taints. Those that the order lacks are reset.
        fields: Vec<String> = set(1, 256).each(1, 340),
    }
    rights: WRAPPER.since(3),
    example: {
        "fields": ["audit-log", "kubelet.maxPods"],
        "order": {"cluster.configure": {"cluster": "blue", "options": [{"key": "audit-log", "value": "on"}]}}
    },
    sentence: |names| fields_sentence(order, fields, names),
    validate: check_mask(order, fields),
    level: Some((3, "a change of single fields")),
}

impl Field for Box<Action> {
    fn shape(_: Bounds) -> Shape {
        Shape::Named("Action")
    }
    fn check_bounds(&self, _: &'static str, _: Bounds) -> Result<(), ValueError> {
        validate::action(self)
    }
    fn text(&self, names: Names<'_>) -> String {
        (self.order().sentence)(self, names)
    }
}

impl Action {
    /// The action inside a wrapper; any other action itself. Match on this to learn what an intent orders.
    /// `with.fields` stays wrapped, since its order is only a part of a value: see [`crate::fields::merge`].
    #[must_use]
    pub fn base(&self) -> &Self {
        match self {
            Self::WithDrain { order, .. } | Self::WithDeletion { order, .. } => order,
            other => other,
        }
    }

    /// Like [`Self::base`], but also unwraps `with.fields`. Use it to learn the kind of order and its object, never
    /// the object's value.
    #[must_use]
    pub fn inner(&self) -> &Self {
        if let Self::WithFields { order, .. } = self { order } else { self.base() }
    }

    /// The fields that `with.fields` names; empty for any other action.
    pub fn named_fields(&self) -> &[String] {
        if let Self::WithFields { fields, .. } = self { fields } else { &[] }
    }

    /// [`Self::base`] by value.
    #[must_use]
    pub fn into_base(self) -> Self {
        match self {
            Self::WithDrain { order, .. } | Self::WithDeletion { order, .. } => *order,
            other => other,
        }
    }

    /// Adds choices for its drains. Without any, the action keeps its bytes and its feature level.
    #[must_use]
    pub fn with_drain(self, choices: DrainChoices) -> Self {
        if choices.is_empty() { self } else { Self::WithDrain { order: Box::new(self), choices } }
    }

    /// Adds objects to delete. Without any, the action keeps its bytes and its feature level.
    #[must_use]
    pub fn with_deletion(self, mut objects: Vec<String>) -> Self {
        objects.sort_unstable();
        objects.dedup();
        if objects.is_empty() { self } else { Self::WithDeletion { order: Box::new(self), objects } }
    }

    /// The choices that it makes for its own drains.
    pub fn drain_choices(&self) -> DrainChoices {
        if let Self::WithDrain { choices, .. } = self { *choices } else { DrainChoices::default() }
    }

    /// The objects that the removal of an add-on deletes whatever they hold.
    pub fn named_objects(&self) -> &[String] {
        if let Self::WithDeletion { objects, .. } = self { objects } else { &[] }
    }
}

/// Whether a text is `namespace/NAME`, `crd/NAME`, `pv/NAME` or `pvc/NAMESPACE/NAME`.
pub fn is_object_name(text: &str) -> bool {
    let is_name = |name: &str| {
        (1..=253).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-.".contains(&b))
    };
    match text.split('/').collect::<Vec<_>>()[..] {
        ["namespace" | "crd" | "pv", name] => is_name(name),
        ["pvc", namespace, name] => is_name(namespace) && is_name(name),
        _ => false,
    }
}

fn check_drain(order: &Action, choices: DrainChoices) -> Result<(), ValueError> {
    let drains = order.base() == order && DrainKind::of(order).is_some();
    ensure(drains, "order", "is not a detach, an upgrade or maintenance that drains nodes")?;
    ensure(!choices.is_empty(), "choices", "are all null: sign the order without them")
}

fn check_deletion(order: &Action, objects: &[String]) -> Result<(), ValueError> {
    ensure(matches!(order, Action::ClusterAddonRemove { .. }), "order", "is not the removal of an add-on")?;
    let rule = "may only hold namespace/NAME, crd/NAME, pv/NAME and pvc/NAMESPACE/NAME";
    ensure(objects.iter().all(|object| is_object_name(object)), "objects", rule)
}
