//! `qb fleet repair`. It sends only the log: a relay registers the sites that a fleet lists when their agents connect.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use qb_client::local::fleet_log;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::summary::SiteInput;
use qb_model::words::fingerprint;
use qb_model::{Name, NodeId, PublicKey};
use qb_portal::paths;
use qb_portal::view::{FleetReportsView, FleetView};
use serde_json::json;

use super::progress::pause;
use super::sign::{is_open, member_report, site_list};
use super::{audit, other_relay, upload};
use crate::args::values;
use crate::cmd::relay::connect::fetch_key;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::{FleetSession, refused, relay_client};
use crate::local::fleets::FleetConfig;
use crate::text::{names, plural};

/// How long sites are waited for, unless `--wait` says otherwise. Agents connect again within a minute.
const RETURN: Duration = Duration::from_secs(90);

/// `qb fleet repair`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet repair
  qb fleet repair --file acme.jsonl
  qb fleet repair --relay https://spare.example --relay-key KEY

It sends this computer's copy of the log. The sites then register by themselves, also those that are offline now.")]
pub struct RepairArgs {
    /// Take the entries from a log that `qb fleet audit --export` or `qb fleet forget` has saved
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The fleet's relay is gone permanently: continue at this one, which the sites trust already
    #[arg(long, value_name = "URL", requires = "relay_key")]
    relay: Option<RelayUrl>,
    /// That relay's public key
    #[arg(long, requires = "relay", value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: Option<PublicKey>,
    /// Your organisation at that relay [default: the present one]
    #[arg(long, requires = "relay", value_name = "ORG")]
    org: Option<Name>,
}

pub(super) async fn run(ctx: &Ctx, args: RepairArgs) -> Result<(), CliError> {
    let old = ctx.current_fleet()?;
    let mut live = old.load_log(&ctx.paths)?;
    if let Some(path) = &args.file {
        add_saved(ctx, &old, &mut live, &audit::read(path)?)?;
    }
    let config = match args.relay.zip(args.relay_key) {
        Some(relay) => other_relay::config_at(ctx, &old, relay, args.org).await?,
        None => check_key(ctx, &old).await.map(|()| old.clone())?,
    };
    let key = ctx.open_fleet_key(ctx.globals.key.as_ref().unwrap_or(&old.key))?;
    let (mut fleet, is_restored) = upload::connect(ctx, config, live, key).await?;
    let sent = upload::send_missing(&fleet, &old.open_archive(&ctx.paths, &fleet.log)?, 0).await?;
    sent.warn_of_gap(ctx);
    fleet.refresh().await?;
    fleet.config.save_log(&ctx.paths, &fleet.log)?;
    if is_restored {
        let last = fleet.log.head().seq;
        ctx.out.hint(&format!("The relay has the log of {} again, up to entry {last}.", old.name));
        print_losses(&fleet);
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
        return check_complete(&fleet, None, &sent.incomplete);
    }
    if let Err(error) = check_room(&fleet).await {
        ctx.out.print_err(&error.lines().join("\n"));
    }
    let sites = await_sites(&mut fleet, |_| is_restored).await?;
    let absent = report(&fleet, &sites)?.map(|absent| {
        CliError::still_going(format!(
            "The relay has no report yet from {absent}. Each site registers when it connects."
        ))
        .remedy("qb fleet status\nfor a site from a template that has never started: qb apply -f FOLDER")
    });
    match absent {
        Some(error) if ctx.globals.wait.is_some() => {
            check_complete(&fleet, Some(&sites), &sent.incomplete).and(Err(error))
        }
        absent => {
            absent.inspect(|error| ctx.out.print_err(&error.lines().join("\n")));
            check_complete(&fleet, Some(&sites), &sent.incomplete)
        }
    }
}

/// Continues `live` with the newer entries of a saved log, and puts those that are not in force into this computer's archive.
fn add_saved(ctx: &Ctx, config: &FleetConfig, live: &mut FleetLog, saved: &FleetLog) -> Result<(), CliError> {
    let head = live.head();
    let is_older = saved.id() == live.id() && live.may_contain(&saved.head());
    if !is_older && (!saved.contains(&head) || saved.complete_from() > head.seq + 1) {
        let text = format!("The file does not continue the log of {} on this computer.", config.name);
        return Err(
            CliError::refused(text).remedy("list its changes, and repeat them: qb fleet audit --file FILE")
        );
    }
    let mut archived =
        Vec::from_iter(saved.entries().iter().filter(|it| live.is_archived(it.entry().seq)).cloned());
    let newer = upload::entries_from(saved, head.seq + 1).iter().map(|signed| signed.to_bytes());
    fleet_log::extend(live, newer, &mut archived).map_err(refused)?;
    config.archive(&ctx.paths, &archived)
}

/// Refuses a relay that has lost its key, too.
async fn check_key(
    ctx: &Ctx,
    FleetConfig { relay: url, relay_key, .. }: &FleetConfig,
) -> Result<(), CliError> {
    let shown = fetch_key(&relay_client(ctx, url), url).await.map_err(|error| {
        error.remedy("if the relay is gone, and the sites trust a second one: qb fleet repair --relay URL --relay-key KEY")
    })?;
    if shown == *relay_key {
        return Ok(());
    }
    let (shown, trusted) = (fingerprint(&shown.0), fingerprint(&relay_key.0));
    Err(CliError::refused(format!("The relay at {url} has the key {shown}, but the sites trust {trusted}. Nothing was sent."))
        .remedy("ask its operator to put relay.key back\nif the sites trust a second relay: qb fleet repair --relay URL --relay-key KEY"))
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
  bundles                               qb fleet bundle push FILE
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
    let is_ahead = |site: &&SiteInput| {
        member_report(log, site)
            .and_then(|report| report.fleet.as_ref())
            .is_some_and(|at| at.seq > log.head().seq)
    };
    let ahead = Vec::from_iter(sites.into_iter().flatten().filter(is_ahead).map(|site| site.name.as_str()));
    if !ahead.is_empty() {
        let text = format!("This computer's log lacks entries that {} received.", site_list(&ahead, false));
        return Err(CliError::failed(text)
            .remedy("before anybody signs, on the computer that signed last: qb fleet repair"));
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
