//! Creates a fleet for the page, or adds an existing one to this computer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use qb_model::words::fingerprint;

use super::command::execute;
use super::line::Line;
use super::request::{NewFleet, Source};
use crate::change::confirm::Confirm;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::fleets;
use crate::portal::Portal;
use crate::portal::sites::open_fleet;
use crate::text::clean;

/// Asks, runs `qb fleet create` or `qb fleet use`, and adds the fleet to the portal.
pub(super) async fn set_up(portal: &Portal, mut ctx: Ctx, new: &NewFleet) -> Result<(), CliError> {
    let started = &portal.tasks.ctx;
    let flags = &started.globals;
    let has_other_key = flags.key.is_some() && flags.key != new.key;
    if flags.site.is_some() || flags.door.is_some() || flags.fleet.is_some() || has_other_key {
        return Err(CliError::usage("This portal was started for one site, fleet or key.")
            .remedy("start it without --site, --door, --fleet and --key"));
    }
    let at_relay =
        |command| Line::of(command).flag("relay", [&new.relay.url]).flag("relay-key", [new.relay.key]);
    let (what, line) = match &new.fleet {
        Source::Create { name, org, admin } => (
            format!("create fleet {name}"),
            at_relay("fleet create").with(name).flag("org", [org]).flag("admin", [admin]),
        ),
        Source::Add { id } => (format!("add fleet {id}"), at_relay("fleet use").with(id)),
    };
    // Both commands contact the relay before they ask anything, and the second logs in there.
    let question = format!(
        "The web portal names a relay with the key {}.\nConnect to {} to {what}, and make that the current fleet of this computer",
        fingerprint(&new.relay.key.0),
        clean(&new.relay.url.to_string()),
    );
    if !(portal.ask)(&question, &Confirm::YesNo)? {
        return Err(CliError::failed("You declined. Nothing was sent."));
    }
    ctx.globals.key.clone_from(&new.key);
    execute(ctx, &line).await?;
    let name = fleets::current(&started.paths)
        .ok_or_else(|| CliError::failed("The current fleet cannot be read.").remedy("qb fleet list"))?;
    let (log, upstream) = open_fleet(started, &name)?;
    portal.default.get_or_init(|| Arc::clone(&upstream));
    portal.directory().add_fleet(&log, upstream);
    portal.tasks.has_new_doors.store(true, Ordering::SeqCst);
    Ok(())
}
