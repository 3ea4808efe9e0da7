//! The machine's clock, for times that are shown and for expiry. Replicas must not use it for what they agree on.

use std::time::{SystemTime, UNIX_EPOCH};

use qb_model::ids::Millis;

/// The current time. Times before 1970 count as 1970.
pub(crate) fn now() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The current time in microseconds, to compare clocks.
pub(crate) fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// The length of a round of periodic work, or of the pause after it. Only the test build (`.ci/rustc`) divides it, by
/// `QB_TIME_SCALE`.
///
/// Not for limits after which work has failed, or for how long a fault is tolerated: those depend on the machine's speed.
pub fn scaled(pause: std::time::Duration) -> std::time::Duration {
    #[cfg(scaled_timers)]
    if let Some(scale) = std::env::var("QB_TIME_SCALE").ok().and_then(|text| text.parse().ok()) {
        return pause.checked_div(scale).unwrap_or(pause);
    }
    pause
}
