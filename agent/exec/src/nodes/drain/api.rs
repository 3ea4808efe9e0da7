//! Carries out the decisions of a [`Drain`] at the API server.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_drivers::kube::{Lease, Node, Pod, Workload};
use qb_model::ids::Millis;
use qb_model::words::abridged;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::blockers::Options;
use super::controllers::{LEASE, taint_matches_cordon};
use super::state::{Action, Drain, Replacements, Snapshot, Status};
use crate::kubernetes::client::{Api, ApiError, ObjectRef, Resource};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::progress::StepError;

/// Most decisions in one call: a change of the cordon is followed by another one at once.
const DECISIONS: usize = 3;
/// Most bytes of the reason for which an eviction is refused. An admission webhook can send any text: the log gets a longer one.
const REASON_BYTES: usize = 240;
/// How often a node is read for its taint right after the cordon, and the pause in between.
const TAINT_READS: (u32, Duration) = (20, Duration::from_millis(25));
/// Pause between two readings of a terminating pod.
const TERMINATING_PAUSE: Duration = Duration::from_millis(150);
/// Seconds after its deletion from which a pod is read only once in a round: it may stay for hours.
const LINGERS_S: i64 = 60;

/// Whether a pod was deleted more than [`LINGERS_S`] before `now_s`, in seconds since 1970.
pub(super) fn lingers(pod: &Pod, now_s: i64) -> bool {
    let end = pod.metadata.deletion_timestamp.as_ref().and_then(|text| text.parse::<jiff::Timestamp>().ok());
    let grace_s = pod.metadata.deletion_grace_period_seconds;
    end.is_some_and(|end| (now_s - end.as_second()).saturating_add(grace_s) > LINGERS_S)
}

/// One node of a cluster, at its API server.
pub(crate) struct NodeApi {
    api: Api,
    name: String,
    /// The pods that the last round of evictions left terminating, each with its UID.
    terminating: Vec<(ObjectRef, String)>,
}

/// The result of a read that needs the rights of [`super::rights`]. Empty if the resource does not exist or they are
/// missing: the drain then goes on, since the API server enforces budgets in any case.
fn if_allowed<T: Default>(drain: &mut Drain, what: &str, read: Result<T, ApiError>) -> Result<T, ApiError> {
    match read {
        Err(error) if error.is_not_found() => Ok(T::default()),
        Err(error) if error.is_forbidden() => {
            if !std::mem::replace(&mut drain.lacks_rights, true) {
                tracing::warn!(
                    "this node may not read {what}, so its drain checks neither budgets in advance nor replacements; \
                     upgrade the agents of the control plane nodes"
                );
            }
            Ok(T::default())
        }
        read => read,
    }
}

impl NodeApi {
    pub(super) fn new(api: Api, name: &str) -> Self {
        Self { api, name: name.to_owned(), terminating: Vec::new() }
    }

    /// This machine's node. Kubernetes lets every kubelet cordon its own node and evict its pods.
    pub(crate) async fn own() -> Result<Self, ApiError> {
        Ok(Self::new(connect_as_kubelet().await?, &node_name().await?))
    }

    /// None if the cluster has no such node.
    pub(super) async fn find(&mut self) -> Result<Option<Node>, ApiError> {
        self.api.find(&Resource::Nodes.named(&self.name)).await
    }

    /// # Errors
    /// The API does not answer, or the cluster has no such node.
    pub(crate) async fn node(&mut self) -> Result<Node, StepError> {
        self.find().await?.ok_or_else(|| {
            let text =
                format!("the cluster has no node {}: restart its kubelet to register it again", self.name);
            StepError::new(text, "")
        })
    }

    pub(crate) async fn set_cordoned(&mut self, cordoned: bool) -> Result<(), ApiError> {
        self.api
            .patch(&Resource::Nodes.named(&self.name), &json!({"spec": {"unschedulable": cordoned}}))
            .await
    }

    /// Lifts the cordon if this drain has set it.
    pub(crate) async fn uncordon(&mut self, drain: &mut Drain) -> Result<(), ApiError> {
        if drain.owns_cordon {
            self.set_cordoned(false).await?;
            drain.owns_cordon = false;
        }
        Ok(())
    }

