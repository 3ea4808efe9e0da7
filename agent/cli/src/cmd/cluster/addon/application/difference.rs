//! What differs between two lists of objects. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::addon_sets::application::path::{Part, Path, describe, find};
use serde::Serialize;
use serde_json::Value;

use super::kinds::{identity, title};
use crate::text::clean;

/// Fields of one object that a plan names.
const FIELDS_SHOWN: usize = 4;
/// Most characters of a value that a plan shows.
const VALUE_CHARS: usize = 72;

fn walk(one: &Value, other: &Value, path: &mut Path, all: &mut Vec<Path>) {
    let mut below = |part: Part, one: &Value, other: &Value| {
        path.push(part);
        walk(one, other, path, all);
        path.pop();
    };
    match (one, other) {
        _ if one == other => {}
        (Value::Object(ones), Value::Object(others)) => {
            let names = BTreeSet::from_iter(ones.keys().chain(others.keys()));
            names.into_iter().for_each(|name| below(Part::Field(name.clone()), &one[name], &other[name]));
        }
        (Value::Array(ones), Value::Array(others)) if ones.len() == others.len() => {
            for (index, (one, other)) in ones.iter().zip(others).enumerate() {
                let is_unique = ones.iter().filter(|it| it["name"] == one["name"]).count() == 1;
                let name = one["name"].as_str().filter(|_| is_unique && one["name"] == other["name"]);
                below(name.map_or(Part::Index(index), |name| Part::Named(name.to_owned())), one, other);
            }
        }
        _ => all.push(path.clone()),
    }
}

/// The deepest places at which two objects differ.
pub(super) fn changed_paths(one: &Value, other: &Value) -> Vec<Path> {
    let mut all = Vec::new();
    walk(one, other, &mut Path::new(), &mut all);
    all
}

/// The objects that a new version adds, changes and lacks, by their titles.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Difference {
    pub added: Vec<String>,
    /// Each with its changed fields.
    pub changed: BTreeMap<String, Vec<String>>,
    pub removed: Vec<String>,
    /// How many stay as they are.
    pub unchanged: usize,
}

/// A changed field. Values are shown only where charts put no secrets: numbers, switches, images and labels.
fn field(path: &[Part], old: &Value, new: &Value) -> String {
    let name = describe(path);
    let is_public =
        name.ends_with(".image") || name.contains("metadata.labels.") || name.contains(".resources.");
    let shown = |object: &Value| match find(object, path) {
        None | Some(Value::Null) => Some("(unset)".to_owned()),
        Some(Value::String(text)) if is_public && text.len() <= VALUE_CHARS => Some(text.clone()),
        Some(value @ (Value::Bool(_) | Value::Number(_))) => Some(value.to_string()),
        Some(_) => None,
    };
    shown(old).zip(shown(new)).map_or_else(|| name.clone(), |(old, new)| format!("{name}: {old} -> {new}"))
}

impl Difference {
    pub(super) fn of(old: &[Value], new: &[Value]) -> Self {
        let (mut old, mut all) =
            (BTreeMap::from_iter(old.iter().map(|it| (identity(it), it))), Self::default());
        for object in new {
            let Some(before) = old.remove(&identity(object)) else {
                all.added.push(title(object));
                continue;
            };
            let fields =
                Vec::from_iter(changed_paths(before, object).iter().map(|it| field(it, before, object)));
            if fields.is_empty() {
                all.unchanged += 1;
            } else {
                all.changed.insert(title(object), fields);
            }
        }
        all.removed = old.into_values().map(title).collect();
        all
    }

    /// The lines of a plan.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.added.iter().map(|title| format!("  + {title}")));
        for (title, fields) in &self.changed {
            lines.push(format!("  ~ {title}"));
            lines.extend(fields.iter().take(FIELDS_SHOWN).map(|field| format!("      {field}")));
            let more = fields.len().saturating_sub(FIELDS_SHOWN);
            lines.extend((more > 0).then(|| format!("      and {more} more")));
        }
        lines.extend(self.removed.iter().map(|title| format!("  - {title}")));
        lines.iter().map(|line| clean(line)).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_names_changed_fields_and_shows_no_texts_that_may_be_secret() {
        let named = |kind: &str, spec: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        let pod = |image: &str, key: &str, grace: u8| {
            named(
                "Pod",
                json!({"grace": grace, "containers": [{"name": "web", "image": image, "args": [key]}]}),
            )
        };
        let old =
            [pod("web:1", "old-key", 1), named("Service", Value::Null), named("Endpoints", Value::Null)];
        let new =
            [pod("web:2", "new-key", 2), named("Service", Value::Null), named("ConfigMap", Value::Null)];
        let expected = [
            "  + ConfigMap a",
            "  ~ Pod a",
            "      spec.containers[web].args[0]",
            "      spec.containers[web].image: web:1 -> web:2",
            "      spec.grace: 1 -> 2",
            "  - Endpoints a",
        ];
        let difference = Difference::of(&old, &new);
        assert_eq!((difference.lines(), difference.unchanged), (expected.map(String::from).to_vec(), 1));
    }
}
