//! The pause before the next connection attempt.

use std::time::Duration;

use crate::limits::{RETRY_MAX, RETRY_MIN};

/// Number of doublings after which the pause remains the longest.
const DOUBLINGS: u32 = 16;

/// The pause before attempt number `attempt`, which starts at 0. `random` selects it from the upper half of a window that
/// doubles, so that not all sites connect to a restarted relay at the same time.
pub fn pause(attempt: u32, random: u64) -> Duration {
    let duplicate_agent = RETRY_MIN.saturating_mul(1 << attempt.min(DOUBLINGS));
    let window = duplicate_agent.min(RETRY_MAX);
    let half = window / 2;
    let span = u64::try_from(half.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
    half + Duration::from_millis(random % span)
}

/// A random number for [`pause`], or a fixed one if the system has no random source.
pub fn random() -> u64 {
    getrandom::u64().unwrap_or(1 << 20)
}
