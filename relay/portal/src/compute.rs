//! Runs long computations for requests off the async workers, and only as many at a time as there are cores.

use std::sync::LazyLock;

use tokio::sync::Semaphore;

use crate::site::Answer;
use crate::view::Problem;

static CORES: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));

/// Runs `work` on a thread for blocking work once a core is free for it. Without that limit, parallel requests would start
/// hundreds of threads, and take the processor from heartbeats and votes. `work` must not wait for anything.
///
/// # Errors
/// The work panicked, or the program is ending. The problem says that `what` failed.
pub async fn compute<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> Answer<T> {
    compute_within(&CORES, work).await.ok_or_else(|| Problem::internal(what))
}

async fn compute_within<T: Send + 'static>(
    cores: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let permit = cores.acquire().await.ok()?;
    // The thread holds the permit, since it goes on when its request is cancelled.
    let run = move || {
        let _permit = permit;
        work()
    };
    tokio::task::spawn_blocking(run).await.ok()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_cancelled_request_keeps_its_core_until_its_work_ends() {
        static ONE: Semaphore = Semaphore::const_new(1);
        let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
        assert!(compute_within(&ONE, move || released.recv()).now_or_never().is_none());
        assert_eq!(ONE.available_permits(), 0);
        drop(release);
        assert_eq!(compute_within(&ONE, || 7).await, Some(7));
    }
}
