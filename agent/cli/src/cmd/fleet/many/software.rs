//! Which publishers a fleet accepts, and the steps that install agents and applications.

use std::collections::BTreeMap;

use qb_drivers::addon_sets;
use qb_drivers::agent::{AGENT, check_form};
use qb_model::action::{Action, Role};
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::OrderState;
use qb_model::fleet::report::ReportedCluster;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Name, PublicKey, SiteId};

use crate::cmd::agent;
use crate::cmd::bundle::fleet::{FleetBundle, resolve, stored};
use crate::cmd::cluster::addon::application::{self, manifests};
use crate::cmd::cluster::addon::manifest_lines;
use crate::cmd::cluster::addon::set::AddonSetArgs;
use crate::cmd::fleet::addon_secrets::SiteSecrets;
use crate::cmd::fleet::sign::member_report;
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;
use crate::local::keyfile::Kind;
use crate::text::clean;

/// The name of this computer's publisher key with this public key.
fn own_publisher(fleet: &FleetSession<'_>, key: &PublicKey) -> Option<Name> {
    let mut keys = fleet.ctx.key_files().ok()?.into_iter();
    keys.find(|(_, file)| file.as_ref().is_ok_and(|file| file.kind == Kind::Publisher && file.public == *key))
        .map(|key| key.0)
}

/// The last order that accepts or rejects a publisher: its number, and whether it accepts.
fn last_decision(fleet: &FleetSession<'_>, publisher: &PublicKey) -> Option<(u64, bool)> {
    let orders = fleet.log.orders().iter().rev().filter(|(_, state)| **state != OrderState::Withdrawn);
    orders.filter_map(|(seq, _)| Some((*seq, fleet.log.get(*seq)?.order()?))).find_map(|(seq, order)| {
        order.steps.iter().find_map(|step| match step {
            Step::Do(Action::PublisherAdd { key, .. }) if key == publisher => Some((seq, true)),
            Step::Do(Action::PublisherRemove { key }) if key == publisher => Some((seq, false)),
            _ => None,
        })
    })
}

/// The step that accepts the bundle's publisher if that is a key of this computer which some sites may lack.
/// Only owners get that step, and never for a key that the fleet has distrusted.
pub(super) fn publisher_step(
    fleet: &FleetSession<'_>,
    bundle: &FleetBundle,
) -> Result<Option<Step>, CliError> {
    let (log, key) = (&fleet.log, bundle.publisher);
    let reached_all = |seq: u64| {
        let order = log.get(seq).and_then(|signed| signed.order());
        let mut later = log.entries().iter().map(|signed| signed.entry()).filter(|entry| entry.seq > seq);
        order.is_some_and(|order| order.selector.is_all() && order.parts.is_none())
            && !later.any(|entry| matches!(entry.body, Body::Sites { .. }))
    };
    let is_settled = last_decision(fleet, &key).is_some_and(|(seq, accepts)| !accepts || reached_all(seq));
    let is_owner = log.people().roles(&fleet.author()?).iter().any(|binding| binding.role == Role::Owner);
    let publisher = own_publisher(fleet, &key).filter(|_| is_owner && !is_settled);
    Ok(publisher.map(|publisher| Step::Do(Action::PublisherAdd { publisher, key })))
}

/// `step`, after the [`publisher_step`] if there is one.
fn with_publisher(fleet: &FleetSession<'_>, bundle: &FleetBundle, step: Step) -> Result<Vec<Step>, CliError> {
    Ok(publisher_step(fleet, bundle)?.into_iter().chain([step]).collect())
}

/// Whether the fleet accepts a publisher, or has not decided about one whose key is on this computer.
pub(super) fn is_known(fleet: &FleetSession<'_>, key: &PublicKey) -> bool {
    last_decision(fleet, key).map_or_else(|| own_publisher(fleet, key).is_some(), |it| it.1)
}

/// The bundle that `--bundle` names, if it is given.
pub(super) async fn named(
    fleet: &FleetSession<'_>,
    typed: Option<&str>,
) -> Result<Option<FleetBundle>, CliError> {
    match typed {
        Some(typed) => resolve(fleet, typed, is_known).await.map(Some),
        None => Ok(None),
    }
}

