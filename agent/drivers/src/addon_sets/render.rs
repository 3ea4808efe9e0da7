//! The objects of a release with some values. Manifests are parsed first and changed as data, so no value can become
//! structure. An edit whose place is missing is an error: the publisher has changed the manifest.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::settings::Settings;
use serde::Deserialize;
use serde_json::Value;

use super::rollout::items;
use super::{Release, Set, Values};

/// Objects that a set adds to those of its files.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Objects {
    /// `NAME=VALUE`, or `NAME` for any value; none for always.
    when: Option<String>,
    /// A list of them.
    yaml: String,
}

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Edit {
    when: Option<String>,
    /// `KIND/NAME`.
    object: String,
    /// A JSON pointer. Maps on the way are made; `-` at its end appends to a list.
    path: String,
    /// The new value there.
    set: Option<Value>,
    /// A part of the text there, and what takes its place.
    replace: Option<[String; 2]>,
}

/// What stands for `{{NAME}}`: within a text, and as a whole value.
struct Names(BTreeMap<String, (String, Value)>);

impl Names {
    fn is_so(&self, when: Option<&str>) -> Result<bool, String> {
        let Some(when) = when else { return Ok(true) };
        let (name, wanted) = when.split_once('=').map_or((when, None), |(name, value)| (name, Some(value)));
        let (value, _) = self.get(name)?;
        Ok(wanted.map_or(!value.is_empty(), |wanted| wanted == value))
    }

    fn get(&self, name: &str) -> Result<&(String, Value), String> {
        self.0.get(name).ok_or_else(|| format!("the add-on uses {name:?}, which is not one of its options"))
    }

    fn text(&self, mut rest: &str) -> Result<String, String> {
        let mut done = String::new();
        while let Some((before, (name, after))) =
            rest.split_once("{{").and_then(|(a, b)| Some((a, b.split_once("}}")?)))
        {
            done.extend([before, &self.get(name)?.0]);
            rest = after;
        }
        Ok(done + rest)
    }

    fn fill(&self, value: &mut Value) -> Result<(), String> {
        match value {
            Value::String(text) => {
                let whole = text.strip_prefix("{{").and_then(|rest| self.0.get(rest.strip_suffix("}}")?));
                *value =
                    whole.map_or_else(|| self.text(text).map(Value::from), |(_, typed)| Ok(typed.clone()))?;
                Ok(())
            }
            Value::Array(all) => all.iter_mut().try_for_each(|one| self.fill(one)),
            Value::Object(all) => all.values_mut().try_for_each(|one| self.fill(one)),
            _ => Ok(()),
        }
    }
}

/// The documents of a text, read as Kubernetes reads them, by YAML 1.1: `0400` is a number to the base 8, `yes` is true.
fn documents(text: &str) -> Result<Vec<Value>, String> {
    let all: Result<Vec<Value>, _> = crate::yaml::documents(text, crate::yaml::Dialect::Kubernetes);
    Ok(all.map_err(|e| e.without_snippet().to_string())?.into_iter().filter(|one| !one.is_null()).collect())
}

/// `KIND/NAME` of an object.
pub fn identity(object: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    format!("{}/{}", text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// The place that a pointer names, made if it is missing; none if something else is in its way.
fn place<'a>(object: &'a mut Value, path: &str) -> Option<&'a mut Value> {
    path.strip_prefix('/')?.split('/').try_fold(object, |at, part| match part.parse::<usize>() {
        Ok(index) => at.as_array_mut()?.get_mut(index),
        Err(_) if part == "-" => {
            let list = at.as_array_mut()?;
            list.push(Value::Null);
            list.last_mut()
        }
        Err(_) if at.is_null() || at.is_object() => Some(&mut at[part.replace("~1", "/").replace("~0", "~")]),
        Err(_) => None,
    })
}

