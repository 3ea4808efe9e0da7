//! `--queue`: an order that waits at the site while another one runs.

use std::time::Duration;

use qb_model::Digest;
use qb_model::intent::Intent;
use qb_model::orders::queue::{self, Subject};
use qb_model::waiting::Clears;
use qb_model::words::span;
use qb_portal::view::{IntentState, IntentView};
use tokio::time::Instant;

use super::outcome::verdict;
use super::{Change, code};
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::follow::reconnect::{MAX_OUTAGE, reconnect};
use crate::interrupt::{exit_if_missed, interrupted};
use crate::out::waiting;
use crate::proof::verified::Snapshot;
use crate::text::{clean, now};

/// The `reason` of the error for an order that is queued.
const QUEUED: &str = "queued";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The error that ends a command while its order is queued.
pub(super) fn still_queued(view: &IntentView) -> CliError {
    let left = view.approvals.as_ref().map(|it| format!(" It expires in {}.", span(it.ends.since(now()))));
    let text = cause(view) + &left.unwrap_or_default();
    let remedy = format!("qb site queue; to withdraw it: qb intent withdraw {}", view.id);
    CliError { reason: Some(QUEUED.to_owned()), ..CliError::still_going(text).remedy(remedy) }
}

/// Whether this is that error.
pub(super) fn is_queued(error: &CliError) -> bool {
    code(error) == QUEUED
}

/// Says how to queue an order that was refused because another one runs, or why that did not work.
pub(super) fn advise(mut error: CliError, intent: &Intent, site: &Snapshot) -> CliError {
    let could_wait = match queue::subject(&intent.action) {
        // The verified site has no cluster that is being deleted or released.
        Some(Subject::Cluster(name)) => code(&error) == "cluster_busy" && !site.members(name).is_empty(),
        Some(Subject::Agents) => code(&error) == "agent_upgrade_running",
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

impl Session<'_> {
    /// Lets an unsigned intent wait, if the user has typed `--queue`.
    pub(super) fn queueable(&self, mut intent: Intent) -> Intent {
        if self.ctx.globals.queue {
            queue::prepare(&mut intent);
        }
        intent
    }

    /// The change with `--queue` in its command, if that was typed: the plan's digest depends on it.
    pub(super) fn with_queue_flag(&self, change: &Change) -> Change {
        let mut change = change.clone();
        let is_missing = change.command.split(' ').all(|word| word != "--queue");
        if self.ctx.globals.queue && queue::subject(&change.action).is_some() && is_missing {
            change.command.push_str(" --queue");
        }
        change
    }

    /// Waits until a queued order is accepted, for as long as `--wait` says. Ctrl-C ends only the waiting.
    ///
    /// # Errors
    /// It is still queued; it was rejected, withdrawn or has expired; or the site cannot be reached.
    pub(super) async fn await_turn(&mut self, digest: &Digest) -> Result<IntentView, CliError> {
        let result = tokio::select! {
            result = self.poll_turn(digest) => result,
            () = interrupted() => Err(CliError::interrupted("Interrupted. The order stays in the queue.")
                .remedy(format!("qb site queue; to withdraw it: qb intent withdraw {digest}"))),
        };
        exit_if_missed();
        let view = result?;
        self.read_back(&view).await.map(|()| view)
    }

    async fn poll_turn(&mut self, digest: &Digest) -> Result<IntentView, CliError> {
        let (started, mut last_answer, mut printed) = (Instant::now(), Instant::now(), None);
        loop {
            match self.api.intent(digest, Duration::ZERO).await {
                Ok(view) if view.digest != *digest => {
                    return Err(CliError::failed(
                        "The site answered about a different intent than the one that was sent.",
                    ));
                }
                Ok(view) => {
                    let view = self.verified_view(view).await?;
                    last_answer = Instant::now();
                    // A relay may have no receipt for the newest outcome yet.
                    let waits = view.queued || matches!(view.state, IntentState::Held | IntentState::Unknown);
                    if !waits || self.ctx.globals.wait.is_some_and(|limit| started.elapsed() >= limit) {
                        return verdict(&view).map(|()| view);
                    }
                    let line = progress(&view);
                    if printed.as_ref() != Some(&line) {
                        self.ctx.out.hint(&line);
                        printed = Some(line);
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

/// Why the order waits, as a sentence.
fn cause(view: &IntentView) -> String {
    let why = view.waiting_on.as_ref().map_or("is queued behind another order", |wait| wait.text.as_str());
    sentence(&format!("The order {}", clean(why)))
}

fn progress(view: &IntentView) -> String {
    let blocked = view.waiting_on.as_ref().filter(|wait| wait.clears != Clears::Itself);
    let remedy = blocked.and_then(waiting::remedy).map(|remedy| format!("\nTo unblock: {remedy}"));
    format!("{}  Ctrl-C stops waiting; it stays queued.{}", cause(view), remedy.unwrap_or_default())
}
