//! Values that a chart generates anew at each rendering, such as passwords and certificates. They are found by rendering
//! twice, and replaced by those that the cluster has. Pure.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets::application::path::{Path, describe, find, find_mut};
use serde_json::Value;

use super::difference::changed_paths;
use super::kinds::{identity, is_secret, title};
use crate::text::{clean, names};

/// A field that differs between two renderings.
pub(super) struct Generated {
    /// The index of its object in the first rendering.
    pub object: usize,
    /// Empty for a Secret with a generated name.
    path: Path,
    /// Its value in each rendering, decoded if `is_encoded`.
    values: [Value; 2],
    /// Whether it is a text in the base64 data of a Secret.
    is_encoded: bool,
}

/// The generated fields, by what became of them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outcome {
    /// They have the cluster's value.
    pub kept: BTreeSet<String>,
    /// They have a new one.
    pub new: BTreeSet<String>,
    /// Each site keeps its value, or makes one.
    pub by_site: BTreeSet<String>,
    /// Each site keeps its value, and all that have none get the same.
    pub shared: BTreeSet<String>,
    /// Those that a site cannot make, and because of which all are shared.
    pub unexplained: BTreeSet<String>,
}

impl Outcome {
    /// Whether sites fill in values.
    pub(super) fn has_recipe(&self) -> bool {
        !(self.by_site.is_empty() && self.shared.is_empty())
    }

    /// The warning that sites will have values in common, with its remedy.
    pub(super) fn sharing(&self) -> Option<String> {
        (!self.shared.is_empty()).then(|| {
            clean(&format!(
                "A site cannot generate {}, which may depend on other values. So all sites that lack the generated values \
                 get the same ones. To avoid that, give this with --values, or set each site with --site.",
                names(&Vec::from_iter(&self.unexplained))))
        })
    }
}

fn decode(value: &Value) -> Option<Value> {
    String::from_utf8(STANDARD.decode(value.as_str()?).ok()?).ok().map(Value::from)
}

/// The generated fields of `first`, the shortest first. Annotations of pod templates do not count: charts change them in
/// order to restart pods.
pub(super) fn compare(first: &[Value], second: &[Value]) -> Vec<Generated> {
    let (second, mut all) = (BTreeMap::from_iter(second.iter().map(|it| (identity(it), it))), Vec::new());
    for (object, one) in first.iter().enumerate() {
        let Some(other) = second.get(&identity(one)) else {
            let values = [Value::Null, Value::Bool(true)];
            all.extend(is_secret(one).then(|| Generated {
                object,
                path: Path::new(),
                values,
                is_encoded: false,
            }));
            continue;
        };
        for path in changed_paths(one, other) {
            let name = describe(&path);
            if name.contains("template.metadata.annotations") {
                continue;
            }
            let values = [one, *other].map(|it| find(it, &path).cloned().unwrap_or_default());
            let decoded = decode(&values[0]).zip(decode(&values[1]));
            let decoded = decoded.filter(|_| is_secret(one) && name.starts_with("data."));
            let is_encoded = decoded.is_some();
            all.push(Generated { object, path, values: decoded.map_or(values, Into::into), is_encoded });
        }
    }
    all.sort_by_key(|field| field.values[0].as_str().map_or(0, str::len));
    all
}

impl Generated {
    /// The object and the field, without its value.
    pub(super) fn name(&self, objects: &[Value]) -> String {
        let object = objects.get(self.object).map(title).unwrap_or_default();
        format!("{object} {}", describe(&self.path)).trim_end().to_owned()
    }

    /// Its values after each generated text that is known was replaced by the cluster's.
    fn with_replacements(&self, known: &[[String; 3]]) -> [Value; 2] {
        let mut values = self.values.clone();
        for (rendering, value) in values.iter_mut().enumerate() {
            if let Value::String(text) = value {
                known.iter().rev().for_each(|texts| *text = text.replace(&texts[rendering], &texts[2]));
            }
        }
        values
    }