    /// Takes a drain as far as it gets without waiting. `store` is called with its state before anything is changed in
    /// the cluster, and at the end; the next call needs the last state.
    ///
    /// # Errors
    /// The API does not answer, or `store` fails. The call can be repeated.
    pub(crate) async fn drain(
        &mut self,
        mut drain: Drain,
        options: &Options,
        now: Millis,
        mut store: impl FnMut(&Drain) -> Result<(), StepError>,
    ) -> Result<Status, StepError> {
        for _ in 0..DECISIONS {
            let seen = self.observe(&mut drain).await?;
            let before = drain.clone();
            match drain.decide(&seen, options, now) {
                Action::SetCordoned(cordoned) => {
                    store(&drain)?;
                    self.set_cordoned(cordoned).await?;
                    if cordoned {
                        self.await_taint().await?;
                    }
                }
                Action::Report(status) => {
                    if let Status::Blocked(report) | Status::TakenBack(report) = &status
                        && drain != before
                    {
                        tracing::warn!(node = %self.name, "{}", report.full_cause());
                    }
                    return store(&drain).map(|()| status);
                }
                Action::Evict(pods) => {
                    self.record_workloads(&mut drain, &pods).await?;
                    store(&drain)?;
                    let refusals =
                        self.evict_all(&mut drain, &pods, seen.node.policy_version(), options).await?;
                    let accepted =
                        pods.iter().map(|pod| &pod.metadata).filter(|pod| !refusals.contains_key(&pod.uid));
                    self.terminating = accepted
                        .map(|pod| (Resource::Pods.within(&pod.namespace).named(&pod.name), pod.uid.clone()))
                        .collect();
                    let text = drain.record_evictions(&pods, &refusals, options, now);
                    return store(&drain).map(|()| Status::Waiting(text));
                }
            }
        }
        Ok(Status::Waiting(format!("something else keeps changing the cordon of {}", self.name)))
    }

    /// Gives an active controller manager time to respond to the cordon, which saves the drain a round.
    async fn await_taint(&mut self) -> Result<(), StepError> {
        for _ in 0..TAINT_READS.0 {
            if taint_matches_cordon(&self.node().await?) {
                break;
            }
            sleep(TAINT_READS.1).await;
        }
        Ok(())
    }

    /// The pause after [`Status::Waiting`]. It lasts for `limit`, or until the pods that were terminating have gone. They are
    /// read by name, one after the other: a list of a node's pods can make the API server read those of all nodes.
    pub(crate) async fn await_terminated(&mut self, limit: Duration) {
        let (until, mut left) = (Instant::now() + limit, std::mem::take(&mut self.terminating));
        sleep(TERMINATING_PAUSE).await;
        while let Some((pod, uid)) = left.last().filter(|_| Instant::now() < until).cloned() {
            match self.api.find::<Pod>(&pod).await {
                Ok(Some(found)) if found.metadata.uid == uid => {
                    if lingers(&found, jiff::Timestamp::now().as_second()) {
                        break;
                    }
                    sleep(TERMINATING_PAUSE).await;
                }
                // The next round reports it. A refusal is no error: a kubelet may only read the pods of its node.
                Err(error) if !error.is_forbidden() => break,
                _ if left.len() == 1 => return,
                _ => _ = left.pop(),
            }
        }
        sleep_until(until).await;
    }

    /// Checks once whether the evicted pods have been replaced. The first call starts the time limit.
    pub(crate) async fn replacements(
        &mut self,
        drain: &mut Drain,
        now: Millis,
    ) -> Result<Replacements, ApiError> {
        let mut workloads = BTreeMap::new();
        for name in Vec::from_iter(drain.ready_before.keys().cloned()) {
            if let Some(workload) = self.workload(drain, &name).await? {
                workloads.insert(name, workload);
            }
        }
        Ok(drain.judge_replacements(&workloads, now))
    }

    async fn observe(&mut self, drain: &mut Drain) -> Result<Snapshot, StepError> {
        let node = self.node().await?;
        let pods =
            self.api.list(&Resource::Pods.all().fields(&format!("spec.nodeName={}", self.name))).await?;
        let mut budgets = Vec::new();
        if drain.needs_budgets() || !node.is_cordoned() {
            let all = Resource::PodDisruptionBudgets.all_in_version(node.policy_version());
            budgets = if_allowed(drain, "PodDisruptionBudgets", self.api.list(&all).await)?;
        }
        let was_cordoned = drain.needs_budgets() && node.is_cordoned() && !drain.has_cordoned;
        let renewal = if was_cordoned { self.lease_renewal().await? } else { None };
        Ok(Snapshot { node, pods, budgets, renewal })
    }

