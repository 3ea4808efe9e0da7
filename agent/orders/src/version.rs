//! Versions of Kubernetes as people name them.

use std::cmp::Ordering;
use std::str::FromStr;

use qb_model::{IdError, Version};
use serde::{Deserialize, Serialize};

/// A version of Kubernetes in a request. As text `1.35.8` or `1.35`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ReleaseVersion {
    /// This one.
    Exact(Version),
    /// The newest patch of this minor version: 35 for 1.35.
    #[display("1.{minor}")]
    Newest {
        /// The minor version.
        minor: u32,
    },
}

impl ReleaseVersion {
    /// The version, if it names its patch.
    pub fn exact(&self) -> Option<&Version> {
        match self {
            Self::Exact(version) => Some(version),
            Self::Newest { .. } => None,
        }
    }

    /// Whether it is this version, or its minor version.
    pub fn matches(&self, version: &Version) -> bool {
        match self {
            Self::Exact(own) => own == version,
            Self::Newest { minor } => version.as_str().starts_with(&format!("1.{minor}.")),
        }
    }

    /// The newest of `versions` that matches. A release candidate counts only if no release matches.
    pub fn newest<'a>(&self, versions: impl IntoIterator<Item = &'a Version>) -> Option<&'a Version> {
        versions.into_iter().filter(|version| self.matches(version)).max_by(|a, b| preference(a, b))
    }
}

/// Orders versions by age, with all release candidates before the releases.
pub(crate) fn preference(a: &Version, b: &Version) -> Ordering {
    let is_release = |version: &Version| !version.as_str().contains('-');
    is_release(a).cmp(&is_release(b)).then_with(|| a.precedence(b))
}

/// The second number of a version.
pub fn minor(version: &Version) -> u32 {
    version.as_str().split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or_default()
}

impl FromStr for ReleaseVersion {
    type Err = IdError;

    /// Also takes the `v` that Kubernetes writes before its versions.
    fn from_str(text: &str) -> Result<Self, IdError> {
        let text = text.trim().strip_prefix(['v', 'V']).unwrap_or(text.trim());
        let digits =
            |part: &str| part.bytes().all(|c| c.is_ascii_digit()).then(|| part.parse().ok()).flatten();
        match text.strip_prefix("1.").and_then(digits) {
            Some(minor) => Ok(Self::Newest { minor }),
            None => text.parse().map(Self::Exact).map_err(|error| IdError {
                rule: "a version such as 1.35.8, or 1.35 for its newest patch",
                ..error
            }),
        }
    }
}

impl TryFrom<String> for ReleaseVersion {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}

impl From<ReleaseVersion> for String {
    fn from(version: ReleaseVersion) -> Self {
        version.to_string()
    }
}
