//! `qb fleet repair`. It sends the log and the bundles: a relay registers the sites that a fleet lists when their agents connect.

mod archive;
mod start;

use std::path::PathBuf;
use std::time::Instant;

use qb_model::fleet::log::FleetLog;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Name, NodeId, PublicKey, SiteId};
use qb_portal::paths;
use qb_portal::view::{FleetReportsView, FleetView};
use serde_json::json;

use super::from_sites::Search;
use super::many::software::is_known;
use super::progress::pause;
use super::sign::{is_open, member_report, site_list};
use super::{other_relay, setup, upload};
use crate::args::values;
use crate::cmd::bundle::relay_copy;
use crate::cmd::relay::claim::RETURN;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::local::fleets::FleetConfig;
use crate::text::{names, plural};
use start::Start;

/// `qb fleet repair`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet repair
  qb fleet repair --relay https://spare.example --relay-key KEY
  qb fleet repair ID --relay https://relay.example --relay-key KEY --org acme --key ana.key

It sends this computer's copy of the log, and takes from the sites what that lacks, and the fleet's bundles. A computer that
does not know the fleet needs only its id and an owner's key. The sites register by themselves, also those that are offline now.")]
pub struct RepairArgs {
    /// The fleet's whole id, on a computer that does not know the fleet; `qb fleet show` prints it
    #[arg(value_name = "ID", allow_hyphen_values = true)]
    id: Option<String>,
    /// Take missing entries only from this site; its whole id is quicker and safer than its name
    #[arg(long, value_name = "SITE", allow_hyphen_values = true)]
    from: Option<String>,
    /// Take the entries from a log that `qb fleet audit --export` or `qb fleet forget` has saved
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The relay, on a computer that does not know the fleet; or a second one that the sites trust, if the first is gone permanently
    #[arg(long, value_name = "URL", requires = "relay_key")]
    relay: Option<RelayUrl>,
    /// That relay's public key
    #[arg(long, requires = "relay", value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: Option<PublicKey>,
    /// Your organisation at that relay [default: the present one]
    #[arg(long, requires = "relay", value_name = "ORG")]
    org: Option<Name>,
}

/// Takes from the sites the entries that follow the relay's log. Returns whether this computer has more entries now.
async fn take_later(
    fleet: &mut FleetSession<'_>,
    sites: &[SiteInput],
    only: Option<&str>,
) -> Result<bool, CliError> {
    let (ctx, id) = (fleet.ctx, fleet.config.id);
    // Nobody could confirm them, and `check_complete` says so.
    if !ctx.globals.yes && !ctx.can_prompt() {
        return Ok(false);
    }
    let mut search =
        Search::new(ctx, (fleet.client.with_same_login(), &fleet.key), (id, Some(&fleet.log)), only);
    search.ask(ahead(&fleet.log, sites)).await;
    let Some(found) = search.newest().await? else { return Ok(false) };
    if found.copy.has_gap() {
        let text = format!(
            "The relay's log is older than the checkpoint at which the copy at site {} begins.",
            found.site
        );
        return Err(CliError::refused(text).remedy(format!(
            "on a computer that has used the fleet since then: qb fleet repair\nor the relay's operator removes the fleet, and you repeat the command: qb-relay fleet remove {id} --force"
        )));
    }
    found.confirm(ctx)?;
    fleet.log = found.copy.store(&fleet.config, &ctx.paths)?;
    Ok(true)
}

/// The sites whose reports name an entry beyond the end of the log.
fn ahead(log: &FleetLog, sites: &[SiteInput]) -> Vec<(SiteId, Name)> {
    let seq = |site: &SiteInput| member_report(log, site).and_then(|report| Some(report.fleet.as_ref()?.seq));
    sites
        .iter()
        .filter(|site| seq(site) > Some(log.head().seq))
        .map(|site| (site.id, site.name.clone()))
        .collect()
}

/// Sends the relay what this computer has and it lacks.
async fn send(fleet: &mut FleetSession<'_>) -> Result<upload::Sent, CliError> {
    let paths = &fleet.ctx.paths;
    let sent = upload::send_missing(fleet, &fleet.config.open_archive(paths, &fleet.log)?, 0).await?;
    fleet.refresh().await?;
    fleet.config.save_log(paths, &fleet.log)?;
    Ok(sent)
}

