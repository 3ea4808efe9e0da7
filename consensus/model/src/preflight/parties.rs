//! The hosts that a finding is about. Findings store them as a text, which is converted here.

use std::fmt;

use super::listed;

/// Hosts or addresses that one finding names.
pub(super) const NAMED: usize = 4;

/// The hosts that a finding is about, displayed as its subject. A name may also be a count, such as `5 nodes`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Parties<'a> {
    /// One host, or several that have something in common.
    Hosts(Vec<&'a str>),
    /// A sender and a receiver.
    Pair(&'a str, &'a str),
}

impl<'a> Parties<'a> {
    /// Reads the subject of a finding.
    pub(super) fn decode(subject: &'a str) -> Self {
        match subject.split_once(" > ") {
            Some((from, to)) => Self::Pair(from, to),
            None => Self::Hosts(subject.split(", ").collect()),
        }
    }
}

impl fmt::Display for Parties<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hosts(names) => f.write_str(&listed(names, NAMED)),
            Self::Pair(from, to) => write!(f, "{from} > {to}"),
        }
    }
}
