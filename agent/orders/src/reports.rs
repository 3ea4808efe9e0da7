//! Which reports of a fleet's sites a plan may rely on.

use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::{OrderProgress, REPORT_STALE_MS, SiteReport};
use qb_model::fleet::summary::SiteInput;
use qb_model::{Millis, Name, SiteId};

use crate::request::Request;
use crate::site::Site;
use crate::software::Catalogue;

/// A site's verified report, if it says that the site is in this fleet.
fn member_report<'a>(log: &FleetLog, site: &'a SiteInput) -> Option<&'a SiteReport> {
    site.report.iter().flatten().find(|report| report.fleet.as_ref().is_some_and(|at| at.id == log.id()))
}

/// A site's report, if it is recent and no order that may change a cluster is still on its way or open there.
pub fn settled<'a>(log: &FleetLog, site: &'a SiteInput, now: Millis) -> Option<&'a SiteReport> {
    let report =
        member_report(log, site).filter(|it| site.connected && now.since(it.at) <= REPORT_STALE_MS)?;
    let at = report.fleet.as_ref()?;
    let is_open =
        at.orders.iter().any(|one| matches!(one.state, OrderProgress::Waiting | OrderProgress::Running));
    (!is_open && log.orders().keys().all(|seq| *seq <= at.seq)).then_some(report)
}

/// The sites as [`plan_many`](crate::plan_many) takes them. Options are checked only against reports that no open order may
/// outdate.
pub fn describe(
    log: &FleetLog,
    request: &Request,
    sites: &[SiteInput],
    catalogue: &Catalogue,
    now: Millis,
) -> Vec<(SiteId, Name, Site)> {
    let report = |site| match request {
        _ if request.needs_cluster() => member_report(log, site),
        Request::SetOptions { .. } => settled(log, site, now),
        // The order is the same for sites that are offline, so it must not depend on a report.
        _ => None,
    };
    let known = |site| report(site).map(|report| Site::reported(report, catalogue)).unwrap_or_default();
    sites.iter().map(|site| (site.id, site.name.clone(), known(site))).collect()
}
