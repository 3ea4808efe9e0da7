//! The orders of a template that sites have yet to finish, so that applying it twice signs nothing twice.

use std::collections::BTreeMap;

use qb_model::fleet::log::OrderState;
use qb_model::fleet::report::{OrderProgress, SiteReport};
use qb_model::fleet::step::Step;
use qb_model::{Name, SiteId};

use super::plan::comparable;
use super::site::Site;
use crate::cmd::fleet::sign::is_open;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::now;

/// A site's part of an order.
pub(super) struct OpenOrder {
    pub seq: u64,
    pub steps: Vec<Step>,
}

/// The newest unfinished order of a series at each of these sites.
pub(super) async fn find(
    fleet: &FleetSession<'_>,
    series: &Name,
    mut sites: BTreeMap<SiteId, Option<&SiteReport>>,
) -> Result<BTreeMap<SiteId, OpenOrder>, CliError> {
    let (reports, mut found) = (Vec::from_iter(sites.values().copied()), BTreeMap::new());
    let log = Box::pin(fleet.with_open_orders(&reports)).await?;
    for (&seq, _) in log.orders().iter().rev().filter(|(_, state)| **state != OrderState::Withdrawn) {
        let Some(entry) = log.get(seq) else { continue };
        let is_own =
            entry.order().is_some_and(|it| it.series.as_ref() == Some(series) && it.expires_ms > now());
        // Sites skip an order whose key was revoked, or whose author has left.
        let signers = entry.envelope().key_ids();
        let mut people = signers.filter_map(|id| fleet.log.people().signatory(&id.key, now()));
        if !is_own
            || !people.any(|who| who.admin == entry.entry().by)
            || !sites.values().any(|report| is_open(*report, seq))
        {
            continue;
        }
        let Some(parts) = fleet.visible_parts(entry).await? else { continue };
        for site in parts.sites() {
            if sites.remove(&site).is_some_and(|report| is_open(report, seq)) {
                found.extend(parts.get(&site).map(|part| (site, OpenOrder { seq, steps: part.steps })));
            }
        }
    }
    Ok(found)
}

impl OpenOrder {
    /// Whether the order brings the site to its description, if these steps are still missing. Otherwise it must be
    /// replaced, even by an empty one: a site that is offline would carry out a change that was reverted since.
    pub(super) fn covers(&self, site: &Site<'_>, missing: &[Step]) -> bool {
        // Machines can become full members before the turn of the step that authorizes them, as the founder does.
        let authorizes = |step: &Step| matches!(step, Step::Authorize { .. });
        let are_members = site.report.is_some() && !missing.iter().any(authorizes);
        let steps = Vec::from_iter(self.steps.iter().filter(|step| !(are_members && authorizes(step))));
        let ordered = Vec::from_iter(steps.iter().copied().map(comparable));
        let state = site.report.and_then(|report| report.order(self.seq)).map(|order| order.state);
        let mut hosts = self.steps.iter().flat_map(Step::hosts);
        // A site runs the steps in turn, so the missing ones are the last.
        let next = ordered.len().wrapping_sub(missing.len());
        // The site has come to a secret that it cannot open: it has erased its bootstrap key, or its leader never had it.
        if site.report.is_some() && matches!(steps.get(next), Some(Step::Reseal(_))) {
            return false;
        }
        ordered.get(next..).is_some_and(|last| missing.iter().all(|step| last.contains(&comparable(step))))
            && (ordered.len() == missing.len() || state == Some(OrderProgress::Running))
            && hosts.all(|host| site.wanted.machines.contains(&host.to_string()))
    }

    /// What the order waits for.
    pub(super) fn status(&self, site: &Site<'_>) -> String {
        let first = site.wanted.machines.first().map_or("its first machine", String::as_str);
        let unstarted = format!("the site starts when {first} has its box and reaches the relay");
        let why = match site.report.map(|report| report.order(self.seq)) {
            None => unstarted.as_str(),
            Some(None) => "the site has not confirmed it",
            Some(Some(order)) if order.detail.is_empty() => "it is in progress",
            Some(Some(order)) => &order.detail,
        };
        format!("order {} is not finished: {why}", self.seq)
    }
}
