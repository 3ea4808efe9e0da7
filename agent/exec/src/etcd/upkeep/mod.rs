//! What a control plane node does by itself, without an order: it renews its certificates (`certificates/`) and backs
//! up etcd (`backup/`). This part checks once a minute what is due, and reports the state to the agent.

pub(crate) mod defragment;

use std::time::Duration;

use qb_drivers::kubeadm::upkeep::{BackupRecord, is_turn};
use qb_model::board::{Backup, Upkeep};
use qb_model::ids::{Millis, Name};

use crate::etcd::backup::{self, ScheduledBackup};
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::API_SERVER;
use crate::security::certificates::{Renew, expired_authority, expiry};
use crate::service::exec::Exec;
use crate::service::exec::control_loop::{Reconciler, Ticker};
use crate::service::progress::StepError;

/// How often it is checked what is due: several times while a node has its turn.
const CHECK_EVERY: Duration = Duration::from_secs(60);

impl Exec {
    /// Certificates, backups and problems of this control plane node; none if it is not one of the cluster.
    pub fn upkeep(&self, cluster: &Name) -> Option<Upkeep> {
        let problem = self.0.problems().of(cluster);
        let mut kubernetes = self.0.watched.lock().get(cluster).and_then(|observed| {
            let mut health = observed.health.clone()?;
            // An API server that fails its probes is reported as a service of this node.
            let is_reported = observed.trouble(API_SERVER).is_some();
            health.troubles.retain(|trouble| !is_reported || trouble.about != API_SERVER);
            Some(health)
        });
        if let Some(health) = &mut kubernetes {
            health.unreached = self.unreached_nodes(cluster);
            health.blocked = self.blocked_nodes(cluster);
            // The last probe may be from before a node left.
            if let Some(members) =
                self.0.watched.lock().get(cluster).and_then(|observed| observed.members.as_ref())
            {
                health.unreached.retain(|node| members.joined.contains_key(node));
                health.blocked.retain(|node, _| members.joined.contains_key(node));
            }
        }
        let replacement = self.0.problems().replacements.get(cluster).cloned();
        Some(Upkeep { kubernetes, replacement, ..report(&ControlPlane::find(&self.0, cluster)?, problem) })
    }
}

/// Does what is due for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    while let Some(exec) = ticker.next_tick(crate::scaled(CHECK_EVERY)).await {
        for cluster in exec.clusters().unwrap_or_default() {
            let Some(node) = ControlPlane::find(&exec.0, &cluster) else { continue };
            if !crate::lifecycle::adoption::is_only_watched(&node.dir) {
                _ = exec.reconcile(Renew(&node)).await;
                _ = exec.reconcile(Defragment(&node)).await;
            }
            _ = exec.reconcile(ScheduledBackup(&node)).await;
        }
    }
}

/// Has a helper check etcd's database for unused space: in this node's turn, and at once when etcd is full.
struct Defragment<'a>(&'a ControlPlane);

impl Reconciler for Defragment<'_> {
    type Observed = (bool, Option<u16>, Millis);
    type Plan = bool;
    type Outcome = ();
    type Error = StepError;

    async fn observe(&mut self, exec: &Exec) -> Result<Self::Observed, StepError> {
        let is_full =
            exec.0.watched.lock().get(&self.0.cluster).is_some_and(|observed| observed.store_is_full());
        // Waiting for a member that is down would hold up its repair.
        let own = self.0.own_member().ok().filter(|_| !exec.is_etcd_silent(&self.0.cluster));
        Ok((is_full, own.map(|own| own.slot), crate::host::clock::now()))
    }

    fn decide((is_full, slot, now): Self::Observed) -> bool {
        is_full || slot.is_some_and(|slot| is_turn(slot, now))
    }

    async fn act(&mut self, exec: &Exec, is_due: bool) -> Result<(), StepError> {
        let Some(_running) = is_due.then(|| exec.0.lock_if_idle()).flatten() else { return Ok(()) };
        let job = HostJob::new(self.0.cluster.clone(), Work::Defragment);
        let task = Task { lane: Lane::Backup, title: "defragment etcd", job, limit: defragment::LIMIT * 2 };
        exec.0.run_job(task).await.map(drop)
    }

    fn report(&mut self, _: &Exec, result: &Result<(), StepError>) {
        // If etcd stays full, that has its own alert.
        if let Err(error) = result {
            tracing::warn!(cluster = %self.0.cluster, "cannot defragment etcd: {}", error.text);
        }
    }
}

fn report(node: &ControlPlane, problem: Option<(String, String)>) -> Upkeep {
    let certificates = expiry::read(&node.root);
    let (certificate, ends) = match certificates.as_deref().map(|all| all.iter().min()) {
        Ok(Some(first)) => (first.name.clone(), first.ends),
        _ => (String::new(), Millis(0)),
    };
    let damage = certificates.err().or_else(|| expired_authority(&node.root));
    let damage = damage.map(|error| (error.text, error.remedy));
    let backup = |r: BackupRecord| Backup {
        taken: r.taken,
        digest: r.digest,
        bytes: r.bytes,
        revision: r.revision,
        asked: r.asked,
        keys: Some(r.keys),
        version: Some(r.version),
    };
    let backups = backup::on_host::records(&node.dir).unwrap_or_default().into_iter().map(backup).collect();
    let trouble =
        damage.or(problem).or_else(|| backup::on_host::restore_trouble(&node.dir)).unwrap_or_default();
    Upkeep {
        cluster: node.cluster.clone(),
        certificate,
        ends,
        backups,
        trouble,
        kubernetes: None,
        backups_signature: None,
        replacement: None,
        authorities: expiry::authorities(&node.root),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::ids::Digest;
    use tokio_util::sync::CancellationToken;

    use crate::BackupRequest;
    use crate::security::access::tests::{Machine, cluster};

    #[tokio::test]
    async fn a_machine_without_a_control_plane_has_no_upkeep() {
        let machine = Machine::new().await;
        let cluster = cluster();
        assert_eq!(machine.exec.upkeep(&cluster), None);
        let request = BackupRequest { cluster: cluster.clone(), asked: Digest([1; 32]) };
        let error = machine.exec.back_up(request, &CancellationToken::new()).await.unwrap_err();
        assert!(error.text.contains("control plane node of") && !error.remedy.is_empty(), "{error}");
        assert_eq!(machine.exec.upkeep(&cluster), None, "and no problem is reported here");
    }
}
