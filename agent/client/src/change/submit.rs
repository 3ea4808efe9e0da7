//! Signs an intent, sends it, and waits for its outcome.

use std::time::Duration;

use qb_model::Digest;
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_portal::view::{IntentState, IntentView};

use crate::context::session::Session;
use crate::error::{Error, Exit, sentence};
use crate::local::files;
use crate::local::memory::SeenHead;
use crate::proof::verified::Need;
use crate::text::clean;

use super::outcome::{is_queued, verdict};

/// How long one request waits for the outcome.
const REQUEST_WAIT: Duration = Duration::from_secs(20);
/// How long `qb` waits for the outcome in all.
pub(super) const OUTCOME_WAIT: Duration = Duration::from_secs(60);

/// How long `qb` tries to read the record of an accepted intent.
const READ_BACK: Duration = Duration::from_secs(10);

/// After this long without an outcome, a hint names the likely cause.
const SLOW: Duration = Duration::from_secs(3);

impl Session {
    /// Signs and sends the intent that founds or restores a site. Such a site has no log yet against which
    /// [`Self::prepare`] could check it.
    ///
    /// # Errors
    /// It is any other intent; or see [`Self::send`].
    pub async fn start_site(&mut self, intent: &Intent) -> Result<IntentView, Error> {
        if !matches!(intent.action, Action::SiteFound { .. } | Action::SiteRestore { .. }) {
            let name = intent.action.name();
            return Err(Error::usage(format!(
                "The order {name} must be checked against the site's log. Nothing was signed."
            )));
        }
        self.sign_and_send(intent).await
    }

    pub(super) fn sign_intent(&mut self, intent: &Intent) -> Result<Envelope, Error> {
        let unsigned = intent.sign(&[]).map_err(|e| Error::usage(sentence(&e.to_string())))?;
        self.key()?.sign(unsigned)
    }

    pub(super) async fn sign_and_send(&mut self, intent: &Intent) -> Result<IntentView, Error> {
        let envelope = self.sign_intent(intent)?;
        self.send_new(intent, &envelope).await
    }

    /// Sends an intent that was just signed, and waits for its outcome, also in the site's queue.
    pub(super) async fn send_new(
        &mut self,
        intent: &Intent,
        envelope: &Envelope,
    ) -> Result<IntentView, Error> {
        match self.store_and_send(intent, envelope, true).await {
            Err(error) if is_queued(&error) && !self.ctx.no_wait => {
                Box::pin(self.await_turn(&envelope.digest())).await
            }
            sent => sent,
        }
    }

    /// Stores a signed intent on this computer until it has an outcome, and sends it. With `fresh`, the intent must
    /// not be stored already.
    ///
    /// # Errors
    /// See [`Session::send`].
    pub async fn store_and_send(
        &self,
        intent: &Intent,
        envelope: &Envelope,
        fresh: bool,
    ) -> Result<IntentView, Error> {
        let (digest, bytes) = (envelope.digest(), envelope.to_bytes());
        let file = self.ctx.paths.intents().join(format!("{}.json", intent.id));
        crate::local::cleanup::remove_expired_intents(&self.ctx.paths.intents(), crate::text::now());
        files::write(&file, &bytes, 0o600, fresh)?;
        let sent = self.deliver(bytes, &digest).await;
        let stored = |error: &Error, what: &str| {
            Err(error
                .clone()
                .remedy(format!("the signed intent is stored here; to send it again: {what} {}", intent.id)))
        };
        match sent.as_ref().err().filter(|error| !is_queued(error)) {
            // The relay has the intent, and the error says how to follow it. The stored copy is for another door.
            Some(error) if error.exit == Exit::StillGoing && self.at_relay() => Err(error.clone()),
            Some(error) if matches!(error.exit, Exit::Unreachable | Exit::StillGoing) => {
                stored(error, "qb intent send")
            }
            Some(error) if error.exit == Exit::Interrupted && error.remedy.is_none() => {
                stored(error, "qb intent send")
            }
            // The relay has the intent as well. The stored copy is for another door.
            Some(error) if error.exit == Exit::Interrupted => Err(error.clone()),
            // A site that is recovered or restored has no log in which an intent could wait for signatures.
            Some(error) if error.problem.as_ref().is_some_and(|problem| problem.code == "pending") => {
                let until = self.ctx.observer.clock().moment(intent.expires_ms);
                let remedy = format!(
                    "give this file to another owner, who signs it at the same door before {until}: qb intent approve {}",
                    file.display()
                );
                Err(Error { exit: Exit::Signatures, ..error.clone().remedy(remedy) })
            }
            _ => {
                // If this fails, the file is harmless: the intent expires.
                let _ = std::fs::remove_file(&file);
                sent
            }
        }
    }

