//! The readings: for each rule and each node or cluster, whether it is failing now. Thresholds are in `table.rs`.

use std::collections::BTreeMap;

use super::table::{
    CERTIFICATES_CRITICAL, CERTIFICATES_WARNING, DISK, DISK_CRITICAL_CLEARS, DISK_WARNING_CLEARS,
    RESTARTS_BAD,
};
use super::{
    About, AlertInput, AlertList, Checked, GRACE_MS, Key, Rule, Severity, TEXT_CHARS, backups, text,
};
use crate::basics::driver::capabilities;
use crate::basics::ids::Millis;
use crate::basics::limits::{DAY_MS, RECOVERY_DELAY_MS};
use crate::basics::words::{abridged, count, fingerprint, listed, span};
use crate::orders::action::NodeRole;
use crate::plan::why::{self, SILENT_MS};
use crate::reports::board::REBOOT_MS;
use crate::reports::board::{NodeReport, RESTARTS_MS, ReceivedReport, StepState};
use crate::site::state::{AgentUpgrade, Cluster, ClusterPhase, NodeRecord, UpgradePhase};

/// Milliseconds for which a report is fresh. Half of [`SILENT_MS`]: in between the reading is unknown.
const FRESH_MS: u64 = SILENT_MS / 2;
/// An estimate of when a disk is full is shown if it is at most this many hours away.
const FULL_HOURS: u64 = 7 * 24;

/// What is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) severity: Severity,
    /// The sentence after the subject.
    pub(super) text: String,
    /// When it began, if that is known, else now.
    pub(super) since: Millis,
}

/// The result of one rule for one node, cluster or site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reading {
    /// The condition of the alert holds.
    Failing(Problem),
    /// It does not hold.
    Healthy,
    /// Between two thresholds, or without a current report: the alert stays as it is.
    Unknown,
}

/// All readings of a site, each with the name of its subject.
pub(super) fn readings(
    input: &AlertInput<'_>,
    now: Millis,
    before: &AlertList,
) -> BTreeMap<Key, (String, Reading)> {
    let disk = input.state.thresholds(Rule::DiskNearlyFull.word()).unwrap_or(DISK);
    let evaluator = Evaluator { input, now, disk, can_judge_silence: input.can_judge_silence(now) };
    let mut all = BTreeMap::new();
    for node in input.state.nodes().values().filter(|n| n.present()) {
        let mut add = |rule, reading| {
            all.insert((rule, About::Node(node.node)), (node.host.to_string(), reading));
        };
        let key = (Rule::DiskNearlyFull, About::Node(node.node));
        add(Rule::NodeSilent, evaluator.silence(node));
        add(Rule::DiskNearlyFull, evaluator.disk(node, before.severity(&key)));
        add(Rule::StepFailed, evaluator.step(node));
        add(Rule::AgentRestarting, evaluator.restarts(node));
        add(Rule::NodeQuarantined, quarantine(node));
        if node.phase.role() == Some(NodeRole::ControlPlane) {
            add(Rule::CertificatesExpire, evaluator.certificates(node));
        }
    }
    if let Some(upgrade) = input.state.agent_upgrade() {
        let key = (Rule::AgentUpgradeHalted, About::Site);
        all.insert(key, (input.state.name().to_string(), evaluator.upgrade(upgrade)));
    }
    for (rule, reading) in [
        (Rule::RecoveryKeysChange, evaluator.recovery_keys()),
        (Rule::OwnersReplaced, evaluator.owners()),
        (Rule::KeyCompromised, evaluator.compromised_keys()),
    ] {
        // These are rare: without a reading there is nothing to resolve.
        if reading != Reading::Healthy || before.severity(&(rule, About::Site)).is_some() {
            all.insert((rule, About::Site), (input.state.name().to_string(), reading));
        }
    }
    for cluster in input.state.clusters().values().filter(|c| c.phase == ClusterPhase::Ready) {
        let key = (Rule::ClusterDegraded, About::Cluster(cluster.name.clone()));
        all.insert(key, (cluster.name.to_string(), evaluator.cluster(cluster)));
        if capabilities(cluster.driver.as_str()).etcd {
            let key = (Rule::BackupLate, About::Cluster(cluster.name.clone()));
            all.insert(key, (cluster.name.to_string(), evaluator.backup(cluster)));
        }
        let (key, reading) =
            ((Rule::AddonFailed, About::Cluster(cluster.name.clone())), evaluator.addons(cluster));
        if matches!(reading, Reading::Failing(_)) || before.watched().any(|watched| *watched == key) {
            all.insert(key, (cluster.name.to_string(), reading));
        }
        let key = (Rule::PreflightFails, About::Cluster(cluster.name.clone()));
        // A new leader has no results yet: an alert of its predecessor stays until it has.
        if let Some(checked) = input.checked.get(&cluster.name) {
            // A machine that is gone fails every check, and has an alert of its own.
            let gone = input.state.members(&cluster.name).any(|node| evaluator.report(node).is_none());
            let reading = if gone { Reading::Unknown } else { preflight(checked) };
            all.insert(key, (cluster.name.to_string(), reading));
        } else if before.severity(&key).is_some() {
            all.insert(key, (cluster.name.to_string(), Reading::Unknown));
        }
    }
    all
}

