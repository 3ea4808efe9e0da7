//! Connecting again after a door went away for a moment.

use std::time::Duration;

use tokio::time::Instant;

use crate::context::session::Session;
use crate::error::{Error, Exit};

/// How long the site may be unreachable before watching and following end, for instance while an agent restarts.
pub const MAX_OUTAGE: Duration = Duration::from_secs(30);

/// Connects again after an error, if the connection was lost or the session expired. `last_answer` is the time of the
/// last success, after which the site may be unreachable for `max_outage`.
///
/// # Errors
/// `error` itself if it has another cause or the outage is too long, or the site refuses the login.
pub async fn reconnect(
    session: &mut Session,
    error: Error,
    last_answer: Instant,
    max_outage: Duration,
) -> Result<(), Error> {
    let session_expired = error.problem.as_ref().is_some_and(|p| p.status == 401);
    if last_answer.elapsed() > max_outage || !(session_expired || error.exit == Exit::Unreachable) {
        return Err(error);
    }
    match session.reconnect().await {
        Err(error) if error.exit != Exit::Unreachable => Err(error),
        _ => Ok(()),
    }
}