pub(super) async fn run(ctx: &Ctx, args: RepairArgs) -> Result<(), CliError> {
    let id = args.id.as_deref().map(setup::parse_id).transpose()?;
    let known = start::known_fleet(ctx, id)?;
    let ctx = &if known.is_some() { ctx.clone() } else { ctx.with_imported_keys()? };
    let Start { old, config, log, key } = match known {
        Some(old) => Box::pin(start::with_log(ctx, &args, old)).await?,
        None => Box::pin(start::with_key(ctx, &args, id)).await?,
    };
    let (mut fleet, is_restored) = upload::connect(ctx, config, log, key).await?;
    let mut sent = send(&mut fleet).await?;
    if is_restored {
        let last = fleet.log.head().seq;
        ctx.out.hint(&format!("The relay has the log of {} again, up to entry {last}.", old.name));
        print_losses(&fleet);
        ctx.out.hint("With an owner's key, this command copies bundles from connected sites. Upload any other: qb fleet bundle push FILE");
    } else {
        ctx.out.hint(&format!(
            "The relay has all that this computer has of the log; {} had to be sent.",
            plural(sent.count, "change")
        ));
    }
    if fleet.config != old {
        other_relay::switch(&fleet, &old.relay)?;
    }
    // A recovery key cannot read reports.
    if fleet.author().is_err() {
        sent.warn_of_gap(ctx);
        return check_complete(&fleet, None, &sent.incomplete);
    }
    if let Err(error) = check_room(&fleet).await {
        ctx.out.print_err(&error.lines().join("\n"));
    }
    let sites = await_sites(&mut fleet, |_| is_restored).await?;
    if Box::pin(take_later(&mut fleet, &sites, args.from.as_deref())).await? {
        sent = send(&mut fleet).await?;
        ctx.out.hint(&format!("The relay has the log up to entry {} now.", fleet.log.head().seq));
    }
    let sent = Box::pin(archive::await_from_sites(&fleet, &sites, sent)).await?;
    sent.warn_of_gap(ctx);
    let absent = report(&fleet, &sites)?.map(|absent| {
        CliError::still_going(format!(
            "The relay has no report yet from {absent}. Each site registers when it connects."
        ))
        .remedy("qb fleet status\nfor a site from a template that has never started: qb apply -f FOLDER")
    });
    let copied = Box::pin(relay_copy::from_sites(&fleet, &sites, is_known)).await;
    let mut errors = Vec::from_iter(check_complete(&fleet, Some(&sites), &sent.incomplete).err());
    errors.extend(copied.err());
    // The first error decides the exit code. Absent sites count only with `--wait`.
    let is_failure = !errors.is_empty() || ctx.globals.wait.is_some();
    let mut errors = errors.into_iter().chain(absent);
    let first = if is_failure { errors.next() } else { None };
    errors.for_each(|error| ctx.out.print_err(&error.lines().join("\n")));
    first.map_or(Ok(()), Err)
}

/// Names what only the former database had.
pub(super) fn print_losses(fleet: &FleetSession<'_>) {
    let relay = NodeId(fleet.config.relay_key.0);
    let sealed =
        fleet.log.channels().values().filter(|it| it.senders.iter().all(|sender| sender.node != relay));
    let sealed = Vec::from_iter(sealed.map(|channel| channel.name.as_str()));
    let out = &fleet.ctx.out;
    out.hint(
        "The log does not hold these, so add what you still need:
  changes that waited for approval      repeat them
  commands that waited for one site     repeat them
  other keys of the org                 qb relay org invite ORG
  the token for metrics                 qb relay org metrics-token ORG
  sessions                              log in again",
    );
    if !sealed.is_empty() {
        out.print_err(&format!(
            "This relay sends no alerts to {}, whose secrets only the former one can read. Add each again: qb fleet channel add",
            names(&sealed)
        ));
    }
}

