//! The state of an open executor, shared by everything that works for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use qb_drivers::host_step::NetworkMember;
use qb_model::grant::UsedGrants;
use qb_model::ids::{Digest, Name, NodeId};
use qb_model::trust::TrustState;
use tokio_util::sync::CancellationToken;

use super::ExecConfig;
use super::floor::{self, Floor};
use super::problems::Problems;
use super::site::Binding;
use crate::host::dir::Dir;
use crate::host::jobs::order::Outcome;
use crate::host::jobs::runner::{Helpers, Runner, Task};
use crate::host::supervisor::{Supervisor, UnitKey, UnitRecord};
use crate::kubernetes::watch::observed::Observed;
use crate::network::reachability::answers::PodNetwork;
use crate::security::seal::SealedSecret;
use crate::service::progress::StepError;
use crate::software::bundle::progress::Unpacker;

/// A unit that is recorded in a cluster's directory.
pub(super) type RecordedUnit = (UnitKey, Arc<Dir>, UnitRecord);

/// The state behind [`super::Exec`].
pub(crate) struct Inner {
    pub(crate) config: ExecConfig,
    pub(crate) root: Dir,
    pub(crate) supervisor: Supervisor,
    /// Locked while an order is carried out.
    pub(crate) running: Arc<tokio::sync::Mutex<()>>,
    pub(super) floor: Mutex<Floor>,
    /// The last trust log that was accepted since this process started.
    pub(super) verified_trust: Mutex<Option<TrustState>>,
    /// Locked while a history is read and written.
    pub(super) history_lock: Mutex<()>,
    pub(super) site: Binding,
    pub(super) waits: Mutex<String>,
    /// The other members of Kubernetes clusters, as the agent reported them last.
    pub(crate) peers: Mutex<BTreeMap<Name, Vec<NetworkMember>>>,
    /// The requests for permits of the work that this executor begins by itself.
    pub(crate) permits: crate::service::permits::Permits,
    /// Whether this machine has the address by which its cluster knows it.
    pub(crate) address: Mutex<crate::network::address::state::AddressState>,
    /// Hands jobs to helpers.
    pub(crate) runner: Runner,
    /// Unpacks bundles.
    pub(crate) unpacker: Unpacker,
    /// Digest of the join secret that was opened last.
    pub(super) opened: Mutex<Option<Digest>>,
    /// Grants for which a certificate was signed.
    pub(crate) used_grants: Mutex<UsedGrants>,
    /// What this node could not do by itself.
    pub(super) problems: Mutex<Problems>,
    /// What this node has seen of each cluster.
    pub(crate) watched: Mutex<BTreeMap<Name, Observed>>,
    /// Has the API of clusters read at once.
    pub(crate) read_now: Arc<tokio::sync::Notify>,
    /// What pods of this node reach, in each cluster.
    pub(crate) pod_networks: Mutex<BTreeMap<Name, PodNetwork>>,
    /// Has the cluster's options read often for a while.
    pub(crate) options_changed: Arc<std::sync::atomic::AtomicBool>,
    /// Locked while the record of maintenance is read and written.
    pub(crate) maintenance: Mutex<()>,
    /// The system's pending updates.
    pub(crate) pending_updates: Mutex<super::pending_updates::PendingUpdates>,
    /// Wakes the task that carries out maintenance.
    pub(crate) maintenance_begun: Arc<tokio::sync::Notify>,
    /// Wakes the task that brings Kubernetes to the members' addresses.
    pub(crate) addresses_changed: Arc<tokio::sync::Notify>,
    /// Wakes the task that sets a control plane node's taints.
    pub(crate) order_done: Arc<tokio::sync::Notify>,
}

impl Inner {
    pub(crate) fn floor(&self) -> MutexGuard<'_, Floor> {
        self.floor.lock()
    }

    /// This node, once it is known.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.config.node.or_else(|| self.floor().node())
    }

    /// Starts units; returns those that could not be started.
    pub(super) async fn try_start(&self, units: Vec<RecordedUnit>) -> Vec<RecordedUnit> {
        let (mut left, mut why) = (Vec::new(), String::new());
        for (key, dir, record) in units {
            if let Err(error) = self.supervisor.run(key.clone(), Arc::clone(&dir), record.clone()).await {
                why = format!("{}; {}", error.text, error.remedy);
                left.push((key, dir, record));
            }
        }
        self.set_waits(why);
        left
    }

    fn set_waits(&self, why: String) {
        let mut waits = self.waits.lock();
        if *waits != why && !why.is_empty() {
            tracing::warn!("units from before this start cannot be started yet: {why}");
        }
        *waits = why;
    }

    pub(crate) fn reported_peers(&self) -> MutexGuard<'_, BTreeMap<Name, Vec<NetworkMember>>> {
        self.peers.lock()
    }

    /// Fails while somebody holds this machine with the hold file.
    pub(crate) fn check_not_held(&self) -> Result<(), StepError> {
        check_not_held(&self.config.hold)
    }

    /// Who starts helpers.
    ///
    /// # Errors
    /// Nobody does: this executor runs units as its own children, without systemd and root.
    pub(crate) fn helpers(&self) -> Result<&dyn Helpers, StepError> {
        match self.supervisor.systemd() {
            Some(systemd) => Ok(systemd),
            None => Err(StepError::new(
                "driver kubeadm needs the packaged executor",
                "install the qb-agent package on this machine, or create the cluster with driver rehearsal",
            )),
        }
    }

    /// Runs a job in a helper to its end, without progress reports.
    pub(crate) async fn run_job(&self, task: Task<'_>) -> Result<Outcome, StepError> {
        self.runner.run(self.helpers()?, task, &CancellationToken::new(), |_| ()).await
    }

    /// Keeps orders waiting during background work. None while an order runs, which goes first, or the machine is held.
    pub(crate) fn lock_if_idle(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.running.try_lock().ok().filter(|_| self.check_not_held().is_ok())
    }

    /// Whether this join secret is the one that was opened last.
    pub(crate) fn was_opened(&self, sealed: &SealedSecret) -> bool {
        *self.opened.lock() == Some(sealed.digest())
    }

    pub(crate) fn record_opened(&self, sealed: &SealedSecret) {
        *self.opened.lock() = Some(sealed.digest());
    }
}

/// Fails while the file `hold` exists, with which an administrator keeps qb from changing the machine.
pub(crate) fn check_not_held(hold: &std::path::Path) -> Result<(), StepError> {
    if !floor::is_held(hold) {
        return Ok(());
    }
    let hold = hold.display();
    Err(StepError::new(
        format!("held on this machine: {hold} exists"),
        format!("to continue, remove the file: rm {hold}"),
    ))
}
