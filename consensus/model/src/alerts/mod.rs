//! Alerts: the leader evaluates every rule once a second, as a pure function of state, reports and the alerts
//! that fired before. `table.rs` lists all alerts, and `metrics.rs` those that compare a value with thresholds.
//!
//! ```text
//!  AlertInput (state, board, history) ─ rules ─> Reading per rule and subject ─┐
//!  AlertList (firing, pending, resolved lately) ───────────────────────────────┴─> Verdict ─> AlertList
//! ```
//! A reading is failing, healthy, or unknown: between two thresholds, or without a current report. An alert
//! fires on failing readings and resolves on healthy ones that last, so that it does not flap at a threshold.

mod authority;
mod backups;
mod commands;
mod lifetime;
mod measured;
mod memory;
mod metrics;
mod rules;
mod table;
mod text;
mod upgrade_plan;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::basics::ids::{HostName, Millis, Name, NodeId};
use crate::basics::words::{count, listed};
use crate::reports::board::Board;
use crate::reports::history::History;
use crate::site::state::SiteState;

pub use commands::with_site;
pub use lifetime::expiring_keys;
pub use measured::{noteworthy, try_rule};
pub use memory::{AlertChange, AlertList, AlertListVersion};
pub use metrics::Metric;
pub use table::{Entry, OF_RELAYS, Rule, page, texts};
pub use upgrade_plan::upgrade_notes;

/// Milliseconds for which a new leader, or one that was paused, calls no node silent: it has no reports yet.
pub const GRACE_MS: u64 = crate::plan::why::SILENT_MS;
/// How long resolved alerts are listed, in milliseconds.
pub const RESOLVED_MS: u64 = crate::basics::limits::DAY_MS;
/// The most resolved alerts that are listed. The oldest are dropped first.
pub const MAX_RESOLVED: usize = 256;
/// The most alerts that fire at once. At 300 bytes each, they and the resolved ones fit an answer of 1 MiB.
pub const MAX_FIRING: usize = 2_000;
/// The most bytes of an alert's text: room for the longest cause that a node can report, and the words before it.
pub const TEXT_CHARS: usize = 850;
/// The most bytes of all texts in a list that is sent to another node: see [`MAX_FIRING`].
const LIST_TEXT_BYTES: usize = (MAX_FIRING + MAX_RESOLVED) * 160;

/// How urgent an alert is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Something will fail, or has failed and others do its work.
    Warning,
    /// Something that the site needs has failed, or will within hours.
    Critical,
}

impl Severity {
    /// The word shown to people.
    pub fn word(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Which layer an alert is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Layer {
    /// The machine.
    Host,
    /// Kubernetes: its services on the machines, its certificates.
    Kubernetes,
    /// Add-ons of a cluster.
    AddOn,
    /// qb itself.
    Qb,
}

impl Layer {
    /// The word in views.
    pub fn word(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Kubernetes => "kubernetes",
            Self::AddOn => "add-on",
            Self::Qb => "qb",
        }
    }
}

/// What an alert is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum About {
    /// A node.
    Node(NodeId),
    /// A cluster.
    Cluster(Name),
    /// The site.
    Site,
}

/// Identifies an alert: each rule fires once for each node, cluster or site.
pub type Key = (Rule, About);

/// An alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// What is watched.
    pub rule: Rule,
    /// What it is about.
    pub about: About,
    /// The name of that node, cluster or site.
    pub subject: String,
    /// How bad it is.
    pub severity: Severity,
    /// The text, without the subject that it begins with.
    pub text: String,
    /// When the problem began, by the clock of the leader that saw it.
    pub since: Millis,
    /// When it was over; none while it fires.
    pub resolved: Option<Millis>,
}

impl Alert {
    /// The key that identifies it.
    pub fn key(&self) -> Key {
        (self.rule, self.about.clone())
    }

    /// The alert of a door that finds no leader.
    pub fn without_leader(site: &Name, (answer, voters): (usize, usize), since: Millis) -> Self {
        Self {
            rule: Rule::SiteLeader,
            about: About::Site,
            subject: site.to_string(),
            severity: Severity::Critical,
            text: text::no_leader(answer, count(voters, "voter"), voters / 2 + 1),
            since,
            resolved: None,
        }
    }

    /// Adds the names of the machines that do not answer. Without a leader, they have no alerts of their own.
    #[must_use]
    pub fn with_unreachable(mut self, mut hosts: Vec<&HostName>) -> Self {
        hosts.sort();
        if !hosts.is_empty() {
            self.text += &format!("; no answer from {}", listed(hosts, 7));
        }
        self
    }
}

/// The result of the hourly preflight of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// When it was made.
    pub at: Millis,
    /// Findings that are errors.
    pub errors: u32,
    /// The first of them, as a sentence.
    pub first: String,
}

/// What the leader evaluates.
#[derive(Debug, Clone, Copy)]
pub struct AlertInput<'a> {
    /// The state.
    pub state: &'a SiteState,
    /// The board.
    pub board: &'a Board,
    /// The last hour, for trends.
    pub history: &'a History,
    /// What this leader's last preflight of each cluster found.
    pub checked: &'a BTreeMap<Name, Checked>,
    /// Who votes.
    pub voters: &'a BTreeSet<NodeId>,
    /// Since when this leader has received reports without a break: see [`GRACE_MS`].
    pub watching: Millis,
}

/// The result of one evaluation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Alerts that started to fire now.
    pub fired: Vec<Alert>,
    /// Alerts that fired before and became critical now.
    pub worsened: Vec<Alert>,
    /// Alerts that fired before and still do, the worsened ones included.
    pub ongoing: Vec<Alert>,
    /// Alerts that were resolved now.
    pub resolved: Vec<Alert>,
    /// The input of the next evaluation.
    pub kept: AlertList,
}

impl Verdict {
    /// The changes that are worth an event.
    pub fn news(&self) -> Vec<AlertChange> {
        let with =
            |all: &[Alert], make: fn(Alert) -> AlertChange| all.iter().cloned().map(make).collect::<Vec<_>>();
        let mut news = with(&self.resolved, AlertChange::Resolved);
        news.extend(with(&self.fired, AlertChange::Fired));
        news.extend(with(&self.worsened, AlertChange::Worsened));
        news
    }
}

/// Evaluates all rules at the time `now`. Evaluating the same input twice changes nothing.
pub fn judge(input: &AlertInput<'_>, now: Millis, before: &AlertList) -> Verdict {
    let mut readings = rules::readings(input, now, before);
    readings.extend(measured::readings(input, now, before));
    before.next(readings, now)
}
