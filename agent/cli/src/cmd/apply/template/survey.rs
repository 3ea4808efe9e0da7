//! Gathers what the fleet knows of each described site, and plans it. Nothing is written or sent to the fleet.

use std::collections::BTreeMap;

use qb_model::action::{Action, Label};
use qb_model::fleet::bootstrap::Keys;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Name, PublicKey, SiteId};

use super::applications::{Renderer, own_publisher};
use super::boxes::SiteBox;
use super::open_orders::{self, OpenOrder};
use super::plan::{missing, plan, split_labels};
use super::read::Described;
use super::site::{Members, Plan, Site, Software};
use crate::cmd::apply::file::SiteFile;
use crate::cmd::bundle::addon::catalogue;
use crate::cmd::bundle::fleet::{for_plan, stored};
use crate::cmd::fleet::sign::{labels, member_report};
use crate::cmd::planning;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::local::keyfile::Kind;
use crate::text::clean;

/// A site with its plan.
pub(super) struct Planned {
    pub name: Name,
    pub id: SiteId,
    /// Its labels in the fleet's list or its report; the wanted ones if it is new.
    pub labels: Vec<Label>,
    pub has_started: bool,
    /// Its box, if it has not started and this computer has it.
    pub site_box: Option<SiteBox>,
    pub plan: Plan,
    /// Whether the order gets a part for it. An empty one cancels an earlier order.
    pub has_part: bool,
    /// What an earlier order with the same steps waits for.
    pub pending: Option<String>,
}

impl Planned {
    pub(super) fn is_new(&self) -> bool {
        self.site_box.as_ref().is_some_and(|made| made.token.is_some())
    }
}

async fn software(fleet: &FleetSession<'_>) -> Result<Software, CliError> {
    let all = stored(fleet).await?;
    let publishers = BTreeMap::from_iter(all.iter().map(|bundle| (bundle.digest, bundle.publisher)));
    let bundles =
        for_plan(&all).into_iter().filter_map(|it| Some((it.clone(), *publishers.get(&it.digest)?)));
    let is_distrusted = |key: PublicKey| {
        let mut orders = fleet.log.entries().iter().filter_map(|entry| entry.order());
        orders.any(|order| order.steps.contains(&Step::Do(Action::PublisherRemove { key })))
    };
    let keys = fleet.ctx.key_files()?.into_iter().filter_map(|(name, file)| Some((name, file.ok()?)));
    let own = keys.filter(|(_, file)| file.kind == Kind::Publisher && !is_distrusted(file.public));
    let own_publishers = own.map(|(name, file)| (file.public, name)).collect();
    Ok(Software {
        bundles: bundles.collect(),
        own_publishers,
        channels: Default::default(),
        catalogue: planning::sets(&catalogue(None)?),
    })
}

/// A site without a plan yet. One that the fleet does not list gets a box.
fn identify(
    fleet: &FleetSession<'_>,
    name: &Name,
    wanted: &SiteFile,
    listed: Option<&SiteInput>,
) -> Result<Planned, CliError> {
    let has_started = listed.is_some_and(|site| !matches!(site.report, Ok(None)));
    let (id, site_box) = match listed {
        Some(site) if has_started => (site.id, None),
        Some(site) => (site.id, SiteBox::load(fleet, name, site.id, wanted)?),
        None if fleet.ctx.config.site.contains_key(name) => {
            return Err(CliError::failed(format!(
                "This computer knows a site {name} that is not in the fleet."
            ))
            .remedy(format!(
                "qb fleet join {name}; to create another site of this name: qb site forget {name}"
            )));
        }
        None => SiteBox::new(fleet, name, wanted).map(|made| (made.charter.site_id(), Some(made)))?,
    };
    let labels = labels_of(fleet, wanted, listed);
    Ok(Planned {
        name: name.clone(),
        id,
        labels,
        has_started,
        site_box,
        plan: Plan::default(),
        has_part: false,
        pending: None,
    })
}

fn labels_of(fleet: &FleetSession<'_>, wanted: &SiteFile, listed: Option<&SiteInput>) -> Vec<Label> {
    listed.map_or_else(|| split_labels(&wanted.labels).0, |site| labels(&fleet.log, site))
}

/// What the planner needs to know of a site, or why it cannot be planned.
async fn inspect<'a>(
    fleet: &FleetSession<'_>,
    planned: &Planned,
    wanted: &'a SiteFile,
    listed: Option<&'a SiteInput>,
) -> Result<Site<'a>, String> {
    // The relay withholds the report and the charter of such a site.
    let lacks_role = |author: Name| fleet.log.people().role_at(&author, &planned.labels).is_none();
    if listed.is_some() && fleet.author().is_ok_and(lacks_role) {
        return Err("you have no role there; choose your sites with --sites".to_owned());
    }
    let report = listed.and_then(|site| member_report(&fleet.log, site));
    match listed.map(|site| &site.report) {
        Some(Err(why)) => return Err(format!("its report is not valid: {why}")),
        Some(Ok(Some(_))) if report.is_none() => return Err("it has left the fleet".to_owned()),
        _ => {}
    }
    let keys = match &planned.site_box {
        Some(made) => Keys::of(&made.charter),
        None if report.is_some() && missing(wanted, report).is_empty() => None,
        None => {
            let charter =
                fleet.site_ctx(&planned.name).await.and_then(|ctx| ctx.charter(&ctx.current_site()?));
            Keys::of(&charter.map_err(|error| format!("its charter is not available: {}", error.text))?)
        }
    };
    if report.is_none() && keys.is_none() {
        return Err("it has not reported yet; apply again when it is online".to_owned());
    }
    let labels = planned.labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect();
    Ok(Site { id: planned.id, wanted, report, labels, keys, members: Members::Unread })
}

