//! How long syncs of the log take on the real disk. A process has one such log, whichever seat writes it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Syncs that are remembered.
const MOST: usize = 9;
/// Fewer syncs than this say nothing.
const LEAST: usize = 3;
/// How long a sync counts: a quiet site writes seldom.
const WINDOW: Duration = Duration::from_secs(900);

/// When each of the last syncs began, and how long it took.
static LAST: Mutex<VecDeque<(Instant, Duration)>> = Mutex::new(VecDeque::new());

/// Runs a sync and records its time.
pub(super) fn timed<T>(sync: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = sync();
    let mut last = LAST.lock();
    last.push_front((began, began.elapsed()));
    last.truncate(MOST);
    result
}

/// The median time of the log's last syncs; none if it was hardly written lately.
pub fn sync_time() -> Option<Duration> {
    let last = LAST.lock();
    let mut times: Vec<Duration> =
        last.iter().filter(|(at, _)| at.elapsed() < WINDOW).map(|(_, took)| *took).collect();
    times.sort_unstable();
    (times.len() >= LEAST).then(|| times[times.len() / 2])
}
