//! `qb fleet audit`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use qb_client::local::fleet_log::{archived_beside, read_text, to_lines};
use qb_model::fleet::log::{FleetLog, Retention};
use serde_json::json;

use crate::context::Ctx;
use crate::error::CliError;
use crate::follow::watch::print_list;
use crate::local::files;
use crate::out::table::{Column, Table};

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

/// Reads and verifies a log that was saved to a file, with the archive beside it. It may lack archived entries.
pub(super) fn read(path: &Path) -> Result<FleetLog, CliError> {
    let text = read_text(path)?;
    let archived = archived_beside(path)?;
    let verify = |first: FleetLog| match FleetLog::resume(first.id(), text.trim_end().lines()) {
        // No computer archives one of the newest entries.
        Ok(log)
            if log.complete_from() == 0
                || log.head().seq + 1 - log.complete_from() >= Retention::USUAL.tail =>
        {
            log.with_history(&archived)
        }
        _ => FleetLog::replay(first.id(), text.trim_end().lines()),
    };
    FleetLog::new(text.lines().next().unwrap_or_default().as_bytes())
        .and_then(verify)
        .map_err(|error| CliError::failed(format!("{} does not verify: {error}.", path.display())))
}

pub(super) async fn run(ctx: &Ctx, args: &AuditArgs) -> Result<(), CliError> {
    let (mut names, log) = match &args.file {
        Some(path) => (BTreeMap::new(), read(path)?),
        None => {
            let mut fleet = ctx.fleet().await?;
            (fleet.newest_order_names().await?, Box::pin(fleet.whole_log()).await?)
        }
    };
    if let Some(path) = &args.export {
        files::write(path, &to_lines(log.entries()), 0o600, true)?;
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
    print_list(ctx, &table, items, "The log is empty.")?;
    let from = log.complete_from();
    if from > 0 {
        let text =
            format!("The log does not verify as a whole: some entries before entry {from} are missing.");
        return Err(
            CliError::failed(text).remedy("on a computer that has used the fleet since then: qb fleet audit")
        );
    }
    ctx.out.hint(&format!(
        "Verified the log of fleet {} ({}) up to entry {}.",
        log.name(),
        log.id(),
        log.head().seq
    ));
    Ok(())
}
