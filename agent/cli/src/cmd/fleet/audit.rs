//! `qb fleet audit` and `qb fleet repair`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_portal::paths;
use qb_portal::view::{FleetLogView, FleetRegistration, FleetView};
use serde_json::json;

use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::{refused, relay_client};
use crate::local::files;
use crate::local::fleets::LOG_BYTES;
use crate::out::table::{Column, Table};
use crate::text::{now, plural};

/// `qb fleet audit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet audit
  qb fleet audit --export acme.jsonl
  qb fleet audit --file acme.jsonl -o json")]
pub struct AuditArgs {
    /// Also write the signed log to this new file
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Verify an exported log instead; needs no key and no network
    #[arg(long, value_name = "FILE", conflicts_with = "export")]
    file: Option<PathBuf>,
}

fn read(path: &Path) -> Result<FleetLog, CliError> {
    let text = files::read_text(path, LOG_BYTES)?;
    FleetLog::new(text.lines().next().unwrap_or_default().as_bytes())
        .and_then(|first| FleetLog::replay(first.id(), text.trim_end().lines()))
        .map_err(|error| CliError::failed(format!("{} does not verify: {error}.", path.display())))
}

pub(super) async fn run(ctx: &Ctx, args: &AuditArgs) -> Result<(), CliError> {
    let (mut names, log) = match &args.file {
        Some(path) => (BTreeMap::new(), read(path)?),
        None => {
            let fleet = ctx.fleet().await?;
            (fleet.newest_order_names().await?, fleet.log.clone())
        }
    };
    if let Some(path) = &args.export {
        let lines = Vec::from_iter(log.entries().iter().map(|signed| signed.to_bytes()));
        files::write(path, &lines.join(&b'\n'), 0o600, true)?;
    }
    let (mut table, mut items) = (Table::new(["ENTRY", "TIME", "BY", "CHANGE"].map(Column::new)), Vec::new());
    let clock = ctx.out.clock();
    for signed in log.entries() {
        let entry = signed.entry();
        let sentence = names.remove(&entry.seq).unwrap_or_else(|| entry.body.sentence());
        items.push((
            entry.seq.to_string(),
            json!({"digest": signed.digest(), "sentence": sentence, "entry": entry}),
        ));
        table.row(
            [entry.seq.to_string(), clock.moment(entry.issued_ms), entry.by.to_string(), sentence]
                .map(Into::into),
        );
    }
    super::print_list(ctx, &table, items, "The log is empty.")?;
    ctx.out.hint(&format!(
        "Verified the log of fleet {} ({}) up to entry {}.",
        log.name(),
        log.id(),
        log.head().seq
    ));
    Ok(())
}

/// Sends the entries that the relay lacks, from this computer's log or a `saved` one that continues it. Nothing is
/// signed, so the log does not fork.
pub(super) async fn repair(ctx: &Ctx, saved: Option<&Path>) -> Result<(), CliError> {
    // A fleet that is newer than the backup must be created again before anybody can log in.
    let config = ctx.current_fleet()?;
    let (known, saved) = (config.load_log(&ctx.paths)?, saved.map(read).transpose()?);
    let saved = saved.filter(|saved| !known.contains(&saved.head()));
    if saved.as_ref().is_some_and(|saved| !saved.contains(&known.head())) {
        let text = format!("The file does not continue the log of {} on this computer.", config.name);
        return Err(
            CliError::refused(text).remedy("list its changes, and repeat them: qb fleet audit --file FILE")
        );
    }
    let first = known.get(0).map(|first| first.to_bytes()).unwrap_or_default();
    let request = FleetRegistration { org: config.org, entry: String::from_utf8_lossy(&first).into_owned() };
    if let Err(error) = relay_client(ctx, &config.relay).post::<_, FleetView>(paths::FLEETS, &request).await {
        ctx.out.hint(&format!("The fleet could not be registered again. {}", error.lines().join("\n")));
    }
    let mut fleet = ctx.fleet_as_known().await?;
    if let Some(saved) = saved {
        fleet.log = saved;
    }
    let page: FleetLogView =
        fleet.client.get(&paths::fleet_log(&fleet.config.id.to_string(), fleet.log.head().seq)).await?;
    let (mut sent, mut incomplete) = (0, Vec::new());
    for signed in fleet.log.entries() {
        let (seq, by) = (signed.entry().seq, &signed.entry().by);
        let root = signed.order().filter(|order| order.expires_ms > now()).and_then(|order| order.parts);
        if seq < page.length && (root.is_none() || fleet.parts_of(signed).await.is_ok()) {
            continue;
        }
        let file = root.map(|root| fleet.config.parts_file(&ctx.paths, &root)).filter(|file| file.exists());
        if root.is_some() && file.is_none() {
            incomplete.push(format!("{seq} by {by}"));
        }
        let parts = file
            .map(|file| Parts::parse(files::read_text(&file, LOG_BYTES)?.as_bytes()).map_err(refused))
            .transpose()?;
        fleet.send(signed.envelope(), parts.as_ref()).await?;
        sent += 1;
    }
    fleet.refresh().await?;
    fleet.config.save_log(&ctx.paths, &fleet.log)?;
    if !incomplete.is_empty() {
        let text = format!(
            "The relay has the log, but lacks what these orders hold for single sites: {}.",
            incomplete.join(", ")
        );
        return Err(CliError::failed(text).remedy("on the computers that signed them: qb fleet repair"));
    }
    ctx.out.hint(&format!(
        "The relay has all that this computer has of the log; {} had to be sent.",
        plural(sent, "change")
    ));
    Ok(())
}
