//! Readings of the rules in `metrics.rs`: measured values, compared with the site's thresholds.

use std::collections::{BTreeMap, BTreeSet};

use super::metrics::{Metric, Scope};
use super::rules::{Reading, failing};
use super::{About, AlertInput, AlertList, Key, Rule, Severity, lifetime, text};
use crate::basics::ids::Millis;
use crate::basics::words::{count, span};
use crate::orders::standing::Thresholds;
use crate::reports::board::{Measure, NodeReport};
use crate::site::state::{NodeRecord, SiteState, UpgradePhase};

/// Hours ahead for which the use of a disk is predicted.
const PREDICTED_HOURS: u64 = 4;
/// Percent of a disk in use below which its growth is no news: a new node imports gigabytes.
const PREDICTED_FROM: u64 = 80;

/// The value below which an alert ends, a twentieth below its threshold: so it does not flap.
fn clears(threshold: u32) -> u32 {
    threshold - threshold / 20
}

fn thresholds(state: &SiteState, metric: Metric) -> Thresholds {
    state.thresholds(metric.row().code).unwrap_or(metric.row().thresholds)
}

/// How bad a value is, for an alert that was so bad before.
fn severity(value: u32, thresholds: Thresholds, before: Option<Severity>) -> Option<Severity> {
    let reaches =
        |threshold, severity| value >= if before >= Some(severity) { clears(threshold) } else { threshold };
    if thresholds.critical.is_some_and(|critical| reaches(critical, Severity::Critical)) {
        return Some(Severity::Critical);
    }
    reaches(thresholds.warning, Severity::Warning).then_some(Severity::Warning)
}

/// What a node reports of all that it measured: for each rule the worst value, if it can start or keep an alert.
pub fn noteworthy(state: &SiteState, mut all: Vec<Measure>) -> Vec<Measure> {
    all.retain(|m| Metric::of(m).is_some_and(|metric| m.value >= clears(thresholds(state, metric).warning)));
    all.sort_by(|a, b| (&a.rule, b.value).cmp(&(&b.rule, a.value)));
    all.dedup_by(|later, worst| later.rule == worst.rule);
    all
}

fn reading(
    metric: Metric,
    measure: &Measure,
    thresholds: Thresholds,
    before: Option<Severity>,
    now: Millis,
) -> Reading {
    match severity(measure.value, thresholds, before) {
        Some(severity) => failing(severity, &metric.text(measure), now),
        None => Reading::Healthy,
    }
}

/// Tries a rule on values that are measured `step_ms` apart, as the leader would judge them. Returns how the alert
/// stands at each.
pub fn try_rule(
    metric: Metric,
    thresholds: Thresholds,
    values: &[u32],
    step_ms: u64,
) -> Vec<Option<Severity>> {
    let (key, mut kept) = ((Rule::Measured(metric), About::Site), AlertList::default());
    let judged = values.iter().zip(0_u64..).map(|(value, step)| {
        let now = Millis(step.saturating_mul(step_ms));
        let read = reading(metric, &metric.at((*value).into(), ""), thresholds, kept.severity(&key), now);
        kept = kept.next(BTreeMap::from([(key.clone(), (String::new(), read))]), now).kept;
        kept.severity(&key)
    });
    judged.collect()
}

/// What a rule's alert is about when this node measures it.
fn about(scope: Scope, node: &NodeRecord) -> Option<About> {
    match scope {
        Scope::Node => Some(About::Node(node.node)),
        Scope::Cluster => node.phase.cluster().cloned().map(About::Cluster),
        Scope::Site => Some(About::Site),
    }
}

/// The readings of all measured rules that have a value, fire, or are about to.
pub(super) fn readings(
    input: &AlertInput<'_>,
    now: Millis,
    before: &AlertList,
) -> BTreeMap<Key, (String, Reading)> {
    let state = input.state;
    let (mut measured, mut unknown) = (of_site(input, now), BTreeSet::new());
    for node in state.nodes().values().filter(|node| node.present()) {
        let report = input.board.present(&node.node, now).map(|heard| &heard.report);
        let measures = report.and_then(|report| report.measures.as_ref());
        // A machine that is off for long must not keep alerts of its cluster or site from ending.
        let will_measure = report.map_or(now.since(input.watching) < 60_000, |report| report.level >= 2);
        match measures {
            None if will_measure => unknown
                .extend([Scope::Node, Scope::Cluster, Scope::Site].iter().filter_map(|s| about(*s, node))),
            None => unknown.extend(about(Scope::Node, node)),
            Some(_) => {}
        }
        let nearly_full = before.fires(&(Rule::DiskNearlyFull, About::Node(node.node)));
        let predicted = report.filter(|_| !nearly_full).and_then(|report| predicted(input, report, now));
        for measure in measures.into_iter().flatten().cloned().chain(predicted) {
            measured.extend(
                Metric::of(&measure).and_then(|metric| about(metric.row().scope, node)).zip(Some(measure)),
            );
        }
    }
    let watched = before.watched().filter(|(rule, _)| matches!(rule, Rule::Measured(_)));
    let mut all: BTreeMap<Key, Reading> = watched
        .map(|key| (key.clone(), if unknown.contains(&key.1) { Reading::Unknown } else { Reading::Healthy }))
        .collect();
    measured.sort_by_key(|(_, measure)| measure.value);
    for (about, measure) in measured {
        let Some(metric) = Metric::of(&measure) else { continue };
        let key = (Rule::Measured(metric), about);
        let read = reading(metric, &measure, thresholds(state, metric), before.severity(&key), now);
        all.insert(key, read);
    }
    let subject = |about: &About| match about {
        About::Node(node) => state.node(node).map(|node| node.host.to_string()),
        About::Cluster(name) => state.cluster(name).map(|_| name.to_string()),
        About::Site => Some(state.name().to_string()),
    };
    all.into_iter().filter_map(|(key, read)| Some((key.clone(), (subject(&key.1)?, read)))).collect()
}

