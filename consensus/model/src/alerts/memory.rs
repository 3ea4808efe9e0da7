//! The alerts that fire or fired lately, kept from one evaluation to the next and from one leader to the next.

mod released;

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::rules::{Problem, Reading};
use super::{
    About, Alert, Key, LIST_TEXT_BYTES, MAX_FIRING, MAX_RESOLVED, RESOLVED_MS, Rule, Severity, Verdict,
};
use crate::basics::ids::Millis;
use crate::basics::words::{abridged, span};

/// An alert that fires, and since when its readings are healthy again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Firing {
    alert: Alert,
    well: Option<Millis>,
}

/// A problem that has not lasted long enough to fire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PendingAlert {
    since: Millis,
    well: Option<Millis>,
}

/// The alerts of a site, as its leader has them. Every other node has a copy: it finds changes by comparing
/// it with the next one, and continues with it when it becomes the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertList {
    firing: BTreeMap<Key, Firing>,
    resolved: VecDeque<Alert>,
    /// Used by the leader alone. A new leader starts without pending alerts.
    #[serde(skip)]
    pending: BTreeMap<Key, PendingAlert>,
}

/// The version of a list of alerts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AlertListVersion {
    /// The Raft term.
    pub term: u64,
    /// Rises with every list that differs from the one before it.
    pub count: u64,
}

/// A change of an alert that is worth an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlertChange {
    /// It began to fire.
    Fired(Alert),
    /// It became critical.
    Worsened(Alert),
    /// It is over.
    Resolved(Alert),
}

impl AlertChange {
    /// The alert.
    pub fn alert(&self) -> &Alert {
        match self {
            Self::Fired(alert) | Self::Worsened(alert) | Self::Resolved(alert) => alert,
        }
    }

    /// The event's text, without the subject that it begins with.
    pub fn text(&self) -> String {
        match self {
            Self::Fired(a) => format!("{} ({} {})", a.text, a.severity.word(), a.rule.word()),
            Self::Worsened(a) => format!("{} (now {} {})", a.text, a.severity.word(), a.rule.word()),
            Self::Resolved(a) => {
                let took = a.resolved.unwrap_or(a.since).since(a.since);
                super::text::resolved(a.rule.word(), span(took))
            }
        }
    }
}

/// Since when readings are healthy. If the clock was set back, counting starts again at `now`.
fn healthy_since(held: Option<Millis>, now: Millis) -> Millis {
    held.filter(|at| *at <= now).unwrap_or(now)
}

/// Sorts the worst first, then the oldest. The key makes the order of equal ones stable.
fn rank(alert: &Alert) -> (std::cmp::Reverse<Severity>, Millis, Key) {
    (std::cmp::Reverse(alert.severity), alert.since, alert.key())
}

impl AlertList {
    /// The severity of an alert that fires.
    pub(super) fn severity(&self, key: &Key) -> Option<Severity> {
        self.firing.get(key).map(|f| f.alert.severity)
    }

    /// The alerts that fire or are about to.
    pub(super) fn watched(&self) -> impl Iterator<Item = &Key> {
        self.firing.keys().chain(self.pending.keys())
    }

    /// A copy that fits into one answer. Texts are abridged only if hundreds of alerts have long ones.
    #[must_use]
    pub fn for_sending(&self) -> Self {
        let mut list = self.clone();
        let all: Vec<_> = list.firing.values_mut().map(|f| &mut f.alert).chain(&mut list.resolved).collect();
        if all.iter().map(|alert| alert.text.len()).sum::<usize>() > LIST_TEXT_BYTES {
            let share = LIST_TEXT_BYTES / all.len();
            for alert in all {
                alert.text = abridged(&alert.text, share);
            }
        }
        list
    }

    /// Whether this alert fires.
    pub fn fires(&self, key: &Key) -> bool {
        self.firing.contains_key(key)
    }

    /// Updates all alerts with the readings of one evaluation.
    pub(super) fn next(&self, readings: BTreeMap<Key, (String, Reading)>, now: Millis) -> Verdict {
        let mut verdict = Verdict { kept: self.clone(), ..Verdict::default() };
        // A node or cluster that is gone has no readings: its alerts are resolved.
        let gone: Vec<Key> = self.firing.keys().filter(|key| !readings.contains_key(*key)).cloned().collect();
        for key in &gone {
            verdict.resolve(key, now);
        }
        verdict.kept.pending.retain(|key, _| readings.contains_key(key));
        for (key, (subject, reading)) in readings {
            if verdict.kept.firing.contains_key(&key) {
                verdict.update_firing(&key, reading, now);
            } else {
                verdict.update_pending(key, subject, reading, now);
            }
        }
        let fired = |a: &Alert| verdict.fired.iter().any(|f| f.rule == a.rule && f.about == a.about);
        let mut ongoing: Vec<Alert> =
            verdict.kept.firing.values().map(|f| f.alert.clone()).filter(|a| !fired(a)).collect();
        ongoing.sort_by_cached_key(rank);
        verdict.ongoing = ongoing;
        verdict.kept.drop_old_resolved(now);
        verdict
    }

