//! `qb fleet move`. The new relay gets log and bundles first, so that a refusal there changes nothing. One order then makes the sites
//! trust it and ends the log at the old relay. Each step is skipped if it is done.

use std::collections::BTreeSet;

use qb_client::local::fleet_archive::Archive;
use qb_model::action::Action;
use qb_model::fleet::entry::SignedEntry;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Name, PublicKey};
use qb_portal::fleet_move::{SERIES, moved_to};
use qb_portal::paths;
use qb_portal::view::FleetLogView;

use super::other_relay::{config_at, switch};
use super::{repair, upload};
use crate::args::values;
use crate::change::confirm::{self, Confirm};
use crate::cmd::bundle::relay_copy;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};
use crate::local::files;
use crate::text::{now, plural};

/// `qb fleet move`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet move https://new.example --relay-key KEY --plan
  qb fleet move https://new.example --relay-key KEY
  qb fleet move https://new.example --relay-key KEY --org acme --wait=1h

Keep the old relay running until all sites have moved. To see which have not, repeat the command.")]
pub struct MoveArgs {
    /// The new relay: https://HOST or https://HOST:PORT
    #[arg(value_name = "URL")]
    url: RelayUrl,
    /// Its public key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: PublicKey,
    /// Your organisation there [default: the present one]
    #[arg(long, value_name = "ORG")]
    org: Option<Name>,
}

pub(super) async fn run(ctx: &Ctx, args: MoveArgs) -> Result<(), CliError> {
    let mut old = ctx.fleet().await?;
    let config = config_at(ctx, &old.config, (args.url, args.relay_key), args.org).await?;
    let (name, url, key) = (config.name.clone(), config.relay.clone(), config.relay_key);
    if !upload::is_owner(&old.log, &old.key) {
        return Err(CliError::refused(
            "Only an owner of all sites may move a fleet, and not with a pipeline's key.",
        )
        .remedy("qb fleet admin list"));
    }
    let has_moved = old.config.relay_key == key;
    let is_signed =
        has_moved || old.log.sites().is_empty() || moved_to(&old.log).is_some_and(|(_, to)| to == key);
    let steps = [
        Action::RelayAdd { url: url.to_string(), key },
        Action::RelayRegister { org: config.org.clone(), key },
    ];
    let draft = OrderDraft {
        series: Some(SERIES.parse()?),
        notes: vec![format!("the fleet moves to {url}, and {} takes no further changes", old.config.relay)],
        ..OrderDraft::new(Selector::all(), steps.map(Step::Do).into())
    };
    match (ctx.globals.plan, is_signed) {
        (Some(_), false) => return old.order(draft).await.map(drop),
        (Some(_), true) if ctx.out.documents() => {
            return ctx.out.document(&serde_json::json!({"v": 1, "sent": false}));
        }
        (Some(_), true) => {
            return ctx.out.print(&format!("There is nothing to sign to move {name} to {url}."));
        }
        (None, _) if has_moved => return finish(&mut old, &BTreeSet::new(), &[]).await,
        (None, _) => {}
    }

    confirm::ask(
        ctx,
        &format!("Copy the log and the bundles of fleet {name} to org {} at {url}", config.org),
        &Confirm::YesNo,
    )?;
    let archive = Box::pin(old.fetch_archive()).await?;
    save_parts(&old, &archive, 0).await?;
    let (mut new, _) = upload::connect(ctx, config, old.log.clone(), old.key.clone()).await?;
    let sent = upload::send_missing(&new, &archive, 0).await?;
    sent.warn_of_gap(ctx);
    let mut incomplete = sent.incomplete;
    let connected =
        old.reports().await?.into_iter().filter(|site| site.connected).map(|site| site.id).collect();
    if !is_signed {
        let (head, id) = (new.log.head(), new.log.id());
        let page: FleetLogView = new.client.get(&paths::fleet_log(&id.to_string(), head.seq)).await?;
        let last = page.entries.first().and_then(|entry| SignedEntry::parse(entry.as_bytes()).ok());
        if page.length != head.seq + 1 || last.is_none_or(|last| last.head() != head) {
            return Err(CliError::refused(format!("{url} has another log of {name}. Nothing was signed."))
                .remedy(format!("its operator runs: qb-relay fleet remove {id} --force")));
        }
        repair::check_room(&new).await?;
        Box::pin(relay_copy::from_relay(&old, &new)).await?;
        old.order(draft).await.map_err(|error| match error.remedy.clone() {
            Some(remedy) if error.exit == crate::error::Exit::Signatures => {
                error.remedy(format!("{remedy}\nthen repeat this command"))
            }
            _ => error,
        })?;
    }
    // Others may have signed between the copy and the order.
    let from = new.log.head().seq + 1;
    new.log = old.log.clone();
    let archive = old.config.open_archive(&ctx.paths, &old.log)?;
    save_parts(&old, &archive, from).await?;
    incomplete.extend(upload::send_missing(&new, &archive, from).await?.incomplete);
    new.refresh().await?;
    if let left @ 1.. = Box::pin(relay_copy::from_relay(&old, &new)).await? {
        ctx.out.print_err(&format!(
            "No site has reported to {}, so {} could not be copied from there. To upload one again: qb fleet bundle push FILE",
            old.config.relay,
            plural(left, "bundle")
        ));
    }
    switch(&new, &old.config.relay)?;
    repair::print_losses(&new);
    finish(&mut new, &connected, &incomplete).await?;
    let (former, key) = (&old.config.relay, old.config.relay_key);
    ctx.out.hint(&format!("The fleet no longer needs {former}.  Next: qb relay remove --all-sites -- {key}"));
    Ok(())
}

/// Waits for the sites that were `connected` to the old relay, and fails unless all sites have moved.
async fn finish(
    fleet: &mut FleetSession<'_>,
    connected: &BTreeSet<qb_model::SiteId>,
    incomplete: &[(u64, Name)],
) -> Result<(), CliError> {
    let sites = repair::await_sites(fleet, |site| connected.contains(&site.id)).await?;
    let absent = repair::report(fleet, &sites)?;
    repair::check_complete(fleet, Some(&sites), incomplete)?;
    let Some(absent) = absent else { return Ok(()) };
    let url = &fleet.config.relay;
    Err(CliError::still_going(format!("The move continues without this computer at {absent}. Keep the old relay running."))
        .remedy(format!(
            "to check, repeat the command\nat a site whose limits refuse the order, its own owner runs: qb relay add {url}"
        )))
}

/// Downloads the parts that sites may still need and this computer lacks, of the orders from number `from` on.
async fn save_parts(fleet: &FleetSession<'_>, archive: &Archive, from: u64) -> Result<(), CliError> {
    for seq in archive.orders_with_parts(now()).into_iter().filter(|seq| *seq >= from) {
        let signed = archive.get(seq)?;
        let file =
            archive.needed_parts(&signed, now()).map(|root| fleet.config.parts_file(&fleet.ctx.paths, &root));
        if let Some(file) = file.filter(|file| !file.exists())
            && let Some(parts) = fleet.visible_parts(&signed).await?
        {
            files::write(&file, &parts.to_bytes(), 0o600, false)?;
        }
    }
    Ok(())
}
