//! Receipts: how a node of the site confirms the outcome of an intent that was sent through a relay. `qb` verifies
//! the signature, the site, the intent, and that administrators let the node in. Everything else that a relay says
//! about an intent is marked as unconfirmed.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::outcome::Outcome;
use qb_model::statement::{Receipt, SignedBytes, Statement as _};
use qb_model::words::fingerprint;
use qb_model::{Digest, Millis, NodeId, SiteId};
use qb_portal::view::{IntentState, IntentView, Says};

use crate::context::session::Session;
use crate::error::Error;
use crate::text::Clock;

/// Why a receipt is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReceiptError {
    /// There is no receipt.
    #[error("no node of the site has confirmed it")]
    None,
    /// The receipt is damaged, or its signature is wrong.
    #[error("its receipt is invalid: {0}")]
    Invalid(String),
    /// The receipt belongs to another site or intent.
    #[error("its receipt is for another {0}")]
    Other(&'static str),
    /// The node that signed it is not a known member of the site.
    #[error("its receipt is signed by {}, which is not a known node of the site", fingerprint(&.0.0))]
    Stranger(NodeId),
}

/// Checks signature, site and intent of a receipt, but not yet whether its node belongs to the site.
///
/// # Errors
/// The first check that fails.
pub fn open(receipt: Option<&str>, site: SiteId, intent: &Digest) -> Result<Receipt, ReceiptError> {
    let text = receipt.ok_or(ReceiptError::None)?;
    if text.len() > Receipt::MAX * 2 {
        return Err(ReceiptError::Invalid("it is too long".into()));
    }
    let bytes = STANDARD.decode(text).map_err(|e| ReceiptError::Invalid(e.to_string()))?;
    let invalid = |e: qb_model::statement::StatementError| ReceiptError::Invalid(e.to_string());
    let signed = SignedBytes::from_bytes(Receipt::PURPOSE, &bytes, Receipt::MAX).map_err(invalid)?;
    let receipt = signed.open::<Receipt>().map_err(invalid)?.into_value();
    if receipt.site != site {
        return Err(ReceiptError::Other("site"));
    }
    if receipt.intent != *intent {
        return Err(ReceiptError::Other("intent"));
    }
    Ok(receipt)
}

/// Checks a receipt, which a node of `roster` must have signed.
///
/// # Errors
/// The first check that fails.
pub fn verify(
    receipt: Option<&str>,
    site: SiteId,
    intent: &Digest,
    roster: &BTreeSet<NodeId>,
) -> Result<Receipt, ReceiptError> {
    let receipt = open(receipt, site, intent)?;
    if roster.contains(&receipt.node) { Ok(receipt) } else { Err(ReceiptError::Stranger(receipt.node)) }
}

/// Replaces what a relay says about an intent by what its receipt proves. Without a valid receipt, the intent has no
/// outcome, and its details are marked as the relay's.
pub fn only_proven(mut view: IntentView, proof: Result<&Receipt, &ReceiptError>) -> IntentView {
    match proof {
        Ok(receipt) => settle(&mut view, receipt),
        Err(why) => {
            let outcome = !matches!(view.state, IntentState::Held | IntentState::Unknown);
            if outcome || view.says == Some(Says::Site) {
                let word = serde_json::to_string(&view.state).unwrap_or_default();
                view.detail = Some(format!("the relay says {}, but {why}", word.trim_matches('"')));
                view.state = IntentState::Unknown;
            } else {
                // Relays up to 0.2.0 mark their details with this prefix.
                const OLD_MARK: &str = "the relay says: ";
                const MARK: &str = " (not verified here)";
                let detail = view.detail.as_deref().unwrap_or("no details");
                view.detail =
                    Some(detail.trim_start_matches(OLD_MARK).trim_end_matches(MARK).to_owned() + MARK);
            }
            (view.index, view.generation, view.at, view.queued) = (None, None, None, false);
            view.says = Some(Says::Relay);
        }
    }
    view
}

fn settle(view: &mut IntentView, receipt: &Receipt) {
    let (outcome, index) = match &receipt.outcome {
        Outcome::Duplicate { first, index } => (first.as_ref(), *index),
        outcome => (outcome, receipt.index),
    };
    view.says = Some(Says::Site);
    view.index = Some(index);
    view.generation = None;
    let finished = view.state == IntentState::Done;
    view.settle(outcome, finished);
}

/// Describes where an unconfirmed intent is, according to the relay: "waits at the relay for 2 min: lyon is
/// offline; expires 14:02:00".
pub fn location(view: &IntentView, site: &str, expires: Option<Millis>, clock: &Clock) -> String {
    let since = view.waiting_on.as_ref().map(|w| format!(" for {}", clock.ago(w.since)));
    let why = match view.waiting_on.as_ref().map(|w| w.code.as_str()) {
        Some("relay.link") => format!("{site} is offline"),
        Some("relay.delivery") => format!("it is on its way to {site}"),
        Some("relay.receipt") => "a node of the site has received it, but not confirmed it yet".to_owned(),
        _ => view.detail.as_deref().unwrap_or("the reason is unknown").to_owned(),
    };
    let ends = expires.map(|at| format!("; expires {}", clock.time(at))).unwrap_or_default();
    format!("waits at the relay{}: {why}{ends}", since.unwrap_or_default())
}

impl Session {
    /// Verifies the receipt of an intent.
    pub(crate) async fn proof(&self, view: &IntentView) -> Result<Result<Receipt, ReceiptError>, Error> {
        let site = self.site.config.id;
        let text = view.receipt.as_deref();
        if let Err(why) = open(text, site, &view.digest) {
            return Ok(Err(why));
        }
        let mut known = self.proven.lock().await;
        let first = verify(text, site, &view.digest, &known);
        // The node may have joined after the log was read.
        if matches!(first, Err(ReceiptError::Stranger(_))) {
            *known = self.roster().await?;
            return Ok(verify(text, site, &view.digest, &known));
        }
        Ok(first)
    }

    /// The state of an intent as far as it is proven. Only relays need a proof: agents belong to the site.
    ///
    /// # Errors
    /// The files of this computer cannot be read.
    pub async fn verified_view(&self, view: IntentView) -> Result<IntentView, Error> {
        if !self.at_relay() {
            return Ok(view);
        }
        let proof = self.proof(&view).await?;
        Ok(only_proven(view, proof.as_ref()))
    }
}
