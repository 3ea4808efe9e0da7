//! The order by which owners shorten the trust log.

use crate::orders::registry::prelude::*;

/// The feature level from which a trust log drops entries.
pub const COMPACT_LEVEL: u32 = 4;

orders! {
    /// Drops the changes of the trust log that nothing rests on any more. Nobody's rights change.
    "trust.compact" => TrustCompact {
        /// The digest of the present admins and revoked keys, as `qb` derives it from the log.
        summary: Digest,
    }
    rights: TRUST.since(COMPACT_LEVEL),
    example: {"summary": Digest([7; 32])},
    sentence: "compact the trust log: drop the changes about removed administrators and keys that no order rests on",
    trust: |_trust, _| Ok(None),
}
