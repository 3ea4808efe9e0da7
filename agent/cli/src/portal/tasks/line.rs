//! Builds a command line, by the rules of [`super::request`].

use qb_model::NodeId;
use qb_model::words::fingerprint;

/// The arguments of a command, without `qb`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line(pub(super) Vec<String>);

impl Line {
    /// `command` holds nouns and verb, separated by spaces.
    pub(super) fn of(command: &'static str) -> Self {
        Self(command.split(' ').map(str::to_owned).collect())
    }

    pub(super) fn with(mut self, word: impl std::fmt::Display) -> Self {
        self.0.push(word.to_string());
        self
    }

    /// Adds the flag once for each value.
    pub(super) fn flag(self, name: &str, values: impl IntoIterator<Item = impl std::fmt::Display>) -> Self {
        values.into_iter().fold(self, |line, value| line.with(format_args!("--{name}={value}")))
    }

    pub(super) fn switch(self, name: &str, is_on: bool) -> Self {
        if is_on { self.with(format_args!("--{name}")) } else { self }
    }

    /// Names the machines by fingerprint, so that no door can substitute another.
    pub(super) fn authorize(nodes: &[NodeId]) -> Self {
        nodes.iter().fold(Self::of("node authorize"), |line, node| line.with(fingerprint(&node.0)))
    }
}
