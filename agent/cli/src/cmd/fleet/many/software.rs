//! Which publishers a fleet accepts, and the steps that install applications.

use qb_drivers::addon_sets;
use qb_model::action::{Action, Role};
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::OrderState;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Name, PublicKey};

use crate::cmd::bundle::fleet::stored;
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::cluster::addon::application::{self, is_application, manifests};
use crate::cmd::cluster::addon::set::AddonSetArgs;
use crate::cmd::fleet::addon_secrets::SiteSecrets;
use crate::cmd::fleet::sign::member_report;
use crate::cmd::work::Work;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};
use crate::local::keyfile::Kind;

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
fn publisher_step(fleet: &FleetSession<'_>, bundle: &FleetBundle) -> Result<Option<Step>, CliError> {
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

/// The order with the [`publisher_step`] of each of its bundles first. A site runs its own steps before the common ones.
pub(super) fn with_publishers<'a>(
    fleet: &FleetSession<'_>,
    mut draft: OrderDraft,
    bundles: impl IntoIterator<Item = &'a FleetBundle>,
) -> Result<OrderDraft, CliError> {
    let mut first = Vec::new();
    for bundle in bundles {
        first.extend(publisher_step(fleet, bundle)?.filter(|step| !first.contains(step)));
    }
    let starts =
        if draft.parts.is_empty() { vec![&mut draft.steps] } else { draft.parts.values_mut().collect() };
    starts.into_iter().for_each(|steps| drop(steps.splice(..0, first.iter().cloned())));
    Ok(draft)
}

/// Whether the fleet accepts a publisher, or has not decided about one whose key is on this computer.
pub(in crate::cmd::fleet) fn is_known(fleet: &FleetSession<'_>, key: &PublicKey) -> bool {
    last_decision(fleet, key).map_or_else(|| own_publisher(fleet, key).is_some(), |it| it.1)
}

/// The order for a chart, a kustomize folder or manifests: steps for all sites, or, with Secrets, for each site its own.
pub(super) async fn set_application(
    fleet: &FleetSession<'_>,
    selector: Selector,
    args: &AddonSetArgs,
) -> Result<OrderDraft, CliError> {
    let (files, sites) = (manifests::read(&args.files)?, fleet.targets(&selector).await?);
    let reported =
        sites.iter().filter_map(|site| member_report(&fleet.log, site)).flat_map(|report| &report.clusters);
    let clusters = Vec::from_iter(reported.filter(|cluster| cluster.name == args.cluster).cloned());
    let has_application =
        clusters.iter().filter_map(|it| it.addons.get(&args.addon)).any(|it| is_application(&it.values));
    match application::command::small_manifest(args, &files, has_application)? {
        Some(Work::Manifest(cluster, addon, own)) if own.has_secrets() => {
            let (lines, secrets) = own.split();
            let sealed =
                SiteSecrets::seal(fleet, &Vec::from_iter(&sites), (&cluster, &addon), secrets, Some(lines))
                    .await?;
            return Ok(OrderDraft { parts: sealed.steps(lines), ..OrderDraft::new(selector, Vec::new()) });
        }
        Some(work) => return super::sealed(fleet, selector, &work).await,
        None if clusters.is_empty() => {
            return Err(CliError::usage(format!(
                "None of the selected sites has reported a cluster {}.",
                args.cluster
            ))
            .remedy("qb cluster list --all-sites"));
        }
        None => {}
    }
    let (mut trusted, name) = (stored(fleet).await?, addon_sets::bundle_name(&args.addon));
    trusted.retain(|bundle| bundle.name.as_str() == name && is_known(fleet, &bundle.publisher));
    match application::fleet::order(fleet, (args, &files), (&selector, &sites, &clusters), trusted).await? {
        Some((draft, bundle)) => with_publishers(fleet, draft, [&bundle]),
        None => Ok(OrderDraft::new(selector, Vec::new())),
    }
}
