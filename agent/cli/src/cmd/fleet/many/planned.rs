//! Gathers what `qb-orders` needs to plan a request for many sites, and gets the bundles of add-ons that the plan lacks.

use qb_drivers::addon_sets::bundle_name;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Digest, Name, SiteId};
use qb_orders::{Catalogue, FleetPlan, Request, Site, Software, plan_many};

use super::software::{is_known, named, publisher_step};
use super::{typed, upgrade_notes};
use crate::cmd::bundle::MirrorArgs;
use crate::cmd::bundle::addon::{catalogue, unknown};
use crate::cmd::bundle::fleet::{FleetBundle, for_plan, plan_error, stored};
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::fleet::lacking::settled;
use crate::cmd::fleet::sign::{member_report, site_list};
use crate::cmd::{Command, planning};
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};

/// A request with the bundle that it names, and the source of downloads if it installs anything.
type Wanted<'a> = (Request, Option<FleetBundle>, Option<&'a MirrorArgs>);

async fn request<'a>(fleet: &FleetSession<'_>, command: &'a Command) -> Result<Option<Wanted<'a>>, CliError> {
    let digest = |bundle: &Option<FleetBundle>| bundle.as_ref().map(|bundle| bundle.digest);
    Ok(match command {
        Command::Cluster(ClusterCommand::Create(args)) => {
            // Where the cluster exists already, the add-on would replace its network.
            if let Some(addon) = args.cni.as_ref().and_then(|network| network.addon.as_ref()) {
                return Err(CliError::usage(format!(
                    "For many sites, give --cni none and then set the add-on {addon}, or use a template."
                )));
            }
            if args.version.is_none() && args.bundle.is_none() {
                return Err(CliError::usage("For many sites, give --version or --bundle."));
            }
            let bundle = named(fleet, args.bundle.as_deref()).await?;
            Some((Request::CreateCluster(args.request(digest(&bundle))?), bundle, Some(&args.mirror)))
        }
        Command::Cluster(ClusterCommand::Upgrade(args)) => {
            let bundle = named(fleet, args.bundle.as_deref()).await?;
            Some((args.request(digest(&bundle)), bundle, Some(&args.mirror)))
        }
        Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args))) if args.is_of_catalogue() => {
            let all = catalogue(args.mirror.catalogue.as_deref())?;
            all.get(&args.addon).ok_or_else(|| unknown(&all, &args.addon))?;
            let bundle = named(fleet, args.bundle.as_deref()).await?;
            Some((Request::SetAddon(args.request(digest(&bundle))?), bundle, Some(&args.mirror)))
        }
        Command::Cluster(ClusterCommand::Addon(AddonCommand::Upgrade { cluster, addons, mirror })) => Some((
            Request::UpgradeAddons { cluster: cluster.clone(), addons: addons.clone() },
            None,
            Some(mirror),
        )),
        other => typed::request(other)?.map(|request| (request, None, None)),
    })
}

/// What is known of each site. Options are checked only against reports that no open order may outdate.
fn describe(
    fleet: &FleetSession<'_>,
    request: &Request,
    sites: &[SiteInput],
    catalogue: &Catalogue,
) -> Vec<(SiteId, Name, Site)> {
    let report = |site| match request {
        _ if request.needs_cluster() => member_report(&fleet.log, site),
        Request::SetOptions { .. } => settled(&fleet.log, site),
        // The order is the same for sites that are offline, so it must not depend on a report.
        _ => None,
    };
    let known = |site| report(site).map(|report| Site::reported(report, catalogue)).unwrap_or_default();
    sites.iter().map(|site| (site.id, site.name.clone(), known(site))).collect()
}

/// The order of a command that `qb-orders` plans; none for any other.
///
/// # Errors
/// The command does not fit one of the sites, or a bundle cannot be had.
pub(super) async fn draft(
    fleet: &FleetSession<'_>,
    selector: &Selector,
    command: &Command,
) -> Result<Option<OrderDraft>, CliError> {
    let Some((request, typed, mirror)) = request(fleet, command).await? else { return Ok(None) };
    let Some(cluster) = request.cluster() else {
        let orders = planning::plan(&request, &Site::default())?.orders;
        return Ok(Some(OrderDraft::new(selector.clone(), orders.into_iter().map(|it| it.step).collect())));
    };
    let (mut bundles, mut known) = Default::default();
    if let Some(mirror) = mirror {
        (bundles, known) = (stored(fleet).await?, catalogue(mirror.catalogue.as_deref())?);
    }
    // A relay could add bundles of its own.
    Vec::retain(&mut bundles, |it: &FleetBundle| {
        is_known(fleet, &it.publisher) && typed.as_ref().is_none_or(|own| own.digest != it.digest)
    });
    bundles.extend(typed);
    let (selected, catalogue) = (fleet.targets(selector).await?, planning::sets(&known));
    let sites = describe(fleet, &request, &selected, &catalogue);
    let plan = loop {
        let error = match plan_many(
            &request,
            &sites,
            Software { catalogue: &catalogue, bundles: &for_plan(&bundles) },
        ) {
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
    if let Command::Cluster(ClusterCommand::Upgrade(args)) = command
        && let Some(bundle) = plan.steps().last().and_then(Step::bundle).and_then(find)
    {
        notes = upgrade_notes::of(&fleet.log, &selected, args, bundle)?;
    }
    let absent = sites
        .iter()
        .filter(|(id, _, site)| !plan.parts.contains_key(id) && !site.clusters.contains_key(cluster));
    let absent = Vec::from_iter(absent.map(|(_, name, _)| name.as_str()));
    if !plan.parts.is_empty() && !absent.is_empty() {
        notes.push(format!(
            "! left out, because no report shows a cluster {cluster}: {}",
            site_list(&absent, false)
        ));
    }
    let mut first = Vec::new();
    for bundle in plan
        .steps()
        .filter_map(Step::bundle)
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .filter_map(find)
    {
        first.extend(publisher_step(fleet, bundle)?.filter(|step| !first.contains(step)));
    }
    let FleetPlan { mut common, mut parts, failing } = plan;
    for (why, names) in failing {
        let names = Vec::from_iter(names.iter().map(Name::as_str));
        notes.push(format!("! it will fail at {}. {why}", site_list(&names, false)));
    }
    // A site runs its own steps before the common ones.
    let starts = if parts.is_empty() { vec![&mut common] } else { parts.values_mut().collect() };
    starts.into_iter().for_each(|steps| drop(steps.splice(..0, first.iter().cloned())));
    Ok(Some(OrderDraft { parts, notes, ..OrderDraft::new(selector.clone(), common) }))
}
