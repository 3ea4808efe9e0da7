//! Fields of an object in the cluster with which a server-side apply of its next version would fail, where Helm 3 succeeds.
//!
//! - An apply removes only what its manager owns. A default belongs to nobody, so it stays beside a field that excludes it:
//!   `rollingUpdate` beside the strategy `Recreate`, or a volume's `emptyDir` beside another source.
//! - So do the defaults inside a field that becomes `null`, such as a probe, which is then incomplete.
//! - An apply that removes the last key of a map leaves `null` instead of `{}`, which the schema of a custom resource refuses.

use serde_json::{Map, Value, json};

use super::takeover::unite;
use crate::addon_sets::rollout::items;
use crate::addons::Object;

/// The merge patch after which `manager` can apply `manifest` over `live`; none if it can already. `live` has its managed
/// fields. The patch changes nothing that the apply would not, and the API refuses it if the object has changed since.
pub fn clearing_patch(live: &Value, manifest: &Value, manager: &str) -> Option<Value> {
    let entries = Vec::from_iter(items(&live["metadata"]["managedFields"]));
    let mut patch = if Object::of(manifest).ok()?.group_kind().0.contains('.') {
        let (own, others): (Vec<&Value>, Vec<&Value>) =
            entries.into_iter().partition(|entry| is_own(entry, manager));
        let others = Vec::from_iter(others.into_iter().map(|entry| &entry["fieldsV1"]));
        let mut fields = manifest.as_object()?.iter().filter(|(name, _)| *name != "metadata");
        emptied(&mut fields, live, &own.first()?["fieldsV1"], &others)?
    } else {
        json!({"metadata": {"managedFields": claiming(&entries, excluded(live, manifest), live, manager)?}})
    };
    patch["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
    Some(patch)
}

/// Leaves out each field of a built-in object that is null in `manifest` and a structure in `live`, so that the apply
/// removes all of it. Other nulls stay: in a map of strings, one stands for the empty string.
pub fn omit_cleared(manifest: &mut Value, live: &Value) {
    fn below(wanted: &mut Value, live: &Value) {
        match wanted {
            Value::Object(fields) => fields.retain(|name, value| {
                below(value, &live[name]);
                !(value.is_null() && live[name].is_object())
            }),
            Value::Array(all) => {
                for entry in all {
                    if let Some(old) = items(live).find(|old| old["name"] == entry["name"]) {
                        below(entry, old);
                    }
                }
            }
            _ => {}
        }
    }
    if Object::of(manifest).is_ok_and(|object| !object.group_kind().0.contains('.')) {
        below(manifest, live);
    }
}

fn is_own(entry: &Value, manager: &str) -> bool {
    entry["manager"] == manager && entry["operation"] == "Apply" && entry["subresource"].is_null()
}

/// The patch that empties each map which is empty among the `wanted` fields, as far as its keys are only `own`.
fn emptied(
    wanted: &mut dyn Iterator<Item = (&String, &Value)>,
    live: &Value,
    own: &Value,
    others: &[&Value],
) -> Option<Value> {
    let mut patch = Map::new();
    for (name, value) in wanted {
        let (Some(map), Some(has)) = (value.as_object(), live[name].as_object()) else { continue };
        let field = format!("f:{name}");
        let (own, others) = (&own[&field], Vec::from_iter(others.iter().map(|set| &set[&field])));
        let below = if map.is_empty() {
            let is_only_own = |key: &&String| {
                let field = format!("f:{key}");
                !own[&field].is_null() && others.iter().all(|set| set[&field].is_null())
            };
            let gone = Map::from_iter(has.keys().filter(is_only_own).map(|key| (key.clone(), Value::Null)));
            (!gone.is_empty()).then(|| gone.into())
        } else {
            emptied(&mut map.iter(), &live[name], own, &others)
        };
        patch.extend(below.map(|below| (name.clone(), below)));
    }
    (!patch.is_empty()).then(|| patch.into())
}

/// The fields of `live` that the manifest excludes: their paths as managed fields write them, and their values.
fn excluded<'a>(live: &'a Value, manifest: &Value) -> Vec<(Vec<String>, &'a Value)> {
    let path = |pointer: &str| Vec::from_iter(pointer.split('/').skip(1).map(|name| format!("f:{name}")));
    let (mut all, rolling) = (Vec::new(), "/spec/strategy/rollingUpdate");
    if manifest["spec"]["strategy"]["type"] == "Recreate" {
        all.extend(live.pointer(rolling).map(|value| (path(rolling), value)));
    }
    for list in ["/spec/template/spec/volumes", "/spec/jobTemplate/spec/template/spec/volumes"] {
        let (Some(wanted), Some(has)) = (manifest.pointer(list), live.pointer(list)) else { continue };
        for volume in items(wanted).filter(|volume| sources(volume).next().is_some()) {
            let key = format!("k:{}", json!({"name": volume["name"]}));
            let old = items(has).filter(|old| old["name"] == volume["name"]).flat_map(sources);
            for (name, value) in old.filter(|(name, _)| volume[name].is_null()) {
                all.push(([path(list), vec![key.clone(), format!("f:{name}")]].concat(), value));
            }
        }
    }
    all
}

fn sources(volume: &Value) -> impl Iterator<Item = (&String, &Value)> {
    volume.as_object().into_iter().flatten().filter(|(name, value)| *name != "name" && !value.is_null())
}

/// The managed fields in which `manager` alone owns these fields, so that its apply removes them; none if it does already.
fn claiming(
    entries: &[&Value],
    fields: Vec<(Vec<String>, &Value)>,
    live: &Value,
    manager: &str,
) -> Option<Value> {
    if fields.is_empty() {
        return None;
    }
    let mut all = Vec::from_iter(entries.iter().copied().cloned());
    if !all.iter().any(|entry| is_own(entry, manager)) {
        let version = &live["apiVersion"];
        all.push(json!({"manager": manager, "operation": "Apply", "apiVersion": version, "fieldsType": "FieldsV1"}));
    }
    for (path, value) in fields {
        let (last, above) = path.split_last()?;
        let keys = value.as_object().into_iter().flat_map(Map::keys);
        let below = Value::from_iter(keys.map(|key| (format!("f:{key}"), json!({}))));
        let set = path.iter().rev().fold(below, |set, part| Value::from_iter([(part.as_str(), set)]));
        for entry in &mut all {
            if is_own(entry, manager) {
                unite(&mut entry["fieldsV1"], set.clone());
            } else if let Some(Value::Object(owned)) = entry
                .get_mut("fieldsV1")
                .and_then(|set| above.iter().try_fold(set, |at, part| at.get_mut(part)))
            {
                owned.remove(last);
            }
        }
    }
    (!all.iter().eq(entries.iter().copied())).then(|| all.into())
}
