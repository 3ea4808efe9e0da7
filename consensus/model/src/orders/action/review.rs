//! The order that closes the review of a stolen key.

use crate::orders::registry::prelude::*;

orders! {
    /// Records that owners have reverted or kept every change of a compromised key. It ends the alert `key-compromised`.
    "key.review" => KeyReview {
        /// The key.
        key: PublicKey,
    }
    rights: OWNERS.since(3),
    example: {"key": example_key(4)},
    sentence: "close the review of compromised key {key}",
    stores: Change::set(format!("review of key {key}"), Standing::KeyReviewed(*key)),
}
