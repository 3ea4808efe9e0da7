//! The fleet's orders that may change an add-on beyond what the reports of its sites show.

use std::collections::BTreeMap;

use qb_drivers::addon_sets::Choice;
use qb_model::SiteId;
use qb_model::action::Action;
use qb_model::fields::ObjectId;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;

use crate::cmd::fleet::sign::{is_fresh, is_open, labels, member_report};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::now;

/// An order that a site has not reported as finished.
pub(super) struct Unfinished {
    pub seq: u64,
    /// The signed bundle and values that it gives the add-on; none if it removes it, sets a manifest, or cannot be read.
    pub choice: Option<Choice>,
}

fn choice_of(step: &Step) -> Option<Choice> {
    let Step::Do(Action::ClusterAddonSet { manifest, .. }) = step else { return None };
    Choice::read(manifest).ok().flatten()
}

/// For each site that has reported, the unfinished orders that may change this add-on, oldest first. A withdrawn order
/// counts, too, since the site may have carried it out before.
///
/// # Errors
/// The relay cannot be reached, or sends other parts than an order names.
pub(super) async fn find(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
    addon: &ObjectId,
) -> Result<BTreeMap<SiteId, Vec<Unfinished>>, CliError> {
    let (log, mut found) = (&fleet.log, BTreeMap::<SiteId, Vec<Unfinished>>::new());
    let changes = |step: &&Step| ObjectId::of(&step.sample()).as_ref() == Some(addon);
    for &seq in log.orders().keys() {
        let Some(entry) = log.get(seq) else { continue };
        let Some(order) = entry.order().filter(|order| order.expires_ms > now()) else { continue };
        let (common, has_only_parts) = (order.steps.iter().rfind(changes), order.steps.is_empty());
        if common.is_none() && !has_only_parts {
            continue;
        }
        let open = Vec::from_iter(sites.iter().filter(|site| {
            member_report(log, site).is_some_and(|report| is_open(Some(report), seq))
                && order.selector.matches(&labels(log, site))
        }));
        // Parts are large, and a site that has been offline for long lacks many orders.
        let is_needed =
            has_only_parts && open.iter().any(|site| member_report(log, site).is_some_and(is_fresh));
        let parts = if is_needed { fleet.visible_parts(entry).await? } else { None };
        for site in open {
            let choice = match &parts {
                Some(parts) => {
                    let steps = parts.get(&site.id).unwrap_or_default().steps;
                    let Some(step) = steps.iter().rfind(changes) else { continue };
                    choice_of(step)
                }
                None => common.and_then(choice_of),
            };
            found.entry(site.id).or_default().push(Unfinished { seq, choice });
        }
    }
    Ok(found)
}
