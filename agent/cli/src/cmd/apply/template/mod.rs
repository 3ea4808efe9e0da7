//! `qb apply` with a template: one plan for the sites of a fleet, one question, and one order with a part for each site.
//!
//! | module | content |
//! |---|---|
//! | `read` `table` `expand` `manifest` | from files and rows to the description of each site |
//! | `survey` `open_orders` | what the fleet knows of each site |
//! | `site` `plan` `settings` `applications` `complete` | from description and report to steps |
//! | `boxes` | the files that the machines of a new site are shipped with |

mod applications;
mod boxes;
mod complete;
mod expand;
mod manifest;
mod open_orders;
mod plan;
mod read;
mod settings;
mod site;
mod survey;
mod table;

use std::collections::{BTreeMap, BTreeSet};

use qb_model::Name;
use qb_model::fleet::entry::{ListedSite, site_lists};
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::REPORT_STALE_MS;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Part;
use qb_model::fleet::summary::SiteInput;
use qb_model::limits::FLEET_SITES;
use qb_portal::paths;
use qb_portal::view::{FleetCharters, FleetView};
use serde_json::{Value, json};

use self::read::Described;
use self::survey::Planned;
use super::file::SiteFile;
use super::grouping;
use super::input::Input;
use super::review::{DIFFERENT, plan_digest, review};
use crate::args::{Format, PlanMode};
use crate::change::confirm::Confirm;
use crate::cmd::fleet::waves;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::fleet::{Appended, FleetSession, OrderDraft, refused};
use crate::text::{names, now, plural};

/// The most charters in one request to the relay.
const CHARTERS_PER_REQUEST: usize = 200;
/// A site follows one template, so each order replaces the last one there, whichever template it came from.
const SERIES: &str = "template";

/// Applies a template to its sites.
pub(super) async fn apply(ctx: &Ctx, input: Input) -> Result<Exit, CliError> {
    let (template, mut sites) = read::sites(input, &ctx.out)?;
    let fleet = ctx.fleet().await?;
    let listed = fleet.log.sites().values().map(|site| &site.name);
    let others = Vec::from_iter(listed.filter(|name| !sites.contains_key(*name)).map(Name::as_str));
    if !others.is_empty() {
        ctx.out.hint(&format!(
            "Template {template} does not describe these sites, which stay as they are: {}.",
            names(&others)
        ));
    }
    if let Some(only) = ctx.globals.site.as_ref().filter(|_| ctx.globals.selector().is_none()) {
        ctx.out.hint(&format!("Only site {only} is planned, because of --site or QB_SITE."));
        sites.retain(|name, _| name == only);
    }
    let reports = fleet.reports().await?;
    run(fleet, &sites, &reports).await
}

/// `qb site create --machines`: a new site of the fleet, as from one row and an empty template.
///
/// # Errors
/// The site has started already, an argument is invalid, or the fleet refuses.
pub(in crate::cmd) async fn create_site(
    ctx: &Ctx,
    name: &Name,
    machines: &[String],
    labels: &[String],
    addresses: &[String],
) -> Result<(), CliError> {
    let cells = [
        ("site", &[name.to_string()][..]),
        ("machines", machines),
        ("labels", labels),
        ("addresses", addresses),
    ]
    .map(|(column, items)| (column.to_owned(), items.join(" ")));
    let file = expand::file_of(table::Row { line: 1, cells: cells.into() })
        .and_then(|own| expand::expand(&SiteFile::default(), &own, &mut Default::default()))
        .map_err(|why| CliError::usage(format!("Cannot create {name}: {why}.")))?;
    let fleet = ctx.fleet().await?;
    let reports = fleet.reports().await?;
    if reports.iter().any(|site| site.name == *name && !matches!(site.report, Ok(None))) {
        return Err(CliError::usage(format!("Fleet {} has a site {name} already.", fleet.config.name)));
    }
    let sites = BTreeMap::from([(name.clone(), Described { origin: "command line".to_owned(), file })]);
    run(fleet, &sites, &reports).await.map(drop)
}

