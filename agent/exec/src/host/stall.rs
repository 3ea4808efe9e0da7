//! Tells slow work from work that hangs: a time limit counts only the time without progress.
//!
//! | observed | effect on the count |
//! |---|---|
//! | a line of output or status that was not seen before, or another MiB written to files | starts again |
//! | the processes run, or wait for a processor or a disk | goes on at a tenth of the speed |
//! | they sleep | goes on |
//!
//! So work that sleeps is given up after its limit, and work that spins or hangs in the kernel after ten times that.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use qb_model::ids::Millis;
use tokio::time::Instant;

use super::activity::{Activity, Processes};
use crate::host::clock;

/// How often processes are sampled. Work that ends sooner costs nothing.
const SAMPLE_EVERY: Duration = Duration::from_secs(2);
/// How much longer busy processes may take. Software emulation is about that much slower than a slow machine.
const BUSY_FACTOR: u32 = 10;
/// Written bytes that count as progress.
const WRITTEN_STEP: u64 = 1 << 20;
/// Most lines that are remembered, and the characters of each.
const REMEMBERED_LINES: usize = 1_024;
const LINE_CHARS: usize = 200;

/// Measures for how long some work has made no progress.
#[derive(Debug)]
pub(crate) struct StallTimer {
    limit: Duration,
    processes: Processes,
    /// How much of the limit is used up.
    counted: Duration,
    sampled: Instant,
    /// When the work last advanced, or else when it began.
    advanced: (Instant, Millis),
    /// What advanced last; empty if nothing did.
    last: String,
    /// A loop that repeats its lines makes no progress.
    seen: BTreeSet<String>,
    written: u64,
}

/// Work has stopped advancing. Its text goes after the name of the work: "kubeadm made no progress for…".
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stalled {
    waited: Duration,
    since: Millis,
    last: String,
}

impl fmt::Display for Stalled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since =
            i64::try_from(self.since.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        let since = since.unwrap_or_default().strftime("%H:%M:%S UTC");
        write!(f, "made no progress for {} s, ", self.waited.as_secs())?;
        match self.last.as_str() {
            "" => write!(f, "since it began at {since}"),
            last => write!(f, "since \"{last}\" at {since}"),
        }
    }
}

impl StallTimer {
    /// Starts the timer for the work of these processes.
    pub(crate) fn start(limit: Duration, processes: Processes) -> Self {
        let now = Instant::now();
        Self {
            limit,
            processes,
            counted: Duration::ZERO,
            sampled: now,
            advanced: (now, clock::now()),
            last: String::new(),
            seen: BTreeSet::new(),
            written: 0,
        }
    }

    /// The pause between two calls of [`Self::check`]. Shorter pauses are harmless.
    pub(crate) fn interval(&self) -> Duration {
        SAMPLE_EVERY.min(self.limit / 4)
    }

    /// Takes note of a line of output or status, which must hold no secret. Only a new one is progress.
    pub(crate) fn observe(&mut self, line: &str) {
        let line: String = line.trim().chars().filter(|c| !c.is_control()).take(LINE_CHARS).collect();
        if line.is_empty() || self.seen.contains(&line) {
            return;
        }
        if self.seen.len() >= REMEMBERED_LINES {
            self.seen.clear();
        }
        self.seen.insert(line.clone());
        self.advance(line);
    }

    /// Samples the processes if that is due.
    ///
    /// # Errors
    /// The limit is used up.
    pub(crate) fn check(&mut self) -> Result<(), Stalled> {
        if self.sampled.elapsed() < self.interval() {
            return Ok(());
        }
        self.count(self.processes.sample())
    }

    /// Counts the time since the last sample as if all of it was like this one.
    fn count(&mut self, activity: Activity) -> Result<(), Stalled> {
        if activity.written.saturating_sub(self.written) >= WRITTEN_STEP {
            self.written = activity.written;
            self.advance(format!("{} MiB written", activity.written >> 20));
            return Ok(());
        }
        let passed = self.sampled.elapsed();
        self.sampled += passed;
        self.counted += if activity.busy { passed / BUSY_FACTOR } else { passed };
        if self.counted < self.limit {
            return Ok(());
        }
        Err(Stalled { waited: self.advanced.0.elapsed(), since: self.advanced.1, last: self.last.clone() })
    }

    fn advance(&mut self, what: String) {
        self.sampled = Instant::now();
        (self.counted, self.advanced, self.last) = (Duration::ZERO, (self.sampled, clock::now()), what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When work with a limit of 300 s is given up that does this every 10 s; none if it lasts for a day.
    async fn given_up(each: impl Fn(u64) -> (String, Activity)) -> Option<(u64, Stalled)> {
        let mut timer = StallTimer::start(Duration::from_secs(300), Processes::default());
        for second in (10..86_400).step_by(10) {
            tokio::time::advance(Duration::from_secs(10)).await;
            let (line, activity) = each(second);
            timer.observe(&line);
            if let Err(stalled) = timer.count(activity) {
                return Some((second, stalled));
            }
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_advances_is_never_given_up() {
        assert_eq!(given_up(|s| (format!("phase {}", s / 290), Activity::default())).await, None);
        assert_eq!(given_up(|s| (String::new(), Activity { busy: false, written: s << 12 })).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_sleeps_spins_or_repeats_itself_is_given_up() {
        let when = |found: Option<(u64, Stalled)>| found.map(|(second, _)| second);
        let (idle, busy) = (Activity::default(), Activity { busy: true, written: 4_096 });
        assert_eq!(when(given_up(|_| (String::new(), idle)).await), Some(300));
        assert_eq!(when(given_up(|_| (String::new(), busy)).await), Some(3_000));
        assert_eq!(when(given_up(|s| (format!("try {}", s % 20), idle)).await), Some(320));
    }

    #[tokio::test(start_paused = true)]
    async fn the_message_says_what_advanced_last_and_when() {
        let found = given_up(|s| (format!("phase {}", s.min(1_000)), Activity::default())).await;
        let text = found.map(|(_, stalled)| Stalled { since: Millis(3_723_000), ..stalled }.to_string());
        assert_eq!(text.as_deref(), Some("made no progress for 300 s, since \"phase 1000\" at 01:02:03 UTC"));
    }
}
