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
    requires: |site| check_compromised(key, site),
    stores: Change::set(format!("review of key {key}"), Standing::KeyReviewed(*key)),
}

/// Otherwise a thief could close the review of the stolen key in advance.
fn check_compromised(key: &PublicKey, site: &dyn SiteFacts) -> Result<(), Reason> {
    if site.is_compromised(key) {
        return Ok(());
    }
    let text = format!("key {} was not revoked as compromised", fingerprint(&key.0));
    refuse("not_compromised", text, "qb admin revoke-key ADMIN KEY --compromised")
}
