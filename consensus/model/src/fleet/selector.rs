//! Selects sites by their labels, in the syntax of Kubernetes.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use crate::basics::ids::IdError;
use crate::orders::action::{Label, check_label};

/// The longest selector, in bytes.
const MAX_BYTES: usize = 2_048;
const SYNTAX: &str = "KEY=VALUE, KEY!=VALUE, KEY, !KEY, KEY in (A,B) or KEY notin (A,B), joined by commas";

/// Requirements that a site's labels must all meet. The empty selector matches every site.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector(BTreeSet<Requirement>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Requirement {
    key: String,
    is_negated: bool,
    /// Empty for any value.
    values: BTreeSet<String>,
}

impl Selector {
    /// The selector that matches every site.
    pub fn all() -> Self {
        Self::default()
    }

    /// Whether it has no requirements.
    pub fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a site with these labels is selected. `!=` and `notin` also match a site without that key.
    pub fn matches(&self, labels: &[Label]) -> bool {
        self.0.iter().all(|Requirement { key, is_negated, values }| {
            let has =
                |label: &Label| label.key == *key && (values.is_empty() || values.contains(&label.value));
            labels.iter().any(has) != *is_negated
        })
    }
}

impl Requirement {
    fn parse(text: &str) -> Option<Self> {
        let (key, is_negated, values) = if let Some((head, list)) = text.split_once('(') {
            let (key, operator) = head.trim_end().rsplit_once(' ')?;
            let values = list.strip_suffix(')').filter(|_| matches!(operator, "in" | "notin"))?;
            (key, operator == "notin", values.split(',').collect())
        } else if let Some((key, value)) = text.split_once("!=") {
            (key, true, vec![value])
        } else if let Some((key, value)) = text.split_once("==").or_else(|| text.split_once('=')) {
            (key, false, vec![value])
        } else {
            (text.strip_prefix('!').unwrap_or(text), text.starts_with('!'), Vec::new())
        };
        let key = key.trim().to_owned();
        let values: BTreeSet<String> = values.into_iter().map(|value| value.trim().to_owned()).collect();
        let is_label =
            |value: &str| check_label(&Label { key: key.clone(), value: value.to_owned() }).is_ok();
        let is_valid = is_label("") && values.iter().all(|value| is_label(value));
        is_valid.then_some(Self { key, is_negated, values })
    }

    fn text(&self) -> String {
        let (key, not) = (&self.key, if self.is_negated { "!" } else { "" });
        match Vec::from_iter(self.values.iter().map(String::as_str)).as_slice() {
            [] => format!("{not}{key}"),
            [value] => format!("{key}{not}={value}"),
            values => {
                format!("{key} {} ({})", if self.is_negated { "notin" } else { "in" }, values.join(","))
            }
        }
    }
}

impl FromStr for Selector {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        if text.is_empty() {
            return Ok(Self::all());
        }
        if text.len() > MAX_BYTES {
            return Err(IdError::new("selector", text, "at most 2048 bytes"));
        }
        let mut in_list = false;
        let terms = text.split(|c: char| {
            in_list = c == '(' || (in_list && c != ')');
            c == ',' && !in_list
        });
        let all: Option<BTreeSet<_>> = terms.map(|term| Requirement::parse(term.trim())).collect();
        all.map(Self).ok_or_else(|| IdError::new("selector", text, SYNTAX))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(Requirement::text)).join(","))
    }
}

crate::serde_as_text!(Selector);
