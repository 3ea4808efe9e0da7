//! Runs code that waits for the disk without holding up the executor's other tasks.
//!
//! A task that blocks also blocks the task that it woke last, which no other worker thread may take over. For a step
//! that is the task which tells the agent that the executor is alive.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Runs a future that may block between its waits on a thread of its own. Dropping the handle does not end it.
pub(crate) fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || runtime.block_on(work))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn progress_is_sent_while_a_step_blocks() {
        let (progress, mut watched) = tokio::sync::watch::channel(());
        let (sent, received) = std::sync::mpsc::sync_channel(1);
        let step = super::spawn(async move {
            tokio::spawn(async move { sent.send(watched.changed().await.is_ok()) });
            progress.send_replace(());
            received.recv_timeout(Duration::from_secs(30))
        });
        assert_eq!(step.await.unwrap(), Ok(true));
    }
}
