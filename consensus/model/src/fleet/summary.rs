//! One view of a fleet: which sites need attention and why, the versions in use, and the progress of orders.
//!
//! The inputs are the verified fleet log and verified reports. The relay's word that a site is disconnected is the only
//! unsigned input, and it can only make a site look worse. These types are the JSON of `qb fleet status`.

mod log;
mod problems;

use std::collections::BTreeMap;

use serde::Serialize;

use super::report::{OrderProgress, ReportedOrder, SiteReport};
use crate::basics::ids::{Digest, Millis, Name, SiteId};

/// What the summary needs of the verified fleet log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogFacts {
    /// The digest of each entry that is not archived, by sequence number. The first is the fleet's id.
    pub digests: BTreeMap<u64, Digest>,
    /// Sequence number and description of each entry that takes rights away.
    pub removals: Vec<(u64, String)>,
    /// The orders that are neither withdrawn nor archived, oldest first.
    pub orders: Vec<OrderFacts>,
}

/// An order in the fleet log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderFacts {
    /// Its sequence number.
    pub seq: u64,
    /// What it orders.
    pub text: String,
    /// Whether it is paused.
    pub paused: bool,
    /// Its series, which the orders of templates have.
    pub series: Option<Name>,
    /// The digest of what its common steps change; none without any. Of two orders with the same, the later makes up for the earlier.
    pub changes: Option<Digest>,
    /// Whether a site that skips it ends up different: all its steps are known, and no later order replaces them.
    pub is_wanted: bool,
    /// When it was signed, or last resumed.
    pub signed: Millis,
    /// When sites should have finished it.
    pub due: Millis,
    /// Whether no site starts it any more.
    pub expired: bool,
}

/// What is known of a site that the fleet log lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteInput {
    /// Its id in the log.
    pub id: SiteId,
    /// Its name in the log.
    pub name: Name,
    /// Whether the relay says that it has a link, and reaches a voter through it.
    pub connected: bool,
    /// Its verified report; none if it has not reported; or why its report was refused.
    pub report: Result<Option<SiteReport>, String>,
}

/// How much a site needs attention, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Its report does not verify, or it follows another history of the fleet.
    Unverified,
    /// It has no link, or its report is stale.
    Offline,
    /// A critical alert fires, an order failed, or a removed person may still have access.
    Critical,
    /// Something needs attention soon.
    Warning,
    /// It has never reported, such as a shop whose machines are on their way.
    Pending,
    /// Nothing needs attention.
    Ok,
}

impl Health {
    /// The word in tables and in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unverified => "unverified",
            Self::Offline => "offline",
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Pending => "pending",
            Self::Ok => "ok",
        }
    }
}

/// A reason why a site needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// How bad it is.
    pub health: Health,
    /// A stable code: that of an alert, or one that begins with `fleet-`.
    pub code: String,
    /// What is wrong.
    pub text: String,
    /// A command that shows more or helps. It names the site where it is about one.
    pub command: String,
}

/// A site in the summary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SiteSummary {
    /// Its id.
    pub id: SiteId,
    /// Its name.
    pub name: Name,
    /// The health of its worst problem.
    pub health: Health,
    /// Whether `report` describes the past.
    pub stale: bool,
    /// Whether it trusts its portal, by its last report; none without one.
    pub trusts_portal: Option<bool>,
    /// Its problems, worst first.
    pub problems: Vec<Problem>,
    /// Its last verified report.
    pub report: Option<SiteReport>,
}

/// A version of something, and where it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct VersionUse {
    /// `kubernetes`, another driver, `containerd`, `runc`, `cni`, `agent`, `system`, or `add-on NAME`.
    pub component: String,
    /// The version, or the name of a system.
    pub version: String,
    /// The last day of its support, if known.
    pub end_of_support: Option<String>,
    /// The sites that run it.
    pub sites: Vec<Name>,
}

/// An order that some sites have not finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OrderSummary {
    /// Its sequence number.
    pub seq: u64,
    /// What it orders.
    pub text: String,
    /// Whether it is paused.
    pub paused: bool,
    /// The number of sites in each state.
    pub sites: BTreeMap<OrderProgress, usize>,
    /// The number of sites that have not confirmed its receipt, whether it is meant for them or not.
    pub not_received: usize,
}

/// A removal that some sites have not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OpenRemoval {
    /// Its sequence number.
    pub seq: u64,
    /// What it removes.
    pub text: String,
    /// The sites where the person or key may still have access.
    pub sites: Vec<Name>,
}

/// The view of a fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// The number of sites of each health.
    pub counts: BTreeMap<Health, usize>,
    /// The sites by health, then by the number of their problems, then by name.
    pub sites: Vec<SiteSummary>,
    /// The versions in use, by component.
    pub versions: Vec<VersionUse>,
    /// The unfinished orders, oldest first.
    pub orders: Vec<OrderSummary>,
    /// The unconfirmed removals, oldest first.
    pub removals: Vec<OpenRemoval>,
}

impl LogFacts {
    fn is_archived(&self, seq: u64) -> bool {
        !self.digests.contains_key(&seq) && self.digests.range(seq..).next().is_some()
    }

    fn order(&self, seq: u64) -> Option<&OrderFacts> {
        self.orders.get(self.orders.binary_search_by_key(&seq, |order| order.seq).ok()?)
    }

