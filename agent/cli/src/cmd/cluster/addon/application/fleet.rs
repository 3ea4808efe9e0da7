//! Sets an application at many sites: it is rendered once, without reading a cluster.
//!
//! Without Secrets, all sites get the same step. With Secrets each gets its own, and only if it lacks these inputs.
//! Generated values are left to the sites.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::addon_sets::Values;
use qb_model::action::Action;
use qb_model::fields::ObjectId;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::{REPORT_STALE_MS, ReportedAddon, ReportedCluster};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Digest, SiteId};

use super::OLD_AGENTS;
use super::input::{Input, Source};
use super::kinds::minor;
use super::manifests::Manifest;
use super::plan::{self, Earlier};
use super::render::{Place, Rendered};
use super::unfinished::{self, Unfinished};
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::cluster::addon::set::AddonSetArgs;
use crate::cmd::fleet::addon_secrets::{SiteSecrets, recent};
use crate::cmd::fleet::sign::{is_fresh, member_report, site_list};
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};

/// The add-on that `args` name, as a site has reported it.
fn reported<'a>(log: &FleetLog, site: &'a SiteInput, args: &AddonSetArgs) -> Option<&'a ReportedAddon> {
    member_report(log, site)?.clusters.iter().find(|it| it.name == args.cluster)?.addons.get(&args.addon)
}

/// Reads what `args` name. Namespace and version stay as they are `running`, unless they are given.
async fn load(
    ctx: &Ctx,
    (args, files): (&AddonSetArgs, &[Manifest]),
    running: &[&ReportedAddon],
) -> Result<Input, CliError> {
    let namespaces = BTreeSet::from_iter(running.iter().map(|addon| addon.values.get("namespace")));
    let versions = BTreeSet::from_iter(running.iter().map(|addon| addon.values.get("chart-version")));
    for (flag, is_given, count) in [
        ("namespace", args.application.namespace.is_some(), namespaces.len()),
        ("version", args.version.is_some() || args.application.chart.is_none(), versions.len()),
    ] {
        if count > 1 && !is_given {
            return Err(CliError::usage(format!(
                "The selected sites differ in the {flag} of {}: give --{flag}.",
                args.addon
            )));
        }
    }
    Input::load(ctx, args, files, running.first().map(|addon| &addon.values)).await
}

/// Seals the Secrets for these sites. Generated values that sites cannot keep are refused for one that may have got others
/// since its report.
async fn seal(
    fleet: &FleetSession<'_>,
    (input, rendered): (&Input, &Rendered),
    sites: &[&SiteInput],
    unfinished: &BTreeMap<SiteId, Vec<Unfinished>>,
) -> Result<SiteSecrets, CliError> {
    let (out, generated) = (&fleet.ctx.out, &rendered.generated);
    let is_old = |site: &&SiteInput| generated.has_recipe() && recent(&fleet.log, site).has_old_agents;
    let (old, sites): (Vec<&SiteInput>, Vec<&SiteInput>) = sites.iter().copied().partition(is_old);
    if !old.is_empty() {
        let names = site_list(&Vec::from_iter(old.iter().map(|site| site.name.as_str())), false);
        let text = format!("{} cannot be set at {names}, because {OLD_AGENTS}.", input.addon);
        if sites.is_empty() {
            return Err(CliError::refused(text).remedy("qb agent upgrade --help"));
        }
        out.print_err(&format!("{text} The order leaves them out."));
    }
    let names = (&input.cluster, &input.addon);
    let sealed = SiteSecrets::seal(fleet, &sites, names, &rendered.contents.secrets, None).await?;
    generated.sharing().iter().for_each(|warning| out.print_err(warning));
    if generated.new.is_empty() {
        return Ok(sealed);
    }
    let mut meant = sites.iter().filter(|site| sealed.includes(&site.id));
    let earlier = meant.find_map(|site| Some((&site.name, unfinished.get(&site.id)?.last()?.seq)));
    if let Some((site, seq)) = earlier.filter(|_| !input.args.regenerate) {
        return Err(CliError::refused(format!(
            "Order {seq} is not finished at {site}, and may have set {} there with other generated values.",
            input.addon
        ))
        .remedy(format!(
            "accept new values with --regenerate, or wait for that order: qb fleet order show {seq}"
        )));
    }
    Ok(sealed)
}

/// The bundles of unfinished orders with the same inputs. A site may run one already and not have reported it.
fn ordered_bundles(
    unfinished: &BTreeMap<SiteId, Vec<Unfinished>>,
    has_same_inputs: impl Fn(&Values) -> Result<bool, CliError>,
) -> Result<BTreeSet<Digest>, CliError> {
    let choices = unfinished.values().flatten().filter_map(|order| order.choice.as_ref());
    let mut bundles = BTreeSet::new();
    for (bundle, values) in BTreeSet::from_iter(choices.map(|choice| (choice.bundle, &choice.values))) {
        if has_same_inputs(values)? {
            bundles.insert(bundle);
        }
    }
    Ok(bundles)
}

/// Names those of the sites that get no step whose report is old. They may have changed since.
fn warn_of_old_reports<'a>(fleet: &FleetSession<'_>, left_out: impl Iterator<Item = &'a SiteInput>) {
    let old = left_out.filter(|site| !member_report(&fleet.log, site).is_some_and(is_fresh));
    let names = Vec::from_iter(old.map(|site| site.name.as_str()));
    if !names.is_empty() {
        fleet.ctx.out.print_err(&format!(
            "This leaves out {} because of reports that are older than {} minutes. Repeat the command when they are online.",
            site_list(&names, false),
            REPORT_STALE_MS / 60_000
        ));
    }
}