/// How full a node's disk will be if it goes on growing.
fn predicted(input: &AlertInput<'_>, report: &NodeReport, now: Millis) -> Option<Measure> {
    let (used, size) = (report.disk_used_bytes(), report.facts.disk_bytes);
    if used.saturating_mul(100) < size.saturating_mul(PREDICTED_FROM) {
        return None;
    }
    let hourly = input.history.disk_growth(&report.node, now)?;
    let minutes = report.facts.disk_free_bytes.saturating_mul(60).checked_div(hourly)?;
    let detail = format!("full in about {}", span(minutes.max(1).saturating_mul(60_000)));
    Metric::DiskSoon.percent(used.saturating_add(hourly.saturating_mul(PREDICTED_HOURS)), size, detail)
}

/// What the leader measures itself, from the state and all reports.
fn of_site(input: &AlertInput<'_>, now: Millis) -> Vec<(About, Measure)> {
    let state = input.state;
    let reports =
        || input.board.iter().map(|heard| &heard.report).filter(|r| input.board.answers(&r.node, now));
    let mut all =
        Vec::from_iter(lifetime::measures(state.trust(), now).map(|measure| (About::Site, measure)));
    let (percent, limit) = state.fullest();
    all.push((About::Site, Metric::SiteUsed.at(percent, limit)));
    all.push((About::Site, Metric::LevelRises.at(state.history_burden(input.board).min(100), "")));
    if let (3.., voters @ ..3) = (state.nodes().len(), input.voters.len()) {
        let on_probation = state.nodes().values().filter(|node| node.probation);
        let mut hosts = Vec::from_iter(on_probation.map(|node| node.host.as_str()));
        hosts.sort_unstable();
        let text = match hosts.get(..3 - voters) {
            Some(hosts) => text::voters_on_probation(count(voters, "voter"), hosts.join(" and ")),
            None => text::voters_missing(count(voters, "voter")),
        };
        all.push((About::Site, Metric::VotersMissing.at(3 - voters as u64, text)));
    }
    let unlinked =
        state.trust().relays().iter().filter(|(key, _)| !reports().any(|r| r.uplinks.contains(key)));
    let unlinked: Vec<&str> = unlinked.map(|(_, relay)| relay.url.as_str()).collect();
    if !unlinked.is_empty() {
        all.push((About::Site, Metric::RelaysUnlinked.at(unlinked.len() as u64, unlinked.join(", "))));
    }
    // What a silent machine has comes back with it, and its silence is an alert already.
    for cluster in state.clusters().values() {
        if !input.board.iter().any(|heard| heard.report.bundles.contains(&cluster.bundle)) {
            let detail = format!("{} {}", cluster.driver, cluster.version);
            all.push((About::Cluster(cluster.name.clone()), Metric::BundleMissing.at(1, detail)));
        }
        // An upgrade that an administrator stopped is not a fault.
        if let Some(upgrade) = &cluster.upgrade
            && let UpgradePhase::Halted { node: Some(node), why } = &upgrade.phase
        {
            let host = state.node(node).map_or("a former member", |node| node.host.as_str());
            let detail = format!("{}, which failed on {host}: {why}", upgrade.version);
            all.push((About::Cluster(cluster.name.clone()), Metric::UpgradeHalted.at(1, detail)));
        }
    }
    for channel in state.alert_channels() {
        if !state.is_served(&channel.senders, input.board, now) {
            let detail = format!("{}: all nodes that send to it are unreachable", channel.name);
            all.push((About::Site, Metric::ChannelFailed.at(1, detail)));
        }
    }
    for target in state.backup_targets() {
        if !state.is_served(&target.writers, input.board, now) {
            let detail = format!("{}: all nodes that write to it are unreachable", target.name);
            all.push((About::Site, Metric::TargetFailed.at(1, detail)));
        }
    }
    if let Some(sso) = state.trust().sso().filter(|sso| !sso.provider.machines.is_empty()) {
        let is_there = |node: &&_| state.node(node).is_some() && input.board.answers(node, now);
        let (there, needed) = (sso.provider.machines.iter().filter(is_there).count(), sso.quorum());
        if there < needed {
            let detail = format!(
                "{there} of the machines that fetch them can be reached, and it takes {needed}: start them, or name others with `qb sso set`"
            );
            // More than a machine's own failure, which this explains.
            all.push((About::Site, Metric::SsoKeysStale.at(2, detail)));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_holds_back_worsens_and_ends_without_flapping() {
        for (metric, values, expected) in [
            (Metric::StoreUsed, &[79, 80, 77, 95, 92, 90, 75, 75, 79][..], ".wwccww.."),
            (Metric::SyncTime, &[200, 0, 0, 200, 200, 200, 0, 200], ".....www"),
            (Metric::ReadOnly, &[0, 1, 0, 0], ".cc."),
        ] {
            let letter = |severity: &Option<Severity>| severity.map_or(".", |severity| &severity.word()[..1]);
            let found: String =
                try_rule(metric, metric.row().thresholds, values, 30_000).iter().map(letter).collect();
            assert_eq!(found, expected, "{metric:?}");
        }
    }
}
