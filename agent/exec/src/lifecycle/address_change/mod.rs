//! Brings Kubernetes and etcd to the current addresses of the machines (docs/design/address-change.md).
//!
//! Each round starts from what is on the host, so it can be interrupted anywhere, also by another change of address. It takes no
//! permit: a node that has lost its address is down already.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: when a round is due, and what is reported |
//! | `on_host.rs` | in the helper: one round |
//! | `record.rs`, `waiting.rs` | what is stored and reported while a change is under way |
//! | `files.rs` | the address in manifests, flags, kubeconfigs and certificates |
//! | `members.rs` | which etcd member is reached where, and which peer URL this one takes. Pure |
//! | `etcd.rs`, `redirects.rs` | carry that out, with etcdctl and iptables |
//! | `pods.rs` | restarts the pods that have the old address |

mod etcd;
pub(crate) mod files;
mod members;
pub(crate) mod on_host;
mod pods;
mod record;
mod redirects;
pub(crate) mod waiting;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_model::board::ADDRESS_CHANGE;
use qb_model::ids::Name;
use tokio::time::{Instant, timeout};

use self::waiting::Waiting;
use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::host::supervisor::UnitHealth;
use crate::kubernetes::kubeadm::is_control_plane;
use crate::network::address::state::Addresses;
use crate::service::exec::Exec;
use crate::service::exec::control_loop::Ticker;
use crate::service::progress::StepError;
use record::Record;

const TASK: &str = "follow a change of address";
/// How often the addresses are compared during a change, and the shortest pause between two rounds.
const TICK: Duration = Duration::from_secs(2);
/// The longest pause between two rounds. At rest, the files are read this often: a restore can bring old ones back.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// How long a running order may hold up the change of files. It may itself be waiting for the API server.
const ORDER_LIMIT: Duration = Duration::from_secs(20);
/// After this time, a member that does not answer is no longer reported as part of the change. That would hide the remedies for a
/// damaged member.
const MEMBER_LIMIT: Duration = Duration::from_secs(300);
/// For how long a round may make no progress.
const ROUND_LIMIT: Duration = Duration::from_secs(180);

/// What the loop remembers about a cluster.
struct Progress {
    addresses: Addresses,
    since: Instant,
    next_round: Instant,
    /// Whether a round has found nothing left to do for these addresses.
    is_done: bool,
}

/// Follows the addresses for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    let mut known = BTreeMap::<Name, Progress>::new();
    let Some(changed) = ticker.exec().map(|exec| exec.0.addresses_changed.clone()) else { return };
    while let Some(exec) = ticker.next_tick(TICK).await {
        let mut before = std::mem::take(&mut known);
        for cluster in exec.clusters().unwrap_or_default() {
            let Some(addresses) = exec.current_addresses(&cluster) else { continue };
            let now = Instant::now();
            let same = before.remove(&cluster).filter(|progress| progress.addresses == addresses);
            let mut progress =
                same.unwrap_or(Progress { addresses, since: now, next_round: now, is_done: false });
            if now >= progress.next_round {
                if progress.is_done {
                    progress.since = now;
                }
                let result = exec.address_round(&cluster, &progress).await;
                progress.is_done = matches!(result, Ok(None));
                let pause = if progress.is_done { LONGEST_PAUSE } else { progress.since.elapsed() / 30 };
                progress.next_round = Instant::now() + pause.min(LONGEST_PAUSE);
                exec.report_address_round(&cluster, result);
            }
            known.insert(cluster, progress);
        }
        exec.0.problems().address_changes.retain(|cluster, _| known.contains_key(cluster));
        drop(exec);
        if known.values().all(|progress| progress.is_done) {
            // A timeout is a reason to compare, too.
            let _ = timeout(LONGEST_PAUSE, changed.notified()).await;
        }
    }
}

/// What is reported of a round; none if nothing is.
fn describe(cluster: &Name, result: Result<Option<Waiting>, StepError>) -> Option<String> {
    Some(match result {
        Ok(None | Some(Waiting::Unreported)) => return None,
        Ok(Some(waiting @ Waiting::Quorum)) => {
            format!("{waiting}; if most of them are lost permanently, run `qb cluster recover {cluster}`")
        }
        Ok(Some(waiting)) => waiting.to_string(),
        Err(error) => format!("{}; {}", error.text, error.remedy),
    })
}

impl Exec {
    /// Runs a round if one is due. Returns none once nothing is left to do.
    async fn address_round(&self, cluster: &Name, progress: &Progress) -> Result<Option<Waiting>, StepError> {
        let Some(dir) = self.0.dir_of(cluster) else { return Ok(None) };
        let root = Dir::open(Path::new("/")).map_err(|e| StepError::disk("/", &e))?;
        let addresses = &progress.addresses;
        let has_old_files = !files::old_addresses(&root, &dir, addresses.own).is_empty();
        let is_under_way = has_old_files || Record::read(&dir)?.is_some();
        let checks_members = !progress.is_done && addresses.peers.is_some() && is_control_plane(&root, &dir);
        if !is_under_way && !checks_members {
            return Ok(None);
        }
        let _running =
            if has_old_files { timeout(ORDER_LIMIT, self.0.running.lock()).await.ok() } else { None };
        let job = HostJob::new(cluster.clone(), Work::AddressChange(addresses.clone()));
        let task = Task { lane: Lane::Peers, title: TASK, job, limit: ROUND_LIMIT };
        let result = match self.0.check_not_held() {
            Ok(()) => self.0.run_job(task).await,
            Err(held) => Err(held),
        };
        match result {
            Ok(Outcome::AddressChange(Waiting::OwnMember(_))) if progress.since.elapsed() > MEMBER_LIMIT => {
                Ok(Some(Waiting::Unreported))
            }
            Ok(Outcome::AddressChange(waiting)) => Ok(Some(waiting)),
            Ok(_) => {
                // That loop approves the kubelets' requests for serving certificates with the new addresses.
                self.0.options_changed.fetch_or(is_under_way, Ordering::Relaxed);
                Ok(None)
            }
            // Only the check has failed, and the helper has logged why. No change is known that could be reported.
            Err(_) if !is_under_way => Ok(Some(Waiting::Unreported)),
            Err(error) => Err(error),
        }
    }

    fn report_address_round(&self, cluster: &Name, result: Result<Option<Waiting>, StepError>) {
        let mut problems = self.0.problems();
        let before = problems.address_changes.remove(cluster);
        let Some(text) = describe(cluster, result) else { return };
        if before.as_ref().is_none_or(|(_, shown)| *shown != text) {
            tracing::info!(%cluster, "address change: {text}");
        }
        let since = before.map_or_else(clock::now, |(since, _)| since);
        problems.address_changes.insert(cluster.clone(), (since, text));
    }

    /// An unfinished change, as if it were a service that does not run.
    pub(crate) fn unfinished_address_change(&self, cluster: &Name) -> Option<UnitHealth> {
        let (since, text) = self.0.problems().address_changes.get(cluster).cloned()?;
        Some(UnitHealth { since, ..UnitHealth::unhealthy(ADDRESS_CHANGE, &format!("under way: {text}")) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_node_without_quorum_suggests_a_recovery() {
        let cluster: Name = "main".parse().unwrap();
        let of = |waiting: Waiting| describe(&cluster, Ok(Some(waiting)));
        assert!(of(Waiting::Quorum).unwrap().ends_with("run `qb cluster recover main`"));
        assert!(!of(Waiting::Registration).unwrap().contains("recover"));
        assert_eq!(of(Waiting::Unreported), None);
    }
}
