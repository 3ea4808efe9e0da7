//! Receipts: signed statements of this node about the outcome of intents that came over a link.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_model::dsse::SecretKey;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::outcome::{Outcome, Reason};
use qb_model::state::SiteState;
use qb_model::statement::{Receipt, SignedBytes, Statement as _};
use qb_model::trust::revocation::UNTIL_DELIVERED;
use qb_model::{Digest, Millis, NodeId};
use tokio::sync::Notify;

use crate::site::records::by_index;

/// Most intents that wait for a receipt: as many as a relay stores for a site.
const MAX_PENDING: usize = 4_096;
/// Records at the end of the audit chain that are searched for an intent that is not in the replay table any
/// more, because it had expired when it came.
const RECENT: usize = 1_024;
/// How long an intent that has expired waits for its outcome. A revocation can still be accepted.
const LATE_WAIT: Duration = Duration::from_secs(60);
/// Most bytes of a rejection's text in a receipt, whose size is limited.
const TEXT_BYTES: usize = 1_000;

/// The intents that came over the links to one relay and wait for a receipt.
#[derive(Default)]
pub struct Receipts {
    pending: Mutex<BTreeMap<Digest, PendingReceipt>>,
    /// Signals that an intent was added.
    pub(super) added: Notify,
}

/// An intent that waits for a receipt.
struct PendingReceipt {
    /// When the intent expires.
    expires: Millis,
    /// When it arrived.
    arrived: Instant,
    /// How many records at the end of the audit chain are searched next.
    depth: usize,
    /// The index of the record in the last receipt. An intent that is pending gets another receipt later.
    signed: Option<u64>,
}

impl Receipts {
    /// Adds an intent. Bytes that are not an intent get no receipt.
    pub fn expect(&self, envelope: &[u8]) {
        let Ok(parsed) = Envelope::parse(envelope) else { return };
        let Ok(intent) = Intent::parse(parsed.payload()) else { return };
        let mut pending = self.pending.lock();
        if pending.len() < MAX_PENDING {
            // When the table is full, the relay sends the intent again later.
            // A revocation may have been applied through another door long ago.
            let depth = if intent.note.as_deref() == Some(UNTIL_DELIVERED) { usize::MAX } else { RECENT };
            pending.insert(
                parsed.digest(),
                PendingReceipt { expires: intent.expires_ms, arrived: Instant::now(), depth, signed: None },
            );
        }
        drop(pending);
        self.added.notify_one();
    }

    /// Signs a receipt for every intent with a new outcome and passes it with its audit record's number to `send`,
    /// which returns whether it was queued for sending. An intent without a valid signature never gets an outcome:
    /// it is removed when it has expired.
    pub(super) fn sign_outcomes(
        &self,
        state: &SiteState,
        (node, key): (NodeId, &SecretKey),
        mut send: impl FnMut(SignedBytes, u64) -> bool,
    ) {
        let mut pending = self.pending.lock();
        pending.retain(|digest, pending| {
            let Some(receipt) = receipt(state, node, digest, pending.depth) else {
                pending.depth = RECENT;
                return state.log_time() <= pending.expires || pending.arrived.elapsed() < LATE_WAIT;
            };
            let is_new = pending.signed != Some(receipt.index);
            let sent = !is_new || send(receipt.sign(key), receipt.index);
            if sent {
                pending.signed = Some(receipt.index);
            }
            !sent || !receipt.outcome.is_final()
        });
    }
}

/// The receipt for an intent, if the state has its outcome.
fn receipt(state: &SiteState, node: NodeId, intent: &Digest, depth: usize) -> Option<Receipt> {
    let (outcome, index) = match state.replay().get(intent) {
        Some(entry) => (entry.outcome.clone(), entry.index),
        None => {
            let recent = state.audit().iter().rev().take(depth);
            match recent.into_iter().find(|record| record.digest == *intent) {
                Some(record) => (record.outcome.clone()?, record.index),
                // Without a receipt, the relay would deliver the revocation again for a year.
                None => state.past_outcome(intent)?,
            }
        }
    };
    let head = by_index(state, index).map_or_else(|| state.chain_head().1, |record| record.head);
    Some(Receipt { v: 1, site: state.site(), node, intent: *intent, outcome: shorten(outcome), index, head })
}

/// Cuts the text of a rejection, which is the only part without a limit.
fn shorten(outcome: Outcome) -> Outcome {
    let cut = |text: String| {
        let end =
            (0..=TEXT_BYTES.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or_default();
        text[..end].to_owned()
    };
    match outcome {
        Outcome::Rejected(Reason::Precondition { code, text, remedy }) => {
            Outcome::Rejected(Reason::Precondition { code, text: cut(text), remedy: remedy.map(cut) })
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use qb_model::dsse::Signer as _;

    #[test]
    fn a_long_refusal_fits_a_receipt() {
        let long = "é".repeat(9_000);
        let reason = Reason::Precondition { code: "x".into(), text: long.clone(), remedy: Some(long) };
        let key = qb_model::dsse::SecretKey::from_bytes(&[5; 32]);
        let receipt = Receipt {
            v: 1,
            site: qb_model::SiteId(Digest([1; 32])),
            node: NodeId(key.public_key().0),
            intent: Digest([2; 32]),
            outcome: shorten(Outcome::Rejected(reason)),
            index: 7,
            head: Digest([3; 32]),
        };
        assert!(receipt.sign(&key).open::<Receipt>().is_ok());
    }

    #[test]
    fn what_is_no_intent_is_owed_nothing() {
        let receipts = Receipts::default();
        receipts.expect(b"{}");
        assert!(receipts.pending.lock().is_empty());
    }
}
