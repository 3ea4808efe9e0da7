//! The standing objects that stolen keys set, changed or removed.

use std::collections::BTreeMap;

use qb_drivers::options::{AUDIT, ENCRYPT};
use qb_model::action::Action;
use qb_model::fields::{self, Changes, ObjectId, Reversal};
use qb_model::proofs::verified::{Origin, VerifiedObject, VerifiedSite};
use qb_model::{Name, NodeId, sentence};

use super::item::{Decision, Finding, Scope};

pub(super) fn findings(site: &VerifiedSite, scope: &Scope) -> Vec<Finding> {
    let objects = site.objects.iter().filter(|(id, _)| **id != ObjectId::Policy);
    objects.flat_map(|(id, object)| of_object(site, scope, id, object)).collect()
}

fn of_object(site: &VerifiedSite, scope: &Scope, id: &ObjectId, object: &VerifiedObject) -> Vec<Finding> {
    let Some(last) = object.history.last() else { return Vec::new() };
    let history: Vec<_> =
        object.history.iter().map(|order| (&order.action, scope.is_stolen(&order.origin))).collect();
    let (item, reversal) = (item_name(site, id, &last.action), fields::reversal(&history));
    if let Some(Reversal::Fields(changed)) = reversal {
        let origins = field_origins(object);
        let finding = |field: fields::Difference| {
            let [now, before] = [&field.old, &field.new].map(|value| value.as_deref().unwrap_or("(unset)"));
            let change = format!("{} -> {now}", if object.is_partial { "(unknown)" } else { before });
            let decision = if object.is_partial {
                Decision::Undecided
            } else if fields::weakens(&last.action, &field) {
                Decision::Keep("reverting it would lower a protection")
            } else {
                Decision::RevertField(Box::new(last.action.clone()), field.field.clone(), field.new.clone())
            };
            let origin = origins.get(&field.field).copied().unwrap_or(&last.origin);
            Finding::new(format!("{item}/{}", field.field), origin, change, decision)
        };
        let changed = changed.into_iter().map(|field| with_strongest_option(&history, field));
        let mut found: Vec<Finding> = changed.filter(|field| field.old != field.new).map(finding).collect();
        // Without earlier values, a field that the key reset looks as if it had never been set.
        found.extend(unknown_resets(scope, object, &item));
        return found;
    }
    if fields::is_divisible(&last.action) {
        return unknown_resets(scope, object, &item);
    }
    if !scope.is_stolen(&last.origin) {
        return Vec::from_iter(carried_over(site, scope, object, item));
    }
    let undo = object.value.as_ref().and_then(fields::removal);
    let decision = match reversal {
        _ if object.value.is_some() && undo.is_none() => {
            Decision::Manual("it is suspended unless you keep it".to_owned())
        }
        _ if object.is_partial => Decision::Undecided,
        Some(Reversal::Whole(earlier)) if fields::merge(None, &earlier) == object.value => {
            Decision::Keep("the value is unchanged")
        }
        Some(Reversal::Whole(earlier)) if can_repeat(&earlier, site) => Decision::Revert(earlier),
        Some(_) => undo.map_or_else(
            || Decision::Manual("order it again if it is still needed".to_owned()),
            Decision::revert,
        ),
        // The key removed what it had created itself.
        None => return Vec::new(),
    };
    vec![Finding::new(item, &last.origin, sentence::of(&last.action, site), decision)]
}

/// Makes the reversal of an option return to the strongest value that the stolen keys gave it, if they lowered that again.
/// The key's owner may have turned on what the thief turned off.
fn with_strongest_option(history: &[(&Action, bool)], reversal: fields::Difference) -> fields::Difference {
    let (mut value, mut target) = (None, reversal.new.clone());
    let name = &reversal.field;
    for &(action, is_stolen) in history {
        let sets_it =
            action.named_fields().contains(name) || fields::changed(value.as_ref(), action).contains(name);
        value = fields::merge(value.as_ref(), action);
        if !sets_it || !matches!(action.inner(), Action::ClusterConfigure(_)) {
            continue;
        }
        let set = value.as_ref().and_then(|value| fields::values(value).remove(name));
        let is_above = |other: Option<String>| {
            fields::weakens(action, &fields::Difference { field: name.clone(), old: set.clone(), new: other })
        };
        if !is_stolen {
            target.clone_from(&reversal.new);
        } else if is_above(target.clone()) && is_above(reversal.old.clone()) {
            target = set;
        }
    }
    fields::Difference { new: target, ..reversal }
}

/// A change that somebody else has replaced with an order that `qb` builds from the value before.
fn carried_over(
    site: &VerifiedSite,
    scope: &Scope,
    object: &VerifiedObject,
    item: String,
) -> Option<Finding> {
    let value = object.value.as_ref()?;
    let mut since_created = object.history.iter().rev().take_while(|order| !fields::removes(&order.action));
    let stolen = since_created.find(|order| scope.is_stolen(&order.origin))?;
    let is_restored = since_created.any(|order| !scope.is_stolen(&order.origin) && order.action == *value);
    let inherits =
        matches!(value, Action::ClusterAddonSet { .. } | Action::AlertThreshold { .. } | Action::HealSet(_));
    let advice = Decision::Manual("a later change may have kept values from this one; check them".to_owned());
    (inherits && !is_restored)
        .then(|| Finding::new(item, &stolen.origin, sentence::of(&stolen.action, site), advice))
}