/// Checks that the relay can register the listed sites that it lacks.
pub(super) async fn check_room(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let registered: FleetReportsView = fleet.client.get(&fleet.path("/reports")).await?;
    let needed = fleet.log.sites().len().saturating_sub(registered.sites.len());
    // Others see only some of the sites.
    if needed == 0 || !upload::is_owner(&fleet.log, &fleet.key) {
        return Ok(());
    }
    let FleetConfig { id, org, relay, .. } = &fleet.config;
    let views: Vec<FleetView> = fleet.client.get(paths::FLEETS).await?;
    match views.iter().find(|view| view.id == *id).and_then(|view| view.sites_left) {
        None => Err(CliError::refused(format!(
            "The relay {relay} is older than 0.4, so sites do not register by themselves."
        ))
        .remedy("ask its operator to upgrade it")),
        Some(room) if room < needed => {
            let text = format!(
                "Org {org} at {relay} has room for {room} of the {} that must register.",
                plural(needed, "site")
            );
            Err(CliError::refused(text).remedy("ask the relay's operator for a higher quota"))
        }
        Some(_) => Ok(()),
    }
}

/// Waits until the sites that `is_expected` chooses have reported to the relay, or with `--wait` all. Returns all sites.
pub(super) async fn await_sites(
    fleet: &mut FleetSession<'_>,
    is_expected: impl Fn(&SiteInput) -> bool,
) -> Result<Vec<SiteInput>, CliError> {
    let (ctx, started, mut printed) = (fleet.ctx, Instant::now(), None);
    loop {
        let sites = fleet.reports_and_log().await?;
        let awaited = sites.iter().filter(|site| ctx.globals.wait.is_some() || is_expected(site));
        let left = awaited.filter(|site| member_report(&fleet.log, site).is_none()).count();
        if left == 0 || ctx.globals.no_wait || started.elapsed() >= ctx.globals.wait.unwrap_or(RETURN) {
            return Ok(sites);
        }
        if printed.replace(left) != Some(left) {
            ctx.out.hint(&format!("  waiting for {}", plural(left, "site")));
        }
        pause(started, &fleet.log).await;
    }
}

/// Prints which sites have reported to the relay, and returns the list of the others, if there are any.
pub(super) fn report(fleet: &FleetSession<'_>, sites: &[SiteInput]) -> Result<Option<String>, CliError> {
    let absent = sites.iter().filter(|site| member_report(&fleet.log, site).is_none());
    let (absent, out) = (Vec::from_iter(absent.map(|site| site.name.as_str())), &fleet.ctx.out);
    let FleetConfig { id, relay, org, .. } = &fleet.config;
    if out.documents() {
        out.document(&json!({"v": 1, "fleet": id, "relay": relay, "org": org, "absent": absent}))?;
    }
    out.hint(&format!(
        "{relay} has reports from {} of {}.",
        sites.len() - absent.len(),
        plural(sites.len(), "site")
    ));
    Ok((!absent.is_empty()).then(|| site_list(&absent, false)))
}

/// Checks that the relay lacks no entry that a site has, and no parts that a site may need. `incomplete` are the orders
/// without parts. Without `sites`, all of those count as needed.
pub(super) fn check_complete(
    fleet: &FleetSession<'_>,
    sites: Option<&[SiteInput]>,
    incomplete: &[(u64, Name)],
) -> Result<(), CliError> {
    let log = &fleet.log;
    let ahead =
        Vec::from_iter(ahead(log, sites.unwrap_or_default()).into_iter().map(|(_, name)| name.to_string()));
    if !ahead.is_empty() {
        let text = format!("This computer's log lacks entries that {} received.", site_list(&ahead, false));
        return Err(CliError::failed(text).remedy(
            "before anybody signs, while one of them is connected: qb fleet repair (without a terminal, add --yes)\nif their agents are older than 0.4, on the computer that signed last: qb fleet repair\nto give up entries that you do not trust: qb fleet join SITE --again",
        ));
    }
    let is_needed = |(seq, _): &&(u64, Name)| {
        sites.is_none_or(|sites| sites.iter().any(|site| is_open(member_report(log, site), *seq)))
    };
    let orders =
        Vec::from_iter(incomplete.iter().filter(is_needed).map(|(seq, by)| format!("{seq} by {by}")));
    if orders.is_empty() {
        return Ok(());
    }
    let text = format!(
        "The relay has the log, but lacks what these orders hold for single sites: {}.",
        orders.join(", ")
    );
    Err(CliError::failed(text).remedy(
        "on the computers that signed them: qb fleet repair\nor end each, and sign it again: qb fleet order withdraw N",
    ))
}
