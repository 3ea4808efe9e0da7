//! The plan of a request for the sites of a fleet: each site's own plan, with what they share written once.

use std::collections::BTreeMap;

use qb_model::fleet::step::Step;
use qb_model::{Name, SiteId};

use crate::error::{Error, ErrorKind};
use crate::order::Plan;
use crate::plan::plan;
use crate::request::Request;
use crate::site::{Addon, Site};
use crate::software::Software;

/// The steps of an order in a fleet's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FleetPlan {
    /// The steps that every site ends with.
    pub common: Vec<Step>,
    /// The steps that each site runs before those. Empty if all sites have the same plan; otherwise the order is meant
    /// only for the sites in it.
    pub parts: BTreeMap<SiteId, Vec<Step>>,
    /// The sites that will refuse it, as far as their reports show, by the sentence that says why.
    pub failing: BTreeMap<String, Vec<Name>>,
}

impl FleetPlan {
    /// All its steps.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.parts.values().flatten().chain(&self.common)
    }
}

/// Plans a request for each of these sites. If it [needs its cluster](Request::needs_cluster), sites that lack it are left out.
///
/// # Errors
/// No site takes it; or it needs its cluster, and cannot be planned for one of them, which the error names.
pub fn plan_many(
    request: &Request,
    sites: &[(SiteId, Name, Site)],
    software: Software<'_>,
) -> Result<FleetPlan, Error> {
    let needed = request.cluster().filter(|_| request.needs_cluster());
    let steps = |plan: Plan| Vec::from_iter(plan.orders.into_iter().map(|order| order.step));
    // Such a request is the same order for all sites, which each judges itself.
    let anywhere =
        needed.is_none().then(|| plan(request, &Site::default(), software).map(steps)).transpose()?;
    let (mut plans, mut errors) = (BTreeMap::new(), Vec::new());
    let meant = Vec::from_iter(
        sites.iter().filter(|(.., it)| needed.is_none_or(|own| it.clusters.contains_key(own))),
    );
    for (id, name, site) in &meant {
        match for_site(request, site).map_or(Ok(Vec::new()), |own| plan(&own, site, software).map(steps)) {
            Ok(own) => drop(plans.insert(*id, own)),
            Err(error) => {
                plans.extend(anywhere.clone().map(|steps| (*id, steps)));
                errors.push((name, error));
            }
        }
    }
    if let Some((name, first)) = errors.first().filter(|_| anywhere.is_none() || errors.len() == meant.len())
    {
        let is_general = errors.len() == meant.len() && errors.iter().all(|(_, error)| error == first);
        let text = if is_general { first.text.clone() } else { format!("Site {name}: {}", first.text) };
        let kind = if anywhere.is_some() { ErrorKind::Failed } else { first.kind };
        return Err(Error { kind, text, ..first.clone() });
    }
    if let Some(cluster) = needed.filter(|_| plans.is_empty()) {
        return Err(Error::usage(format!("None of the selected sites has reported a cluster {cluster}."))
            .remedy("qb cluster list --all-sites"));
    }
    check_addons_exist(request, sites)?;
    let mut failing = BTreeMap::<String, Vec<Name>>::new();
    errors.into_iter().for_each(|(name, error)| failing.entry(error.text).or_default().push(name.clone()));
    Ok(FleetPlan { failing, ..share(plans) })
}

fn has(site: &Site, cluster: &Name, addon: &Name) -> bool {
    site.clusters.get(cluster).and_then(|it| it.addons.get(addon)).is_some_and(Addon::is_of_catalogue)
}

/// The request without the add-ons to upgrade that this site lacks; none if nothing is left.
fn for_site(request: &Request, site: &Site) -> Option<Request> {
    match request {
        Request::UpgradeAddons { cluster, addons } if !addons.is_empty() => {
            let own = Vec::from_iter(addons.iter().filter(|addon| has(site, cluster, addon)).cloned());
            (!own.is_empty()).then(|| Request::UpgradeAddons { cluster: cluster.clone(), addons: own })
        }
        other => Some(other.clone()),
    }
}

fn check_addons_exist(request: &Request, sites: &[(SiteId, Name, Site)]) -> Result<(), Error> {
    let Request::UpgradeAddons { cluster, addons } = request else { return Ok(()) };
    match addons.iter().find(|addon| !sites.iter().any(|(.., site)| has(site, cluster, addon))) {
        None => Ok(()),
        Some(addon) => {
            Err(Error::usage(format!("None of the selected sites has an add-on {addon} of the catalogue."))
                .remedy(format!("qb cluster addon list {cluster} --all-sites")))
        }
    }
}

/// Takes the steps that all plans end with out of them.
fn share(mut parts: BTreeMap<SiteId, Vec<Step>>) -> FleetPlan {
    let mut common = Vec::new();
    while let Some(last) = parts.values().next().and_then(|steps| steps.last()).cloned()
        && parts.values().all(|steps| steps.last() == Some(&last))
    {
        parts.values_mut().for_each(|steps| drop(steps.pop()));
        common.insert(0, last);
    }
    if common.is_empty() || parts.values().all(Vec::is_empty) {
        parts.retain(|_, steps| !steps.is_empty());
    }
    FleetPlan { common, parts, failing: BTreeMap::new() }
}