    /// None without leader election, and while the control plane nodes run a release that does not grant this.
    async fn lease_renewal(&mut self) -> Result<Option<String>, ApiError> {
        let named = Resource::Leases.within("kube-system").fields(&format!("metadata.name={LEASE}"));
        match self.api.list::<Lease>(&named).await {
            Err(error) if error.is_forbidden() => {
                tracing::warn!("the drain cannot check kube-controller-manager: {error}");
                Ok(None)
            }
            leases => Ok(leases?.pop().and_then(|lease| lease.spec.renew_time)),
        }
    }

    /// Reads the workload that [`Pod::workload`] names; none if it is gone.
    async fn workload(&mut self, drain: &mut Drain, key: &str) -> Result<Option<Workload>, ApiError> {
        let object = key.split_once('/').and_then(|(namespace, rest)| {
            let (resource, name) = rest.split_once('/')?;
            Some(Resource::workload(resource)?.within(namespace).named(name))
        });
        let Some(object) = object else { return Ok(None) };
        if_allowed(drain, key, self.api.find(&object).await)
    }

    async fn record_workloads(&mut self, drain: &mut Drain, pods: &[&Pod]) -> Result<(), ApiError> {
        for name in Vec::from_iter(pods.iter().filter_map(|pod| pod.workload())) {
            if !drain.ready_before.contains_key(&name) {
                let ready = self.workload(drain, &name).await?.map_or(0, |found| found.status.ready_replicas);
                drain.ready_before.insert(name, ready);
            }
        }
        Ok(())
    }

    /// Asks for the eviction of those pods that are not terminating, and returns the reasons of refusals by UID. A
    /// request without an answer, as with a dead webhook, counts as refused, so that the drain can time out. The
    /// connection is useless then, and the remaining pods get the same reason; they come first in the next round.
    async fn evict_all(
        &mut self,
        drain: &mut Drain,
        pods: &[&Pod],
        version: &str,
        options: &Options,
    ) -> Result<BTreeMap<String, String>, ApiError> {
        let (mut refusals, mut unanswered) = (BTreeMap::new(), None);
        let mut running = Vec::from_iter(pods.iter().copied().filter(|pod| !pod.is_terminating()));
        running.sort_by_key(|pod| drain.unanswered.iter().position(|uid| *uid == pod.metadata.uid));
        for pod in running {
            let mut why = None;
            if unanswered.is_none() {
                match self.evict(pod, version, drain.deletes(options)).await {
                    Err(error) if error.is_timeout() => {
                        unanswered = Some(error.to_string());
                        drain.unanswered.retain(|uid| *uid != pod.metadata.uid);
                        drain.unanswered.push(pod.metadata.uid.clone());
                    }
                    answer => why = answer?,
                }
            }
            refusals.extend(why.or_else(|| unanswered.clone()).map(|why| (pod.metadata.uid.clone(), why)));
        }
        Ok(refusals)
    }

    /// Asks for the eviction of one pod, or `deletes` it, which no budget prevents. Returns the reason if that is refused.
    async fn evict(&mut self, pod: &Pod, version: &str, deletes: bool) -> Result<Option<String>, ApiError> {
        let (namespace, name) = (&pod.metadata.namespace, &pod.metadata.name);
        // A StatefulSet gives the next pod the same name.
        let eviction = json!({
            "apiVersion": format!("policy/{version}"),
            "kind": "Eviction",
            "metadata": {"namespace": namespace, "name": name},
            "deleteOptions": {"preconditions": {"uid": pod.metadata.uid}},
        });
        let object = Resource::Pods.within(namespace).named(name);
        let refusal = if deletes {
            tracing::warn!(node = %self.name, "the drain has timed out, and deletes the pod {namespace}/{name}");
            self.api.try_delete(&object, &eviction["deleteOptions"]).await?
        } else {
            self.api.try_evict(&object, &eviction).await?
        };
        let Some(refusal) = refusal else { return Ok(None) };
        let body = refusal.explanation();
        // The cause names the budget.
        let why = body.details.causes.first().and_then(|cause| cause.message.as_deref());
        let why = why.or(body.message.as_deref()).unwrap_or(refusal.status.as_str());
        if why.len() > REASON_BYTES {
            tracing::warn!(node = %self.name, "the pod {namespace}/{name} cannot be evicted: {why:?}");
        }
        Ok(Some(abridged(why, REASON_BYTES)))
    }
}
