//! The simulated days. What recurs is counted back from the end, so that histories of all ages end alike.

use anyhow::{Context as _, Result};
use qb_model::Millis;
use qb_model::limits::{DAY_MS, HOUR_MS};

/// One minute in milliseconds.
pub(crate) const MINUTE_MS: u64 = 60_000;

/// What a history is made from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Calendar {
    /// Its length.
    pub(crate) days: u64,
    /// When it ends.
    pub(crate) end: Millis,
    /// The source of all keys and choices.
    pub(crate) seed: u64,
}

/// Something that recurs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Every {
    period: u64,
    /// Days from its last time until the last day.
    phase: u64,
}

/// A day of a history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Day {
    /// Its number, from 1.
    pub(crate) number: u64,
    /// How many days follow.
    left: u64,
    begins: Millis,
}

impl Calendar {
    /// Whether it is so short that everything recurs every second day, in order to happen at all.
    pub(crate) fn is_short(&self) -> bool {
        self.days < 28
    }

    /// When the first day begins.
    pub(crate) fn beginning(&self) -> Millis {
        Millis(self.end.0 - self.days * DAY_MS)
    }

    /// What recurs every `period` days. Things with different `phase` fall on different days.
    pub(crate) fn every(&self, period: u64, phase: u64) -> Every {
        let period = if self.is_short() { 2 } else { period };
        Every { period, phase: phase % period }
    }

    /// Whether it happens on any day.
    pub(crate) fn has(&self, every: Every) -> bool {
        every.phase < self.days
    }

    /// Lives through all days.
    ///
    /// # Errors
    /// The first error of `live`, with its day.
    pub(crate) fn each_day(&self, what: &str, mut live: impl FnMut(Day) -> Result<()>) -> Result<()> {
        for number in 1..=self.days {
            qb_tests::signals::check()?;
            let begins = self.beginning().plus((number - 1) * DAY_MS);
            live(Day { number, left: self.days - number, begins })
                .with_context(|| format!("on day {number} of {}", self.days))?;
            if number % 365 == 0 {
                eprintln!("{what} is {} years old", number / 365);
            }
        }
        Ok(())
    }
}

impl Day {
    /// A time of this day.
    pub(crate) fn at(&self, hour: u64, minute: u64) -> Millis {
        self.begins.plus(hour * HOUR_MS + minute * MINUTE_MS)
    }

    /// Whether it happens today.
    pub(crate) fn is_due(&self, every: Every) -> bool {
        self.left % every.period == every.phase
    }

    /// Whether it happens today for the last time.
    pub(crate) fn is_last(&self, every: Every) -> bool {
        self.left == every.phase
    }
}