async fn run(
    fleet: FleetSession<'_>,
    described: &BTreeMap<Name, Described>,
    reports: &[SiteInput],
) -> Result<Exit, CliError> {
    fleet.check_not_behind(reports).await?;
    let series = &SERIES.parse::<Name>()?;
    let (ctx, sites) = (fleet.ctx, survey::plan_all(&fleet, series, described, reports).await?);
    if sites.is_empty() {
        return Err(CliError::failed("The files describe none of the selected sites.")
            .remedy("check --site and --sites"));
    }
    check_room(&fleet, sites.iter().filter(|site| site.is_new()).count()).await?;
    let rollout = preview(&fleet, &sites, reports)?;
    let changed = Vec::from_iter(sites.iter().filter(|site| !site.plan.changes.is_empty()));
    let signed = changed
        .iter()
        .map(|site| json!([site.name, (!site.is_new()).then_some(site.id), site.plan.changes, steps(site)]));
    let digest = plan_digest(&json!([fleet.config.id, Vec::from_iter(signed), rollout]));
    if !ctx.out.documents() {
        let texts = Vec::from_iter(sites.iter().map(|site| (site.name.to_string(), lines(site))));
        ctx.out.print(
            &(grouping::render(&texts, ctx.globals.plan == Some(PlanMode::Full)) + &rollout.join("\n")),
        )?;
    } else if changed.is_empty() || ctx.globals.plan.is_some() {
        ctx.out.document(&document(&sites, &digest, None))?;
    }
    note_offline(ctx, &sites, reports);
    if changed.is_empty() {
        let is_done = sites.iter().all(|site| site.pending.is_none() && site.plan.conflicts.is_empty());
        ctx.out.hint(if is_done {
            "Every site is as described. Nothing to do."
        } else {
            "There is nothing to sign."
        });
        return Ok(outcome(ctx, &sites));
    }
    let what = format!(
        "{} at {} ({} new)",
        plural(changed.iter().map(|site| site.plan.changes.len()).sum(), "change"),
        plural(changed.len(), "site"),
        changed.iter().filter(|site| site.is_new()).count()
    );
    if let Some(exit) = review(ctx, &what, &digest)? {
        return Ok(exit);
    }
    match sites.iter().any(|site| site.plan.deletes_backups) {
        true => fleet.confirm(
            &format!("{what}; targets then keep fewer backups"),
            &Confirm::Type(format!("{}/backups", fleet.config.name)),
        )?,
        false => fleet.confirm(&what, &Confirm::YesNo)?,
    }
    // The session must not print a second document.
    let mut inner = ctx.clone();
    (inner.out.format, inner.out.quiet) = (Format::Table, ctx.out.quiet || ctx.out.documents());
    let mut fleet = fleet.with_ctx(&inner);
    let order = send(&mut fleet, series, &sites).await?;
    if ctx.out.documents() {
        ctx.out.document(&document(&sites, &digest, order))?;
    }
    match order {
        Some(order) if ctx.globals.wait.is_some() => fleet.follow(&order).await?,
        Some(order) if changed.iter().any(|site| site.has_started) => {
            let unstarted = Vec::from_iter(sites.iter().filter(|site| site.has_part && !site.has_started));
            fleet.follow_except(&order, &BTreeSet::from_iter(unstarted.iter().map(|site| site.id))).await?;
            if !unstarted.is_empty() {
                let list = names(&Vec::from_iter(unstarted.iter().map(|site| site.name.as_str())));
                ctx.out.hint(&format!(
                    "Order {} waits for the machines of {list}.  Next: qb fleet status",
                    order.seq
                ));
            }
        }
        Some(order) => {
            ctx.out.hint(&format!("Order {} waits for the machines.  Next: qb fleet status", order.seq));
        }
        None => {}
    }
    Ok(outcome(ctx, &sites))
}

/// Refuses more new sites than fleet and relay have room for, so that no table is applied in part.
async fn check_room(fleet: &FleetSession<'_>, new: usize) -> Result<(), CliError> {
    if new == 0 {
        return Ok(());
    }
    let views: Vec<FleetView> = fleet.client.get(paths::FLEETS).await?;
    let at_relay = views.iter().find(|view| view.id == fleet.config.id).and_then(|view| view.sites_left);
    let in_fleet = FLEET_SITES.saturating_sub(fleet.log.sites().len());
    let (place, room, remedy) = match at_relay.filter(|left| *left < in_fleet) {
        Some(left) => (
            format!("org {} at the relay", fleet.config.org),
            left,
            "ask the relay's operator for a larger quota of sites, or close sites: qb fleet close SITE",
        ),
        None => (format!("fleet {}", fleet.config.name), in_fleet, "put the others into a second fleet"),
    };
    if new <= room {
        return Ok(());
    }
    let text =
        format!("Cannot create {}: {place} has room for {room}. Nothing was signed.", plural(new, "site"));
    Err(CliError::refused(text).remedy(remedy))
}

/// Names the planned sites whose report may no longer describe them.
fn note_offline(ctx: &Ctx, sites: &[Planned], reports: &[SiteInput]) {
    let is_offline = |site: &&SiteInput| match &site.report {
        Ok(Some(report)) => !site.connected || now().since(report.at) > REPORT_STALE_MS,
        _ => false,
    };
    let planned = BTreeSet::from_iter(sites.iter().map(|site| &site.name));
    let offline = reports.iter().filter(is_offline).filter(|site| planned.contains(&site.name));
    let offline = Vec::from_iter(offline.map(|site| site.name.as_str()));
    if !offline.is_empty() {
        ctx.out.print_err(&format!("Offline, and compared as last known: {}.", names(&offline)));
    }
}

