//! The order of handshakes. After a restart all links come at once. Run side by side, they would all end late and miss
//! their deadline; refused, they would come back after growing pauses. So they wait in line.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::limits::GREETING;

/// How often work that has given way looks whether the line is gone.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// So many handshakes at a time are a rush. They come in waves, so it lasts for [`LOOK_AGAIN`] after the last.
const RUSH: usize = GREETING / 8;

/// Lets [`GREETING`] handshakes run at a time, in the order of their arrival.
pub(crate) struct Turns {
    free: Arc<Semaphore>,
    /// When a handshake last began in a rush.
    rushed: Mutex<Option<Instant>>,
}

impl Default for Turns {
    fn default() -> Self {
        Self { free: Arc::new(Semaphore::new(GREETING)), rushed: Mutex::default() }
    }
}

impl Turns {
    /// Waits for a turn, which lasts until it is dropped. None if that takes longer than `longest`.
    pub(crate) async fn take(&self, longest: Duration) -> Option<OwnedSemaphorePermit> {
        let turn = timeout(longest, Arc::clone(&self.free).acquire_owned()).await.ok()?.ok()?;
        if GREETING - self.free.available_permits() >= RUSH {
            *self.rushed.lock() = Some(Instant::now());
        }
        Some(turn)
    }

    fn is_rush(&self) -> bool {
        self.free.available_permits() == 0 || self.rushed.lock().is_some_and(|at| at.elapsed() < LOOK_AGAIN)
    }

    /// Waits for the end of a rush, at most `longest`: for work that can be done later. Returns whether there was one.
    pub(crate) async fn give_way(&self, longest: Duration) -> bool {
        let was_rush = self.is_rush();
        let free = async {
            while self.is_rush() {
                sleep(LOOK_AGAIN).await;
            }
        };
        // The work is done in either case.
        let _ = timeout(longest, free).await;
        was_rush
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn other_work_also_waits_between_the_waves_of_a_rush() {
        let turns = Turns::default();
        let mut taken = Vec::new();
        for _ in 0..RUSH {
            assert!(!turns.is_rush());
            taken.push(turns.take(LOOK_AGAIN).await.unwrap());
        }
        drop(taken);
        assert!(turns.is_rush());
        tokio::time::advance(LOOK_AGAIN).await;
        assert!(!turns.is_rush());
    }

    #[tokio::test]
    async fn handshakes_and_other_work_wait_while_all_turns_are_taken_but_not_for_ever() {
        let (turns, long) = (Turns::default(), Duration::from_secs(3_600));
        assert_eq!(turns.give_way(long).now_or_never(), Some(false));
        let mut taken = Vec::new();
        for _ in 0..GREETING {
            taken.push(turns.take(long).await.unwrap());
        }
        assert!(turns.give_way(long).now_or_never().is_none());
        assert!(turns.give_way(Duration::ZERO).await);
        assert!(turns.take(Duration::ZERO).await.is_none());
        taken.pop();
        assert!(turns.take(long).await.is_some());
    }
}
