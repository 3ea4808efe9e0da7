//! When the helper compares the host. Pure.

use std::time::Duration;

/// Pause between two readings of the signs of a change.
pub(super) const TICK: Duration = Duration::from_secs(10);
/// Fewest ticks between two comparisons, and the ticks between two questions to the cluster.
const ROUND: u32 = 3;
/// Ticks after which everything is compared although nothing hints at a change. The graceful shutdown is enabled in a turn of ten
/// minutes, so this must be less.
const FULL: u32 = 30;

/// What the loop remembers.
#[derive(Debug)]
pub(super) struct Pace {
    /// Ticks since the last comparison.
    waited: u32,
    /// Ticks since the last one that included the images.
    since_full: u32,
    /// Whether something may differ.
    is_in_doubt: bool,
}

impl Default for Pace {
    fn default() -> Self {
        Self { waited: 0, since_full: 0, is_in_doubt: true }
    }
}

impl Pace {
    /// Counts a tick.
    pub(super) fn tick(&mut self) {
        self.waited = self.waited.saturating_add(1);
        self.since_full = self.since_full.saturating_add(1);
    }

    /// Records that something may differ. That lasts until the next comparison.
    pub(super) fn doubt(&mut self) {
        self.is_in_doubt = true;
    }

    /// Whether the executor asks the cluster now, in place of a helper.
    pub(super) fn asks_cluster(&self) -> bool {
        self.waited.is_multiple_of(ROUND) && !self.is_due()
    }

    /// Whether the helper should run.
    pub(super) fn is_due(&self) -> bool {
        self.waited >= ROUND && (self.is_in_doubt || self.is_full_due())
    }

    /// Whether it should compare the images even if the runtime has written nothing.
    pub(super) fn is_full_due(&self) -> bool {
        self.since_full >= FULL
    }

    /// Records a comparison. After one that found the host unhealthy, the next follows as soon as it may.
    pub(super) fn compared(&mut self, with_images: bool, is_healthy: bool) {
        let since_full = if with_images { 0 } else { self.since_full };
        *self = Self { waited: 0, since_full, is_in_doubt: !is_healthy };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks up to `last` at which the helper runs. Each function says what holds at a tick.
    fn comparisons(
        last: u32,
        has_changed: impl Fn(u32) -> bool,
        is_unhealthy: impl Fn(u32) -> bool,
        is_busy: impl Fn(u32) -> bool,
    ) -> Vec<u32> {
        let (mut pace, mut all) = (Pace::default(), Vec::new());
        for tick in 1..=last {
            pace.tick();
            if has_changed(tick) || (pace.asks_cluster() && is_unhealthy(tick)) {
                pace.doubt();
            }
            if pace.is_due() && !is_busy(tick) {
                pace.compared(pace.is_full_due(), !is_unhealthy(tick));
                all.push(tick);
            }
        }
        all
    }

    fn never(_: u32) -> bool {
        false
    }

    #[test]
    fn a_host_at_rest_is_compared_after_the_start_and_then_rarely() {
        assert_eq!(comparisons(70, never, never, never), [3, 30, 60]);
    }

    #[test]
    fn a_change_is_compared_at_once_but_never_sooner_than_a_round_after_the_last() {
        assert_eq!(comparisons(20, |tick| tick == 10 || tick == 11, never, never), [3, 10, 13]);
        assert_eq!(comparisons(12, |_| true, never, never), [3, 6, 9, 12]);
    }

    #[test]
    fn a_fault_is_probed_in_every_round_until_it_has_ended() {
        assert_eq!(comparisons(29, never, |tick| (10..17).contains(&tick), never), [3, 12, 15, 18]);
    }

    #[test]
    fn a_change_during_an_order_is_compared_after_it() {
        assert_eq!(comparisons(29, |tick| tick == 10, never, |tick| (8..20).contains(&tick)), [3, 20]);
    }
}
