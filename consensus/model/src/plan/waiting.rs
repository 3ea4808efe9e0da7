//! `waiting_on`: why nothing happens, since when, and what clears it.

use serde::{Deserialize, Serialize};

use crate::basics::ids::Millis;
use crate::reports::board::remedy::{self, RemedyKind};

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
    pub fn with_remedy_of(self, cause: Option<Self>) -> Self {
        match cause.filter(|cause| cause.clears == Clears::Person) {
            Some(Self { clears, role, command, host, .. }) => Self { clears, role, command, host, ..self },
            None => self,
        }
    }

    /// Says that the command is typed on this machine.
    #[must_use]
    pub fn on_machine(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }

    /// Says who runs a remedy that the machine `host` itself has worded, and where. For a command that is worded here, use
    /// [`Self::on_machine`].
    #[must_use]
    pub fn about_machine(self, host: &str) -> Self {
        let command = self.command.as_deref().unwrap_or_default();
        match RemedyKind::decode(command) {
            RemedyKind::ReadLogs => {
                let command = Some(remedy::with_host_name(command, host));
                Self { command, ..self }
            }
            RemedyKind::TrustPublisher => Self { role: Some("owner".to_owned()), ..self },
            RemedyKind::OnMachine => self.on_machine(host),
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
