//! Waits while a relay reads archived entries and parts from the sites that keep them.

use std::time::{Duration, Instant};

use qb_model::fleet::summary::SiteInput;

use crate::cmd::fleet::sign::member_report;
use crate::cmd::fleet::upload::{self, Sent};
use crate::cmd::relay::claim::POLL;
use crate::error::CliError;
use crate::fleet::FleetSession;

/// After this time without progress, the relay is taken to have all that the connected sites can give.
const PATIENCE: Duration = Duration::from_secs(15);

/// Returns what the relay lacks at the end. It goes on reading when this command has ended.
///
/// # Errors
/// The relay cannot be reached, or this computer's archive cannot be read.
pub(super) async fn await_from_sites(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
    mut sent: Sent,
) -> Result<Sent, CliError> {
    let (ctx, mut progressed) = (fleet.ctx, Instant::now());
    if !sent.is_short()
        || ctx.globals.no_wait
        || sites.iter().all(|site| member_report(&fleet.log, site).is_none())
    {
        return Ok(sent);
    }
    ctx.out.hint("Waiting while the relay reads the fleet's archive from the sites.");
    let archive = fleet.config.open_archive(&ctx.paths, &fleet.log)?;
    while sent.is_short() && progressed.elapsed() < PATIENCE {
        tokio::time::sleep(POLL).await;
        if sent.refresh(fleet, &archive).await? {
            progressed = Instant::now();
        }
    }
    // Parts that no site has hide those of later orders from the loop.
    if sent.is_short() { upload::send_missing(fleet, &archive, 0).await } else { Ok(sent) }
}