/// The fields that a stolen key reset last, in an object whose earlier values are unknown.
fn unknown_resets(scope: &Scope, object: &VerifiedObject, item: &str) -> Vec<Finding> {
    let mut named = BTreeMap::<&str, &Origin>::new();
    for order in object.history.iter().filter(|_| object.is_partial) {
        named.extend(order.action.named_fields().iter().map(|field| (field.as_str(), &order.origin)));
        // A whole set resets these without naming them.
        if matches!(order.action, Action::ClusterConfigure(_)) {
            named.extend([AUDIT, ENCRYPT].map(|field| (field, &order.origin)));
        }
    }
    let changed = field_origins(object);
    let hidden =
        named.into_iter().filter(|(field, origin)| scope.is_stolen(origin) && !changed.contains_key(*field));
    let finding = |(field, origin): (&str, &Origin)| {
        Finding::new(
            format!("{item}/{field}"),
            origin,
            "(unknown) -> (unset)".to_owned(),
            Decision::Undecided,
        )
    };
    hidden.map(finding).collect()
}

/// Whether an earlier order can be signed again: it has not ended, and does not restart or update machines a second time.
fn can_repeat(earlier: &Action, site: &VerifiedSite) -> bool {
    let now = site.head.log_time;
    match earlier.inner() {
        Action::ClusterGrant(grant) => grant.until_ms.is_none_or(|end| now < end),
        Action::AlertSilence(silence) => now < silence.until_ms,
        Action::NodeMaintain(_) => false,
        _ => true,
    }
}

/// The name of an object for `--keep`: its kind, then what identifies it.
fn item_name(site: &VerifiedSite, id: &ObjectId, action: &Action) -> String {
    let host =
        |node: &NodeId| site.nodes.get(node).map_or_else(|| node.to_string(), |known| known.name.to_string());
    let grant = |cluster: &Name, admin: &Name, namespace: &Option<String>| {
        format!("grant/{cluster}/{admin}/{}", namespace.as_deref().unwrap_or("_cluster"))
    };
    match (id, action.inner()) {
        (ObjectId::Addon(cluster, name), _) => format!("addon/{cluster}/{name}"),
        (ObjectId::NodeLabels(node), _) => format!("label/{}", host(node)),
        (ObjectId::ClusterLabels(cluster, node), _) => format!("cluster-label/{cluster}/{}", host(node)),
        (_, Action::ClusterConfigure(set)) => format!("option/{}", set.cluster),
        (_, Action::ClusterGrant(set)) => grant(&set.cluster, &set.admin, &set.namespace),
        (_, Action::ClusterUngrant { cluster, admin, namespace }) => grant(cluster, admin, namespace),
        (_, Action::ClusterGroupSet(set)) => format!("group/{}/{}", set.cluster, set.name),
        (_, Action::ClusterGroupRemove { cluster, name }) => format!("group/{cluster}/{name}"),
        (_, Action::AlertChannelSet(set)) => format!("channel/{}", set.name),
        (_, Action::AlertChannelRemove { name }) => format!("channel/{name}"),
        (_, Action::BackupTargetSet(set)) => format!("target/{}", set.name),
        (_, Action::BackupTargetRemove { name }) => format!("target/{name}"),
        (_, Action::BackupSchedule(_)) => "schedule".to_owned(),
        _ => format!("setting/{}", id.describe(site).replace(' ', "-")),
    }
}

/// For each field, the intent that changed it last, or that confirmed its value afterwards.
fn field_origins(object: &VerifiedObject) -> BTreeMap<String, &Origin> {
    let (mut value, mut origins) = (None, BTreeMap::new());
    for order in &object.history {
        for field in order.action.named_fields() {
            origins.entry(field.clone()).and_modify(|origin| *origin = &order.origin);
        }
        origins.extend(
            fields::changed(value.as_ref(), &order.action).into_iter().map(|field| (field, &order.origin)),
        );
        value = fields::merge(value.as_ref(), &order.action);
    }
    origins
}

/// The present values of the fields of settings that the keys changed last.
pub(super) fn signed_fields(site: &VerifiedSite, scope: &Scope) -> BTreeMap<Option<ObjectId>, Changes> {
    let mut all = BTreeMap::new();
    for (id, object) in site.objects.iter().filter(|(id, _)| matches!(id, ObjectId::Setting(_))) {
        let values = object.value.as_ref().map(fields::values).unwrap_or_default();
        let signed = field_origins(object).into_iter().filter(|(_, origin)| scope.has_signed(origin));
        all.insert(
            Some(id.clone()),
            signed.map(|(field, _)| (field.clone(), values.get(&field).cloned())).collect(),
        );
    }
    all
}

/// The names for `--keep` of all fields that anybody has changed. An interrupted run may have confirmed some already.
pub(super) fn field_items(site: &VerifiedSite) -> Vec<String> {
    let mut all = Vec::new();
    for (id, object) in &site.objects {
        if let Some(value) = object.value.as_ref().filter(|value| fields::is_divisible(value)) {
            let item = item_name(site, id, value);
            all.extend(field_origins(object).keys().map(|field| format!("{item}/{field}")));
        }
    }
    all
}

/// The intents that the present settings rest on. A hold on one of them suspends or restricts its setting.
pub(super) fn sources(site: &VerifiedSite) -> Vec<&Origin> {
    let mut all = Vec::new();
    for (id, object) in &site.objects {
        if matches!(id, ObjectId::Setting(_)) && object.value.is_some() {
            all.extend(field_origins(object).into_values());
            all.extend(
                object
                    .history
                    .iter()
                    .rfind(|order| order.action.named_fields().is_empty())
                    .map(|order| &order.origin),
            );
        }
    }
    all
}
