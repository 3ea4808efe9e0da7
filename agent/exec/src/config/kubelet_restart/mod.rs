//! A node's turn to restart its services for new settings.
//!
//! Before Kubernetes 1.35, a restarted kubelet reports pods as unready until their probes pass again. So a node with such
//! pods goes alone, and keeps its turn until they are ready (`pods.rs`). A site without permits uses a lock (`released.rs`).

mod pods;
mod released;
#[cfg(test)]
mod tests;

use std::time::Duration;

use qb_drivers::kube::Node;
use qb_model::ids::Millis;
use qb_model::site::permit::{Operation, Phase, Request};
use tokio::time::{Instant, sleep, timeout};

use crate::host::clock;
use crate::kubernetes::client::Resource::Nodes;
use crate::kubernetes::client::{Api, ApiError};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::permits::{PermitGuard, Permits};
use pods::ProbedPods;
pub(crate) use released::grant;

/// How long pods are waited for. One that stays unready has a fault of its own, and must not block the other nodes.
const PODS_LIMIT: Duration = Duration::from_secs(90);
/// How much longer they are waited for if the API is down meanwhile, as when its only server restarts.
const OUTAGE_LIMIT: Duration = Duration::from_secs(200);
/// The first minor version of Kubernetes whose kubelet keeps pods ready through a restart.
const KEEPS_PODS_READY: u32 = 35;
const CONFIG: &str = "/var/lib/kubelet/config.yaml";
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// This node's permission to restart its kubelet. The default holds no lock and waits for no pod.
#[derive(Default)]
#[must_use = "other nodes wait until the lock is released or expires"]
pub(crate) struct Turn {
    node: String,
    pods: ProbedPods,
    has_lock: bool,
    _permit: Option<PermitGuard>,
}

/// What a change means for the kubelet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kubelet {
    /// It keeps running.
    Stays,
    /// It restarts.
    Restarts,
    /// It restarts, and that may be what repairs the API. If that does not answer, no pod is waited for.
    RestartsForRepair,
}

/// The pods that a restart of this node's kubelet makes unready.
async fn affected_pods(api: &mut Api, node: &str) -> Result<ProbedPods, ApiError> {
    let own: Node = api.find(&Nodes.named(node)).await?.unwrap_or_default();
    let version = own.kubelet_version();
    if version.split('.').nth(1).and_then(|minor| minor.parse().ok()) >= Some(KEEPS_PODS_READY) {
        return Ok(ProbedPods::default());
    }
    ProbedPods::read(api, node).await
}

impl Turn {
    /// Takes the turn; none while other work goes first.
    ///
    /// # Errors
    /// The API does not answer to the kubelet's certificate.
    pub(crate) async fn take(
        permits: &Permits,
        operation: Operation,
        kubelet: Kubelet,
    ) -> Result<Option<Self>, ApiError> {
        let read = async {
            let (mut api, node) = (connect_as_kubelet().await?, node_name().await?);
            if !permits.are_required() {
                return Self::take_with(&mut api, node, clock::now()).await;
            }
            Ok(Some(Self { pods: affected_pods(&mut api, &node).await?, node, ..Self::default() }))
        };
        let turn = match kubelet {
            Kubelet::Stays => Some(Self::default()),
            Kubelet::Restarts => read.await?,
            Kubelet::RestartsForRepair => read.await.unwrap_or_else(|error| {
                tracing::warn!(
                    "the kubelet's restart will not wait for its pods, because the API fails: {error}"
                );
                Some(Self::default())
            }),
        };
        let Some(turn) = turn else { return Ok(None) };
        let request =
            Request { is_alone: !turn.pods.is_empty(), ..Request::new(operation, Phase::Restart, None) };
        Ok(permits.ask(request).await.then(|| Self { _permit: Some(permits.guard(operation)), ..turn }))
    }

    async fn take_with(api: &mut Api, node: String, now: Millis) -> Result<Option<Self>, ApiError> {
        // Waiting nodes ask every few seconds, so the cheapest request comes first. `acquire` reports its errors.
        if released::seems_taken(api, &node, now).await.unwrap_or(false) {
            return Ok(None);
        }
        let pods = affected_pods(api, &node).await?;
        if pods.is_empty() {
            return Ok(Some(Self::default()));
        }
        match released::acquire(api, &node, now).await {
            Ok(has_lock) => Ok(has_lock.then_some(Self { node, pods, has_lock, _permit: None })),
            // Control plane nodes of 0.2.0 do not grant the right, and a kubelet that never ran has no Lease.
            Err(error) if error.is_forbidden() || error.is_not_found() => {
                tracing::warn!(
                    "the kubelet restarts without waiting for other nodes, because their Leases cannot be used: {error}"
                );
                Ok(Some(Self { node, pods, ..Self::default() }))
            }
            Err(error) => Err(error),
        }
    }

    /// Runs `restart`, waits for the pods and ends the turn. After a failure it waits only if the kubelet's configuration was
    /// written: putting the old one back restarts the kubelet, too.
    ///
    /// # Errors
    /// Those of `restart`.
    pub(crate) async fn run<T, E>(self, restart: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let written = || std::fs::metadata(CONFIG).and_then(|file| file.modified()).ok();
        let work = async {
            let (before, result) = (written(), restart.await);
            let must_wait = !self.pods.is_empty() && (result.is_ok() || written() != before);
            // After a failure, the API may stay down until this node applies other settings.
            let limit = if result.is_ok() { PODS_LIMIT + OUTAGE_LIMIT } else { PODS_LIMIT };
            if must_wait && timeout(limit, self.await_pods()).await != Ok(true) {
                tracing::warn!(
                    "some pods of this node were not seen ready after the kubelet's restart; the next node goes on"
                );
            }
            result
        };
        let result = tokio::select! {
            result = work => result,
            never = self.keep_lock() => match never {},
        };
        self.release().await;
        result
    }

    /// Ends the turn without a restart.
    pub(crate) async fn release(self) {
        self.update_lock(None).await;
    }

    async fn keep_lock(&self) -> std::convert::Infallible {
        loop {
            sleep(released::RENEW_EVERY).await;
            self.update_lock(Some(clock::now())).await;
        }
    }

    async fn update_lock(&self, claimed: Option<Millis>) {
        let update =
            async { released::set_claim(&mut connect_as_kubelet().await?, &self.node, claimed).await };
        if self.has_lock
            && let Err(error) = update.await
        {
            tracing::info!(
                "cannot update the lock for restarts of kubelets, which expires by itself: {error}"
            );
        }
    }

    /// Returns whether they became ready.
    async fn await_pods(&self) -> bool {
        let mut since = Instant::now();
        while since.elapsed() < PODS_LIMIT {
            match async { ProbedPods::read(&mut connect_as_kubelet().await?, &self.node).await }.await {
                Ok(present) if self.pods.are_ready_again(&present, since.elapsed()) => return true,
                Ok(_) => {}
                // The kubelet cannot report either.
                Err(_) => since = Instant::now(),
            }
            sleep(POLL_PAUSE).await;
        }
        false
    }
}