impl Edit {
    fn apply(&self, objects: &mut [Value], names: &Names) -> Result<(), String> {
        let missing = |what: &str| {
            format!("the manifests have no {what} for the edit of {} at {}", self.object, self.path)
        };
        let object = objects.iter_mut().find(|object| identity(object) == self.object);
        let at =
            place(object.ok_or_else(|| missing("object"))?, &self.path).ok_or_else(|| missing("place"))?;
        match (&self.set, &self.replace) {
            (Some(value), None) => {
                at.clone_from(value);
                names.fill(at)
            }
            (None, Some([old, new])) => {
                let text = at
                    .as_str()
                    .filter(|text| text.contains(old))
                    .ok_or_else(|| missing(&format!("{old:?}")))?;
                *at = text.replace(old, &names.text(new)?).into();
                Ok(())
            }
            _ => Err(format!("the edit of {} at {} needs either set or replace", self.object, self.path)),
        }
    }
}

/// Has the containers of an object take their images from the node, which has those of the bundle.
fn use_own_images(object: &mut Value, release: &Release) -> Result<(), String> {
    let name = identity(object);
    for list in ["/spec/template/spec/initContainers", "/spec/template/spec/containers"] {
        let containers = object.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter_map(Value::as_object_mut) {
            let image = container.get("image").and_then(Value::as_str).unwrap_or_default();
            if !release.images.iter().any(|own| own.split('@').next() == Some(image)) {
                return Err(format!("{name} runs {image:?}, which is not among the images of the release"));
            }
            container.insert("imagePullPolicy".to_owned(), "IfNotPresent".into());
        }
    }
    Ok(())
}

/// The objects of an add-on, in the order in which they are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rendered {
    /// Those of kinds that Kubernetes has.
    pub first: Vec<Value>,
    /// Those of kinds that the add-on defines. Its pods must run before: they are asked about each.
    pub later: Vec<Value>,
}

impl Rendered {
    /// All of them.
    pub fn all(&self) -> impl Iterator<Item = &Value> {
        self.first.iter().chain(&self.later)
    }
}

impl Set {
    /// Renders a release from the texts of its manifests, for a cluster with these settings.
    ///
    /// # Errors
    /// A value or a manifest is wrong, or the set does not fit its manifests.
    pub fn render(
        &self,
        release: &Release,
        files: &[String],
        chosen: &Values,
        settings: &Settings,
    ) -> Result<Rendered, String> {
        let values = self.complete(chosen)?;
        self.check(&values, settings)?;
        let plain = |name: &str, text: String| (name.to_owned(), (text.clone(), text.into()));
        let mut names = Names(BTreeMap::from([
            plain("version", release.version.to_string()),
            plain("pods", settings.pods.to_string()),
            ("endpoint-port".to_owned(), (settings.port.to_string(), settings.port.into())),
        ]));
        for option in &self.options {
            names.0.extend(
                values
                    .get(&option.name)
                    .map(|value| (option.name.clone(), (value.clone(), option.typed(value)))),
            );
        }
        let mut objects = Vec::new();
        for text in files {
            objects.extend(documents(text).map_err(|why| format!("a manifest is not valid YAML: {why}"))?);
        }
        for more in &self.objects {
            if names.is_so(more.when.as_deref())? {
                for mut list in documents(&more.yaml)
                    .map_err(|why| format!("the add-on's objects are not valid YAML: {why}"))?
                {
                    names.fill(&mut list)?;
                    objects.extend(
                        list.as_array().ok_or("the add-on's objects are not a list")?.iter().cloned(),
                    );
                }
            }
        }
        for edit in &self.edits {
            if names.is_so(edit.when.as_deref())? {
                edit.apply(&mut objects, &names)?;
            }
        }
        objects.iter_mut().try_for_each(|object| use_own_images(object, release))?;
        let all = Value::from(objects);
        let definitions = items(&all).filter(|object| object["kind"] == "CustomResourceDefinition");
        let groups: BTreeSet<&str> =
            definitions.filter_map(|object| object["spec"]["group"].as_str()).collect();
        let (later, first) = items(&all).cloned().partition(|object| {
            object["apiVersion"]
                .as_str()
                .and_then(|api| api.split_once('/'))
                .is_some_and(|(group, _)| groups.contains(group))
        });
        Ok(Rendered { first, later })
    }
}