    /// Whether an order that failed at a site still matters: the site has applied no later one that changes the same,
    /// or is of the same series.
    fn is_still_missed(&self, failed: &OrderFacts, reported: &[ReportedOrder]) -> bool {
        let later = reported.iter().filter(|it| it.seq > failed.seq && it.state == OrderProgress::Done);
        !later.filter_map(|order| self.order(order.seq)).any(|done| {
            (done.series.is_some() && done.series == failed.series)
                || (done.changes.is_some() && done.changes == failed.changes)
        })
    }

    /// The removals that a site has not confirmed: all of them, unless a report shows a people entry of this log.
    fn unconfirmed(&self, report: Option<&SiteReport>) -> &[(u64, String)] {
        // A report that says that the site has left confirms nothing: it may be from before the site joined again.
        let Some(position) = report.and_then(|report| report.fleet.as_ref()) else { return &self.removals };
        let reached =
            self.digests.iter().rfind(|(_, digest)| **digest == position.people).map_or(0, |(seq, _)| *seq);
        &self.removals[self.removals.partition_point(|(seq, _)| *seq <= reached)..]
    }
}

impl Summary {
    /// Sorts sites and adds them up. To filter the view, pass only some of the sites.
    pub fn new(log: &LogFacts, mut sites: Vec<SiteSummary>) -> Self {
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        let (versions, orders, removals) = (versions(&sites), orders(log, &sites), removals(log, &sites));
        sites.sort_by_key(|site| (site.health, std::cmp::Reverse(site.problems.len())));
        let mut counts = BTreeMap::new();
        for site in &sites {
            *counts.entry(site.health).or_default() += 1;
        }
        Self { counts, sites, versions, orders, removals }
    }
}

/// Component, version and end of support of everything that a site runs. Entries may repeat.
pub fn components(report: &SiteReport) -> Vec<(String, &str, Option<&String>)> {
    let mut all = Vec::new();
    for cluster in &report.clusters {
        let driver = cluster.driver.as_str();
        let is_kubernetes = crate::basics::driver::capabilities(driver).kubernetes;
        let component = if is_kubernetes { "kubernetes" } else { driver };
        all.push((component.to_owned(), cluster.version.as_str(), cluster.end_of_support.as_ref()));
        all.extend(cluster.components.iter().map(|(name, part)| (name.clone(), part.version_text(), None)));
        for (name, addon) in &cluster.addons {
            let version = addon.version.as_ref().map_or(addon.digest.as_str(), |version| version.as_str());
            all.push((format!("add-on {name}"), version, None));
        }
    }
    all.extend(report.agents.keys().map(|version| ("agent".to_owned(), version.as_str(), None)));
    let ends = &report.systems_end_of_support;
    all.extend(report.systems.keys().map(|name| ("system".to_owned(), name.as_str(), ends.get(name))));
    all
}

fn versions(sites: &[SiteSummary]) -> Vec<VersionUse> {
    let mut all: BTreeMap<(String, &str), VersionUse> = BTreeMap::new();
    for site in sites {
        for (component, version, end) in site.report.iter().flat_map(components) {
            let used = all.entry((component, version)).or_insert_with_key(|(component, _)| VersionUse {
                component: component.clone(),
                version: version.to_owned(),
                end_of_support: None,
                sites: Vec::new(),
            });
            if used.end_of_support.is_none() {
                used.end_of_support = end.cloned();
            }
            if used.sites.last() != Some(&site.name) {
                used.sites.push(site.name.clone());
            }
        }
    }
    all.into_values().collect()
}

fn orders(log: &LogFacts, sites: &[SiteSummary]) -> Vec<OrderSummary> {
    let positions = sites.iter().filter_map(|site| site.report.as_ref()?.fleet.as_ref());
    let positions: Vec<_> = positions.filter(|at| log.digests.get(&0) == Some(&at.id)).collect();
    let mut counts: BTreeMap<u64, BTreeMap<OrderProgress, usize>> = BTreeMap::new();
    for order in positions.iter().flat_map(|at| &at.orders) {
        *counts.entry(order.seq).or_default().entry(order.state).or_default() += 1;
    }
    let all = log.orders.iter().filter(|order| !order.expired).map(|order| OrderSummary {
        seq: order.seq,
        text: order.text.clone(),
        paused: order.paused,
        sites: counts.remove(&order.seq).unwrap_or_default(),
        not_received: positions.iter().filter(|at| at.seq < order.seq).count(),
    });
    let is_open = |state: &OrderProgress| !matches!(state, OrderProgress::Done | OrderProgress::Skipped);
    all.filter(|order| order.not_received > 0 || order.sites.keys().any(is_open)).collect()
}

fn removals(log: &LogFacts, sites: &[SiteSummary]) -> Vec<OpenRemoval> {
    let mut all = BTreeMap::new();
    for site in sites {
        for (seq, text) in log.unconfirmed(site.report.as_ref()) {
            let new = || OpenRemoval { seq: *seq, text: text.clone(), sites: Vec::new() };
            all.entry(*seq).or_insert_with(new).sites.push(site.name.clone());
        }
    }
    all.into_values().collect()
}

/// The reader's clock.
#[derive(Debug, Clone, Copy)]
pub struct Now<'a> {
    /// The time.
    pub time: Millis,
    /// Its date, as `2027-06-28`.
    pub date: &'a str,
}
