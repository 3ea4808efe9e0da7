//! Waits for a change that the site has accepted, unless `--no-wait` or Ctrl-C says otherwise.

use std::time::Duration;

use qb_client::follow::poll;

use crate::context::session::Session;
use crate::error::CliError;
use crate::interrupt::interrupted;

/// See [`poll::until_done`].
///
/// # Errors
/// As there, or the user interrupts.
pub async fn until_done(
    session: &mut Session<'_>,
    usual: Duration,
    later: &str,
    observe: impl AsyncFn(&Session<'_>) -> Result<(Vec<String>, bool), CliError>,
) -> Result<(), CliError> {
    if session.ctx.globals.no_wait {
        session.ctx.out.hint(&format!("The change continues. To watch it: {later} --watch"));
        return Ok(());
    }
    tokio::select! {
        done = poll::until_done(session, usual, later, observe) => done,
        () = interrupted() => Err(CliError::interrupted("Interrupted. The accepted change continues.").remedy(later)),
    }
}
