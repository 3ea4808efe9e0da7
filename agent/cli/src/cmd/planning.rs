//! Gathers what `qb-orders` needs to plan a request for one site.

use std::collections::BTreeMap;

use qb_model::Name;
use qb_model::fields::Changes;
use qb_orders::{Bundle, Catalogue, Order, Plan, Request, Site, Software};
use qb_portal::view::{BundleView, ClusterUpgradeState, ClusterView};

use super::bundle::addon::Known;
use super::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

/// The verified site.
pub(super) async fn site(session: &Session<'_>) -> Result<Site, CliError> {
    let verified = session.verified().await?;
    Ok(Site { voters: verified.voters.clone(), ..Site::verified(&verified)? })
}

/// The verified site with what the door has observed of one cluster, and the [checked](checked::cluster) view of that.
pub(super) async fn site_with(session: &Session<'_>, name: &Name) -> Result<(Site, ClusterView), CliError> {
    let (mut site, view) = (site(session).await?, checked::cluster(session, name).await?);
    if let Some(cluster) = site.clusters.get_mut(name) {
        let rolling = view.upgrade.as_ref().filter(|upgrade| upgrade.state == ClusterUpgradeState::Rolling);
        cluster.upgrading_to = rolling.map(|upgrade| upgrade.version.clone());
        cluster.is_adopted = view.adopted.is_some();
    }
    Ok((site, view))
}

/// Those of the site's verified bundles whose publisher it accepts.
pub(super) fn accepted(bundles: &[BundleView]) -> Vec<Bundle> {
    let all = bundles.iter().filter(|view| view.publisher.is_some());
    all.map(|view| Bundle { digest: view.digest, name: view.name.clone(), version: view.version.clone() })
        .collect()
}

/// The add-ons without their files.
pub(super) fn sets(known: &BTreeMap<Name, Known>) -> Catalogue {
    known.iter().map(|(name, known)| (name.clone(), known.set.clone())).collect()
}

/// The plan of a request that needs no bundle.
pub(super) fn plan(request: &Request, site: &Site) -> Result<Plan, CliError> {
    Ok(qb_orders::plan(request, site, Software { catalogue: &Catalogue::new(), bundles: &[] })?)
}

/// The order of a request that needs no bundle and has exactly one.
pub(super) fn order(request: &Request, site: &Site) -> Result<Order, CliError> {
    only(plan(request, site)?)
}

/// The order of a plan that has exactly one.
pub(super) fn only(plan: Plan) -> Result<Order, CliError> {
    let [order] = <[Order; 1]>::try_from(plan.orders).map_err(|_| {
        CliError::failed("The site has changed while this command ran. Nothing more was signed.")
            .remedy("repeat the command")
    })?;
    Ok(order)
}

/// Reads words of the forms `NAME=VALUE` and `NAME-`. The last one of each name counts. `list` is the command that lists the names.
pub(super) fn assignments(words: &[String], list: &str) -> Result<Changes, CliError> {
    let read = |word: &String| match (word.split_once('='), word.strip_suffix('-')) {
        (Some((name, value)), _) => Ok((name.to_owned(), Some(value.to_owned()))),
        (None, Some(name)) => Ok((name.to_owned(), None)),
        (None, None) => {
            Err(CliError::usage(format!("{:?} is neither NAME=VALUE nor NAME-.", clean(word))).remedy(list))
        }
    };
    words.iter().map(read).collect()
}

/// `NAME=VALUE` for each value, and `NAME-` for each that is reset.
pub(super) fn words(changes: &Changes) -> impl Iterator<Item = String> {
    changes.iter().map(|(name, value)| value.as_ref().map_or(format!("{name}-"), |it| format!("{name}={it}")))
}
