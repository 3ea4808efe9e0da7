//! How long this node's machine has held the log back. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits::HOLD_BACK_ANEW;

/// Objections of this node's machine that follow one another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Objecting {
    since: Instant,
    last: Instant,
}

impl Objecting {
    /// Adds an objection at `now`. Objections to several entries count together, so that the total delay is bounded.
    pub(crate) fn again(before: Option<Self>, now: Instant) -> Self {
        let going_on = before.filter(|o| now.saturating_duration_since(o.last) < HOLD_BACK_ANEW);
        Self { since: going_on.map_or(now, |o| o.since), last: now }
    }

    /// Whether they have delayed the log for as long as allowed.
    pub(crate) fn is_over(&self, limit: Duration) -> bool {
        self.last.saturating_duration_since(self.since) >= limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_objection_is_a_delay() {
        const LIMIT: Duration = Duration::from_secs(10);
        let begin = Instant::now();
        let mut held = None;
        // (seconds, whether the log goes on)
        for (at, is_over) in [
            (0, false),
            (4, false),
            (9, false),
            (10, true),
            // What comes behind it waits no more.
            (11, true),
            (60, true),
            // After a minute of peace it is another matter.
            (120, false),
            (129, false),
            (130, true),
        ] {
            let objecting = Objecting::again(held, begin + Duration::from_secs(at));
            assert_eq!(objecting.is_over(LIMIT), is_over, "{at}");
            held = Some(objecting);
        }
    }
}