    async fn submit_until_decided(&self, envelope: Vec<u8>) -> Result<IntentView, Error> {
        let started = tokio::time::Instant::now();
        let mut view = self.api.submit(envelope.clone(), REQUEST_WAIT).await?;
        while matches!(view.state, IntentState::Held | IntentState::Unknown)
            && started.elapsed() < OUTCOME_WAIT
        {
            tokio::time::sleep(Duration::from_millis(200)).await;
            view = self.api.submit(envelope.clone(), REQUEST_WAIT).await?;
            // It repeats only what this very call has sent.
            view.duplicate = false;
        }
        Ok(view)
    }

    /// Sends a signed intent and waits for its outcome.
    ///
    /// # Errors
    /// The site refused the intent, needs more signatures, or cannot be reached.
    pub async fn deliver(&self, envelope: Vec<u8>, digest: &Digest) -> Result<IntentView, Error> {
        *self.pinned.lock().await = None;
        if self.at_relay() {
            return self.deliver_by_relay(envelope, digest).await;
        }
        let slow = async {
            tokio::time::sleep(SLOW).await;
            self.ctx.observer.hint("The site has not decided yet: it may be waiting for a leader or an agent. To see: qb site status");
            self.ctx.observer.cancelled().await;
        };
        let mut view = tokio::select! {
            view = self.submit_until_decided(envelope) => view?,
            () = slow => {
                let text = "Interrupted. The intent was sent, and may still be carried out.";
                return Err(Error { exit: Exit::Interrupted, ..Error::failed(text) });
            }
        };
        if view.digest != *digest {
            return Err(Error::failed(
                "The site answered about a different intent than the one that was sent.",
            ));
        }
        if let (IntentState::Pending, Some(limit), false) = (view.state, self.ctx.wait, self.ctx.no_wait) {
            view = self.wait_for_signatures(view, limit).await?;
        }
        verdict(&view)?;
        self.read_back(&view).await.map(|()| view)
    }

    /// Reads the record of an accepted intent, so that the next command builds on it.
    pub(super) async fn read_back(&self, view: &IntentView) -> Result<(), Error> {
        // The intent is accepted even if the door goes away now, as after an order to switch off.
        let source = self.source();
        if let Some(index) = view.index
            && let Ok(Ok(site)) = tokio::time::timeout(READ_BACK, source.load(Need::Record(index))).await
        {
            let head = site.head;
            // A node that lags behind must not replace newer knowledge.
            self.remember(|m| {
                if m.head.is_none_or(|known| known.index <= head.index) {
                    m.head = Some(SeenHead { index: head.index, hash: head.hash });
                }
            })?;
        }
        Ok(())
    }

    /// Waits until other administrators have signed too.
    async fn wait_for_signatures(&self, mut view: IntentView, limit: Duration) -> Result<IntentView, Error> {
        let started = tokio::time::Instant::now();
        let mut reported = None;
        while view.state == IntentState::Pending && !view.queued && started.elapsed() < limit {
            let waits = view.waiting_on.as_ref().map(|w| w.text.clone());
            if reported != waits {
                self.ctx.observer.hint(&format!(
                    "You signed. Intent {} {}",
                    view.id,
                    clean(&waits.clone().unwrap_or_default())
                ));
                reported = waits;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            view = self.api.intent(&view.digest, Duration::ZERO).await?;
        }
        Ok(view)
    }
}
