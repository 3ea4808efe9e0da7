//! Unpacks a bundle on a thread of its own, reports how far that is, and gives it up when it stops advancing.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use qb_drivers::RelPath;
use tokio::sync::Mutex;

use super::Bundle;
use super::unpack::{self, Meter};
use crate::dir::Dir;
use crate::host::activity::Processes;
use crate::host::stall::StallTimer;
use crate::progress::StepError;

/// Longest time without another MiB. The last flush waits for all that others wrote to the same disk, too.
const STALL_LIMIT: Duration = Duration::from_secs(900);
/// How often the progress is reported.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Unpacks one bundle at a time. A thread that hangs on the disk cannot be ended, and the next attempt must not write beside
/// it.
#[derive(Debug, Default)]
pub(crate) struct Unpacker(Arc<Mutex<()>>);

impl Unpacker {
    /// Unpacks a bundle into `into` below `dir`. `on_status` gets lines such as "120 of 833 MiB".
    ///
    /// # Errors
    /// The bundle is damaged, or the disk fails or stands still.
    pub(crate) async fn unpack(
        &self,
        (dir, into): (&Arc<Dir>, &RelPath),
        bundle: &Bundle,
        on_status: impl Fn(&str),
    ) -> Result<(), StepError> {
        let (meter, total) = (Arc::new(Meter::default()), bundle.unpacked_bytes());
        let (dir, into, bundle, counted) =
            (Arc::clone(dir), into.clone(), bundle.clone(), Arc::clone(&meter));
        let work = async {
            let turn = Arc::clone(&self.0).lock_owned().await;
            let unpacked = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                unpack::unpack(&dir, &into, &bundle, &counted)
            });
            let unpacked = unpacked.await.map_err(|_| StepError::cancelled())?;
            unpacked.map_err(|e| StepError::new(e.to_string(), "nothing was installed"))
        };
        follow(work, &meter, total, on_status).await
    }
}

/// Waits for work that counts up to `total` bytes in `meter`.
async fn follow(
    work: impl Future<Output = Result<(), StepError>>,
    meter: &Meter,
    total: u64,
    on_status: impl Fn(&str),
) -> Result<(), StepError> {
    tokio::pin!(work);
    let mut timer = StallTimer::start(STALL_LIMIT, Processes::default());
    loop {
        if let Ok(ended) = tokio::time::timeout(REPORT_EVERY, &mut work).await {
            return ended;
        }
        let line = format!("{} of {} MiB", meter.written.load(Relaxed) >> 20, total >> 20);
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
            let work = async {
                for _ in 0..5 {
                    meter.written.fetch_add(1 << 20, Relaxed);
                    tokio::time::sleep(STALL_LIMIT * 3 / 4).await;
                }
                if hangs { std::future::pending().await } else { Ok(()) }
            };
            let ended = follow(work, &meter, 9 << 20, |line| drop(last.replace(line.to_owned()))).await;
            assert_eq!((last.take().as_str(), meter.abandoned.load(Relaxed)), ("5 of 9 MiB", hangs));
            let stalled = "unpacking made no progress for 900 s, since \"5 of 9 MiB\" at ";
            assert_eq!(ended.err().map(|error| error.text.starts_with(stalled)), hangs.then_some(true));
        }
    }
}