/// The order for these sites and their clusters, and its bundle; none if all have it from the same inputs and all sites have reported.
/// `trusted` are the relay's bundles of known publishers. One of the same inputs is used again, so that clusters
/// that have it run no hook twice.
///
/// # Errors
/// It cannot be rendered, sealed or built, or the clusters differ in what it depends on.
pub(in crate::cmd) async fn order(
    fleet: &FleetSession<'_>,
    (args, files): (&AddonSetArgs, &[Manifest]),
    (selector, sites, clusters): (&Selector, &[SiteInput], &[ReportedCluster]),
    trusted: Vec<FleetBundle>,
) -> Result<Option<(OrderDraft, FleetBundle)>, CliError> {
    let (ctx, log, cluster, addon) = (fleet.ctx, &fleet.log, args.cluster.clone(), args.addon.clone());
    let running = Vec::from_iter(sites.iter().filter_map(|site| reported(log, site, args)));
    let input = load(ctx, (args, files), &running).await?;
    let minors = BTreeSet::from_iter(clusters.iter().map(|cluster| minor(&cluster.version)));
    let oldest = clusters.iter().map(|cluster| &cluster.version).min_by(|a, b| a.precedence(b));
    let Some(kubernetes) = oldest else { return Ok(None) };
    if minors.len() > 1 && matches!(input.source, Source::Chart(_)) {
        ctx.out.hint(&format!(
            "The chart is rendered for Kubernetes {kubernetes}, the oldest of the selected sites."
        ));
    }
    // Whether it has Secrets is known before it is rendered only if some site has it already.
    let (mut current, mut has_secrets) = (BTreeSet::<&Values>::new(), false);
    for values in BTreeSet::from_iter(running.iter().map(|addon| &addon.values)) {
        if input.is_signed(ctx, kubernetes, values)? {
            has_secrets |= input.had_secrets(ctx, kubernetes, values)?;
            current.insert(values);
        }
    }
    let unfinished = unfinished::find(fleet, sites, &ObjectId::Addon(cluster.clone(), addon.clone())).await?;
    let has_it = |site: &SiteInput| reported(log, site, args).is_some_and(|it| current.contains(&it.values));
    // Only a new order keeps a site from going on to another version that it was ordered.
    let keeps_it = |site: &SiteInput| {
        let mut orders = unfinished.get(&site.id).into_iter().flatten();
        has_it(site)
            && orders.all(|order| order.choice.as_ref().is_some_and(|it| current.contains(&it.values)))
    };
    let is_settled = |site: &SiteInput| if has_secrets { keeps_it(site) } else { has_it(site) };
    let (settled, others): (Vec<&SiteInput>, Vec<&SiteInput>) =
        sites.iter().partition(|site| is_settled(site));
    let is_done =
        settled.len() == clusters.len() && sites.iter().all(|site| member_report(log, site).is_some());
    if has_secrets {
        warn_of_old_reports(fleet, settled.iter().chain(others.iter().filter(|_| is_done)).copied());
    }
    if is_done {
        return Ok(None);
    }
    let is_sealable = |site: &SiteInput| !recent(log, site).control_plane(&cluster).is_empty();
    let has_older = |site: &&SiteInput| reported(log, site, args).is_some() && is_sealable(site);
    let is_upgrade = if has_secrets { others.iter().any(has_older) } else { !running.is_empty() };
    let rendered = input.render(ctx, Place { kubernetes, is_upgrade, api: None, is_fleet: true }).await?;
    plan::show(ctx, &input, &rendered, &Earlier::default(), false)?;
    if !rendered.generated.new.is_empty() {
        ctx.out.print_err(
            "All sites of this order get the same newly generated values. For different ones, set each site with --site.",
        );
    }
    let sealed = match has_secrets || !rendered.contents.secrets.is_empty() {
        true => Some(Box::pin(seal(fleet, (&input, &rendered), &others, &unfinished)).await?),
        false => None,
    };
    let mut reusable = ordered_bundles(&unfinished, |values| input.is_signed(ctx, kubernetes, values))?;
    if !current.is_empty() {
        reusable.extend(running.iter().filter_map(|addon| addon.bundle));
    }
    let same = trusted.into_iter().find(|bundle| {
        bundle.version == rendered.version
            && reusable.contains(&bundle.digest)
            // Encrypted data in a stored bundle has another key, and the recipe names objects by their position.
            && sealed.as_ref().is_none_or(|sealed| sealed.file.is_none() && rendered.is_in(bundle))
    });
    let file = sealed.as_ref().and_then(|sealed| sealed.file.as_deref());
    let bundle = match same {
        Some(bundle) => bundle,
        None => rendered.payload(&input, file).upload(fleet).await?,
    };
    let manifest = rendered.choice(&input, bundle.digest).lines();
    let parts = sealed.as_ref().map(|sealed| sealed.steps(&manifest)).unwrap_or_default();
    let common = sealed.is_none().then_some(Step::Do(Action::ClusterAddonSet { cluster, addon, manifest }));
    Ok(Some((OrderDraft { parts, ..OrderDraft::new(selector.clone(), Vec::from_iter(common)) }, bundle)))
}