    fn drop_old_resolved(&mut self, now: Millis) {
        self.resolved.retain(|a| a.resolved.is_some_and(|at| now.since(at) < RESOLVED_MS));
        let over = self.resolved.len().saturating_sub(MAX_RESOLVED);
        self.resolved.drain(..over);
    }

    /// The list for people: firing alerts, the worst and oldest first, then resolved ones, the latest first. Alerts
    /// about a node that is silent are only counted in the text of its alert `node-silent`.
    pub fn list(&self) -> Vec<Alert> {
        let mut follow = BTreeMap::<&About, usize>::new();
        let silent = |about: &About| self.firing.contains_key(&(Rule::NodeSilent, about.clone()));
        let mut firing = Vec::new();
        for ((rule, about), held) in &self.firing {
            if *rule != Rule::NodeSilent && silent(about) {
                *follow.entry(about).or_default() += 1;
            } else {
                firing.push(held.alert.clone());
            }
        }
        for alert in firing.iter_mut().filter(|a| a.rule == Rule::NodeSilent) {
            if let Some(count) = follow.get(&alert.about) {
                alert.text.push_str(&format!("; other alerts of this node: {count}"));
            }
        }
        firing.sort_by_cached_key(rank);
        firing.into_iter().chain(self.resolved.iter().rev().cloned()).collect()
    }

    /// The changes from this list to a later one.
    pub fn news_in(&self, later: &Self, now: Millis) -> Vec<AlertChange> {
        let mut news = Vec::new();
        for (key, held) in self.firing.iter().filter(|(key, _)| !later.firing.contains_key(*key)) {
            let listed = later.resolved.iter().rev().find(|a| a.key() == *key).cloned();
            let over = Alert { resolved: Some(now), ..held.alert.clone() };
            news.push(AlertChange::Resolved(listed.unwrap_or(over)));
        }
        for (key, held) in &later.firing {
            match self.severity(key) {
                None => news.push(AlertChange::Fired(held.alert.clone())),
                Some(before) if before < held.alert.severity => {
                    news.push(AlertChange::Worsened(held.alert.clone()));
                }
                Some(_) => {}
            }
        }
        news
    }

    /// Enforces the bounds of a list that another node sent, and applies `clean` to every text in it.
    pub fn bound(&mut self, clean: impl Fn(&str) -> String) {
        while self.firing.len() > MAX_FIRING {
            self.firing.pop_last();
        }
        self.resolved.truncate(MAX_RESOLVED);
        let firing = self.firing.values_mut().map(|f| &mut f.alert);
        for alert in firing.chain(&mut self.resolved) {
            alert.text = clean(&alert.text);
            alert.subject = clean(&alert.subject);
        }
    }
}

impl Verdict {
    fn update_firing(&mut self, key: &Key, reading: Reading, now: Millis) {
        let Some(held) = self.kept.firing.get_mut(key) else { return };
        match reading {
            Reading::Failing(problem) => {
                let worse = problem.severity > held.alert.severity;
                held.well = None;
                (held.alert.severity, held.alert.text) = (problem.severity, problem.text);
                if worse {
                    self.worsened.push(held.alert.clone());
                }
            }
            Reading::Unknown => held.well = None,
            Reading::Healthy => {
                let since = healthy_since(held.well, now);
                held.well = Some(since);
                if now.since(since) >= key.0.entry().clear_ms {
                    self.resolve(key, now);
                }
            }
        }
    }

    fn update_pending(&mut self, key: Key, subject: String, reading: Reading, now: Millis) {
        let pending = self.kept.pending.get(&key).copied();
        match reading {
            Reading::Failing(problem) => {
                let since = pending.map_or(now, |b| b.since.min(now));
                if now.since(since) < key.0.entry().hold_ms || self.kept.firing.len() >= MAX_FIRING {
                    self.kept.pending.insert(key, PendingAlert { since, well: None });
                } else {
                    self.fire(key, subject, problem, since);
                }
            }
            Reading::Unknown => {
                if let Some(held) = self.kept.pending.get_mut(&key) {
                    held.well = None;
                }
            }
            Reading::Healthy => {
                let Some(held) = self.kept.pending.get_mut(&key) else { return };
                let since = healthy_since(held.well, now);
                held.well = Some(since);
                if now.since(since) >= key.0.entry().clear_ms {
                    self.kept.pending.remove(&key);
                }
            }
        }
    }

    fn fire(&mut self, key: Key, subject: String, problem: Problem, since: Millis) {
        self.kept.pending.remove(&key);
        let Problem { severity, text, since: began } = problem;
        let (rule, about) = key.clone();
        let since = since.min(began);
        let alert = Alert { rule, about, subject, severity, text, since, resolved: None };
        self.fired.push(alert.clone());
        self.kept.firing.insert(key, Firing { alert, well: None });
    }

    fn resolve(&mut self, key: &Key, now: Millis) {
        let Some(held) = self.kept.firing.remove(key) else { return };
        let over = Alert { resolved: Some(now), ..held.alert };
        self.kept.resolved.push_back(over.clone());
        self.resolved.push(over);
    }
}
