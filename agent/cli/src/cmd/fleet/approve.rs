//! `qb fleet approve`: entries that wait at the relay for more signatures.

use hyper::Method;
use qb_model::fleet::entry::{Body, SignedEntry};
use qb_portal::paths;
use qb_portal::view::FleetPendingView;
use serde_json::json;

use super::sign::details;
use crate::change::confirm::{self, Confirm};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::follow::watch::print_list;
use crate::out::table::{Column, Table};
use crate::text::{LONG_ID_DIGITS, SHORT_ID_DIGITS, begins, clean, long_id, now};

/// `qb fleet approve`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet approve
  qb fleet approve 3f9a51c2
  qb fleet approve 3f9a51c2 --discard")]
pub struct ApproveArgs {
    /// The change's id; without it, the waiting changes are listed
    id: Option<String>,
    /// Delete it from the relay instead of signing it
    #[arg(long, requires = "id")]
    discard: bool,
}

/// A verified entry, and how many have signed it and must sign it.
pub(super) type Waiting = (SignedEntry, (u8, u8));

pub(super) async fn waiting(fleet: &FleetSession<'_>) -> Result<Vec<Waiting>, CliError> {
    let views: Vec<FleetPendingView> = fleet.client.get(&fleet.path("/pending")).await?;
    let mut valid = Vec::new();
    for view in views {
        let bytes = view.entry.as_bytes();
        match SignedEntry::parse(bytes)
            .and_then(|signed| Ok((signed, fleet.log.check_proposal(bytes, now())?)))
        {
            Ok(one) => valid.push(one),
            Err(error) => {
                fleet.ctx.out.hint(&clean(&format!("{} cannot be approved: {error}.", view.id.short())));
            }
        }
    }
    Ok(valid)
}

pub(super) async fn run(fleet: &mut FleetSession<'_>, args: &ApproveArgs) -> Result<(), CliError> {
    let mut all = waiting(fleet).await?;
    let Some(id) = &args.id else { return list(fleet, &all) };
    // The relay chooses what it lists, and another signer could make a change with the same short id.
    let is_unseen = !args.discard && (fleet.ctx.globals.yes || fleet.ctx.globals.confirm.is_some());
    let (digits, when) =
        if is_unseen { (LONG_ID_DIGITS, " with --yes or --confirm") } else { (SHORT_ID_DIGITS, "") };
    if id.replace(' ', "").len() < digits {
        let text = format!("The id of a change needs {digits} digits{when}. Nothing was signed.");
        return Err(CliError::usage(text).remedy("type the id that its author was shown"));
    }
    all.retain(|(signed, _)| begins(&signed.proposal(), id));
    let [(signed, _)] = all.as_slice() else {
        let text = format!("{} matches {} waiting changes, not one.", clean(id), all.len());
        return Err(CliError::usage(text).remedy("qb fleet approve"));
    };
    let (ctx, body) = (fleet.ctx, &signed.entry().body);
    let what = |parts| clean(&format!("{} (proposed by {})", body.sentence_with(parts), signed.entry().by));
    if args.discard {
        confirm::ask(ctx, &format!("Discard: {}", what(None)), &Confirm::YesNo)?;
        let path = paths::fleet_pending_entry(&fleet.config.id.to_string(), &signed.proposal().to_string());
        return fleet.client.change(Method::DELETE, &path, &()).await;
    }
    let parts = fleet.parts_of(signed).await?;
    details(&fleet.log, body, parts.as_ref(), true).iter().for_each(|line| ctx.out.print_err(line));
    let is_recovery = matches!(body, Body::Recover { .. });
    fleet.confirm(
        &what(parts.as_ref()),
        &if is_recovery { Confirm::Type(fleet.config.name.to_string()) } else { Confirm::YesNo },
    )?;
    let appended = fleet.approve(signed.envelope(), body).await?;
    fleet.follow(&appended).await
}

fn list(fleet: &FleetSession<'_>, all: &[Waiting]) -> Result<(), CliError> {
    let (mut table, mut items) =
        (Table::new(["ID", "BY", "AGE", "SIGNED", "CHANGE"].map(Column::new)), Vec::new());
    for (signed, (have, need)) in all {
        let (entry, id) = (signed.entry(), signed.proposal());
        let (age, sentence) = (fleet.ctx.out.clock().ago(entry.issued_ms), entry.body.sentence());
        items.push((
            long_id(&id),
            json!({"id": id, "have": have, "need": need, "sentence": sentence, "entry": entry}),
        ));
        table.row(
            [id.short(), entry.by.to_string(), age, format!("{have} of {need}"), sentence].map(Into::into),
        );
    }
    print_list(fleet.ctx, &table, items, "No change waits for signatures.")
}
