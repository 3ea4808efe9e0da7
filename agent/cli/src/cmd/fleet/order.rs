//! `qb fleet order`, which is also `qb fleet rollout`.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::fleet::entry::{Body, SignedEntry};
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::step::Step;
use serde_json::{Value, json};

use super::progress::{Halt, SiteProgress, State, counts, halt, progress, summary, verdict};
use super::sign::details;
use crate::args::Format;
use crate::change::confirm::Confirm;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::follow::watch::print_list;
use crate::out::table::{Column, Table};
use crate::text::{clean, now, plural, quoted};

/// For how many of the newest orders the list fetches parts only to name them.
pub(super) const NAMED_ORDERS: usize = 20;

/// The verbs of `qb fleet order`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb node update --all --all-sites --waves 1,10%,rest
  qb fleet order list
  qb fleet order pause 12")]
pub enum OrderCommand {
    /// List the orders, and what sites report about them
    #[command(after_help = "Examples:
  qb fleet order list
  qb fleet order list --in-force -o json
  qb fleet rollout list --all")]
    List {
        /// Also list expired and replaced orders, from the whole archive; the default with -o json, yaml, name and csv
        #[arg(long)]
        all: bool,
        /// List only the newest orders and those in force, without reading the archive; the default for a table
        #[arg(long, conflicts_with = "all")]
        in_force: bool,
    },
    /// Show an order at each of its sites, worst first; with --wait, once it has ended
    #[command(after_help = "Examples:
  qb fleet order show 12
  qb fleet order show 12 -o csv
  qb fleet order show 12 --wait=2h")]
    Show {
        /// The order's number
        order: u64,
    },
    /// Keep further sites from starting an order
    #[command(after_help = "Examples:
  qb fleet order pause 12
  qb fleet order pause 12 --plan
  qb fleet order pause 12 --yes")]
    Pause {
        /// The order's number
        order: u64,
    },
    /// End a pause, or with --max-failures let a halted rollout continue
    #[command(after_help = "Examples:
  qb fleet order resume 12
  qb fleet order resume 12 --max-failures 3
  qb fleet order resume 12 --yes")]
    Resume {
        /// The order's number
        order: u64,
    },
    /// Order the same again where it has failed; a halted rollout starts over with those sites
    #[command(after_help = "Examples:
  qb fleet order retry 12
  qb fleet order retry 12 --plan
  qb fleet order retry 12 --yes --wait=2h")]
    Retry {
        /// The order's number
        order: u64,
    },
    /// End an order permanently; what sites have applied stays
    #[command(after_help = "Examples:
  qb fleet order withdraw 12
  qb fleet order withdraw 12 --plan
  qb fleet order withdraw 12 --yes")]
    Withdraw {
        /// The order's number
        order: u64,
    },
}

pub(super) async fn run(fleet: &mut FleetSession<'_>, verb: OrderCommand) -> Result<(), CliError> {
    match verb {
        // Scripts that were written for release 0.3 expect every order.
        OrderCommand::List { all, in_force } => {
            if all || !(in_force || matches!(fleet.ctx.out.format, Format::Table | Format::Wide)) {
                fleet.read_history(0).await?;
            } else if !in_force && fleet.log.complete_from() > 0 {
                fleet.ctx.out.hint(
                    "Older orders that have expired or were replaced are left out. To list them, add --all.",
                );
            }
        }
        // What came after the order decides where it is repeated.
        OrderCommand::Retry { order } => fleet.read_history(order).await?,
        OrderCommand::Show { order }
        | OrderCommand::Pause { order }
        | OrderCommand::Resume { order }
        | OrderCommand::Withdraw { order } => {
            if fleet.log.is_archived(order) {
                fleet.read_history(order).await?;
            }
        }
    }
    let body = match verb {
        OrderCommand::List { .. } => return list(fleet).await,
        OrderCommand::Show { order } => return show(fleet, order).await,
        OrderCommand::Retry { order } => return super::retry::retry(fleet, order).await,
        OrderCommand::Pause { order } => Body::Pause { order },
        OrderCommand::Resume { order } => {
            let max_failures = fleet.ctx.globals.rollout.max_failures;
            check_resume(fleet, order, max_failures).await?;
            Body::Resume { order, max_failures }
        }
        OrderCommand::Withdraw { order } => Body::Withdraw { order },
    };
    if let Body::Pause { order } | Body::Withdraw { order } = &body
        && let Some(order) = fleet.log.get(*order).and_then(SignedEntry::order)
        && let Some(command) = order.steps.iter().find_map(stop_command)
    {
        let sites = match order.selector.is_all() {
            true => "--all-sites".to_owned(),
            false => format!("--sites {}", quoted(&order.selector.to_string())),
        };
        fleet.ctx.out.hint(&format!("Sites that have begun continue. To stop them: {command} {sites}"));
    }
    fleet.change(&body, &Confirm::YesNo).await
}

