//! Orders that set the site's time.

use crate::orders::registry::prelude::*;

orders! {
    /// Sets the site's time forward to the time of the signature, for a site whose clocks are all behind.
    "time.assert" => TimeAssert {
        /// The site's time as its signer saw it: what was due by then stays so.
        seen_ms: Millis,
    }
    rights: TRUST.removal(),
    example: {"seen_ms": 1_800_000_000_000_u64},
    sentence: "set the site's time forward to the time of this signature",
    trust: |trust, with| { trust.restart_delay(with.log_time); Ok(None) },

    /// Sets the site's time back to the time of the signature. Intents that were signed earlier are refused.
    "time.reset" => TimeReset {
        /// The site's time as its signer saw it.
        seen_ms: Millis,
    }
    rights: TRUST.removal(),
    example: {"seen_ms": 1_800_000_000_000_u64},
    sentence: "set the site's time back to the time of this signature; what was signed before it is refused",
    trust: |trust, with| { trust.restart_delay(with.log_time); Ok(None) },
}

impl Action {
    /// For one that sets the site's time, and so is judged by no clock: that time as its signer saw it.
    pub fn sets_time(&self) -> Option<Millis> {
        match self {
            Self::TimeAssert { seen_ms } | Self::TimeReset { seen_ms } => Some(*seen_ms),
            _ => None,
        }
    }
}
