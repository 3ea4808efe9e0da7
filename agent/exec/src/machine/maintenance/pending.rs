//! Keeps track of the system's pending updates for the node's report. The package manager is asked when its files have
//! changed, and it fetches nothing for that.

use std::path::Path;
use std::time::Duration;

use qb_model::board::SystemUpdates;

use super::packages::files;
use crate::host::clock;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::Exec;

/// For how long a check may make no progress.
const LIMIT: Duration = Duration::from_secs(600);

impl Exec {
    /// The pending updates as last seen; none before the first check. Starts a check in the background if one is due.
    /// It reads the disk, and must be called within the runtime.
    pub(crate) fn system_updates(&self) -> Option<SystemUpdates> {
        self.0.helpers().ok()?;
        let marks = files::marks(Path::new("/"));
        let mut pending = self.0.pending_updates.lock();
        if pending.begins_check(marks, clock::now()) {
            tokio::spawn(self.clone().check_updates());
        }
        pending.status.clone()
    }

    async fn check_updates(self) {
        let job = HostJob::of_machine(Work::CheckUpdates);
        let task = Task { lane: Lane::Updates, title: "list pending updates", job, limit: LIMIT };
        let result = self.0.run_job(task).await;
        let mut pending = self.0.pending_updates.lock();
        pending.is_checking = false;
        match result {
            Ok(Outcome::Pending(status)) => pending.record(status),
            Ok(_) => {}
            Err(error) => {
                pending.record(SystemUpdates {
                    checked: clock::now(),
                    error: error.text,
                    ..SystemUpdates::default()
                });
            }
        }
    }
}