fn preflight(checked: &Checked) -> Reading {
    if checked.errors == 0 {
        return Reading::Healthy;
    }
    let text = and_more(text::preflight(&checked.first), checked.errors as usize - 1);
    failing(Severity::Warning, &text, checked.at)
}

impl AlertInput<'_> {
    /// Whether this leader can tell that a node is silent: it has received reports for long enough, and receives
    /// those of most voters. A leader without them is probably cut off itself.
    fn can_judge_silence(&self, now: Millis) -> bool {
        let heard = |h: &ReceivedReport| now.since(h.at) < SILENT_MS;
        let hears = self.voters.iter().filter(|v| self.board.get(v).is_some_and(heard)).count();
        now.since(self.watching) >= GRACE_MS && hears * 2 > self.voters.len()
    }
}

struct Evaluator<'a> {
    input: &'a AlertInput<'a>,
    now: Millis,
    can_judge_silence: bool,
    disk: crate::orders::standing::Thresholds,
}

impl Evaluator<'_> {
    /// The report of a node that is not silent.
    fn report(&self, node: &NodeRecord) -> Option<&NodeReport> {
        let heard = self.input.board.get(&node.node)?;
        (self.now.since(heard.at) < SILENT_MS).then_some(&heard.report)
    }

    /// An add-on that is tried again, or about which no node has reported yet, leaves the alert as it is.
    fn addons(&self, cluster: &Cluster) -> Reading {
        let results = why::keeping::results(self.input.state, self.input.board, cluster);
        let results = Vec::from_iter(results.filter_map(|result| Some((result.addon.as_ref()?, result))));
        let mut failed = results.iter().filter(|(_, result)| result.has_failed());
        if let Some((addon, first)) = failed.next() {
            let text = and_more(text::addon_failed(addon, &first.text), failed.count());
            return failing(Severity::Warning, &text, first.since.min(self.now));
        }
        let is_applied = |name| results.iter().any(|(addon, result)| *addon == name && result.is_applied());
        if cluster.addons.keys().all(is_applied) { Reading::Healthy } else { Reading::Unknown }
    }

    fn silence(&self, node: &NodeRecord) -> Reading {
        let heard = self.input.board.get(&node.node).map(|h| h.at);
        // Without any report, the node is silent since this leader has received reports.
        let last = heard.unwrap_or(self.input.watching);
        let age = self.now.since(last);
        if heard.is_some() && age < FRESH_MS {
            return Reading::Healthy;
        }
        let mut begun = self.input.board.get(&node.node).into_iter().flat_map(|h| &h.report.maintenance);
        let is_planned = age < REBOOT_MS && begun.any(|progress| progress.step.is_away());
        if !self.can_judge_silence || age < SILENT_MS || is_planned {
            return Reading::Unknown;
        }
        failing(self.severity_of(node), &text::silent(span(age)), last)
    }

    /// The severity of losing this node: critical for voters and control planes, which others depend on.
    fn severity_of(&self, node: &NodeRecord) -> Severity {
        let control = node.phase.role() == Some(NodeRole::ControlPlane);
        let needed = self.input.voters.contains(&node.node) || control;
        if needed { Severity::Critical } else { Severity::Warning }
    }

    /// Healthy only after a whole window without restarts, so that an agent that ends every few minutes does not
    /// make the alert flap.
    fn restarts(&self, node: &NodeRecord) -> Reading {
        let Some(report) = self.report(node) else { return Reading::Unknown };
        match report.restarts {
            0 => Reading::Healthy,
            n @ RESTARTS_BAD.. => {
                failing(self.severity_of(node), &text::restarting(n, span(RESTARTS_MS)), self.now)
            }
            _ => Reading::Unknown,
        }
    }

    fn disk(&self, node: &NodeRecord, before: Option<Severity>) -> Reading {
        let Some(report) = self.report(node).filter(|r| r.facts.disk_bytes > 0) else {
            return Reading::Unknown;
        };
        let (size, free) = (report.facts.disk_bytes, report.facts.disk_free_bytes);
        let used = u128::from(report.disk_used_bytes()) * 1_000 / u128::from(size);
        let used = u64::try_from(used).unwrap_or(u64::MAX);
        let [warning, critical] =
            [self.disk.warning, self.disk.critical.unwrap_or(u32::MAX)].map(|n| u64::from(n) * 10);
        let severity = match before {
            _ if used >= critical => Severity::Critical,
            Some(Severity::Critical) if used + DISK_CRITICAL_CLEARS >= critical => Severity::Critical,
            _ if used >= warning => Severity::Warning,
            _ if used + DISK_WARNING_CLEARS < warning => return Reading::Healthy,
            // Between the thresholds an alert that fires stays a warning.
            Some(_) => Severity::Warning,
            None => return Reading::Unknown,
        };
        let growth = self.input.history.disk_growth(&node.node, self.now);
        let full = growth.and_then(|bytes| full_in(free, bytes)).unwrap_or_default();
        let text = text::disk(used / 10, gib(free)) + &full;
        failing(severity, &text, self.now)
    }

    fn step(&self, node: &NodeRecord) -> Reading {
        let Some(report) = self.report(node) else { return Reading::Unknown };
        let order = node.assignment.as_ref().map(|a| a.generation);
        let work = report.work.as_ref().filter(|w| Some(w.generation) == order);
        let failed = work.filter(|w| w.state == StepState::Failed).and_then(|w| Some((w, w.error.as_ref()?)));
        match (failed, work) {
            (Some((work, (error, _))), _) => {
                let text = text::step_failed(work.stage.word(), count(work.tries as usize, "attempt"), error);
                failing(Severity::Warning, &text, work.since.min(self.now))
            }
            // A failed stage is being tried again: the result is open.
            (None, Some(work)) if work.tries > 1 && work.state != StepState::Done => Reading::Unknown,
            (None, _) => Reading::Healthy,
        }
    }

    /// How long the certificates of a control plane node are still valid.
    fn certificates(&self, node: &NodeRecord) -> Reading {
        let of =
            |r: &&NodeReport| r.upkeep.as_ref().is_some_and(|u| Some(&u.cluster) == node.phase.cluster());
        let Some(upkeep) = self.report(node).filter(of).and_then(|r| r.upkeep.as_ref()) else {
            return Reading::Unknown;
        };
        let left = upkeep.ends.since(self.now);
        let (severity, mut text) = match left {
            // The node cannot read them. The alert for its failed step says so.
            _ if upkeep.certificate.is_empty() => return Reading::Unknown,
            0 => (Severity::Critical, text::certificates_expired(&upkeep.certificate)),
            CERTIFICATES_WARNING.. => return Reading::Healthy,
            left => {
                let critical = left < CERTIFICATES_CRITICAL;
                let severity = if critical { Severity::Critical } else { Severity::Warning };
                (severity, text::certificates_expire(span(left), &upkeep.certificate))
            }
        };
        if let Some(problem) = upkeep.problem() {
            text = format!("{text}: {problem}");
        }
        failing(severity, &text, self.now)
    }

    /// An upgrade that halted at a node. One that an owner stopped is no problem.
    fn upgrade(&self, upgrade: &AgentUpgrade) -> Reading {
        let UpgradePhase::Halted { node: Some(node), why } = &upgrade.phase else { return Reading::Healthy };
        let host = self.input.state.node(node).map(|n| n.host.to_string()).unwrap_or_default();
        let text = text::agent_upgrade(&upgrade.version, host, why);
        failing(Severity::Warning, &text, upgrade.since)
    }

    /// A change of recovery keys is critical: it is what a thief of an owner's key would do first.
    fn recovery_keys(&self) -> Reading {
        let (trust, time) = (self.input.state.trust(), self.input.state.log_time());
        let Some(next) = trust.next_recovery(time) else { return Reading::Healthy };
        let keys = next.recovery.as_ref().map_or(0, |r| r.keys.len());
        let text = text::recovery_keys(count(keys, "key"), span(next.from.since(time)));
        let since = Millis(next.from.since(Millis(RECOVERY_DELAY_MS)));
        failing(Severity::Critical, &text, since)
    }

    fn owners(&self) -> Reading {
        let time = self.input.state.log_time();
        let last = self.input.state.trust().last_recovery().map(|entry| entry.log_time);
        let Some(since) = last.filter(|at| time.since(*at) < DAY_MS) else { return Reading::Healthy };
        failing(Severity::Critical, &text::owners_replaced(), since)
    }

    /// Compromised keys whose review is open. A site with older agents cannot store a review: there it counts as open
    /// while an intent is held.
    fn compromised_keys(&self) -> Reading {
        let state = self.input.state;
        let open = state.unreviewed_keys();
        let Some(first) = open.first() else { return Reading::Healthy };
        let is_older = |node| self.input.board.get(node).is_some_and(|heard| heard.report.level < 3);
        if state.feature_level() < 3 && !state.intents().values().any(|live| live.held) {
            if state.nodes().keys().any(is_older) {
                return Reading::Healthy;
            }
            if !self.can_judge_silence && !state.below_level(self.input.board, 3).is_empty() {
                return Reading::Unknown;
            }
        }
        let text = and_more(text::key_compromised(fingerprint(&first.0)), open.len() - 1);
        failing(Severity::Critical, &text, self.now)
    }

    fn cluster(&self, cluster: &Cluster) -> Reading {
        let state = self.input.state;
        let members: Vec<&NodeRecord> = state.members(&cluster.name).filter(|n| n.phase.serves()).collect();
        let planned = why::Planned::new(state, self.input.board, cluster, self.now);
        let read: Vec<(&NodeRecord, Reading)> =
            members.into_iter().map(|n| (n, self.member(cluster, n, &planned))).collect();
        let bad: Vec<(&NodeRecord, &Problem)> = read
            .iter()
            .filter_map(|(n, r)| if let Reading::Failing(problem) = r { Some((*n, problem)) } else { None })
            .collect();
        let control = |n: &NodeRecord| n.phase.role() == Some(NodeRole::ControlPlane);
        let planes = read.iter().filter(|(n, _)| control(n)).count();
        let lost = bad.iter().filter(|(n, _)| control(n)).count();
        let severity = if lost * 2 >= planes { Severity::Critical } else { Severity::Warning };
        // A machine that is gone has an alert of its own, which says all unless it was half of the control plane.
        let follows = |n: &NodeRecord| severity == Severity::Warning && self.report(n).is_none();
        let bad: Vec<_> = bad.into_iter().filter(|(n, _)| !follows(n)).collect();
        // Name a cause in the control plane before one in a worker.
        if let Some((node, cause)) = bad.iter().max_by_key(|(n, _)| control(n)) {
            let mut text = text::degraded(format_args!("{} {}", node.host, cause.text));
            let mut others = Vec::from_iter(bad.iter().map(|(n, _)| *n).filter(|n| n.node != node.node));
            others.sort_by_key(|n| (!control(n), n.host.clone()));
            if !others.is_empty() {
                text += &format!("; also affected: {}", listed(others.iter().map(|n| &n.host), 4));
            }
            let since = bad.iter().map(|(_, t)| t.since).min().unwrap_or(self.now);
            return failing(severity, &text, since);
        }
        if let Some(reading) = self.kubernetes(cluster, &planned) {
            return reading;
        }
        let lost = why::of_cluster(state, self.input.board, cluster, self.now);
        if let Some(lost) = lost.filter(|w| w.code == "cluster.control_plane") {
            return failing(Severity::Critical, &lost.text, lost.since);
        }
        // Those that fail here have an alert of their own.
        if read.iter().any(|(_, r)| *r == Reading::Unknown) { Reading::Unknown } else { Reading::Healthy }
    }

    /// How old the newest backup of a cluster's store is. Unknown while a control plane node is silent: it may have one.
    fn backup(&self, cluster: &Cluster) -> Reading {
        let control = self.input.state.members(&cluster.name);
        let control = control.filter(|n| n.phase.role() == Some(NodeRole::ControlPlane));
        let (mut newest, mut trouble) = (None, None);
        for node in control {
            let Some(upkeep) = self.report(node).and_then(|r| r.upkeep.as_ref()) else {
                return Reading::Unknown;
            };
            newest = newest.max(upkeep.backups.iter().map(|backup| backup.taken).max());
            trouble = upkeep.problem().or(trouble);
        }
        let every_ms = self.input.state.backup_schedule().unwrap_or_default().every_ms();
        let Some((severity, age)) = backups::late(newest, cluster.since, every_ms, self.now) else {
            return Reading::Healthy;
        };
        let why = trouble.map(|trouble| format!(": {trouble}")).unwrap_or_default();
        let text = text::backup_late(span(age)) + &why;
        failing(severity, &text, self.now)
    }

    /// What the cluster's own API says is wrong.
    fn kubernetes(&self, cluster: &Cluster, planned: &why::Planned<'_>) -> Option<Reading> {
        let health = why::kubernetes(self.input.state, self.input.board, cluster, self.now)?;
        let mut faults = health.troubles.iter().filter(|trouble| !planned.explains(trouble, &health));
        // A planned restart neither raises the alert nor ends it.
        let Some(first) = faults.next() else { return health.troubles.first().map(|_| Reading::Unknown) };
        let text = and_more(text::degraded(first), faults.count() + health.more as usize);
        Some(failing(Severity::Warning, &text, self.now))
    }

    /// Whether a member of a cluster sends reports and all its units run.
    fn member(&self, cluster: &Cluster, node: &NodeRecord, planned: &why::Planned<'_>) -> Reading {
        let silence = self.silence(node);
        if self.report(node).is_none() {
            return silence;
        }
        let units = why::unhealthy_units(self.input.state, self.input.board, cluster, &node.node, self.now);
        match units.iter().find(|unit| !planned.explains_unit(node, unit)) {
            Some(unit) => failing(Severity::Warning, &text::unhealthy(&unit.name, &unit.state), self.now),
            None if units.is_empty() => silence,
            None => Reading::Unknown,
        }
    }
}

