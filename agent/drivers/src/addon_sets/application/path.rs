//! The way to a value in an object.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One step into an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// A field of a map.
    Field(String),
    /// The element of a list that has this `name`, as containers and variables do.
    Named(String),
    /// The element of a list at this position, from 0.
    Index(usize),
}

/// The steps from an object to one of its values.
pub type Path = Vec<Part>;

/// A path as in `spec.containers[web].image`.
pub fn describe(path: &[Part]) -> String {
    let part = |part: &Part| match part {
        Part::Field(name) => format!(".{name}"),
        Part::Named(name) => format!("[{name}]"),
        Part::Index(index) => format!("[{index}]"),
    };
    path.iter().map(part).collect::<String>().trim_start_matches('.').to_owned()
}

/// The value at a path; none if the object lacks it.
pub fn find<'a>(object: &'a Value, path: &[Part]) -> Option<&'a Value> {
    path.iter().try_fold(object, |at, part| match part {
        Part::Field(name) => at.get(name),
        Part::Named(name) => at.as_array()?.iter().find(|one| one["name"] == **name),
        Part::Index(index) => at.get(index),
    })
}

/// As [`find`], to change the value.
pub fn find_mut<'a>(object: &'a mut Value, path: &[Part]) -> Option<&'a mut Value> {
    path.iter().try_fold(object, |at, part| match part {
        Part::Field(name) => at.get_mut(name),
        Part::Named(name) => at.as_array_mut()?.iter_mut().find(|one| one["name"] == **name),
        Part::Index(index) => at.get_mut(index),
    })
}
