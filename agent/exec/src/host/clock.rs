//! The machine's clock, for times that are shown and for expiry. Replicas must not use it for what they agree on.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use qb_model::ids::Millis;
use tokio::time::Instant;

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
pub fn scaled(pause: Duration) -> Duration {
    #[cfg(scaled_timers)]
    if let Some(scale) = std::env::var("QB_TIME_SCALE").ok().and_then(|text| text.parse().ok()) {
        return pause.checked_div(scale).unwrap_or(pause);
    }
    pause
}

/// Waits for the next multiple of `period` that is at least half a period away. Periodic tasks use this, so that they wake the
/// process together: at rest, waking costs more than what they do.
pub async fn next_round(period: Duration) {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (origin, now) = (*ORIGIN, Instant::now());
    tokio::time::sleep_until(now + until_round(now.saturating_duration_since(origin), period)).await;
}

/// The pause until that round, when `elapsed` has passed since the first.
fn until_round(elapsed: Duration, period: Duration) -> Duration {
    let past = (elapsed + period / 2).as_nanos().checked_rem(period.as_nanos()).unwrap_or_default();
    period / 2 + period.saturating_sub(Duration::from_nanos_u128(past))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_fall_on_multiples_of_their_period() {
        // Milliseconds: elapsed, period, pause.
        for case in [
            [0, 5_000, 5_000],
            [5_003, 5_000, 4_997],
            [7_400, 5_000, 2_600],
            [9_999, 5_000, 5_001],
            [7, 0, 0],
        ] {
            let [elapsed, period, pause] = case.map(Duration::from_millis);
            assert_eq!(until_round(elapsed, period), pause, "{case:?}");
        }
    }
}
