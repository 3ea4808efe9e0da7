//! Checks the data of an etcd member that is unwell. Without proof of damage, the site waits four minutes for a restart to
//! help before it names a remedy.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::ids::Name;

use crate::etcd::backup::TIME_LIMIT;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::Exec;
use crate::service::exec::control_loop::Ticker;

/// Pause between two rounds.
const ROUND: Duration = Duration::from_secs(30);
/// Most rounds between two checks: about an hour.
const MOST_ROUNDS: u64 = 128;

/// Whether to check in this round of a fault, counted from 1. The pause doubles, because a check reads whole databases, and
/// a stopped etcd cannot start while its file is being read.
fn is_due(round: u64) -> bool {
    round.is_power_of_two() || round.is_multiple_of(MOST_ROUNDS)
}

/// Checks for as long as the executor runs. It changes nothing on the machine.
pub(crate) async fn run(ticker: Ticker) {
    let mut rounds = BTreeMap::<(Name, bool), u64>::new();
    while let Some(exec) = ticker.next_tick(crate::scaled(ROUND)).await {
        let before = std::mem::take(&mut rounds);
        for (cluster, is_silent) in exec.unwell_stores() {
            // An order may be moving the files. The count begins again after it.
            if exec.0.is_adopted(&cluster) || exec.0.lock_if_idle().is_none() {
                continue;
            }
            let fault = (cluster.clone(), is_silent);
            let round = before.get(&fault).map_or(1, |last| last + 1);
            rounds.insert(fault, round);
            if !is_due(round) {
                continue;
            }
            let job = HostJob::new(cluster.clone(), Work::CheckEtcdData);
            let task = Task { lane: Lane::Member, title: "check etcd's data", job, limit: TIME_LIMIT };
            match exec.0.run_job(task).await {
                Ok(outcome) => {
                    exec.set_store_damaged(&cluster, outcome == Outcome::EtcdData { is_damaged: true });
                }
                Err(error) => tracing::info!(%cluster, "cannot check etcd's data: {}", error.text),
            }
        }
    }
}

impl Exec {
    /// The clusters whose member is unwell, and whether it is silent rather than under an alarm.
    fn unwell_stores(&self) -> Vec<(Name, bool)> {
        let all = self.0.watched.lock();
        let unwell = all.iter().filter(|(_, observed)| observed.store_is_unwell());
        unwell.map(|(name, observed)| (name.clone(), observed.store_is_silent())).collect()
    }

    pub(super) fn set_store_damaged(&self, cluster: &Name, is_damaged: bool) {
        if let Some(observed) = self.0.watched.lock().get_mut(cluster) {
            observed.is_store_damaged = is_damaged;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_due;

    #[test]
    fn a_lasting_fault_is_checked_less_and_less_often() {
        let due = Vec::from_iter((1..=400).filter(|round| is_due(*round)));
        assert_eq!(due, [1, 2, 4, 8, 16, 32, 64, 128, 256, 384]);
    }
}
