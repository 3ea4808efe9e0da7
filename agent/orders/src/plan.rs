//! The plan of a request for one site.

use qb_model::fleet::step::{Choice, Step};

use crate::error::Error;
use crate::order::{Order, Plan};
use crate::request::Request;
use crate::site::Site;
use crate::software::Software;
use crate::{addon, alerts, cluster, maintenance, nodes, upgrades};

/// The requests that a request consists of, in their sequence, with its version and bundle chosen. A caller that signs for
/// one site plans and signs each after the one before it has finished. Bundles of add-ons may still be missing.
///
/// # Errors
/// The request does not fit the site, or its bundle of Kubernetes is missing.
pub fn expand(request: &Request, site: &Site, software: Software<'_>) -> Result<Vec<Request>, Error> {
    match request {
        Request::CreateCluster(new) => cluster::expand_creation(new, software),
        Request::UpgradeCluster(upgrade) => cluster::expand_upgrade(upgrade, site, software),
        Request::UpgradeAddons { cluster, addons } if cfg!(feature = "all-requests") => {
            addon::upgrades(cluster, addons, site, software)
        }
        other => Ok(vec![other.clone()]),
    }
}

/// Plans a request.
///
/// # Errors
/// The request is invalid or does not fit the site, or a bundle is missing.
pub fn plan(request: &Request, site: &Site, software: Software<'_>) -> Result<Plan, Error> {
    let (mut all, mut after) = (Plan::default(), site.clone());
    for request in expand(request, site, software)? {
        let part = plan_part(&request, &after, software)?;
        part.orders.iter().for_each(|order| after.assume(&order.action));
        all.orders.extend(part.orders);
        all.notes.extend(part.notes);
    }
    Ok(all)
}

fn not_built_in() -> Error {
    Error::usage("This program was built without the rules for this request.")
        .remedy("make this change on the command line")
}

fn plan_part(request: &Request, site: &Site, software: Software<'_>) -> Result<Plan, Error> {
    Ok(match request {
        Request::Do(action) => {
            if cfg!(feature = "all-requests") {
                alerts::check_silence(action, site)?;
            }
            Order::exactly(action.clone()).into()
        }
        Request::CreateCluster(new) => cluster::create(new, software)?.into(),
        Request::UpgradeCluster(upgrade) => cluster::upgrade(upgrade, site, software)?,
        Request::SetOptions { cluster, options, rotate_key } => {
            cluster::set_options(cluster, options, *rotate_key, site)?
        }
        Request::Attach(wanted) => nodes::attach(wanted, site)?.into(),
        Request::LabelNode { node, labels } => nodes::label(node, labels, site)?.into(),
        Request::SetNtp { node, servers } => nodes::set_ntp(node, servers, site)?.into(),
        Request::SetAddon(wanted) => addon::check(wanted, site, software)?.order()?.into(),
        Request::Maintain(wanted) => maintenance::order(wanted, site)?.into(),
        Request::UpgradeAgents { bundle, first, batch } => {
            upgrades::agents((bundle.as_ref(), first, *batch), site, software)?.into()
        }
        _ if !cfg!(feature = "all-requests") => return Err(not_built_in()),
        // `expand` has replaced it.
        Request::UpgradeAddons { .. } => Plan::default(),
        Request::SetPolicy(changes) => {
            let choice = Choice { policy: site.policy.clone(), ..Choice::default() };
            Order::new(Step::SetPolicy(changes.clone()), choice).into()
        }
        Request::StopUpgrade(cluster) => upgrades::stop(cluster.as_ref(), site)?.into(),
        Request::SetThresholds(wanted) => alerts::set_thresholds(wanted, site)?.into(),
    })
}
