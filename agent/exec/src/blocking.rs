//! Runs code that waits for the disk without holding up the executor's other tasks.
//!
//! A task that blocks also blocks the task that it woke last, which no other worker thread may take over. For a step
//! that is the task which tells the agent that the executor is alive.

use std::pin::pin;

use tokio::runtime::{Handle, RuntimeFlavor};

/// Calls a function that may block. The other tasks of this worker thread move to another thread meanwhile.
pub(crate) fn call<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        // There is no other thread to move them to.
        _ => work(),
    }
}

/// Like [`call`], for a future that may block between its waits.
pub(crate) async fn run<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    std::future::poll_fn(|context| call(|| work.as_mut().poll(context))).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn progress_is_sent_while_a_step_blocks() {
        let (progress, mut watched) = tokio::sync::watch::channel(());
        let (sent, received) = std::sync::mpsc::channel();
        tokio::spawn(async move { sent.send(watched.changed().await.is_ok()) });
        let step = super::run(async move {
            progress.send_replace(());
            received.recv_timeout(Duration::from_secs(30))
        });
        assert_eq!(tokio::spawn(step).await.unwrap(), Ok(true));
    }
}