/// Refuses to resume a rollout that would stay halted. If that still ends a pause, it only warns.
async fn check_resume(fleet: &mut FleetSession<'_>, seq: u64, allowed: Option<u32>) -> Result<(), CliError> {
    let Some(signed) = fleet.log.get(seq).cloned() else { return Ok(()) };
    let Some(waves) = signed.order().and_then(|order| Some(order.rollout.as_ref()?.waves.len())) else {
        return Ok(());
    };
    let (sites, parts) = (fleet.reports_and_log().await?, fleet.visible_parts(&signed).await?);
    let all = progress(&fleet.log, &signed, parts.as_ref(), &sites);
    let (why, remedy) = match halt(&fleet.log, &signed, &all, allowed) {
        None => return Ok(()),
        Some(Halt::LostWave(wave)) => (
            format!("every site of wave {wave} has failed"),
            format!("repair what `qb fleet order show {seq}` names, then: qb fleet order retry {seq}"),
        ),
        Some(Halt::Failures(count)) => {
            // A silent site holds up later waves like one that has failed.
            let is_silent = |one: &&SiteProgress| {
                one.state.is_open() && !one.connected && one.wave.is_some_and(|at| at < waves)
            };
            let needed = count + all.iter().filter(is_silent).count();
            (
                format!("it has failed at {}", plural(count, "site")),
                format!("qb fleet order resume {seq} --max-failures {needed}"),
            )
        }
    };
    let refusal = CliError::refused(format!("Order {seq} would stay halted, because {why}.")).remedy(remedy);
    if fleet.log.orders().get(&seq) != Some(&OrderState::Paused) {
        return Err(refusal);
    }
    fleet.ctx.out.print_err(&refusal.lines().join("\n"));
    Ok(())
}

/// The command that stops the nodes' work on a step; none if the step is done once it is accepted.
fn stop_command(step: &Step) -> Option<String> {
    match step.sample().inner() {
        Action::ClusterUpgrade { cluster, .. } => Some(format!("qb cluster halt {cluster}")),
        Action::AgentUpgrade { .. } => Some("qb agent stop".to_owned()),
        Action::NodeMaintain(order) => Some(format!("qb node halt {}", order.name)),
        _ => None,
    }
}

/// One word for an order at all its sites.
fn state(log: &FleetLog, signed: &SignedEntry, all: &[SiteProgress]) -> &'static str {
    let has = |states: &[State]| all.iter().any(|one| states.contains(&one.state));
    let is_open = has(&[State::Unconfirmed, State::Running, State::Waiting]);
    match log.orders().get(&signed.entry().seq) {
        Some(OrderState::Withdrawn) => "withdrawn",
        _ if is_open && signed.order().is_some_and(|order| order.expires_ms < now()) => "expired",
        Some(OrderState::Paused) if is_open => "paused",
        _ if halt(log, signed, all, None).is_some() => "halted",
        _ if is_open => "running",
        _ if has(&[State::Failed]) => "failed",
        _ if has(&[State::Done]) && !has(&[State::Skipped]) => "done",
        _ => "ended",
    }
}

fn document(log: &FleetLog, signed: &SignedEntry, what: &str, all: &[SiteProgress]) -> Value {
    let entry = signed.entry();
    json!({
        "v": 1, "order": entry.seq, "digest": signed.digest(), "by": entry.by, "issued": entry.issued_ms,
        "sentence": what, "state": state(log, signed, all), "counts": counts(all),
    })
}

