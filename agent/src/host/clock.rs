//! Whether the machine's clock can be right, and which time is used if it cannot.
//!
//! A slow clock does no harm, since time in the site's log never goes back. A clock that is far ahead would move the
//! site's time ahead for good, and everything that administrators sign would count as expired.

use std::path::Path;
use std::time::Instant;

use jiff::Timestamp;
use qb_model::Millis;

/// 2026-01-01: no agent of this version was built earlier, so that the clock cannot be right before.
const EARLIEST: Millis = Millis(1_767_225_600_000);
/// Longest time that a site may have been off, in milliseconds: 10 years. A running site writes to its log every hour.
const OFF: u64 = 10 * 365 * qb_model::limits::DAY_MS;
/// Greatest age of a site, in milliseconds: 50 years. It is all that a machine can judge by until it has the site's log.
const LIFE: u64 = 5 * OFF;
/// How far a clock may be behind the site's last log entry, in milliseconds.
const BEHIND: u64 = 600_000;

/// What is known about the time without the machine's clock.
#[derive(Debug, Clone, Copy)]
pub struct Known {
    /// When the site's charter was signed.
    pub charter: Millis,
    /// The newest time in the site's log; 0 if there is none yet.
    pub log: Millis,
}

impl Known {
    /// The current time is certainly later than this.
    fn passed(self) -> Millis {
        self.log.max(self.charter)
    }

    fn is_late(self, now: Millis) -> bool {
        now > self.passed().plus(OFF)
    }

    fn is_early(self, now: Millis) -> bool {
        now < EARLIEST || now.plus(BEHIND) < self.passed()
    }
}

/// The time for log entries and signatures: the machine's clock, if that can be right. Otherwise the newest time that
/// has certainly passed, plus how long this process has run since it learned it. It never goes back.
#[derive(Debug)]
pub struct SiteClock {
    since: (Millis, Instant),
}

impl SiteClock {
    /// A clock without any known time.
    pub fn new(at: Instant) -> Self {
        Self { since: (Millis(0), at) }
    }

    /// The site's time. `now` is the time of the machine's clock, `at` that of the monotonic clock.
    pub fn read(&mut self, now: Millis, at: Instant, known: Known) -> Millis {
        let passed = known.passed();
        let ran = at.saturating_duration_since(self.since.1).as_millis();
        let mine = self.since.0.plus(u64::try_from(ran).unwrap_or(u64::MAX));
        if passed > mine {
            self.since = (passed, at);
        }
        if known.is_late(now) || known.is_early(now) { mine.max(passed) } else { now.max(passed) }
    }
}

/// The problem with a clock that shows `now`, and the command that helps; none if the clock can be right.
pub fn wrong(now: Millis, known: Known) -> Option<String> {
    let is_late = if known.log == Millis(0) { now > known.charter.plus(LIFE) } else { known.is_late(now) };
    (known.is_early(now) || is_late).then(|| {
        format!("the clock is at {}, which cannot be right: set it, `timedatectl set-ntp true`", utc(now))
    })
}

/// Whether a time service keeps the machine's clock right. Only systemd's own service reports that.
pub fn is_synchronized() -> bool {
    qb_exec::facts::is_clock_synchronized(Path::new("/"))
}

/// A time for people. Times that are out of range are shown as a number.
pub fn utc(at: Millis) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{} ms", at.0), |t| t.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_clock_that_cannot_be_right_is_told() {
        const CHARTER: u64 = 1_795_000_000_000;
        const DAY: u64 = 86_400_000;
        const YEAR: u64 = 365 * DAY;
        // (the clock, the log's last stamp, whether it can be right, what is stamped)
        for (now, log, right, stamp) in [
            (CHARTER, 0, true, CHARTER),
            (CHARTER + DAY, CHARTER + DAY + 1_000, true, CHARTER + DAY + 1_000),
            (CHARTER + DAY, CHARTER + 3 * DAY, false, CHARTER + 3 * DAY),
            (7_000, 0, false, CHARTER),
            (0, CHARTER + DAY, false, CHARTER + DAY),
            (CHARTER - 1_000, 0, true, CHARTER),
            (CHARTER - DAY, 0, false, CHARTER),
            (CHARTER + 9 * YEAR, CHARTER, true, CHARTER + 9 * YEAR),
            (CHARTER + 11 * YEAR, CHARTER + 2 * YEAR, true, CHARTER + 11 * YEAR),
            (CHARTER + 11 * YEAR, CHARTER + DAY - 1, false, CHARTER + DAY - 1),
            (4_102_444_800_000, CHARTER, false, CHARTER),
            (u64::MAX, 0, false, CHARTER),
        ] {
            let known = Known { charter: Millis(CHARTER), log: Millis(log) };
            let text = wrong(Millis(now), known);
            assert_eq!(text.is_none(), right, "{now} {log}: {text:?}");
            assert!(text.is_none_or(|t| t.contains("timedatectl set-ntp true")), "{now}");
            let at = Instant::now();
            let mut clock = SiteClock::new(at);
            assert_eq!(clock.read(Millis(now), at, known), Millis(stamp), "{now} {log}");
            // Three seconds later its time has gone on, whatever the machine's clock does.
            let later = at + Duration::from_secs(3);
            let reads = clock.read(Millis(if right { now + 3_000 } else { now }), later, known);
            let gone = if right { (now + 3_000).max(log) } else { stamp + 3_000 };
            assert_eq!(reads, Millis(gone), "{now} {log}");
            // It is set, and at once that is the time.
            let set = Millis(stamp + 5_000);
            assert_eq!(clock.read(set, later, known), set, "{now} {log}");
        }
    }

    #[test]
    fn a_new_machine_of_an_old_site_has_no_wrong_clock() {
        let known = Known { charter: EARLIEST, log: Millis(0) };
        assert_eq!(wrong(EARLIEST.plus(2 * OFF), known), None);
        assert!(wrong(EARLIEST.plus(LIFE + 1), known).is_some());
    }

    #[test]
    fn times_are_dates() {
        for (at, want) in [
            (0, "1970-01-01 00:00 UTC"),
            (4_102_444_800_000, "2100-01-01 00:00 UTC"),
            (u64::MAX, "18446744073709551615 ms"),
        ] {
            assert_eq!(utc(Millis(at)), want);
        }
    }
}
