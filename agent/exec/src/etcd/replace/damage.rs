//! Checks the data of an etcd member that is unwell. Without proof of damage, the site waits four minutes for a restart to
//! help before it names a remedy.

use std::time::Duration;

use qb_model::ids::Name;

use crate::etcd::backup::TIME_LIMIT;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::Exec;
use crate::service::exec::control_loop::Ticker;

/// Pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// Checks for as long as the executor runs. It changes nothing on the machine.
pub(crate) async fn run(ticker: Ticker) {
    while let Some(exec) = ticker.next_tick(crate::scaled(CHECK_EVERY)).await {
        for cluster in exec.unwell_stores() {
            // An order may be moving the files.
            if exec.0.is_adopted(&cluster) || exec.0.lock_if_idle().is_none() {
                continue;
            }
            let job = HostJob::new(cluster.clone(), Work::CheckEtcdData);
            let task = Task { lane: Lane::Member, title: "check etcd's data", job, limit: TIME_LIMIT };
            match exec.0.run_job(task).await {
                Ok(outcome) => exec.set_store_damaged(&cluster, outcome == Outcome::Done),
                Err(error) => tracing::info!(%cluster, "cannot check etcd's data: {}", error.text),
            }
        }
    }
}

impl Exec {
    fn unwell_stores(&self) -> Vec<Name> {
        let all = self.0.watched.lock();
        all.iter().filter(|(_, observed)| observed.store_is_unwell()).map(|(name, _)| name.clone()).collect()
    }

    fn set_store_damaged(&self, cluster: &Name, is_damaged: bool) {
        if let Some(observed) = self.0.watched.lock().get_mut(cluster) {
            observed.is_store_damaged = is_damaged;
        }
    }
}
