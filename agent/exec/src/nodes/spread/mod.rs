//! Keeps the replicas of CoreDNS and of the catalogue's add-ons on different nodes, and gives them disruption budgets.
//!
//! The scheduler spreads new pods, but never moves one. So the control plane node that maintains the Nodes evicts a
//! replica that shares its node while another node has none. It changes no Deployment: `kubeadm upgrade` would undo that.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | reads the Deployments, and carries out one step for each |
//! | `rule.rs` | decides that step. Pure |
//! | `own_budget.rs` | tells the budgets that qb made from those of people |

pub(crate) mod own_budget;
mod rule;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use qb_drivers::addon_sets::hosts;
use qb_drivers::addons::ADDON_LABEL;
use qb_drivers::kube::{Node, ObjectMeta, PartialObjectMetadata, Pod};
use serde_json::json;
use tokio::sync::Mutex;

use super::drain::preview::Cluster;
use super::membership::Membership;
use crate::kubernetes::api::minor;
use crate::kubernetes::client::{Api, ApiError, Refusal, Resource};
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::service::exec::Exec;
use own_budget::LABEL;
use rule::{Deployment, Memory, Seen, Step};

/// Objects in a page of a list.
const PAGE: usize = 50;
/// Selects the pods that have not ended.
const LIVE: &str = "status.phase!=Succeeded,status.phase!=Failed";

/// By the UID of the Deployment. A machine is a member of one cluster.
static MEMORY: Mutex<BTreeMap<String, Memory>> = Mutex::const_new(BTreeMap::new());

/// The Deployments of the DNS and of the catalogue's add-ons, as far as they select their pods by labels alone.
async fn deployments(api: &mut Api) -> Result<Vec<Deployment>, ApiError> {
    let addons = Vec::from_iter(hosts::ALL.iter().map(|addon| addon.name)).join(",");
    let of_addons = Resource::Deployments.all().labels(&format!("{ADDON_LABEL} in ({addons})"));
    let mut all: Vec<Deployment> = api.list(&of_addons.cached()).await?;
    all.extend(api.find::<Deployment>(&Resource::Deployments.within("kube-system").named("coredns")).await?);
    all.retain(|one| {
        one.spec.selector.match_expressions.is_empty() && one.metadata.deletion_timestamp.is_none()
    });
    // The DNS comes first, since a request that times out ends the round.
    all.reverse();
    Ok(all)
}

/// Whether one of these nodes has room for the pod. Otherwise its replacement could preempt somebody's workload.
async fn has_room(api: &mut Api, pod: &Pod, nodes: Vec<&Node>) -> Result<bool, ApiError> {
    for node in nodes {
        let mut alone = Cluster::of_nodes(vec![node.clone()]);
        // Only the API server's cache has an index by node.
        let pods = Resource::Pods.all().fields(&format!("spec.nodeName={},{LIVE}", node.metadata.name));
        for other in api.list(&pods.cached()).await? {
            alone.add_pod(other, &BTreeSet::new());
        }
        if alone.has_room_for(pod) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Takes the next step for one Deployment, and logs it. `version` is that of the API group `policy`.
async fn step(api: &mut Api, version: &str, seen: &Seen, memory: &mut Memory) -> Result<(), ApiError> {
    let ObjectMeta { namespace, name, .. } = &seen.deployment.metadata;
    let budgets = Resource::PodDisruptionBudgets.within_version(version, namespace);
    let (refusal, what) = match memory.decide(seen, Instant::now()) {
        None => return Ok(()),
        Some(Step::CreateBudget) => {
            (api.try_create(&budgets, &seen.deployment.budget()).await?, "creating its budget".to_owned())
        }
        Some(Step::DeleteBudget(budget, why)) => {
            let options = json!({"preconditions": {"resourceVersion": budget.metadata.resource_version}});
            let refusal = api.try_delete(&budgets.named(&budget.metadata.name), &options).await?;
            (refusal, format!("deleting its budget, because {why}"))
        }
        Some(Step::Move(pod, nodes)) => {
            if !has_room(api, pod, nodes).await? {
                return Ok(());
            }
            let ObjectMeta { name, uid, .. } = &pod.metadata;
            let eviction = json!({
                "apiVersion": format!("policy/{version}"), "kind": "Eviction",
                "metadata": {"namespace": namespace, "name": name}, "deleteOptions": {"preconditions": {"uid": uid}},
            });
            let refusal = api.try_evict(&Resource::Pods.within(namespace).named(name), &eviction).await?;
            let last = if refusal.is_none() && memory.evicted() == 0 { ", as a last try" } else { "" };
            (refusal, format!("evicting {name} from {} to spread its pods{last}", pod.spec.node_name))
        }
    };
    match refusal {
        None => tracing::info!("Deployment {namespace}/{name}: {what}"),
        Some(Refusal { status, body }) => {
            let cause = &body["message"];
            tracing::warn!("Deployment {namespace}/{name}: {what}: the API server answers {status}: {cause}");
        }
    }
    Ok(())
}

impl Exec {
    /// Runs one round, if this node `is_responsible`. The cluster must not be an adopted one.
    ///
    /// # Errors
    /// The API does not answer. The next round goes on from what it finds.
    pub(super) async fn spread(
        &self,
        api: &mut Api,
        own: &ControlPlane,
        members: &Membership,
        is_responsible: bool,
    ) -> Result<(), ApiError> {
        let mut memory = MEMORY.lock().await;
        if !is_responsible
            || self.0.check_not_held().is_err()
            || crate::lifecycle::hand_back::has_begun(Path::new("/"))
        {
            memory.clear();
            return Ok(());
        }
        let version = if minor(&running_version(&own.root)?) < 22 { "v1beta1" } else { "v1" };
        let opted_out = Resource::Namespaces.all().labels(&format!("{LABEL}=off")).cached();
        let opted_out: Vec<PartialObjectMetadata> = api.list(&opted_out).await?;
        // While a control plane node restarts, kube-proxy may learn too late that a pod has gone.
        let is_calm = !self.0.permits.is_restart_elsewhere()
            && !self.0.permits.requests().iter().any(|request| request.has_begun);
        let all = deployments(api).await?;
        memory.retain(|uid, _| all.iter().any(|one| one.metadata.uid == *uid));
        for deployment in all {
            let namespace = &deployment.metadata.namespace;
            let is_enabled = members.joined.len() + members.changing.len() > 1
                && deployment.spec.replicas > 1
                && opted_out.iter().all(|one| one.metadata.name != *namespace);
            let budgets =
                api.list(&Resource::PodDisruptionBudgets.within_version(version, namespace)).await?;
            let labels = deployment.spec.selector.match_labels.iter();
            let labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}"))).join(",");
            let pods = Resource::Pods.within(namespace).labels(&labels).fields(LIVE).cached();
            let pods = if is_enabled { api.list(&pods).await? } else { Vec::new() };
            let mut seen = Seen { deployment, is_enabled, pods, budgets, nodes: Vec::new() };
            seen.pods.retain(|pod| !pod.is_terminating());
            if is_calm && seen.surplus().is_some() {
                api.for_each(Resource::Nodes.all(), PAGE, |node| seen.nodes.push(node)).await?;
                seen.nodes.retain(|node| members.joined.contains_key(&node.metadata.name));
            }
            step(api, version, &seen, memory.entry(seen.deployment.metadata.uid.clone()).or_default())
                .await?;
        }
        Ok(())
    }
}
