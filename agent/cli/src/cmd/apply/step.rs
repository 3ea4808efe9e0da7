//! One change of a site, with the command that would make it.

use qb_model::action::Action;
use qb_orders::Request;

use crate::cmd::work::Work;
use crate::text::{clean, quoted};

/// One change.
#[derive(serde::Serialize)]
pub(super) struct Step {
    /// The arguments of the `qb` command that would make it. They are shown and compared, and never run.
    pub arguments: Vec<String>,
    /// The lines that an add-on gets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub manifest: Vec<String>,
    /// What is carried out.
    #[serde(skip)]
    pub work: Work,
    /// Its old and new values, as indented lines.
    #[serde(skip)]
    pub details: Vec<String>,
}

/// The arguments of a command.
pub(super) fn line(command: &[&str], more: impl IntoIterator<Item = String>) -> Vec<String> {
    command.iter().map(|&word| word.to_owned()).chain(more).collect()
}

impl Step {
    pub(super) fn new(arguments: Vec<String>, work: Work) -> Self {
        let manifest = match work.request() {
            Some(Request::Do(Action::ClusterAddonSet { manifest, .. })) => manifest.clone(),
            _ => Vec::new(),
        };
        Self { arguments, manifest, work, details: Vec::new() }
    }

    /// As people would type it.
    pub(super) fn text(&self) -> String {
        // Certificates have many lines.
        let words = self
            .arguments
            .iter()
            .map(|word| if word.starts_with("--trust=") { "--trust=TEXT" } else { word });
        let words = words.map(|word| if word.starts_with("--ca=") { "--ca=TEXT" } else { word });
        clean(&words.fold("qb".to_owned(), |all, word| format!("{all} {}", quoted(word))))
    }
}

/// The indented line for a field that changes. `shown` gives the text for a value.
pub(super) fn difference_line(
    field: &str,
    old: Option<&String>,
    new: Option<&String>,
    shown: fn(&str) -> String,
) -> String {
    let mark = old.map_or('+', |_| new.map_or('-', |_| '~'));
    let [old, new] = [old, new].map(|value| value.map_or_else(|| "(unset)".to_owned(), |text| shown(text)));
    format!("  {mark} {}", clean(&format!("{field}: {old} -> {new}")))
}
