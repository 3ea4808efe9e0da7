//! Fields and their changes as text.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{ObjectId, Values, values};
use crate::basics::words::fingerprint;
use crate::orders::action::{Action, Holder, Label, Taint};
use crate::orders::sentence::{Names, NodeNames};
use crate::orders::validate::{ValueError, cut};

/// The members of a struct and of the structs inside it, without those that are null or empty.
pub(crate) fn members(value: &impl Serialize) -> Values {
    let mut all = Values::new();
    collect("", &serde_json::to_value(value).unwrap_or_default(), &mut all);
    all.retain(|_, text| !text.is_empty());
    all
}

fn collect(name: &str, value: &Value, all: &mut Values) {
    let text = match value {
        Value::Object(inner) => {
            for (name, value) in inner {
                collect(name, value, all);
            }
            return;
        }
        Value::Array(items) => {
            let are_lines = ["manifest", "trust"].contains(&name);
            Vec::from_iter(items.iter().map(element)).join(if are_lines { "\n" } else { ", " })
        }
        other => element(other),
    };
    all.insert(name.to_owned(), text);
}

fn element(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => text_as(other, holder_text)
            .or_else(|| text_as(other, Label::typed))
            .or_else(|| text_as(other, Taint::typed))
            .unwrap_or_else(|| other.to_string()),
    }
}

/// The text of a value that has exactly the members of `T`.
fn text_as<T: DeserializeOwned>(value: &Value, text: fn(&T) -> String) -> Option<String> {
    crate::basics::json::from_tree::<T>(value).ok().as_ref().map(text)
}

fn holder_text(holder: &Holder) -> String {
    let secret: [u8; 32] = Sha256::digest(holder.sealed.concat()).into();
    format!("{} (sealed secret {})", fingerprint(&holder.node.0), fingerprint(&secret))
}

/// The inverse of [`members`] for a flat struct. Missing and empty members get their defaults.
pub(crate) fn from_members<T: Default + Serialize + DeserializeOwned>(
    fields: &Values,
) -> Result<T, ValueError> {
    let mut all = serde_json::to_value(T::default()).unwrap_or_default();
    for (field, text) in fields {
        let unknown = || {
            ValueError::new("fields", format_args!("names {:?}, which this order does not have", cut(field)))
        };
        let member = all.get_mut(field.as_str()).ok_or_else(unknown)?;
        if !text.is_empty() {
            let parsed = serde_json::from_str::<Value>(text).ok().filter(|_| !member.is_string());
            *member = parsed.unwrap_or_else(|| Value::String(text.clone()));
        }
    }
    serde_json::from_value(all)
        .map_err(|e| ValueError::new("fields", format_args!("have an invalid value: {e}")))
}

impl ObjectId {
    /// Its name for people, without an article, and with host names in place of the ids of nodes.
    pub fn describe(&self, names: &impl NodeNames) -> String {
        self.text(Names(names))
    }

    fn text(&self, names: Names<'_>) -> String {
        let text = self.to_string();
        let word = |word: &str| word.parse().map_or_else(|_| word.to_owned(), |node| names.host(&node));
        Vec::from_iter(text.split(' ').map(word)).join(" ")
    }
}

/// The sentence of `with.fields`.
pub(crate) fn sentence(order: &Action, fields: &[String], names: Names<'_>) -> String {
    let new = values(order);
    let change = |field: &String| match new.get(field) {
        Some(value) => format!("set {field}={value}"),
        None => format!("unset {field}"),
    };
    let object = match order {
        // Kubernetes knows the node by the signed name.
        Action::ClusterLabel { cluster, host, .. } => format!("labels of {host} in cluster {cluster}"),
        _ => ObjectId::of(order).map(|object| object.text(names)).unwrap_or_default(),
    };
    format!("{} in the {object}", Vec::from_iter(fields.iter().map(change)).join(", "))
}
