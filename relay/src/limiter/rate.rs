//! Rate limits by the generic cell rate algorithm: a burst at once, and after that one for each interval.

use std::collections::HashMap;
use std::hash::Hash;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::limits::{BURST_SECONDS, RATE_KEYS};

/// An allowed rate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    /// The time in which one more is earned.
    pub(crate) every: Duration,
    /// How many are allowed at once.
    pub(crate) burst: u32,
}

impl Rate {
    /// `count` a second, and those of [`BURST_SECONDS`] at once.
    pub(crate) fn per_second(count: NonZeroU32) -> Self {
        Self { every: Duration::from_secs(1) / count.get(), burst: count.get().saturating_mul(BURST_SECONDS) }
    }

    /// `count` an hour, all of them at once.
    pub(crate) fn per_hour(count: NonZeroU32) -> Self {
        Self { every: Duration::from_secs(3_600) / count.get(), burst: count.get() }
    }
}

/// For each key, the time at which its whole burst is available again.
pub(crate) struct RateLimiter<K>(Mutex<HashMap<K, Instant>>);

impl<K> Default for RateLimiter<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Hash + Eq + Clone> RateLimiter<K> {
    /// Counts one use by `key`.
    ///
    /// # Errors
    /// The rate is exceeded: the time until the next use is allowed. Refused uses are not counted.
    pub(crate) fn admit(&self, key: &K, rate: Rate, now: Instant) -> Result<(), Duration> {
        let mut all = self.0.lock();
        let next = all.get(key).copied().unwrap_or(now).max(now) + rate.every;
        let (used, most) = (next.duration_since(now), rate.every.saturating_mul(rate.burst));
        if used > most {
            return Err(used - most);
        }
        if all.len() >= RATE_KEYS && !all.contains_key(key) {
            forget_quiet_half(&mut all);
        }
        all.insert(key.clone(), next);
        Ok(())
    }
}

/// Forgets the keys that have used the least. Half of them go at once, so that a flood of new keys does not cost a pass over
/// the table for each.
fn forget_quiet_half<K>(all: &mut HashMap<K, Instant>) {
    let mut times: Vec<Instant> = all.values().copied().collect();
    let (_, median, _) = times.select_nth_unstable(all.len() / 2);
    all.retain(|_, rested| *rested > *median);
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { every: Duration::from_millis(500), burst: 8 };

    #[test]
    fn a_key_has_its_burst_and_earns_it_back_with_time() {
        let (limiter, now) = (RateLimiter::default(), Instant::now());
        (0..RATE.burst).for_each(|n| assert_eq!(limiter.admit(&1, RATE, now), Ok(()), "{n}"));
        assert_eq!(limiter.admit(&1, RATE, now), Err(RATE.every));
        assert_eq!(limiter.admit(&2, RATE, now), Ok(()), "another key has its own");
        let later = now + RATE.every;
        assert_eq!(limiter.admit(&1, RATE, later), Ok(()));
        assert!(limiter.admit(&1, RATE, later).is_err());
        let rested = later + RATE.every * RATE.burst * 3;
        (0..RATE.burst).for_each(|_| assert_eq!(limiter.admit(&1, RATE, rested), Ok(())));
        assert!(limiter.admit(&1, RATE, rested).is_err());
    }

    #[test]
    fn the_table_is_bounded_and_keeps_who_is_busy() {
        let (limiter, now) = (RateLimiter::default(), Instant::now());
        (0..RATE.burst).for_each(|_| assert!(limiter.admit(&0, RATE, now).is_ok()));
        for key in 1..=2 * RATE_KEYS {
            assert!(limiter.admit(&key, RATE, now).is_ok());
            assert!(limiter.0.lock().len() <= RATE_KEYS);
        }
        assert!(limiter.admit(&0, RATE, now).is_err());
    }

    #[test]
    fn the_largest_rates_that_a_file_can_name_admit() {
        for rate in [Rate::per_second(NonZeroU32::MAX), Rate::per_hour(NonZeroU32::MAX)] {
            assert_eq!(RateLimiter::default().admit(&1, rate, Instant::now()), Ok(()));
        }
    }
}
