//! Which of a fleet's bundles are still needed, by its verified log and the reports of its sites.

use std::collections::{BTreeMap, BTreeSet};

use qb_client::fleet::select::is_selected;
use qb_model::fields::ObjectId;
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::report::{OrderProgress, ReportedCluster};
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::limits::DAY_MS;
use qb_model::{Digest, Millis, SiteId};

use super::fleet_bundle::FleetBundle;
use crate::cmd::fleet::sign::{is_open, labels, member_report};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::{now, plural};

/// Which orders count when bundles are kept. A site needs an earlier version only if the later ones are withdrawn or
/// rejected, and `qb fleet order retry` names the bundle of a failed order.
const TO_KEEP: Scope = Scope { versions: 8, with_failed: true };
/// Which orders count when a relay has lost its bundles: those that a site would apply now.
const TO_RESTORE: Scope = Scope { versions: 1, with_failed: false };
/// For how long a new bundle is kept although no order names it, in milliseconds. An order can wait 7 days for approval.
const UNORDERED_MS: u64 = 8 * DAY_MS;

/// For which orders a site counts as awaiting their bundles.
#[derive(Debug, Clone, Copy)]
struct Scope {
    /// An order does not count once the site has this many later, active ones for the same add-on.
    versions: usize,
    /// Whether an order that failed at the site counts.
    with_failed: bool,
}

/// What is known of the use of bundles.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// How many clusters run each bundle.
    running: BTreeMap<Digest, usize>,
    /// The newest order for which a site may still download each bundle.
    awaited: BTreeMap<Digest, u64>,
    /// The bundles that some order has named.
    ordered: BTreeSet<Digest>,
    /// How many of the orders so far change each add-on at each site.
    versions: BTreeMap<(SiteId, ObjectId), usize>,
    /// Whether the relay withholds a report or the steps of an unfinished order, which may name any bundle.
    is_incomplete: bool,
}

impl Usage {
    /// Reads the reports, and the parts of unfinished orders.
    ///
    /// # Errors
    /// The relay cannot be reached, or sends other parts than an order names.
    pub(super) async fn read(fleet: &FleetSession<'_>, stored: &[FleetBundle]) -> Result<Self, CliError> {
        let (sites, mut usage) = (fleet.reports().await?, Self::default());
        let positions = Vec::from_iter(sites.iter().map(|site| member_report(&fleet.log, site)));
        let open = Box::pin(fleet.with_open_orders(&positions)).await?;
        let log =
            &Box::pin(fleet.with_history(&open, 0, Millis(now().0.saturating_sub(UNORDERED_MS)))).await?;
        // The relay shows only the sites at which the signer has a role.
        let author = fleet.author()?;
        usage.is_incomplete =
            sites.iter().any(|site| log.people().role_at(&author, &labels(log, site)).is_none());
        let reports = sites.iter().filter_map(|site| member_report(log, site));
        reports.flat_map(|report| &report.clusters).for_each(|cluster| usage.add_cluster(cluster, stored));
        Box::pin(usage.add_orders(fleet, log, &sites, TO_KEEP)).await?;
        Ok(usage)
    }

    /// Adds the orders of a log.
    async fn add_orders(
        &mut self,
        fleet: &FleetSession<'_>,
        log: &FleetLog,
        sites: &[SiteInput],
        scope: Scope,
    ) -> Result<(), CliError> {
        for (&seq, &state) in log.orders().iter().rev() {
            let Some((entry, order)) = log.get(seq).and_then(|entry| Some((entry, entry.order()?))) else {
                continue;
            };
            self.ordered.extend(order.steps.iter().filter_map(Step::bundle));
            let is_unfinished = |site: &&SiteInput| {
                let report = member_report(log, site);
                let has_failed =
                    report.and_then(|it| it.order(seq)).is_some_and(|it| it.state == OrderProgress::Failed);
                ((scope.with_failed && has_failed) || is_open(report, seq))
                    && is_selected(log, site, &order.selector, &entry.entry().by)
            };
            let is_live = state != OrderState::Withdrawn && order.expires_ms > now();
            let open = Vec::from_iter(sites.iter().filter(|site| is_live && is_unfinished(site)));
            let parts = if open.is_empty() { None } else { fleet.visible_parts(entry).await? };
            self.is_incomplete |= !open.is_empty() && order.parts.is_some() && parts.is_none();
            for site in open {
                let part = parts.as_ref().and_then(|parts| parts.get(&site.id));
                if parts.is_none() || part.is_some() {
                    self.add_order(site.id, seq, state, order.steps_with(part.as_ref()), scope);
                }
            }
        }
        Ok(())
    }

