//! Measured values, thresholds, silences and acknowledgements on a whole site.

use qb_model::action::{Action, RevokeReason};
use qb_model::alerts::{Metric, noteworthy};
use qb_model::board::Measure;
use qb_model::command::Command;
use qb_model::limits::DAY_MS;
use qb_model::standing::{Acknowledgement, Silence, Thresholds};
use qb_model::state::SiteState;

use super::Watch;
use crate::support::{OLGA, OPAL, name};

/// Lets seconds pass in which the two members of the cluster report these values. Returns what fires.
fn measured(watch: &mut Watch, seconds: u64, values: [Option<Vec<Measure>>; 2]) -> Vec<String> {
    for _ in 0..seconds {
        watch.site.now = watch.site.now.plus(1_000);
        for seed in [101, 104] {
            watch.site.report(seed, |_| {});
        }
        for (seed, values) in [102, 103].into_iter().zip(&values) {
            let values = values.clone().map(|all| noteworthy(&watch.site.state, all));
            watch.site.report(seed, |report| (report.level, report.measures) = (2, values));
        }
        watch.judge();
    }
    let firing = watch.kept.list().into_iter().filter(|alert| alert.resolved.is_none());
    firing.map(|alert| format!("{} {} {}", alert.severity.word(), alert.subject, alert.text)).collect()
}

fn store(percent: u64) -> Option<Vec<Measure>> {
    Some(vec![Metric::StoreUsed.at(percent, "2 GiB")])
}

#[test]
fn what_several_nodes_measure_is_one_alert_that_outlasts_their_restart() {
    let mut watch = Watch::new();
    let full = ["critical blue uses 96 % of etcd's quota: 2 GiB"];
    assert_eq!(measured(&mut watch, 1, [store(96), store(85)]), full);
    assert_eq!(measured(&mut watch, 20, [None, None]), full);
    let mut old = watch.kept.clone();
    old.for_first_release();
    assert_eq!(old.list(), []);
    assert!(measured(&mut watch, 7, [store(10), store(10)]).is_empty());
}

#[test]
fn agents_of_0_3_get_only_the_alerts_that_they_can_decode() {
    let mut watch = Watch::new();
    assert_eq!(
        measured(&mut watch, 1, [store(96), Some(vec![Metric::VoterHistoryUsed.at(90, "")])]).len(),
        2
    );
    watch.kept.for_third_release();
    assert_eq!(watch.kept.list().len(), 1);
}

#[test]
fn a_signed_threshold_counts_until_it_is_reset() {
    let mut watch = Watch::new();
    watch.site.propose(Command::Level(2));
    let set = |thresholds| Action::AlertThreshold { rule: name("store-nearly-full"), thresholds };
    assert!(measured(&mut watch, 1, [store(50), store(1)]).is_empty());
    watch.site.must("opal", set(Some(Thresholds { warning: 40, critical: None })), &[OPAL]);
    assert_eq!(measured(&mut watch, 1, [store(50), store(1)]).len(), 1);
    watch.site.must("opal", set(None), &[OPAL]);
    assert!(measured(&mut watch, 7, [store(50), store(1)]).is_empty());
    watch.site.must_not("opal", set(None), &[OPAL], "not_set");
}

#[test]
fn a_silence_is_stored_and_ends_with_its_time_or_its_stolen_key() {
    let mut site = Watch::new().site;
    site.propose(Command::Level(2));
    let now = site.now;
    let silence = |ms| {
        Action::AlertSilence(Silence {
            rule: None,
            subject: None,
            until_ms: now.plus(ms),
            reason: "move".into(),
        })
    };
    site.must_not("opal", silence(91 * DAY_MS), &[OPAL], "silence_end");
    site.must("opal", silence(DAY_MS), &[OPAL]);
    let seen = Acknowledgement { rule: name("node-silent"), subject: "web".parse().unwrap(), since_ms: now };
    site.must("opal", Action::AlertAcknowledge(seen), &[OPAL]);

    let read = SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap();
    assert_eq!(read.digest(), site.state.digest());
    let covers =
        |state: &SiteState, rule, at| state.silences(at).any(|(silence, _)| silence.covers(rule, "web", at));
    assert!(covers(&read, "node-silent", now) && !covers(&read, "owners-replaced", now));
    assert!(!covers(&read, "node-silent", now.plus(DAY_MS)));
    assert_eq!(read.acknowledged("node-silent", "web", now), Some(&name("opal")));
    assert_eq!(read.acknowledged("node-silent", "web", now.plus(1)), None, "it fired anew");

    site.must(
        "olga",
        Action::AdminRemove { admin: name("opal"), reason: RevokeReason::Compromised },
        &[OLGA],
    );
    assert!(!covers(&site.state, "node-silent", now));
}

#[test]
fn a_site_warns_before_it_admits_no_more_nodes() {
    let mut watch = Watch::new();
    watch.site.state = crate::state::snapshots::with_tombstones(&watch.site.state, 17_000);
    let firing = measured(&mut watch, 1, [None, None]);
    let wanted = "has used 85 % of its room for nodes, including revoked ones";
    assert!(matches!(&firing[..], [one] if one.ends_with(wanted)), "{firing:?}");
}