/// A quarantined node. The text names both machines, so that people find the copy.
fn quarantine(node: &NodeRecord) -> Reading {
    let Some(held) = &node.quarantine else { return Reading::Healthy };
    let [one, other] = &held.machines;
    failing(Severity::Critical, &text::quarantined(one, other), held.since)
}

/// `, full in about 9 h`, if it grows by so many bytes an hour and that is soon.
fn full_in(free: u64, growth: u64) -> Option<String> {
    let minutes = u64::try_from(u128::from(free) * 60 / u128::from(growth.max(1))).ok()?;
    (minutes < FULL_HOURS * 60).then(|| format!(", full in about {}", span(minutes.max(1) * 60_000)))
}

/// Bytes for people: `812 MiB`, `9.5 GiB`.
fn gib(bytes: u64) -> String {
    const GIB: u64 = 1 << 30;
    if bytes < GIB {
        format!("{} MiB", bytes >> 20)
    } else {
        format!("{}.{} GiB", bytes / GIB, bytes % GIB * 10 / GIB)
    }
}

/// Adds how many further causes there are.
fn and_more(text: String, more: usize) -> String {
    if more == 0 { text } else { format!("{text}, and {more} more") }
}

/// A failing reading, with its text limited to [`TEXT_CHARS`].
pub(super) fn failing(severity: Severity, text: &str, since: Millis) -> Reading {
    Reading::Failing(Problem { severity, text: abridged(text, TEXT_CHARS), since })
}
