//! Waits for a condition: checks it until it holds or the time is over, and then reports the last reason.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::signals;

/// Pause after the first look; it doubles up to [`PAUSE_MAX`], so that short waits stay exact.
const PAUSE_MIN: Duration = Duration::from_millis(4);
/// Longest pause between two cheap checks.
const PAUSE_MAX: Duration = Duration::from_millis(64);
/// Longest pause after a costly check, such as one that starts `qb` or kubectl.
const COSTLY_PAUSE_MAX: Duration = Duration::from_millis(1_500);

/// Whether waits are being measured.
static IS_MEASURING: AtomicBool = AtomicBool::new(false);

/// Makes all waits of this process end as soon as possible, whatever their checks cost. For benchmarks.
pub fn measure() {
    IS_MEASURING.store(true, Ordering::Relaxed);
}

/// The pause that keeps costly checks from taking the processor away from what they wait for. It prolongs a wait by at most
/// a fifth.
fn backoff(check: Duration, waited: Duration) -> Duration {
    (check * 8).min(waited / 5).min(COSTLY_PAUSE_MAX)
}

/// Looks until `look` succeeds, and gives what it found. An error of `look` means "not yet", and the
/// last one says why when time is over.
///
/// # Errors
/// Time is over, or the program was asked to end.
pub fn eventually<T>(limit: Duration, what: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        signals::check()?;
        let checked = Instant::now();
        match look() {
            Ok(found) => return Ok(found),
            Err(why) if begun.elapsed() >= limit => {
                let seconds = limit.as_secs_f32();
                return Err(anyhow!("{what}: not after {seconds} s: {why:#}"));
            }
            // A measured time is then at most 5 % too long, or 2 ms.
            Err(_) if IS_MEASURING.load(Ordering::Relaxed) => {
                std::thread::sleep((begun.elapsed() / 20).clamp(PAUSE_MIN / 2, PAUSE_MAX));
            }
            Err(_) => {
                let left = limit.saturating_sub(begun.elapsed());
                std::thread::sleep(backoff(checked.elapsed(), begun.elapsed()).min(left).max(pause));
            }
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::ensure;

    #[test]
    fn the_first_success_ends_it() {
        let mut looks = 0;
        let found = eventually(Duration::from_secs(5), "three looks", || {
            looks += 1;
            ensure!(looks == 3, "look {looks}");
            Ok(looks)
        });
        assert_eq!(found.expect("it comes at the third look"), 3);
    }

    #[test]
    fn only_costly_checks_of_long_waits_pause_for_long() {
        let ms = Duration::from_millis;
        for (check, waited, pause) in
            [(1, 60_000, 8), (100, 100, 20), (100, 60_000, 800), (5_000, 60_000, 1_500)]
        {
            assert_eq!(backoff(ms(check), ms(waited)), ms(pause));
        }
    }

    #[test]
    fn the_last_reason_is_told() {
        let told = eventually(Duration::from_millis(20), "the impossible", || -> Result<()> {
            Err(anyhow!("1 is not 2"))
        });
        let text = told.expect_err("it never holds").to_string();
        assert!(text.starts_with("the impossible: not after") && text.ends_with("1 is not 2"), "{text}");
    }
}