async fn list(fleet: &mut FleetSession<'_>) -> Result<(), CliError> {
    let sites = fleet.reports_and_log().await?;
    let (log, clock, mut items) = (&fleet.log, fleet.ctx.out.clock(), Vec::new());
    let mut columns = Vec::from(["ORDER", "AGE", "BY", "STATE", "SITES"].map(Column::new));
    columns.push(Column::cut("CHANGE", 4));
    let mut table = Table::new(columns);
    for (at, signed) in log.orders().keys().filter_map(|seq| log.get(*seq)).enumerate() {
        let mut all = progress(log, signed, None, &sites);
        // Parts are large, so they are fetched only where the order or the reports do not say enough.
        let is_unclear = all.iter().any(|one| one.state <= State::Unconfirmed);
        let is_recent = at + NAMED_ORDERS >= log.orders().len();
        let needs_name = is_recent && signed.order().is_some_and(|order| order.steps.is_empty());
        let parts = if is_unclear || needs_name { fleet.visible_parts(signed).await? } else { None };
        if is_unclear {
            all = progress(log, signed, parts.as_ref(), &sites);
        }
        all.retain(|one| one.state != State::Unlisted);
        let (entry, state) = (signed.entry(), state(log, signed, &all).to_owned());
        let (seq, age) = (entry.seq.to_string(), clock.ago(entry.issued_ms));
        let what = entry.body.sentence_with(parts.as_ref());
        items.push((seq.clone(), document(log, signed, &what, &all)));
        table.row([seq, age, entry.by.to_string(), state, summary(&all), what].map(Into::into));
    }
    print_list(
        fleet.ctx,
        &table,
        items,
        "The fleet has no order. Add --sites or --all-sites to a command to sign one.",
    )
}

async fn show(fleet: &mut FleetSession<'_>, seq: u64) -> Result<(), CliError> {
    let missing = || {
        CliError::usage(format!("The fleet has no order {seq}.")).not_found().remedy("qb fleet order list")
    };
    let signed = fleet.log.get(seq).filter(|signed| signed.order().is_some()).cloned().ok_or_else(missing)?;
    let (ctx, entry) = (fleet.ctx, signed.entry());
    let waits = ctx.globals.wait.is_some() && !ctx.globals.no_wait;
    let parts = fleet.visible_parts(&signed).await?;
    let what = entry.body.sentence_with(parts.as_ref());
    let all = if waits {
        fleet.await_sites(&signed, &BTreeSet::new()).await?
    } else {
        let sites = fleet.reports_and_log().await?;
        progress(&fleet.log, &signed, parts.as_ref(), &sites)
    };
    if ctx.out.documents() {
        let mut document = document(&fleet.log, &signed, &what, &all);
        document["sites"] = json!(all);
        ctx.out.document(&document)?;
    } else {
        ctx.out.hint(&clean(&format!("Order {seq} by {}: {what}", entry.by)));
        details(&fleet.log, &entry.body, None, false).iter().for_each(|line| ctx.out.hint(line));
        ctx.out.hint(&format!("  {}: {}", state(&fleet.log, &signed, &all), summary(&all)));
        let (mut table, clock) =
            (Table::new(["SITE", "WAVE", "STATE", "REPORTED", "WHY"].map(Column::new)), ctx.out.clock());
        for one in &all {
            let wave = one.wave.map_or("-".to_owned(), |wave| wave.to_string());
            let age = one.reported.map_or("never".to_owned(), |at| format!("{} ago", clock.ago(at)));
            let age = if one.connected { age } else { format!("{age}, offline") };
            table.row(
                [one.site.to_string(), wave, one.state.to_string(), age, one.detail.clone()].map(Into::into),
            );
        }
        let items = all.iter().map(|one| (one.site.to_string(), json!(one))).collect();
        print_list(ctx, &table, items, "It is meant for no site.")?;
    }
    if waits { verdict(seq, &all) } else { Ok(()) }
}
