//! `qb fleet join`. Each step is skipped if it is done, so the command can be repeated after any failure.

use std::time::{Duration, Instant};

use qb_model::action::{Action, FleetHead};
use qb_model::fleet::entry::{ListedSite, site_lists};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::FleetPosition;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Millis, Name, SiteId};

use super::membership::{Batch, LabelChanges, LimitFlags, sign};
use super::progress::pause;
use super::sign::member_report;
use crate::cmd::relay::{doors, register};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::local::fleets::FleetConfig;

/// How long the sites' first reports are waited for, unless `--wait` says otherwise.
const FIRST_REPORT: Duration = Duration::from_secs(60);

/// `qb fleet join`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet join lyon nice --label region=south
  qb fleet join --all
  qb fleet join paris --max-role operator --refuse cluster.detach

You sign for each site with its own key. Its administrators stay, and earlier orders of the fleet do not
apply to it. All its agents must be of release 0.3 or newer.")]
pub struct JoinArgs {
    /// The sites, as in `qb site list`; default: the current one
    #[arg(value_name = "SITE")]
    names: Vec<Name>,
    /// All sites that this computer knows
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Labels by which the fleet's roles and orders select the sites
    #[arg(long = "label", value_name = "KEY=VALUE", value_delimiter = ',')]
    labels: Vec<String>,
    /// Move sites from another history of the log to the relay's; people whom only that history removed regain access
    #[arg(long, requires = "names")]
    again: bool,
    /// What the fleet may do there.
    #[command(flatten)]
    limits: LimitFlags,
}

fn position<'a>(log: &FleetLog, reports: &'a [SiteInput], site: SiteId) -> Option<&'a FleetPosition> {
    member_report(log, reports.iter().find(|one| one.id == site)?)?.fleet.as_ref()
}

/// Whether the log ends at a site's position, or holds the entry that continues from there.
fn follows(log: &FleetLog, at: &FleetPosition) -> bool {
    log.head() == FleetHead { seq: at.seq, digest: at.head }
        || log.get(at.seq.saturating_add(1)).is_some_and(|next| next.entry().parent == at.head)
}

pub(super) async fn run(ctx: &Ctx, args: &JoinArgs) -> Result<(), CliError> {
    let names = if args.all { ctx.config.site.keys().cloned().collect() } else { args.names.clone() };
    let (mut batch, labels) = (Batch::new(ctx, &names).await?, LabelChanges::parse(&args.labels)?);
    let mut fleet = ctx.fleet().await?;
    let reports = fleet.reports_and_log().await?;
    let FleetConfig { name: fleet_name, id, relay, org, .. } = fleet.config.clone();
    let people = Vec::from_iter(fleet.log.people().admins().keys().map(Name::as_str)).join(", ");
    let mut clauses = vec![format!(
        "join fleet {fleet_name} ({}), whose people ({people}) become administrators",
        id.short()
    )];
    clauses.extend((!args.labels.is_empty()).then(|| format!("label with {}", args.labels.join(", "))));
    clauses.extend(args.limits.clauses());
    clauses.extend(
        args.again
            .then(|| "give up any other history of the fleet, with its removals and open orders".to_owned()),
    );
    clauses.push(format!("trust relay {relay} and register there for {org}"));
    ctx.out.hint("This needs feature level 3: afterwards no node can return to 0.2, and all administrators need qb 0.3.");
    super::compact::warn_of_level(ctx, fleet.log.people());
    if !batch.confirm(&clauses.join("; "))? {
        return Ok(());
    }

    let mut joined = Vec::new();
    for name in batch.names.clone() {
        let work = async |session: &mut Session<'_>| join(session, &fleet, &reports, (&labels, args)).await;
        joined.extend(batch.at(&name, work).await.map(|listed| (name, listed)));
    }
    // The relay registers a listed site without an invitation.
    let changed =
        joined.iter().map(|(_, new)| new.clone()).filter(|new| fleet.log.sites().get(&new.site) != Some(new));
    for body in site_lists(changed) {
        if let Err(error) = fleet.append(body).await {
            let text = format!("The site has joined, but the fleet does not list it yet. {}", error.text);
            joined
                .drain(..)
                .for_each(|(name, _)| batch.fail(&name, CliError { text: text.clone(), ..error.clone() }));
            break;
        }
    }
    let mut waiting = Vec::new();
    for (name, listed) in joined {
        let work = async |session: &mut Session<'_>| connect(session, &fleet).await;
        waiting.extend(batch.at(&name, work).await.map(|()| (name, listed.site)));
    }

    let (started, head) = (Instant::now(), fleet.log.head().seq);
    waiting.retain(|_| !ctx.globals.no_wait);
    while !waiting.is_empty() && started.elapsed() < ctx.globals.wait.unwrap_or(FIRST_REPORT) {
        pause(started, &fleet.log).await;
        let (reports, log) = (fleet.reports_and_log().await?, &fleet.log);
        let is_current = |at: &FleetPosition| {
            at.seq >= head && follows(log, at) && at.people == log.people().head().digest
        };
        waiting.retain(|(_, site)| !position(log, &reports, *site).is_some_and(is_current));
    }
    for (name, _) in waiting {
        let error = CliError::still_going("The site has joined, but has not reported to the relay yet.");
        batch.fail(&name, error.remedy(format!("qb --site {name} relay list")));
    }
    batch.finish(&format!("in fleet {fleet_name}.  Next: qb fleet status"))
}

