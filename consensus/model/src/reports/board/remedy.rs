//! The remedies that machines report. Helpers, executors and agents of all releases send a remedy as one text, so the
//! wording that decides how it is shown is read here.

use crate::basics::ids::PublicKey;

/// How a machine refers to its own logs.
const NODE_LOGS: &str = "qb node logs NODE";
/// How the remedy of [`trust_publisher`] begins.
const TRUST_PUBLISHER: &str = "qb bundle trust";

/// What a reported remedy, or one of its clauses, asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemedyKind {
    /// An operator reads the machine's logs from any computer.
    ReadLogs,
    /// An owner trusts a publisher again, and signs that on their own computer.
    TrustPublisher,
    /// Anything else, which an operator does on the machine.
    OnMachine,
}

impl RemedyKind {
    /// Reads the form that all releases send.
    pub fn decode(remedy: &str) -> Self {
        if remedy.contains(NODE_LOGS) {
            Self::ReadLogs
        } else if remedy.starts_with(TRUST_PUBLISHER) {
            Self::TrustPublisher
        } else {
            Self::OnMachine
        }
    }
}

/// The remedy for a bundle whose publisher is no longer trusted.
pub fn trust_publisher(name: &str, key: &PublicKey) -> String {
    format!("{TRUST_PUBLISHER} {name} {key}")
}

/// Fills in the machine's name where a remedy refers to its logs.
pub(crate) fn with_host_name(remedy: &str, host: &str) -> String {
    remedy.replace(NODE_LOGS, &format!("qb node logs {host}"))
}

/// The clauses of a remedy that still apply if the work is not retried.
pub fn without_retry(remedy: &str) -> impl Iterator<Item = &str> {
    const RETRY: [&str; 2] = ["tried again", "the step runs again"];
    let clauses = remedy.split("; ").flat_map(|clause| clause.split(", then "));
    clauses.filter(|clause| !clause.is_empty() && !RETRY.iter().any(|words| clause.contains(words)))
}

#[cfg(test)]
mod tests {
    use super::{PublicKey, RemedyKind, trust_publisher};

    #[test]
    fn the_kind_is_read_from_the_reported_text() {
        let trust = trust_publisher("acme", &PublicKey([1; 32]));
        for (remedy, kind) in [
            ("it is tried again; `qb node logs NODE kubelet` shows more", RemedyKind::ReadLogs),
            (trust.as_str(), RemedyKind::TrustPublisher),
            ("swapoff -a", RemedyKind::OnMachine),
        ] {
            assert_eq!(RemedyKind::decode(remedy), kind, "{remedy}");
        }
    }
}
