//! Reads the receipts that are stored with intents.

use qb_model::outcome::Outcome;
use qb_model::statement::{Receipt, SignedBytes, Statement as _};

/// The outcome and its record, which must be the same in all receipts of an intent.
pub(crate) fn outcome_of(receipt: &Receipt) -> (Outcome, u64) {
    match receipt.outcome.clone() {
        Outcome::Duplicate { first, index } => (*first, index),
        outcome => (outcome, receipt.index),
    }
}

/// Reads a stored receipt.
pub(crate) fn read_receipt(bytes: Option<&[u8]>) -> Option<Receipt> {
    let signed = SignedBytes::from_bytes(Receipt::PURPOSE, bytes?, Receipt::MAX).ok()?;
    let receipt = signed.open::<Receipt>().ok()?.into_value();
    let (outcome, index) = outcome_of(&receipt);
    Some(Receipt { outcome, index, ..receipt })
}
