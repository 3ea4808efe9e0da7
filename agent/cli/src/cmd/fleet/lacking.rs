//! Finds, before the signature, the sites at which an order would fail because they lack its cluster, and those that its plan
//! does not know.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_client::fleet::select::{member_report, site_list};
use qb_model::Name;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::{Order, Step, needed_clusters};
use qb_model::fleet::summary::SiteInput;
use qb_orders::FleetPlan;
use qb_orders::reports::settled;

use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::{clean, names, now};

/// A site compares its report every five seconds, so a cluster that was just created there is reported by then.
const REPORTED_WITHIN: Duration = Duration::from_secs(7);

/// The names of the sites that are known to lack a cluster.
fn without<'a>(log: &FleetLog, sites: &'a [SiteInput], cluster: &Name) -> Vec<&'a str> {
    let lacks = |report: &SiteReport| report.clusters.iter().all(|one| one.name != *cluster);
    sites
        .iter()
        .filter(|site| settled(log, site, now()).is_some_and(lacks))
        .map(|site| site.name.as_str())
        .collect()
}

/// A line for the plan about each cluster that the order needs and some of its `sites` lack.
///
/// # Errors
/// All of them lack one, or the relay cannot be reached.
pub(super) async fn notes(
    fleet: &FleetSession<'_>,
    order: &Order,
    sites: &[SiteInput],
) -> Result<Vec<String>, CliError> {
    let mut notes = Vec::new();
    for cluster in needed_clusters(&order.steps) {
        let lacking = without(&fleet.log, sites, &cluster);
        if lacking.len() == sites.len() {
            tokio::time::sleep(REPORTED_WITHIN).await;
            refuse_if_none_has(&fleet.log, &fleet.targets(&order.selector).await?, &cluster)?;
        } else if !lacking.is_empty() {
            notes.push(format!(
                "it will fail for lack of the cluster {cluster} at {}",
                site_list(&lacking, false)
            ));
        }
    }
    Ok(notes)
}

/// Checks a plan that was made from the reports of `sites`. If a relay could hide one of them, that site would get the add-ons
/// of the others, or be left out of a command that succeeds.
///
/// # Errors
/// A report does not verify, unless all sites get just the upgrade that was typed.
pub(super) fn check_unknown(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
    plan: &FleetPlan,
) -> Result<(), CliError> {
    let is_typed = |step: &Step| matches!(step, Step::UpgradeCluster(_));
    if plan.parts.is_empty() && !plan.common.is_empty() && plan.common.iter().all(is_typed) {
        return Ok(());
    }
    if let Some((name, why)) = sites.iter().find_map(|site| Some((&site.name, site.report.as_ref().err()?))) {
        let text = format!("Cannot plan this, because the report of {name} does not verify: {why}.");
        return Err(CliError::refused(clean(&text))
            .remedy("repeat it when that site has reported again, or choose the others with --sites"));
    }
    let silent = sites.iter().filter(|site| matches!(site.report, Ok(None)));
    let silent = Vec::from_iter(silent.map(|site| site.name.as_str()));
    if !silent.is_empty() {
        let sites = site_list(&silent, false);
        fleet
            .ctx
            .out
            .print_err(&format!("The relay has no report of {sites}, so the plan is that of the others."));
    }
    Ok(())
}

fn refuse_if_none_has(log: &FleetLog, sites: &[SiteInput], cluster: &Name) -> Result<(), CliError> {
    if without(log, sites, cluster).len() < sites.len() {
        return Ok(());
    }
    let all = sites.iter().filter_map(|site| member_report(log, site)).flat_map(|report| &report.clusters);
    let others = Vec::from_iter(BTreeSet::from_iter(all.map(|one| one.name.as_str())));
    let remedy = match others.is_empty() {
        true => format!("create it first, with the same sites: qb cluster create {cluster}"),
        false => format!("name one of their clusters: {}", names(&others)),
    };
    Err(CliError::failed(format!("None of the selected sites has a cluster {cluster}. Nothing was signed."))
        .remedy(remedy))
}
