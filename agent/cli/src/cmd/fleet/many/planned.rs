//! Gathers what `qb-orders` needs to plan a request for many sites, and gets the bundles of add-ons that the plan lacks.

use qb_drivers::addon_sets::bundle_name;
use qb_drivers::agent::{AGENT, check_form};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name};
use qb_orders::request::CreateCluster;
use qb_orders::{FleetPlan, Request, Site, Software, plan_many, reports};

use super::software::{is_known, with_publishers};
use super::upgrade_notes;
use crate::cmd::bundle::addon::{catalogue, unknown};
use crate::cmd::bundle::fleet::{for_plan, plan_error, resolve, stored};
use crate::cmd::fleet::sign::site_list;
use crate::cmd::planning;
use crate::cmd::work::Source;
use crate::error::{CliError, sentence};
use crate::fleet::{FleetSession, OrderDraft};
use crate::text::now;

/// Refuses a request that only one site can complete.
pub(super) fn check(request: &Request, has_bundle: bool) -> Result<(), CliError> {
    let remedy = match request {
        // Where the cluster exists already, the add-on would replace its network.
        Request::CreateCluster(CreateCluster { pod_network: Some(addon), .. }) => {
            format!("give --cni none and then set the add-on {addon}, or use a template")
        }
        Request::CreateCluster(new) if new.version.is_none() && !has_bundle => {
            "give --version or --bundle".to_owned()
        }
        Request::Attach(it) if it.control_planes.is_some() && it.count.is_none() => {
            "give -n, or name the control plane nodes with --control-plane".to_owned()
        }
        _ => return Ok(()),
    };
    Err(CliError::usage(format!("For many sites, {remedy}.")))
}

/// The order of a request. It has a `source` if it installs anything.
///
/// # Errors
/// The request does not fit one of the sites, or a bundle cannot be had.
pub(super) async fn draft(
    fleet: &FleetSession<'_>,
    selector: Selector,
    request: Request,
    source: Option<Source>,
) -> Result<OrderDraft, CliError> {
    let (id, mirror) =
        (source.as_ref().and_then(|it| it.bundle.as_deref()), source.as_ref().map(|it| &it.mirror));
    check(&request, id.is_some())?;
    if request.cluster().is_none() && source.is_none() {
        let orders = planning::plan(&request, &Site::default())?.orders;
        return Ok(OrderDraft::new(selector, orders.into_iter().map(|it| it.step).collect()));
    }
    let known = mirror.map(|it| catalogue(it.catalogue.as_deref())).transpose()?.unwrap_or_default();
    if let Request::SetAddon(wanted) = &request {
        known.get(&wanted.addon).ok_or_else(|| unknown(&known, &wanted.addon))?;
    }
    let typed = if let Some(id) = id { Some(resolve(fleet, id, is_known).await?) } else { None };
    if let Some(agent) = typed.as_ref().filter(|it| it.name.as_str() == AGENT) {
        check_form(&agent.manifest).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    }
    let request = request.with_bundle(typed.as_ref().map(|bundle| bundle.digest));
    let mut bundles = if source.is_some() { stored(fleet).await? } else { Vec::new() };
    // A relay could add bundles of its own.
    bundles.retain(|it| {
        is_known(fleet, &it.publisher) && typed.as_ref().is_none_or(|own| own.digest != it.digest)
    });
    bundles.extend(typed);
    let (selected, catalogue) = (fleet.targets(&selector).await?, planning::sets(&known));
    let sites = reports::describe(&fleet.log, &request, &selected, &catalogue, now());
    let plan = loop {
        let software = Software { catalogue: &catalogue, bundles: &for_plan(&bundles) };
        let error = match plan_many(&request, &sites, software) {
            Ok(plan) => break plan,
            Err(error) => error,
        };
        let addon = error.missing.as_ref().and_then(|missing| {
            let addon = known.values().find(|addon| bundle_name(&addon.name) == missing.name)?;
            Some((addon, missing.version.as_ref()?.exact()?, mirror?))
        });
        let Some((addon, version, mirror)) = addon else { return Err(plan_error(error)) };
        bundles.push(addon.push_to_fleet(fleet, version, mirror).await?);
    };
    if request.needs_cluster() {
        crate::cmd::fleet::lacking::check_unknown(fleet, &selected, &plan)?;
    }
    let find = |digest: Digest| bundles.iter().find(|bundle| bundle.digest == digest);
    let mut notes = Vec::new();
    if let Request::UpgradeCluster(upgrade) = &request
        && let Some(bundle) = plan.steps().last().and_then(Step::bundle).and_then(find)
    {
        notes = upgrade_notes::of(&fleet.log, &selected, (upgrade, id), bundle)?;
    }
    if let Some(cluster) = request.cluster().filter(|_| !plan.parts.is_empty()) {
        let absent = sites
            .iter()
            .filter(|(id, _, site)| !plan.parts.contains_key(id) && !site.clusters.contains_key(cluster));
        let absent = Vec::from_iter(absent.map(|(_, name, _)| name.as_str()));
        notes.extend((!absent.is_empty()).then(|| {
            format!("! left out, because no report shows a cluster {cluster}: {}", site_list(&absent, false))
        }));
    }
    let used = std::collections::BTreeSet::from_iter(plan.steps().filter_map(Step::bundle));
    let FleetPlan { common, parts, failing } = plan;
    for (why, names) in failing {
        let names = Vec::from_iter(names.iter().map(Name::as_str));
        notes.push(format!("! it will fail at {}. {why}", site_list(&names, false)));
    }
    let draft = OrderDraft { parts, notes, ..OrderDraft::new(selector, common) };
    with_publishers(fleet, draft, used.into_iter().filter_map(find))
}