    fn stored(&self, live: &BTreeMap<usize, Value>) -> Option<Value> {
        let value = find(live.get(&self.object).filter(|_| !self.path.is_empty())?, &self.path)?;
        if self.is_encoded { decode(value) } else { Some(value.clone()) }
    }

    fn write(&self, objects: &mut [Value], value: Value) {
        let object = objects.get_mut(self.object).filter(|_| !self.path.is_empty());
        if let Some(place) = object.and_then(|object| find_mut(object, &self.path)) {
            *place = match value {
                Value::String(text) if self.is_encoded => STANDARD.encode(text).into(),
                other => other,
            };
        }
    }
}

/// Gives generated fields the values of the `live` objects, which are indexed like `objects`. A longer text that holds a
/// generated one, such as a URL with a password, gets only that part replaced, so its other changes take effect.
pub(super) fn keep(objects: &mut [Value], fields: &[Generated], live: &BTreeMap<usize, Value>) -> Outcome {
    let (mut known, mut outcome, mut open) = (Vec::new(), Outcome::default(), Vec::new());
    for field in fields {
        let [first, second] = field.with_replacements(&known);
        let Some(stored) = field.stored(live).filter(|_| first != second) else {
            open.push(field);
            continue;
        };
        let texts = [&field.values[0], &field.values[1], &stored].map(|it| it.as_str().map(str::to_owned));
        if let [Some(first), Some(second), Some(stored)] = texts
            && !(first.is_empty() || second.is_empty())
        {
            let plain = [first, second, stored];
            known.extend([plain.clone().map(|text| STANDARD.encode(text)), plain]);
        }
        field.write(objects, stored);
        outcome.kept.insert(field.name(objects));
    }
    for field in open {
        let [first, second] = field.with_replacements(&known);
        if first == second { &mut outcome.kept } else { &mut outcome.new }.insert(field.name(objects));
        field.write(objects, first);
    }
    outcome
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn chart(password: &str, host: &str, token: &str, restart: &str) -> Vec<Value> {
        let secret = |name: &str, mut data: Value| {
            let texts = data.as_object_mut().unwrap().values_mut();
            texts.for_each(|text| *text = STANDARD.encode(text.as_str().unwrap()).into());
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data})
        };
        let env =
            json!([{"name": "HOST", "value": host}, {"name": "BASIC", "value": STANDARD.encode(password)}]);
        let pod = json!({"metadata": {"annotations": {"restart": restart}}, "spec": {"containers": [{"name": "a", "env": env}]}});
        vec![
            secret("new", json!({"copy": password, "token": token})),
            secret("db", json!({"password": password, "url": format!("pg://shop:{password}@{host}")})),
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": pod}}),
        ]
    }

    #[test]
    fn a_generated_password_stays_wherever_it_is_used() {
        let live = chart("stored", "old-host", "", "0").into_iter().enumerate().skip(1).collect();
        let mut objects = chart("first-1", "new-host", "token-1", "1");
        let fields = compare(&objects, &chart("other-2", "new-host", "token-2", "2"));
        let outcome = keep(&mut objects, &fields, &live);
        assert_eq!(objects, chart("stored", "new-host", "token-1", "1"));
        assert_eq!(
            (outcome.kept.len(), Vec::from_iter(outcome.new)),
            (4, vec!["Secret new data.token".to_owned()])
        );
    }

    #[test]
    fn without_stored_values_the_first_rendering_counts() {
        let mut objects = chart("first-1", "host", "same", "1");
        let fields = compare(&objects, &chart("other-2", "host", "same", "2"));
        let outcome = keep(&mut objects, &fields, &BTreeMap::new());
        assert_eq!(
            (objects, outcome.kept.len(), outcome.new.len()),
            (chart("first-1", "host", "same", "1"), 0, 4)
        );
    }
}
