//! Signs of an attack or a cloned machine that the relay noticed. They are shown as alerts until the relay restarts.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use qb_model::{Digest, Millis, NodeId};
use qb_portal::view::AlertView;

use crate::limits::MARKS;

/// A contradiction that must not occur.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Incident {
    /// Two processes have one node's key.
    Clone(NodeId),
    /// A gateway sent a trust log that does not extend the verified one.
    Fork(NodeId),
    /// Two nodes signed different receipts for one intent.
    SplitView(Digest),
    /// Voters signed two checkpoints that contradict each other, at this index.
    Heads(u64),
}

/// The incidents of a site, with their times.
#[derive(Default)]
pub(crate) struct Incidents {
    seen: Mutex<BTreeMap<Incident, u64>>,
    /// Those that other instances noticed.
    elsewhere: Mutex<Vec<AlertView>>,
}

impl Incidents {
    pub(crate) fn add(&self, incident: Incident, now: u64) {
        let mut seen = self.seen.lock();
        if seen.len() < MARKS || seen.contains_key(&incident) {
            seen.entry(incident).or_insert(now);
        }
    }

    pub(crate) fn alerts(&self) -> Vec<AlertView> {
        let mut all = self.own();
        for other in self.elsewhere.lock().iter() {
            if all.iter().all(|known| (&known.rule, &known.subject) != (&other.rule, &other.subject)) {
                all.push(other.clone());
            }
        }
        all
    }

    pub(crate) fn set_elsewhere(&self, alerts: Vec<AlertView>) {
        *self.elsewhere.lock() = alerts;
    }

    /// Those that this instance noticed.
    pub(crate) fn own(&self) -> Vec<AlertView> {
        self.seen.lock().iter().map(|(incident, since)| incident.alert(*since)).collect()
    }
}

impl Incident {
    fn alert(&self, since: u64) -> AlertView {
        let (rule, subject, text) = match self {
            Self::Clone(node) => (
                "node-cloned",
                qb_model::words::fingerprint(&node.0),
                "two machines have this node's key: run on one of them: qb-agent identity reset",
            ),
            Self::Fork(node) => (
                "trust-fork",
                qb_model::words::fingerprint(&node.0),
                "this gateway sent a trust log that does not extend the verified one: check its machine",
            ),
            Self::SplitView(digest) => (
                "split-view",
                digest.to_string(),
                "two nodes signed different outcomes for this intent: qb site verify",
            ),
            Self::Heads(index) => (
                "split-view",
                format!("index {index}"),
                "voters signed two states that contradict each other: qb site verify",
            ),
        };
        AlertView {
            rule: rule.to_owned(),
            severity: "critical".to_owned(),
            layer: crate::site::alerts::LAYER.to_owned(),
            subject,
            text: text.to_owned(),
            since: Millis(since),
            resolved: None,
            remedy: None,
            acknowledged_by: None,
            silenced: None,
        }
    }
}