/// The clusters of this name that these sites have reported; at least one.
fn clusters_of(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
    name: &Name,
) -> Result<Vec<ReportedCluster>, CliError> {
    let all =
        sites.iter().filter_map(|site| member_report(&fleet.log, site)).flat_map(|report| &report.clusters);
    let found = Vec::from_iter(all.filter(|cluster| cluster.name == *name).cloned());
    if found.is_empty() {
        return Err(CliError::usage(format!("None of the selected sites has reported a cluster {name}."))
            .remedy("qb cluster list --all-sites"));
    }
    Ok(found)
}

pub(super) async fn upgrade_agents(
    fleet: &FleetSession<'_>,
    args: &agent::upgrade::UpgradeArgs,
) -> Result<Vec<Step>, CliError> {
    if !args.first.is_empty() || args.first_zone.is_some() {
        return Err(CliError::usage(
            "For many sites, leave out --first and --first-zone: each site chooses its first node.",
        )
        .remedy("to choose the first sites, give --waves and --canary"));
    }
    let bundle = resolve(fleet, &args.bundle, is_known).await?;
    if bundle.name.as_str() != AGENT {
        let text = format!("{} is a bundle of {}, not of {AGENT}.", clean(&args.bundle), bundle.name);
        return Err(CliError::usage(text));
    }
    check_form(&bundle.manifest).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    with_publisher(
        fleet,
        &bundle,
        Step::UpgradeAgents { bundle: bundle.digest, version: bundle.version.clone(), batch: args.batch },
    )
}

/// The steps for a chart, a kustomize folder or manifests: those for all sites, or, with Secrets, for each site its own.
pub(super) async fn set_application(
    fleet: &FleetSession<'_>,
    selector: &Selector,
    args: &AddonSetArgs,
) -> Result<(Vec<Step>, BTreeMap<SiteId, Vec<Step>>), CliError> {
    let files = manifests::read(&args.files)?;
    if let Some((own, file)) = application::small_manifest(args, &files)?.zip(files.first()) {
        let (cluster, addon) = (args.cluster.clone(), args.addon.clone());
        if !own.has_secrets() {
            let manifest = manifest_lines(&file.text, &file.source)?;
            return Ok((
                vec![Step::Do(Action::ClusterAddonSet { cluster, addon, manifest })],
                BTreeMap::new(),
            ));
        }
        let (sites, (lines, secrets)) = (fleet.targets(selector).await?, own.split());
        let sealed =
            SiteSecrets::seal(fleet, &Vec::from_iter(&sites), (&cluster, &addon), secrets, Some(lines))?;
        return Ok((Vec::new(), parts(None, sealed.steps(lines))));
    }
    let sites = fleet.targets(selector).await?;
    let (clusters, mut trusted) = (clusters_of(fleet, &sites, &args.cluster)?, stored(fleet).await?);
    let name = addon_sets::bundle_name(&args.addon);
    trusted.retain(|bundle| bundle.name.as_str() == name && is_known(fleet, &bundle.publisher));
    let Some(steps) = application::fleet::order(fleet, (args, &files), (&sites, &clusters), trusted).await?
    else {
        return Ok((Vec::new(), BTreeMap::new()));
    };
    Ok(match steps.common {
        Some(step) => (with_publisher(fleet, &steps.bundle, step)?, BTreeMap::new()),
        // A site runs its own steps before the common ones, so the publisher is accepted among those.
        None => (Vec::new(), parts(publisher_step(fleet, &steps.bundle)?.as_ref(), steps.by_site)),
    })
}

/// For each site, `first` and then its own step.
fn parts(first: Option<&Step>, steps: BTreeMap<SiteId, Step>) -> BTreeMap<SiteId, Vec<Step>> {
    let part = |step: Step| Vec::from_iter(first.cloned().into_iter().chain([step]));
    steps.into_iter().map(|(site, step)| (site, part(step))).collect()
}