    fn add_cluster(&mut self, cluster: &ReportedCluster, stored: &[FleetBundle]) {
        let own = stored.iter().filter(|bundle| bundle.is_run_by(cluster)).map(|bundle| bundle.digest);
        for bundle in cluster.addons.values().filter_map(|addon| addon.bundle).chain(own) {
            *self.running.entry(bundle).or_default() += 1;
        }
    }

    /// Adds an order that a site has not finished. Call it for the newest first.
    fn add_order<'a>(
        &mut self,
        site: SiteId,
        seq: u64,
        state: OrderState,
        steps: impl Iterator<Item = &'a Step>,
        scope: Scope,
    ) {
        let mut changed = BTreeSet::new();
        for step in steps {
            let addon = ObjectId::of(&step.sample()).filter(|object| matches!(object, ObjectId::Addon(..)));
            let key = addon.map(|addon| (site, addon));
            let later = key.as_ref().and_then(|key| self.versions.get(key)).copied().unwrap_or(0);
            if let Some(bundle) = step.bundle() {
                self.ordered.insert(bundle);
                if later < scope.versions {
                    self.awaited.entry(bundle).or_insert(seq);
                }
            }
            changed.extend(key.filter(|_| state == OrderState::Active));
        }
        changed.into_iter().for_each(|key| *self.versions.entry(key).or_default() += 1);
    }

    /// How many clusters run a bundle, and the order for which a site may still download it.
    pub(super) fn of(&self, bundle: &Digest) -> (usize, Option<u64>) {
        (self.running.get(bundle).copied().unwrap_or(0), self.awaited.get(bundle).copied())
    }

    /// The same as a cell of a table.
    pub(super) fn describe(&self, bundle: &Digest) -> String {
        match self.of(bundle) {
            (0, None) if self.is_incomplete => "unknown".to_owned(),
            (0, None) => "unused".to_owned(),
            (0, Some(order)) => format!("order {order}"),
            (clusters, None) => plural(clusters, "cluster"),
            (clusters, Some(order)) => format!("{}, order {order}", plural(clusters, "cluster")),
        }
    }

    /// Whether nothing needs a bundle that was built at `created`, and no order for it can be on its way.
    pub(super) fn is_obsolete(&self, bundle: &Digest, created: Millis, now: Millis) -> bool {
        !self.is_incomplete
            && self.of(bundle) == (0, None)
            && (self.ordered.contains(bundle) || now.since(created) > UNORDERED_MS)
    }
}

/// The bundles that a site may still download, each with its order. Unlike [`Usage::read`], it does without the
/// archive, which a rebuilt relay may lack.
///
/// # Errors
/// The relay cannot be reached, or sends other parts than an order names.
pub(super) async fn awaited(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
) -> Result<BTreeMap<Digest, u64>, CliError> {
    let mut usage = Usage::default();
    usage.add_orders(fleet, &fleet.log, sites, TO_RESTORE).await?;
    Ok(usage.awaited)
}

#[cfg(test)]
mod tests {
    use qb_drivers::addon_sets::Choice;
    use qb_model::action::Action;

    use super::*;

    const NOW: Millis = Millis(100 * DAY_MS);

    fn set(addon: &str, version: u8) -> Step {
        let (bundle, values) = (Digest([version; 32]), BTreeMap::new());
        let choice =
            Choice { version: "1.0.0".parse().unwrap(), bundle, kubernetes: None, application: None, values };
        let (cluster, addon) = ("shop".parse().unwrap(), addon.parse().unwrap());
        Step::Do(Action::ClusterAddonSet { cluster, addon, manifest: choice.lines() })
    }

    fn obsolete(usage: &Usage, created: Millis) -> Vec<u8> {
        (1..=14).filter(|version| usage.is_obsolete(&Digest([*version; 32]), created, NOW)).collect()
    }

    #[test]
    fn a_site_that_is_offline_keeps_only_its_newest_versions() {
        let ([dark, other], mut usage) = ([1, 2].map(|n| SiteId(Digest([n; 32]))), Usage::default());
        for version in (2..=13).rev() {
            let state = if version == 13 { OrderState::Paused } else { OrderState::Active };
            usage.add_order(dark, version.into(), state, [set("till", version)].iter(), TO_KEEP);
        }
        usage.add_order(other, 3, OrderState::Active, [set("till", 3)].iter(), TO_KEEP);
        usage.add_order(dark, 1, OrderState::Active, [set("stock", 1)].iter(), TO_KEEP);
        assert_eq!(obsolete(&usage, NOW), [2, 4], "14 may wait for its order");
        assert_eq!(obsolete(&usage, Millis(0)), [2, 4, 14]);
        usage.running.insert(Digest([2; 32]), 2);
        assert_eq!([1, 2, 4].map(|n| usage.describe(&Digest([n; 32]))), ["order 1", "2 clusters", "unused"]);
        usage.is_incomplete = true;
        assert!(obsolete(&usage, Millis(0)).is_empty());
    }
}