/// Completes a site's plan with its box, and with what becomes of its unfinished order.
fn complete(planned: &mut Planned, site: &Site<'_>, open: Option<&OpenOrder>) {
    let (is_new, plan) = (planned.is_new(), &mut planned.plan);
    if let Some(open) = open.filter(|open| open.covers(site, &plan.steps)) {
        (plan.steps, plan.changes, plan.deletes_backups) = (Vec::new(), Vec::new(), false);
        plan.unsealed.clear();
        planned.pending = Some(open.status(site));
    } else {
        plan.changes.extend(open.map(|open| format!("- the remaining steps of order {}", open.seq)));
        planned.has_part = !plan.changes.is_empty();
    }
    let Some(first) =
        site.wanted.machines.first().filter(|_| planned.site_box.iter().any(|it| it.enrolment.is_some()))
    else {
        return;
    };
    let verb = if is_new { "+ create the site" } else { "~ rewrite the box" };
    let labels = site.labels.iter().filter(|_| is_new).map(|(key, value)| format!("+ label {key}: {value}"));
    let addresses = &site.wanted.addresses;
    let addresses = (!addresses.is_empty()).then(|| format!("+ addresses: {}", addresses.join(", ")));
    plan.changes
        .splice(0..0, [format!("{verb}; {first} founds it")].into_iter().chain(labels).chain(addresses));
}

/// Plans the described sites that `--sites` selects.
///
/// # Errors
/// A description is invalid, or the relay cannot be reached.
pub(super) async fn plan_all(
    fleet: &FleetSession<'_>,
    series: &Name,
    described: &BTreeMap<Name, Described>,
    reports: &[SiteInput],
) -> Result<Vec<Planned>, CliError> {
    let listed = reports.iter().filter(|site| described.contains_key(&site.name));
    let by_name = BTreeMap::from_iter(listed.clone().map(|site| (&site.name, site)));
    let open = open_orders::find(
        fleet,
        series,
        listed.map(|site| (site.id, member_report(&fleet.log, site))).collect(),
    )
    .await?;
    let (software, mut renderer, mut drafts) = (software(fleet).await?, Renderer::default(), Vec::new());
    let publisher = own_publisher(fleet, &software);
    let locate = |name: &Name, error: CliError| CliError {
        text: format!("Site {name} ({}): {}", described[name].origin, error.text),
        ..error
    };
    for (name, Described { file, .. }) in described {
        let listed = by_name.get(name).copied();
        if fleet
            .ctx
            .globals
            .sites
            .as_ref()
            .is_some_and(|selector| !selector.matches(&labels_of(fleet, file, listed)))
        {
            continue;
        }
        let located = |error| locate(name, error);
        let mut planned = identify(fleet, name, file, listed).map_err(located)?;
        let site = inspect(fleet, &planned, file, listed).await;
        if let Ok(site) = &site {
            planned.plan = plan(site, &software).map_err(located)?;
            renderer.add(fleet, (site, publisher.clone()), &mut planned.plan).await.map_err(located)?;
        }
        // Reading a site's log takes some requests, so it is done only where a secret will be sealed.
        let unverified = site.as_ref().ok().filter(|site| {
            let is_ordered = open.get(&site.id).is_some_and(|open| open.covers(site, &planned.plan.steps));
            site.report.is_some() && planned.plan.needs_members && !is_ordered
        });
        drafts.push((unverified.and(listed), planned, site));
    }
    let unverified = Vec::from_iter(drafts.iter().filter_map(|(listed, ..)| *listed));
    let (mut verified, mut all) = (fleet.verified_sites(&unverified).await, Vec::new());
    for (_, mut planned, site) in drafts {
        let name = planned.name.clone();
        let located = |error| locate(&name, error);
        match site {
            Ok(mut site) => {
                if let Some(known) = verified.remove(&site.id) {
                    site.members = match known {
                        Ok(known) => Members::Verified(Box::new(known)),
                        Err(error) => Members::Unverified(clean(&error.text)),
                    };
                    planned.plan = plan(&site, &software).map_err(located)?;
                    renderer
                        .add(fleet, (&site, publisher.clone()), &mut planned.plan)
                        .await
                        .map_err(located)?;
                }
                complete(&mut planned, &site, open.get(&site.id));
            }
            Err(why) => planned.plan.conflicts.push(why),
        }
        match fleet.check_steps(&planned.plan.steps, &planned.labels) {
            // Whoever may only read can still see how the sites differ.
            Err(error) if fleet.ctx.globals.plan.is_some() => planned.plan.conflicts.push(error.text),
            checked => checked.map_err(located)?,
        }
        all.push(planned);
    }
    Ok(all)
}