/// Checks that the order can be built, before any site is created. Returns the lines that describe its waves.
fn preview(
    fleet: &FleetSession<'_>,
    sites: &[Planned],
    reports: &[SiteInput],
) -> Result<Vec<String>, CliError> {
    let ordered = sites.iter().filter(|site| site.has_part);
    let mut parts = BTreeMap::from_iter(
        ordered.map(|site| (site.id, Part { steps: site.plan.steps.clone(), wave: None })),
    );
    if parts.is_empty() {
        return Ok(Vec::new());
    }
    Parts::new(&parts).map_err(refused)?;
    let Some(sizes) = &fleet.ctx.globals.rollout.waves else { return Ok(Vec::new()) };
    let reports = Vec::from_iter(reports.iter().filter(|site| parts.contains_key(&site.id)).cloned());
    let rollout = waves::plan(fleet, &[], &reports, sizes, &mut parts)?;
    let line = |wave: usize| {
        let is_in =
            |site: &&SiteInput| parts[&site.id].wave.as_ref().is_some_and(|at| usize::from(at.wave) == wave);
        format!(
            "wave {}: {}",
            wave + 1,
            names(&Vec::from_iter(reports.iter().filter(is_in).map(|site| site.name.as_str())))
        )
    };
    Ok((0..rollout.waves.len()).map(line).collect())
}

/// Uploads bundles, writes the boxes, lists and registers the new sites, and signs the order. Each stage needs the one before
/// it, and the order comes last, so the same command continues after an interruption.
async fn send(
    fleet: &mut FleetSession<'_>,
    series: &Name,
    sites: &[Planned],
) -> Result<Option<Appended>, CliError> {
    let new = sites.iter().filter(|site| site.is_new());
    let lists = site_lists(new.map(|site| ListedSite {
        site: site.id,
        name: site.name.clone(),
        labels: site.labels.clone(),
    }));
    lists.iter().try_for_each(|list| fleet.check(list).map(drop))?;
    let parts = Box::pin(complete::complete(fleet, sites)).await?;
    let boxes = Vec::from_iter(
        sites.iter().filter(|site| !site.plan.changes.is_empty()).flat_map(|site| &site.site_box),
    );
    boxes.iter().try_for_each(|made| made.write())?;
    for list in lists {
        fleet.append(list).await?;
    }
    for some in boxes.chunks(CHARTERS_PER_REQUEST) {
        let charters =
            some.iter().map(|made| String::from_utf8_lossy(made.charter.envelope()).into_owned()).collect();
        let _: Value = fleet.client.post(&fleet.path("/sites"), &FleetCharters { charters }).await?;
    }
    if !boxes.is_empty() {
        let folders = String::from_iter(boxes.iter().map(|made| format!("\n  {}", made.folder.display())));
        fleet.ctx.out.hint(&format!(
            "Copy the two files of a site's box to /etc/qb on each of its machines. join.token is a secret, and needs mode 0600.{folders}"
        ));
    }
    if parts.is_empty() {
        return Ok(None);
    }
    let (series, confirm) = (Some(series.clone()), Confirm::Done);
    fleet.order(OrderDraft { parts, series, confirm, ..OrderDraft::new(Selector::all(), Vec::new()) }).await
}

fn steps(site: &Planned) -> Value {
    site.plan.steps.iter().map(plan::comparable).collect()
}

fn lines(site: &Planned) -> Vec<String> {
    let mut lines = site.plan.changes.clone();
    lines.extend(site.pending.iter().map(|text| format!("= {text}")));
    lines.extend(site.plan.conflicts.iter().map(|text| format!("! {text}")));
    lines.extend(site.plan.extra.iter().map(|text| format!("? not in the template: {text}")));
    lines
}

/// The output of `-o json`. A new site has no id and no box before the order is signed.
fn document(sites: &[Planned], digest: &str, order: Option<Appended>) -> Value {
    let site = |site: &Planned| {
        let (exists, plan) = (order.is_some() || !site.is_new(), &site.plan);
        let folder = site.site_box.as_ref().filter(|_| exists).map(|made| made.folder.display().to_string());
        json!({
            "name": site.name, "id": exists.then_some(site.id), "new": site.is_new(), "box": folder, "steps": steps(site),
            "changes": plan.changes, "pending": site.pending, "conflicts": plan.conflicts, "extra": plan.extra,
        })
    };
    json!({"v": 1, "digest": digest, "order": order.map(|order| order.seq), "sites": Vec::from_iter(sites.iter().map(site))})
}

/// A conflict does not hold up other changes, but the command does not succeed.
fn outcome(ctx: &Ctx, sites: &[Planned]) -> Exit {
    let left = Vec::from_iter(
        sites.iter().filter(|site| !site.plan.conflicts.is_empty()).map(|site| site.name.as_str()),
    );
    if left.is_empty() {
        return Exit::Done;
    }
    ctx.out.print_err(&format!("Some differences cannot be applied at {}.", names(&left)));
    if ctx.globals.plan.is_some() { DIFFERENT } else { Exit::Failed }
}

#[cfg(test)]
mod tests;
