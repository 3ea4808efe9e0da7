//! `waiting_on`: why nothing happens, since when, and what clears it.

use serde::{Deserialize, Serialize};

use crate::basics::ids::Millis;

/// How a machine's remedy refers to its own logs. [`WaitingOn::about_machine`] fills in the name.
pub const NODE_LOGS: &str = "qb node logs NODE";
/// Begins a machine's remedy for a publisher that is no longer trusted.
pub const TRUST_PUBLISHER: &str = "qb bundle trust";

/// What ends a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Clears {
    /// Time, or work that is in progress.
    Itself,
    /// A person must act.
    Person,
    /// Nothing ends it. The text says what to do instead.
    Never,
}

/// One cause: the first in the causal chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingOn {
    /// Stable code, e.g. `node.authorize`.
    pub code: String,
    /// What waits: a node's, cluster's or intent's name.
    pub subject: String,
    /// The sentence without its subject: "waits for an administrator to authorize it".
    pub text: String,
    /// Since when.
    pub since: Millis,
    /// What clears it.
    pub clears: Clears,
    /// The role a person needs, where one must act.
    pub role: Option<String>,
    /// The command that clears it, whole.
    pub command: Option<String>,
    /// The machine to type it on, where that matters.
    pub host: Option<String>,
    /// How many further causes there are.
    pub more: u32,
}

impl WaitingOn {
    /// A wait that clears by itself.
    pub fn itself(code: &str, subject: &str, text: impl Into<String>, since: Millis) -> Self {
        Self {
            code: code.to_owned(),
            subject: subject.to_owned(),
            text: text.into(),
            since,
            clears: Clears::Itself,
            role: None,
            command: None,
            host: None,
            more: 0,
        }
    }

    /// A wait for a person with `role`, who types `command`.
    pub fn person(
        code: &str,
        subject: &str,
        text: impl Into<String>,
        since: Millis,
        (role, command): (&str, String),
    ) -> Self {
        Self {
            clears: Clears::Person,
            role: Some(role.to_owned()),
            command: Some(command),
            ..Self::itself(code, subject, text, since)
        }
    }

    /// Takes over the remedy of the wait that causes this one, if that needs a person.
    #[must_use]
    pub(crate) fn with_remedy_of(self, cause: Option<Self>) -> Self {
        match cause.filter(|cause| cause.clears == Clears::Person) {
            Some(Self { clears, role, command, host, .. }) => Self { clears, role, command, host, ..self },
            None => self,
        }
    }

    /// Says which machine a remedy is about that the machine itself worded. It is typed there, unless it asks the
    /// machine from afar: then the name takes the place of `NODE`.
    #[must_use]
    pub fn about_machine(self, host: &str) -> Self {
        match self.command.as_ref().filter(|command| command.contains(NODE_LOGS)) {
            Some(command) => {
                Self { command: Some(command.replace(NODE_LOGS, &format!("qb node logs {host}"))), ..self }
            }
            // An owner signs this on their own computer.
            None if self.command.as_ref().is_some_and(|command| command.starts_with(TRUST_PUBLISHER)) => {
                Self { role: Some("owner".to_owned()), ..self }
            }
            None => Self { host: Some(host.to_owned()), ..self },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_remedy_that_needs_a_login_names_where_it_is_typed() {
        let shown = |remedy: &str| {
            let wait = WaitingOn::person("step.failed", "h2", "", Millis(0), ("operator", remedy.to_owned()));
            let WaitingOn { host, command, .. } = wait.about_machine("h2");
            (host, command.unwrap_or_default())
        };
        assert_eq!(shown("see `qb node logs NODE kubelet`"), (None, "see `qb node logs h2 kubelet`".into()));
        assert_eq!(shown("qb bundle trust a b"), (None, "qb bundle trust a b".into()));
        assert_eq!(shown("swapoff -a"), (Some("h2".into()), "swapoff -a".into()));
    }
}
