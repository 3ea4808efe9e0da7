//! The view of a fleet, from verified reports.

use std::collections::BTreeMap;

use qb_model::fleet::report::{
    FleetPosition, OrderProgress, REPORT_STALE_MS, ReportedAlert, ReportedOrder, SiteReport,
};
use qb_model::fleet::summary::{LogFacts, Now, OrderFacts, SiteInput, SiteSummary, Summary};
use qb_model::ids::{Digest, Millis};

use crate::support::site::Site;
use crate::support::{HOUR, NOW, name};

fn digest(seq: u8) -> Digest {
    Digest([seq + 1; 32])
}

fn report(site: &mut SiteInput) -> &mut SiteReport {
    site.report.as_mut().unwrap().as_mut().unwrap()
}

fn position(site: &mut SiteInput) -> &mut FleetPosition {
    report(site).fleet.as_mut().unwrap()
}

fn add_alert(site: &mut SiteInput, critical: bool) {
    let [rule, subject, text] = ["disk", "node-1", "is full"].map(String::from);
    report(site).alerts.push(ReportedAlert {
        rule,
        critical,
        subject,
        text,
        since: Millis(0),
        acknowledged: false,
    });
}

/// A site's name, how it differs from a healthy one, and its health with the codes of its problems.
type Case = (&'static str, fn(&mut SiteInput), &'static str);

/// In the order of the summary. Entry 1 of the log is a removal, and entry 2 an order.
const CASES: &[Case] = &[
    ("ahead", |s| position(s).seq = 3, "unverified fleet-ahead"),
    ("forged", |s| s.report = Err("invalid".into()), "unverified fleet-unverified"),
    ("forked", |s| (position(s).head, position(s).people) = (digest(9), digest(9)), "unverified fleet-fork"),
    ("dark", |s| s.connected = false, "offline fleet-offline"),
    ("frozen", |s| report(s).at = Millis(NOW - REPORT_STALE_MS - 1), "offline fleet-stale"),
    (
        "alarmed",
        |s| {
            position(s).people = digest(0);
            add_alert(s, true);
        },
        "critical disk fleet-removal",
    ),
    (
        "behind",
        |s| {
            (position(s).seq, position(s).head, position(s).people, position(s).orders) =
                (0, digest(0), digest(0), Vec::new());
        },
        "critical fleet-removal",
    ),
    ("failed", |s| position(s).orders[0].state = OrderProgress::Failed, "critical fleet-order"),
    ("full", |s| add_alert(s, true), "critical disk"),
    ("filling", |s| add_alert(s, false), "warning disk"),
    ("future", |s| report(s).at = Millis(NOW + HOUR), "warning fleet-clock"),
    ("left", |s| report(s).fleet = None, "warning fleet-left"),
    (
        "old",
        |s| report(s).systems_end_of_support = [("Linux".into(), "2026-12-31".into())].into(),
        "warning fleet-support",
    ),
    ("silenced", |s| report(s).nodes_down = 1, "warning fleet-nodes"),
    ("skipping", |s| position(s).orders[0].state = OrderProgress::Skipped, "warning fleet-order"),
    ("waiting", |s| report(s).has_waiting = true, "warning fleet-waiting"),
    ("new", |s| s.report = Ok(None), "pending fleet-no-report"),
    ("fine", |_| {}, "ok"),
];

#[test]
fn the_worst_site_comes_first_and_unconfirmed_removals_are_named() {
    let log = LogFacts {
        digests: (0..3).map(|seq| (u64::from(seq), digest(seq))).collect(),
        removals: vec![(1, "remove ann".into())],
        orders: vec![OrderFacts {
            seq: 2,
            text: "upgrade".into(),
            paused: false,
            series: None,
            changes: None,
            is_wanted: true,
            signed: Millis(NOW),
            due: Millis(NOW + HOUR),
            expired: false,
        }],
    };
    let orders = vec![ReportedOrder { seq: 2, state: OrderProgress::Done, detail: String::new() }];
    let at = FleetPosition {
        id: digest(0),
        seq: 2,
        head: digest(2),
        people: digest(1),
        labels: BTreeMap::new(),
        orders,
    };
    let healthy = SiteReport {
        fleet: Some(at),
        systems: [("Linux".into(), 1)].into(),
        ..SiteReport::of_state(&Site::staffed().state, Millis(NOW))
    };
    let sites = CASES.iter().rev().map(|(site, change, _)| {
        let mut input = SiteInput {
            id: healthy.site,
            name: name(site),
            connected: true,
            report: Ok(Some(healthy.clone())),
        };
        change(&mut input);
        SiteSummary::new(&log, input, Now { time: Millis(NOW), date: "2027-01-01" })
    });
    let summary = Summary::new(&log, sites.collect());

    let line = |site: &SiteSummary| {
        let codes = site.problems.iter().map(|problem| problem.code.as_str());
        Vec::from_iter([site.name.as_str(), site.health.word()].into_iter().chain(codes)).join(" ")
    };
    let expected = Vec::from_iter(CASES.iter().map(|(site, _, result)| format!("{site} {result}")));
    assert_eq!(Vec::from_iter(summary.sites.iter().map(line)), expected);
    assert_eq!(summary.removals[0].sites, ["alarmed", "behind", "forged", "forked", "left", "new"].map(name));
    assert_eq!((summary.orders[0].sites[&OrderProgress::Failed], summary.orders[0].not_received), (1, 1));
    assert_eq!((summary.versions.len(), summary.versions[0].sites.len()), (1, CASES.len() - 2));
}
