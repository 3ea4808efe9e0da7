//! Takes over the fields of an object that Helm installed.
//!
//! A server-side apply removes a field that the manifest no longer has only if no other manager owns it. So Helm's fields
//! become those of the add-on's manager first, as kubectl does it for objects that were applied on the client's side.

use serde_json::{Value, json};

use crate::addon_sets::rollout::items;

/// The field manager of Helm 3 and 4.
const HELM: &str = "helm";
const RELEASE: &str = "meta.helm.sh/release-name";
/// How Helm recognizes its objects. These stay Helm's, so that it can go on after the add-on is removed.
const MARKS: [(&str, &str); 3] = [
    ("f:annotations", "f:meta.helm.sh/release-name"),
    ("f:annotations", "f:meta.helm.sh/release-namespace"),
    ("f:labels", "f:app.kubernetes.io/managed-by"),
];

/// Whether Helm installed an object from the templates of a release with the add-on's name.
pub fn is_of_release(live: &Value, addon: &str) -> bool {
    live["metadata"]["annotations"][RELEASE] == addon
}

/// The merge patch that gives Helm's fields of an object to `manager`; none if Helm has none. `live` has its managed
/// fields. The patch changes no field itself, and the API refuses it if the object has changed since.
pub fn takeover_patch(live: &Value, addon: &str, manager: &str) -> Option<Value> {
    let meta = &live["metadata"];
    // An application may add a field to an object of another release, whose other fields must stay.
    if !is_of_release(live, addon) {
        return None;
    }
    let is_of = |entry: &Value, name: &str| entry["manager"] == name && entry["subresource"].is_null();
    let (mut entries, mut taken) = (Vec::new(), Vec::new());
    for entry in items(&meta["managedFields"]) {
        let mut entry = entry.clone();
        if is_of(&entry, HELM) && entry["fieldsV1"].is_object() {
            let (marks, others) = split_marks(entry["fieldsV1"].take());
            taken.extend((others != json!({})).then(|| (entry["apiVersion"].clone(), others)));
            if marks.is_null() {
                continue;
            }
            entry["fieldsV1"] = marks;
        }
        entries.push(entry);
    }
    let (version, _) = taken.first()?;
    let own = entries.iter().position(|entry| is_of(entry, manager) && entry["operation"] == "Apply");
    let mut own = own.map_or_else(
        || json!({"manager": manager, "operation": "Apply", "apiVersion": version, "fieldsType": "FieldsV1"}),
        |at| entries.remove(at),
    );
    taken.into_iter().for_each(|(_, fields)| unite(&mut own["fieldsV1"], fields));
    entries.push(own);
    Some(json!({"metadata": {"resourceVersion": meta["resourceVersion"], "managedFields": entries}}))
}

/// Divides a set of fields into [`MARKS`], null if it has none, and the others.
fn split_marks(mut fields: Value) -> (Value, Value) {
    let mut marks = Value::Null;
    let Some(all) = fields.as_object_mut() else { return (marks, fields) };
    if let Some(meta) = all.get_mut("f:metadata").and_then(Value::as_object_mut) {
        for (map, key) in MARKS {
            let Some(keys) = meta.get_mut(map).and_then(Value::as_object_mut) else { continue };
            // The map itself holds marks, so it stays, too.
            for key in [".", key] {
                if let Some(mark) = keys.remove(key) {
                    marks["f:metadata"][map][key] = mark;
                }
            }
            if keys.is_empty() {
                meta.remove(map);
            }
        }
        if meta.is_empty() {
            all.remove("f:metadata");
        }
    }
    (marks, fields)
}

/// Adds a set of fields to another. A field is a member if it has no children, or the child `.`.
pub(super) fn unite(set: &mut Value, more: Value) {
    let Value::Object(more) = more else { return };
    let Some(own) = set.as_object_mut() else { return *set = more.into() };
    if own.is_empty() != more.is_empty() {
        own.insert(".".to_owned(), json!({}));
    }
    for (field, below) in more {
        unite(own.entry(field).or_insert(Value::Null), below);
    }
}
