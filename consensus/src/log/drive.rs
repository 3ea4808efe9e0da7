//! Runs the writer: in a thread of its own, or in a task if the disk is simulated.

use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;
use qb_queue::Queue;

use super::disk::Disk;
use super::recover::LogError;
use super::writer::{LogFailure, Op, Writer};
use crate::blocking::blocking;
use crate::limits::WRITER_BATCH;

/// The running writer.
pub(super) struct Drive {
    thread: Mutex<Option<JoinHandle<()>>>,
    #[cfg(test)]
    simulated: Option<Arc<simulated::Pace>>,
}

/// Writes a final mark that everything is durable, unless something failed.
fn close(queue: &Queue<Op, LogFailure>, writer: &mut Writer) {
    if queue.failure().is_none()
        && let Err(error) = writer.mark()
    {
        tracing::error!(%error, "the raft log could not be closed cleanly");
    }
}

impl Drive {
    /// Starts to write what `queue` takes.
    pub(super) fn start(
        disk: &dyn Disk,
        queue: Arc<Queue<Op, LogFailure>>,
        mut writer: Writer,
    ) -> Result<Self, LogError> {
        #[cfg(test)]
        if disk.simulated_latency().is_some() {
            return Ok(Self {
                thread: Mutex::default(),
                simulated: Some(simulated::Pace::new(queue, writer)),
            });
        }
        let _ = disk;
        let run = move || {
            queue.run(WRITER_BATCH, |batch| writer.write(batch));
            close(&queue, &mut writer);
        };
        let thread = std::thread::Builder::new().name("raft-log".into()).spawn(run);
        let thread = thread.map_err(LogError::io("start the writer of"))?;
        Ok(Self {
            thread: Mutex::new(Some(thread)),
            #[cfg(test)]
            simulated: None,
        })
    }

    /// Wakes the writer's task after a push. The thread wakes by itself.
    pub(super) fn pushed(&self) {
        #[cfg(test)]
        if let Some(pace) = &self.simulated {
            pace.pushed();
        }
    }

    /// Returns when all accepted operations are written. Close the queue first.
    pub(super) async fn end(&self) {
        #[cfg(test)]
        if let Some(pace) = &self.simulated {
            pace.end();
        }
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            // The writer may be in an fsync: wait where blocking is allowed.
            let joined = blocking(move || thread.join()).await;
            if !matches!(joined, Ok(Ok(()))) {
                tracing::error!("the writer of the raft log ended with a panic");
            }
        }
    }
}

#[cfg(test)]
mod simulated {
    //! The writer as a task in the runtime's own time.

    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    pub(super) struct Pace {
        queue: Arc<Queue<Op, LogFailure>>,
        writer: Mutex<Writer>,
        busy: AtomicBool,
    }

    impl Pace {
        pub(super) fn new(queue: Arc<Queue<Op, LogFailure>>, writer: Writer) -> Arc<Self> {
            Arc::new(Self { queue, writer: Mutex::new(writer), busy: AtomicBool::new(false) })
        }

        /// Writes one batch, if anything waits.
        fn turn(&self) -> bool {
            let mut writer = self.writer.lock();
            self.queue.run_waiting(WRITER_BATCH, |batch| writer.write(batch))
        }

        pub(super) fn pushed(self: &Arc<Self>) {
            if self.busy.swap(true, Ordering::Relaxed) {
                return;
            }
            let pace = self.clone();
            tokio::spawn(async move {
                loop {
                    let latency = pace.writer.lock().latency();
                    tokio::time::sleep(latency).await;
                    if !pace.turn() {
                        break;
                    }
                }
                pace.busy.store(false, Ordering::Relaxed);
            });
        }

        pub(super) fn end(&self) {
            while self.turn() {}
            close(&self.queue, &mut self.writer.lock());
        }
    }
}
