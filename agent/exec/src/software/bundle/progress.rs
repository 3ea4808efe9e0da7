//! Unpacks a bundle on a thread of its own, reports how far that is, and gives it up when it stops advancing.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use qb_drivers::RelPath;
use tokio::sync::Mutex;

use super::Bundle;
use super::meter::Meter;
use super::unpack::{self, Savings};
use crate::host::activity::Processes;
use crate::host::dir::Dir;
use crate::host::stall::StallTimer;
use crate::service::progress::StepError;

/// Longest time without another MiB. A flush may wait for what others wrote to the same disk, too.
const STALL_LIMIT: Duration = Duration::from_secs(900);
/// How often the progress is reported.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Unpacks one bundle at a time. A thread that hangs on the disk cannot be ended, and the next attempt must not write beside
/// it.
#[derive(Debug, Default)]
pub(crate) struct Unpacker {
    pub(super) turn: Arc<Mutex<()>>,
    /// Held while image archives are compressed, which does not take the turn.
    pub(super) compressing: parking_lot::Mutex<()>,
    /// Cancelled when the executor ends. Its process would otherwise wait until all archives are compressed.
    pub(crate) closed: tokio_util::sync::CancellationToken,
    /// Of the work that has the turn. Whoever waits for it shows its progress, too.
    meter: Arc<Meter>,
}

impl Unpacker {
    /// Unpacks all of a bundle into `into` below `dir`. `on_status` gets lines such as "120 of 833 MiB".
    ///
    /// # Errors
    /// The bundle is damaged, or the disk fails or stands still.
    pub(crate) async fn unpack(
        &self,
        (dir, into): (&Arc<Dir>, &RelPath),
        bundle: &Bundle,
        on_status: impl Fn(&str),
    ) -> Result<(), StepError> {
        let (dir, into, bundle) = (Arc::clone(dir), into.clone(), bundle.clone());
        let work = move |meter: &Meter| {
            unpack::unpack(&dir, &into, &bundle, &Savings::default(), meter).map_err(failed)
        };
        self.run(work, on_status).await
    }

    /// Does work on trees when it has the turn. Once it has begun, it continues even if this future is dropped.
    pub(super) async fn run(
        &self,
        work: impl FnOnce(&Meter) -> Result<(), StepError> + Send + 'static,
        on_status: impl Fn(&str),
    ) -> Result<(), StepError> {
        let work = async {
            let (turn, meter) = (Arc::clone(&self.turn).lock_owned().await, Arc::clone(&self.meter));
            meter.written.store(0, Relaxed);
            meter.total.store(0, Relaxed);
            meter.abandoned.store(false, Relaxed);
            let done = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                work(&meter)
            });
            done.await.map_err(|_| StepError::cancelled())?
        };
        follow(work, &self.meter, on_status).await
    }
}

/// The error of a step for a bundle that was not unpacked.
pub(super) fn failed(error: impl std::fmt::Display) -> StepError {
    StepError::new(error.to_string(), "nothing was installed")
}

/// Waits for work that counts its bytes in `meter`.
async fn follow(
    work: impl Future<Output = Result<(), StepError>>,
    meter: &Meter,
    on_status: impl Fn(&str),
) -> Result<(), StepError> {
    tokio::pin!(work);
    let mut timer = StallTimer::start(STALL_LIMIT, Processes::default());
    loop {
        if let Ok(ended) = tokio::time::timeout(REPORT_EVERY, &mut work).await {
            return ended;
        }
        let line =
            format!("{} of {} MiB", meter.written.load(Relaxed) >> 20, meter.total.load(Relaxed) >> 20);
        on_status(&line);
        timer.observe(&line);
        if let Err(stalled) = timer.check() {
            meter.abandoned.store(true, Relaxed);
            let remedy = "check the disk of this machine (`dmesg`); the step is tried again";
            return Err(StepError::new(format!("unpacking {stalled}"), remedy));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_is_waited_for_and_one_that_stands_still_is_not() {
        for hangs in [false, true] {
            let (meter, last) = (Meter::default(), std::cell::RefCell::new(String::new()));
            meter.total.store(9 << 20, Relaxed);
            let work = async {
                for _ in 0..5 {
                    meter.written.fetch_add(1 << 20, Relaxed);
                    tokio::time::sleep(STALL_LIMIT * 3 / 4).await;
                }
                if hangs { std::future::pending().await } else { Ok(()) }
            };
            let ended = follow(work, &meter, |line| drop(last.replace(line.to_owned()))).await;
            assert_eq!((last.take().as_str(), meter.abandoned.load(Relaxed)), ("5 of 9 MiB", hangs));
            let stalled = "unpacking made no progress for 900 s, since \"5 of 9 MiB\" at ";
            assert_eq!(ended.err().map(|error| error.text.starts_with(stalled)), hangs.then_some(true));
        }
    }
}
