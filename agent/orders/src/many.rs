//! The plan of a request for the sites of a fleet: each site's own plan, with what they share written once.

use std::collections::BTreeMap;

use qb_model::fleet::step::Step;
use qb_model::{Name, SiteId};

use crate::error::Error;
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
/// It cannot be planned for one of them, which the error names; or none has the cluster that it needs.
pub fn plan_many(
    request: &Request,
    sites: &[(SiteId, Name, Site)],
    software: Software<'_>,
) -> Result<FleetPlan, Error> {
    let needed = request.cluster().filter(|_| request.needs_cluster());
    let (mut plans, mut errors) = (BTreeMap::new(), Vec::new());
    for (id, name, site) in
        sites.iter().filter(|(.., it)| needed.is_none_or(|own| it.clusters.contains_key(own)))
    {
        let Some(own) = for_site(request, site) else {
            plans.insert(*id, Vec::new());
            continue;
        };
        match plan(&own, site, software) {
            Ok(plan) => drop(plans.insert(*id, Vec::from_iter(plan.orders.into_iter().map(|it| it.step)))),
            Err(error) => errors.push((name, error)),
        }
    }
    if let Some((name, first)) = errors.first() {
        let is_general = plans.is_empty() && errors.iter().all(|(_, error)| error == first);
        let text = if is_general { first.text.clone() } else { format!("Site {name}: {}", first.text) };
        return Err(Error { text, ..first.clone() });
    }
    if let Some(cluster) = needed.filter(|_| plans.is_empty()) {
        return Err(Error::usage(format!("None of the selected sites has reported a cluster {cluster}."))
            .remedy("qb cluster list --all-sites"));
    }
    check_addons_exist(request, sites)?;
    Ok(share(plans))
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
    FleetPlan { common, parts }
}
