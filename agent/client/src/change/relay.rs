//! Sends an intent through a relay, and waits until a node of the site has confirmed it with its signature.

use std::time::Duration;

use qb_model::envelope::Envelope;
use qb_model::fields::ObjectId;
use qb_model::intent::Intent;
use qb_model::limits::ENVELOPE_BYTES;
use qb_model::statement::Receipt;
use qb_model::trust::revocation::UNTIL_DELIVERED;
use qb_model::{Digest, Millis};
use qb_portal::view::IntentView;
use tokio::time::Instant;

use crate::context::session::Session;
use crate::error::Error;
use crate::local::files;
use crate::local::memory::SeenHead;
use crate::observer::Progress;
use crate::proof::receipt;
use crate::proof::verified::Snapshot;
use crate::text::clean;

use super::outcome::verdict;
use super::submit::OUTCOME_WAIT;

/// How long the first request waits. A site that is online has confirmed by then.
const FIRST_WAIT: Duration = Duration::from_secs(3);
/// How long later requests wait.
const LATER_WAIT: Duration = Duration::from_secs(10);
/// Shortest pause between two requests, for a relay that does not wait.
const PAUSE: Duration = Duration::from_millis(200);

impl Session {
    /// Sends a signed intent through a relay and waits for the site's confirmation.
    ///
    /// # Errors
    /// The site refused the intent, needs more signatures, or has not confirmed it in time.
    pub(super) async fn deliver_by_relay(
        &self,
        envelope: Vec<u8>,
        digest: &Digest,
    ) -> Result<IntentView, Error> {
        let expires = Envelope::parse(&envelope)
            .ok()
            .and_then(|e| Intent::parse(e.payload()).ok())
            .filter(|intent| intent.note.as_deref() != Some(UNTIL_DELIVERED))
            .map(|intent| intent.expires_ms);
        tokio::select! {
            result = self.outcome(envelope, digest, expires) => result,
            () = self.ctx.observer.cancelled() => {
                Err(Error::interrupted("Interrupted. The intent was sent and continues.")
                    .remedy(format!("qb intent show {digest} --watch")))
            }
        }
    }

    /// Warns if an earlier change of the same object from this computer may still wait at the relay.
    pub(super) fn warn_of_undelivered(&self, new: &Intent, site: &Snapshot) {
        let Some(object) = ObjectId::of(&new.action).filter(|_| self.at_relay()) else { return };
        let history = site.objects.get(&object).map(|known| known.history.as_slice()).unwrap_or_default();
        let stored = std::fs::read_dir(self.ctx.paths.intents()).into_iter().flatten().flatten();
        let intents = stored.filter_map(|file| {
            let bytes = files::read(&file.path(), ENVELOPE_BYTES as u64).ok()?;
            Intent::parse(Envelope::parse(&bytes).ok()?.payload()).ok()
        });
        for old in intents.filter(|old| old.site == new.site && old.expires_ms > new.issued_ms) {
            if ObjectId::of(&old.action).as_ref() == Some(&object)
                && history.iter().all(|one| one.origin.id != old.id)
            {
                self.ctx.observer.hint(&format!(
                    "Intent {0} changes the same object and is not applied yet, so the site may refuse this one. To withdraw it: qb intent withdraw {0}",
                    old.id
                ));
            }
        }
    }

    async fn outcome(
        &self,
        envelope: Vec<u8>,
        digest: &Digest,
        expires: Option<Millis>,
    ) -> Result<IntentView, Error> {
        let limit = if self.ctx.no_wait { Duration::ZERO } else { self.ctx.wait.unwrap_or(OUTCOME_WAIT) };
        let started = Instant::now();
        let mut view = self.api.submit(envelope, limit.min(FIRST_WAIT)).await?;
        let mut reported = None;
        loop {
            if view.digest != *digest {
                return Err(Error::failed(
                    "The relay answered about a different intent than the one that was sent.",
                ));
            }
            let proof = self.proof(&view).await?;
            if let Ok(receipt) = &proof {
                let view = receipt::only_proven(view, Ok(receipt));
                self.remember_head(receipt)?;
                verdict(&view)?;
                return Ok(view);
            }
            view = receipt::only_proven(view, proof.as_ref());
            if let Some(error) = expired(&view) {
                return Err(error);
            }
            let left = limit.saturating_sub(started.elapsed());
            let location =
                receipt::location(&view, self.site.name.as_str(), expires, &self.ctx.observer.clock());
            if left.is_zero() {
                return Err(unconfirmed(&view, &location));
            }
            let code = view.waiting_on.as_ref().map(|w| w.code.clone());
            if reported.as_ref() != Some(&code) {
                self.ctx.observer.progress(Progress::AtRelay { location: &clean(&location) });
                reported = Some(code);
            }
            tokio::time::sleep(PAUSE).await;
            view = self.api.intent(digest, left.min(LATER_WAIT)).await?;
        }
    }

    /// Remembers the head of the log that a node signed. An unsigned one could be invented by the relay.
    fn remember_head(&self, receipt: &Receipt) -> Result<(), Error> {
        self.remember(|m| {
            if m.head.is_none_or(|known| known.index <= receipt.index) {
                m.head = Some(SeenHead { index: receipt.index, hash: receipt.head });
            }
        })
    }
}

/// The error for an intent that expired at the relay.
fn expired(view: &IntentView) -> Option<Error> {
    let gave_up = view.reason.as_deref() == Some("relay_expired");
    gave_up.then(|| {
        let detail = view.detail.clone().unwrap_or_else(|| "it expired".to_owned());
        Error::failed(format!("The site did not confirm the intent in time: {detail}."))
            .remedy("repeat the command; it signs a new intent")
    })
}

/// The error after the time to wait, if no node has confirmed the intent.
fn unconfirmed(view: &IntentView, location: &str) -> Error {
    let text = match &view.detail {
        Some(detail) if view.waiting_on.is_none() => format!("Sent, but not confirmed: {detail}."),
        _ => format!("Sent. The intent {location}."),
    };
    Error::still_going(text).remedy(format!("qb intent show {} --watch", view.digest))
}
