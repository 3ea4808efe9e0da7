//! Why a request has no plan.

use serde::Serialize;

use crate::version::ReleaseVersion;

/// The kind of an error. `qb` derives its exit code from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorKind {
    /// The request is wrong.
    Usage,
    /// It is valid, but does not fit the site.
    Refused,
    /// It would fail at every site of a fleet.
    Failed,
    /// What is known of the site is not enough, and it cannot be reached.
    Unreachable,
}

/// A bundle that a plan needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Missing {
    /// The driver, or the bundle name of an add-on.
    pub name: String,
    /// Its version; none for any.
    pub version: Option<ReleaseVersion>,
}

/// An error with its remedy. Its texts can quote what was typed, so whoever prints them escapes control characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    /// Its kind.
    pub kind: ErrorKind,
    /// What is wrong, as a sentence.
    pub text: String,
    /// What to do about it.
    pub remedy: Option<String>,
    /// Set if a bundle is missing. The caller can get it and plan again.
    pub missing: Option<Box<Missing>>,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), remedy: None, missing: None }
    }

    pub(crate) fn usage(text: impl Into<String>) -> Self {
        Self::new(ErrorKind::Usage, text)
    }

    pub(crate) fn refused(text: impl Into<String>) -> Self {
        Self::new(ErrorKind::Refused, text)
    }

    /// For a value that the model refuses.
    pub(crate) fn invalid(why: impl std::fmt::Display) -> Self {
        Self::usage(format!("{}.", why.to_string().trim_end_matches('.')))
    }

    pub(crate) fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }
}

/// The most similar of some names, if one is similar enough to be a typing error.
pub fn nearest<'a>(name: &str, among: &[&'a str]) -> Option<&'a str> {
    let scored = among.iter().map(|known| (strsim::jaro_winkler(name, known), *known));
    scored.filter(|(score, _)| *score > 0.75).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, known)| known)
}

/// A sentence with a leading blank that suggests another name; empty if none is similar.
pub(crate) fn suggestion(name: &str, among: &[&str]) -> String {
    let near = nearest(name, among).filter(|near| *near != name);
    near.map(|near| format!(" Did you mean {near}?")).unwrap_or_default()
}
