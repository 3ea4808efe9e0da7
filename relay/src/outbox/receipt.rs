//! Verifies receipts when they arrive, and reads those that are stored with intents.

use qb_link::signed::{open_known, unverified};
use qb_model::NodeId;
use qb_model::outcome::Outcome;
use qb_model::statement::{Receipt, SignedBytes, Statement as _, StatementError};

/// The outcome and its record, which must be the same in all receipts of an intent.
pub(crate) fn outcome_of(receipt: &Receipt) -> (Outcome, u64) {
    match receipt.outcome.clone() {
        Outcome::Duplicate { first, index } => (*first, index),
        outcome => (outcome, receipt.index),
    }
}

/// Verifies a receipt that came over the link of `node`. The handshake has shown that this node's key is not weak, which
/// costs as much as the signature, so that is checked only for other keys.
pub(crate) fn open_receipt(signed: &SignedBytes, node: NodeId) -> Result<Receipt, StatementError> {
    open_known(signed, |receipt: &Receipt| receipt.node == node)
}

/// Reads a stored receipt. It was verified against the roster when it arrived, and clients verify it themselves.
pub(crate) fn read_receipt(bytes: Option<&[u8]>) -> Option<Receipt> {
    let signed = SignedBytes::from_bytes(Receipt::PURPOSE, bytes?, Receipt::MAX).ok()?;
    let receipt: Receipt = unverified(&signed)?;
    let (outcome, index) = outcome_of(&receipt);
    Some(Receipt { outcome, index, ..receipt })
}
