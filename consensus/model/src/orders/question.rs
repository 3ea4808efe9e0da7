//! What an operator may ask a machine without a login: lines of its journal, or one of a closed set of checks.
//!
//! A grant signs the digest of a question's JSON. Question and replies travel inside a tunnel, which doors address by
//! [`tunnel_name`] in place of a cluster's name.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{IdError, Millis, Name, NodeId};

/// Most lines of the journal in one reply.
pub const MAX_LINES: u16 = 2_000;

/// The name under which doors and relays find the tunnel to a node.
///
/// # Errors
/// None in practice: 37 letters, digits and a hyphen are a name.
pub fn tunnel_name(node: &NodeId) -> Result<Name, IdError> {
    node.0.iter().take(16).fold("node-".to_owned(), |name, byte| format!("{name}{byte:02x}")).parse()
}

/// A look at a machine that changes nothing and takes no argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// File systems with their space and inodes.
    Disks,
    /// Network interfaces with their addresses and counters.
    Links,
    /// Routes of all tables.
    Routes,
    /// Processes, without their arguments, which may hold secrets.
    Processes,
    /// Installed packages.
    Packages,
    /// The kernel's last messages.
    KernelLog,
    /// Services of systemd with their states.
    Services,
}

impl Check {
    /// All checks with the words that people type.
    pub const ALL: [(Self, &str); 7] = [
        (Self::Disks, "disks"),
        (Self::Links, "links"),
        (Self::Routes, "routes"),
        (Self::Processes, "processes"),
        (Self::Packages, "packages"),
        (Self::KernelLog, "kernel-log"),
        (Self::Services, "services"),
    ];

    /// The word that people type.
    pub fn word(self) -> &'static str {
        Self::ALL.iter().find(|(check, _)| *check == self).map_or("", |(_, word)| word)
    }
}

/// Which lines of the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Logs {
    /// A unit of systemd; none for the services of qb and Kubernetes.
    pub unit: Option<String>,
    /// No line is older, by the machine's clock.
    pub since_ms: Millis,
    /// Of more lines, only the newest so many: 1 to [`MAX_LINES`].
    pub lines: u16,
    /// Whether new lines follow until the grant ends.
    pub follow: bool,
}

/// One question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum Question {
    /// Lines of the journal.
    #[display("the log of {}", _0.unit.as_deref().unwrap_or("its services"))]
    Logs(Logs),
    /// A check.
    #[display("the check {}", _0.word())]
    Check(Check),
}

impl Question {
    /// Reads the bytes that a grant names.
    ///
    /// # Errors
    /// They are no question that this release knows, or a value is out of its bounds.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let question: Self = serde_json::from_slice(bytes)
            .map_err(|_| "this node does not know the question: upgrade its agent".to_owned())?;
        question.validate().map(|()| question)
    }

    /// Checks its values. A unit's name becomes an argument of `journalctl`, so it can be neither an option nor a pattern.
    ///
    /// # Errors
    /// The value that is wrong, and what would be right.
    pub fn validate(&self) -> Result<(), String> {
        let Self::Logs(logs) = self else { return Ok(()) };
        let is_unit = |unit: &str| {
            unit.len() <= 128
                && unit.starts_with(|c: char| c.is_ascii_alphanumeric())
                && unit.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:".contains(c))
        };
        match &logs.unit {
            Some(unit) if !is_unit(unit) => {
                Err(format!("the unit is {unit:?}: name one such as kubelet or ssh.service"))
            }
            _ if !(1..=MAX_LINES).contains(&logs.lines) => {
                Err(format!("lines is {}: give 1 to {MAX_LINES}", logs.lines))
            }
            _ => Ok(()),
        }
    }
}

/// A part of an answer. In the tunnel each one is a line of JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The lines, oldest first, without what looks like a secret.
    pub lines: Vec<String>,
    /// Whether there were more lines than fit.
    pub is_cut: bool,
    /// The time of the newest line of the journal that was read so far, in microseconds since 1970.
    pub newest_us: u64,
    /// Why there is no answer, with the remedy. Nothing follows then.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_never_an_option_or_a_pattern() {
        let of = |unit: &str| {
            let logs = Logs { unit: Some(unit.to_owned()), since_ms: Millis(0), lines: 1, follow: false };
            Question::parse(&serde_json::to_vec(&Question::Logs(logs)).unwrap())
        };
        assert!(of("getty@tty1.service").is_ok());
        for bad in ["", "--vacuum-size=1", "*", "a b", "/dev/sda", "a\n"] {
            assert!(of(bad).is_err(), "{bad:?}");
        }
        assert!(Question::parse(br#"{"check":"shell"}"#).is_err());
    }
}
