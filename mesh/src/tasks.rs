//! Tracks all tasks of a mesh, and ends them with it.

use std::future::Future;

use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Spawns tasks that end when the mesh does. They run where the mesh was started, whichever runtime asks for them.
#[derive(Debug, Clone)]
pub(crate) struct Tasks {
    runtime: Handle,
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Tasks {
    /// Tasks on the caller's runtime.
    pub(crate) fn here() -> Self {
        Self { runtime: Handle::current(), tracker: TaskTracker::new(), stop: CancellationToken::new() }
    }

    /// Runs a future until it is done or the mesh stops, whichever is first.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        let task = async move {
            stop.run_until_cancelled_owned(task).await;
        };
        self.tracker.spawn_on(task, &self.runtime);
    }

    /// Like [`spawn`](Self::spawn) for a task that the mesh cannot live without.
    pub(crate) fn spawn_vital(&self, task: impl Future<Output = ()> + Send + 'static) {
        let guard = self.stop.clone().drop_guard();
        self.spawn(async move {
            task.await;
            drop(guard);
        });
    }

    /// Like [`spawn`](Self::spawn), on a thread and a runtime of its own, for a task that must not wait for others.
    ///
    /// # Errors
    /// The system gives no thread.
    pub(crate) fn spawn_thread(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> std::io::Result<()> {
        let (stop, running) = (self.stop.clone(), self.tracker.token());
        let run = move || {
            match tokio::runtime::Builder::new_current_thread().enable_io().build() {
                Ok(runtime) => {
                    runtime.block_on(stop.run_until_cancelled_owned(task));
                }
                Err(error) => tracing::warn!(thread = name, %error, "cannot start a thread of the mesh"),
            }
            drop(running);
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
    }

    /// Whether the mesh has stopped.
    pub(crate) fn stopped(&self) -> bool {
        self.stop.is_cancelled()
    }
}

/// Owns the tasks of a mesh. Dropping it stops them all at their next await point.
#[derive(Debug)]
#[must_use = "dropping it stops the mesh"]
pub struct MeshTask {
    tasks: Tasks,
    _guard: DropGuard,
}

impl MeshTask {
    pub(crate) fn new(tasks: Tasks) -> Self {
        let guard = tasks.stop.clone().drop_guard();
        Self { tasks, _guard: guard }
    }

    /// Stops all tasks and waits until the last one is gone.
    pub async fn shutdown(self) {
        self.tasks.stop.cancel();
        self.tasks.tracker.close();
        self.tasks.tracker.wait().await;
    }

    /// Returns when the mesh has stopped, also by itself: then the process should end.
    pub async fn stopped(&self) {
        self.tasks.stop.cancelled().await;
    }
}