/// Makes a site a member, and returns its row for the fleet's list. A member joins again only with `--again`:
/// otherwise a relay could undo a removal by hiding it from this computer.
async fn join(
    session: &mut Session<'_>,
    fleet: &FleetSession<'_>,
    reports: &[SiteInput],
    (labels, args): (&LabelChanges, &JoinArgs),
) -> Result<ListedSite, CliError> {
    let (log, site, name) = (&fleet.log, session.site.config.id, session.site.name.clone());
    let verified = session.verified().await?;
    let old = verified.trust.fleet();
    if let Some(other) = old.filter(|old| old.fleet != log.id()) {
        return Err(CliError::refused(format!("The site is in another fleet, {}.", other.name))
            .remedy(format!("qb fleet leave {name}")));
    }
    if log.people().trusts_portal() && !verified.trust.trusts_portal() {
        return Err(CliError::refused(
            "The site is locked, and the fleet trusts its portal, whose pages could then command the site.",
        )
        .remedy(format!("lock the fleet: qb fleet lock\nor accept that: qb --site {name} site unlock")));
    }
    let (old_labels, old_limits) =
        old.map(|old| (old.labels.clone(), old.limits.clone())).unwrap_or_default();
    let name = log.sites().get(&site).map_or(name, |listed| listed.name.clone());
    let (listed, limits) = (
        ListedSite { site, name, labels: labels.applied_to(&old_labels) },
        args.limits.applied_to(&old_limits),
    );
    site_lists([listed.clone()]).iter().try_for_each(|body| fleet.check(body).map(drop))?;
    // Only the archive tells a site on a fork from one that is far behind.
    let at = position(log, reports, site).filter(|_| old.is_some());
    let next = at.map_or(u64::MAX, |at| at.seq.saturating_add(1));
    let history = Box::pin(fleet.with_history(log, next, Millis(0))).await?;
    let is_cut_off = next < history.complete_from();
    if is_cut_off && !args.again {
        let name = &session.site.name;
        return Err(CliError::refused("The relay lacks archived entries that the site has not received.")
            .remedy(format!(
                "on a computer that has them: qb fleet repair\nto skip them: qb fleet join {name} --again\nthen repeat the orders that it has missed"
            )));
    }
    let has_diverged = old.is_some_and(|old| {
        !log.may_contain(&old.joined)
            || old.people.as_ref().is_some_and(|people| !log.contains(&people.head()))
            || is_cut_off
            || at.is_some_and(|at| !follows(&history, at))
    });
    if has_diverged && !args.again {
        let name = &session.site.name;
        return Err(CliError::refused(
            "The site has entries that the relay's log lacks, which may be removals of people.",
        )
        .remedy(format!(
            "if nobody has signed since the relay lost them: qb fleet repair\nto give them up: qb fleet join {name} --again"
        )));
    }
    // The site would keep such entries, since it cannot distinguish them from those that were appended after this command.
    let is_ahead = old.and_then(|old| old.people.as_ref()).is_some_and(|people| {
        people.contains(&log.people().head().digest) && people.head().seq > log.head().seq
    });
    if is_ahead {
        let name = &session.site.name;
        return Err(CliError::refused("The site has changes of people beyond the end of the relay's log.").remedy(format!(
            "if nobody has signed since the relay lost them: qb fleet repair\nor repeat those changes, then: qb fleet join {name} --again\nto give them up: qb fleet leave {name}, then join"
        )));
    }
    if old.is_none() || has_diverged {
        let keeps_people = old
            .and_then(|old| old.people.as_ref())
            .is_some_and(|people| people.head() == log.people().head());
        if !keeps_people {
            super::compact::check_room(&verified.trust, log.people(), &session.site.name)?;
        }
        return sign(session, log.join(listed.labels.clone(), limits))
            .await
            .map(|()| listed)
            .map_err(explain_old_agents);
    }
    if listed.labels != old_labels {
        sign(session, labels.action()).await?;
    }
    if limits != old_limits {
        sign(session, Action::FleetLimit { limits }).await?;
    }
    Ok(listed)
}

/// Rewords the refusal by agents from before 0.3.
fn explain_old_agents(error: CliError) -> CliError {
    if !crate::released::lacks_fleets(&error) {
        return error;
    }
    CliError::refused("The site's agents are too old for fleets.")
        .remedy("upgrade them to 0.3 or newer: qb agent upgrade --help")
}

/// Has a site trust the fleet's relay, and registers it there.
async fn connect(session: &mut Session<'_>, fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let FleetConfig { relay, relay_key: key, org, .. } = &fleet.config;
    if !session.verified().await?.trust.relays().contains_key(key) {
        sign(session, Action::RelayAdd { url: relay.to_string(), key: *key }).await?;
    }
    register::register_site(session, &fleet.client.with_same_login(), relay, *key, org).await?;
    doors::remember(session, relay, *key)
}
