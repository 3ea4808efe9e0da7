//! An order that waits at the site while another one runs.

use std::time::Duration;

use qb_model::Digest;
use qb_model::intent::Intent;
use qb_model::orders::queue::{self, Subject};
use qb_model::waiting::Clears;
use qb_portal::view::{IntentState, IntentView};
use tokio::time::Instant;

use super::outcome::{cause, verdict};
use crate::context::session::Session;
use crate::error::Error;
use crate::follow::reconnect::{MAX_OUTAGE, reconnect};
use crate::observer::Progress;
use crate::proof::verified::Snapshot;
use crate::waiting;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Says how to queue an order that was refused because another one runs, or why that did not work.
pub fn advise(mut error: Error, intent: &Intent, site: &Snapshot) -> Error {
    let could_wait = match queue::subject(&intent.action) {
        // The verified site has no cluster that is being deleted or released.
        Some(Subject::Cluster(name)) => error.code() == "cluster_busy" && !site.members(name).is_empty(),
        Some(Subject::Agents) => error.code() == "agent_upgrade_running",
        None => false,
    };
    if could_wait {
        let advice = if queue::of(intent).is_some() {
            "nothing is queued while an upgrade is halted, or before all agents have been upgraded to 0.4"
        } else {
            "to let this order wait at the site, repeat it with --queue"
        };
        error.remedy =
            Some(error.remedy.take().map_or_else(|| advice.to_owned(), |it| format!("{it}\n{advice}")));
    }
    error
}

impl Session {
    /// Waits until a queued order is accepted, for as long as the context allows.
    ///
    /// # Errors
    /// It is still queued; it was rejected, withdrawn or has expired; or the site cannot be reached.
    pub(super) async fn await_turn(&mut self, digest: &Digest) -> Result<IntentView, Error> {
        let cancelled = self.ctx.observer.cancelled();
        let result = tokio::select! {
            result = self.poll_turn(digest) => result,
            () = cancelled => Err(Error::interrupted("Interrupted. The order stays in the queue.")
                .remedy(format!("qb site queue; to withdraw it: qb intent withdraw {digest}"))),
        };
        let view = result?;
        self.read_back(&view).await.map(|()| view)
    }

    async fn poll_turn(&mut self, digest: &Digest) -> Result<IntentView, Error> {
        let (started, mut last_answer, mut reported) = (Instant::now(), Instant::now(), None);
        loop {
            match self.api.intent(digest, Duration::ZERO).await {
                Ok(view) if view.digest != *digest => {
                    return Err(Error::failed(
                        "The site answered about a different intent than the one that was sent.",
                    ));
                }
                Ok(view) => {
                    let view = self.verified_view(view).await?;
                    last_answer = Instant::now();
                    // A relay may have no receipt for the newest outcome yet.
                    let waits = view.queued || matches!(view.state, IntentState::Held | IntentState::Unknown);
                    if !waits || self.ctx.wait.is_some_and(|limit| started.elapsed() >= limit) {
                        return verdict(&view).map(|()| view);
                    }
                    let state = (cause(&view), remedy(&view));
                    if reported.as_ref() != Some(&state) {
                        self.ctx
                            .observer
                            .progress(Progress::Queued { cause: &state.0, remedy: state.1.as_deref() });
                        reported = Some(state);
                    }
                }
                Err(error) => reconnect(self, error, last_answer, MAX_OUTAGE).await.map_err(|error| {
                    error.remedy(format!("the order stays in the queue: qb intent show {digest} --watch"))
                })?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// What a person has to do; none if the wait ends by itself.
fn remedy(view: &IntentView) -> Option<String> {
    view.waiting_on.as_ref().filter(|wait| wait.clears != Clears::Itself).and_then(waiting::remedy)
}
