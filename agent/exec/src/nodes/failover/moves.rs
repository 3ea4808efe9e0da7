//! Moves the pods that may run twice and lose nothing off a machine that stays silent: the option `move-pods`.
//!
//! Its Node first gets the condition and the taint that Kubernetes would give it later, so that no replacement is scheduled
//! there. The kubelet and the controller manager remove both when the machine returns, without qb.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Instant;

use qb_drivers::kube::{Lease, Node, PartialObjectMetadata, Pod, Workload};
use qb_drivers::options::MOVE_PODS;
use qb_model::ids::Name;
use serde_json::json;

use super::movable::{self, Silence};
use super::{LIMIT, all_nodes, pods_of, rule, silent_among, timestamp, too_many};
use crate::config::options::signed_options;
use crate::host::Host;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect;
use crate::service::exec::Inner;
use crate::service::progress::StepError;

/// The namespace and its annotation with the option's value for as long as no order sets one. A signed default would raise the
/// site's feature level, and nodes of 0.3 refuse options that they do not know.
const DEFAULT: (&str, &str) = ("kube-system", "qb.io/move-pods-default");
/// Most rounds of marking a Node: three kinds of patches, each of which may meet another writer's change.
const ROUNDS: usize = 8;

/// The lost machines whose pods have not been moved yet.
pub(super) type Pending = BTreeMap<Ipv4Addr, Silence>;

/// Turns the option on by default in the cluster that kubeadm has just created on this host. One that begins with a backup
/// keeps what that has.
///
/// # Errors
/// The API server does not answer.
pub(crate) async fn enable_by_default(host: &Host) -> Result<(), StepError> {
    if !crate::etcd::restore::adopt::is_dropped(host)? {
        return Ok(());
    }
    let annotation = format!("{}=on", DEFAULT.1);
    let call = kubectl(host, ["annotate", "--overwrite", "namespace", DEFAULT.0, annotation.as_str()])?;
    host.programs.run(call).await?.success("kubectl annotate", "it is tried again").map(drop)
}

async fn is_enabled(inner: &Inner, cluster: &Name, api: &mut Api) -> Result<bool, ApiError> {
    if let Some(value) = signed_options(inner, cluster)?.and_then(|(mut all, _)| all.remove(MOVE_PODS)) {
        return Ok(value == "on");
    }
    let found = api.find::<PartialObjectMetadata>(&Resource::Namespaces.named(DEFAULT.0)).await?;
    Ok(found.unwrap_or_default().metadata.annotations.get(DEFAULT.1).is_some_and(|value| value == "on"))
}

/// Checks the `pending` machines once more, moves the pods of those that have been silent for long enough, and removes those
/// from `pending`. Returns a sentence for each thing that it found or did.
///
/// # Errors
/// This machine is held or cannot open connections, or its API server does not answer or refuses a change.
pub(super) async fn advance(
    inner: &Inner,
    own: &ControlPlane,
    cluster: &Name,
    pending: &mut Pending,
) -> Result<Vec<String>, ApiError> {
    let addresses: Vec<Ipv4Addr> = pending.keys().copied().collect();
    let silent = silent_among(&addresses).await?;
    for address in addresses.into_iter().filter(|address| !silent.contains(address)) {
        pending.insert(address, Silence::default());
    }
    if silent.is_empty() {
        return Ok(Vec::new());
    }
    inner.check_not_held()?;
    let api = &mut connect(own).await?.with_timeout(LIMIT);
    if !is_enabled(inner, cluster, api).await? {
        pending.clear();
        return Ok(vec![format!(
            "{MOVE_PODS} is off, so the pods of a lost node stay until Kubernetes evicts them; `qb cluster set {cluster} {MOVE_PODS}=on` moves them sooner next time"
        )]);
    }
    let mut nodes = all_nodes(api).await?;
    // Another executor may have marked a silent one already.
    nodes.retain(|node| node.is_ready() || rule::is_among(node, &silent));
    let leases: Vec<Lease> = api.list(&Resource::Leases.within("kube-node-lease")).await?;
    let mut due = Vec::new();
    for address in &silent {
        let Some(node) =
            nodes.iter().find(|node| node.address() == Some(*address) && !rule::has_opted_out(node))
        else {
            pending.remove(address);
            continue;
        };
        let lease = leases.iter().find(|lease| lease.metadata.name == node.metadata.name);
        let renewed = lease.and_then(|lease| lease.spec.renew_time.clone());
        if pending.entry(*address).or_default().confirm(renewed, Instant::now()) {
            due.push((address, &node.metadata.name));
        }
    }
    if !due.is_empty()
        && let Some(cause) = too_many(&nodes, &silent).await?
    {
        return Ok(vec![format!("{cause}, so their pods stay until Kubernetes evicts them")]);
    }
    let mut news = Vec::new();
    for (address, name) in due {
        let pods = mark(api, name).await?;
        let (count, refusal) = delete_movable(api, &pods).await?;
        news.push(format!(
            "{name} stays silent, so its Node is not ready, and {count} of its {} pods were deleted to be replaced on other nodes",
            pods.len()
        ));
        match refusal {
            // The pod of a webhook may be among those that were just moved.
            Some(refusal) => news.push(refusal),
            None => _ = pending.remove(address),
        }
    }
    Ok(news)
}

/// Marks a Node as unreachable, and returns the pods that it has once the scheduler avoids it.
async fn mark(api: &mut Api, name: &str) -> Result<Vec<Pod>, ApiError> {
    let mut is_refused = false;
    for _ in 0..ROUNDS {
        let node = api.find::<Node>(&Resource::Nodes.named(name)).await?.unwrap_or_default();
        let pods = pods_of(api, name).await?;
        // A webhook that refuses one pod's status must not keep the others on the machine.
        let marks_pods = !is_refused;
        let patches = movable::marks(&node, if marks_pods { &pods } else { &[] }, &timestamp());
        if patches.is_empty() {
            return Ok(pods);
        }
        for (object, patch) in &patches {
            match api.patch(object, patch).await {
                Err(error) if error.is_conflict() || error.is_not_found() => {}
                Err(error) if error.is_refusal() && marks_pods => is_refused = true,
                sent => sent?,
            }
        }
    }
    Err(ApiError::Other(format!("something else keeps changing the Node {name} or its pods")))
}

/// Deletes the pods that may be moved. Returns how many of them are deleted now, by whichever executor, and a sentence about one
/// that was refused. Budgets are not asked, as in Kubernetes' own eviction from a lost node: these pods serve nobody.
async fn delete_movable(api: &mut Api, pods: &[Pod]) -> Result<(usize, Option<String>), ApiError> {
    let (mut count, mut refused) = (0, None);
    for pod in pods {
        let Some(name) = movable::replica_set(pod) else { continue };
        let namespace = &pod.metadata.namespace;
        let set = api.find::<Workload>(&Resource::ReplicaSets.within(namespace).named(name)).await?;
        let Some(set) = set else { continue };
        let mut deployments = Vec::new();
        for owner in &set.metadata.owner_references {
            let object = Resource::Deployments.within(namespace).named(&owner.name);
            deployments.extend(api.find::<Workload>(&object).await?);
        }
        if !movable::may_run_twice(&set, &deployments) {
            continue;
        }
        let object = Resource::Pods.within(namespace).named(&pod.metadata.name);
        match api.try_delete(&object, &json!({"preconditions": {"uid": pod.metadata.uid}})).await? {
            None => count += 1,
            Some(refusal) => {
                refused = Some(format!(
                    "cannot move the pod {}, since the API server answers its deletion with {}; check the cluster's admission webhooks",
                    pod.full_name(),
                    refusal.status
                ));
            }
        }
    }
    Ok((count, refused))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::{Arc, Mutex};

    use axum::Json;
    use axum::http::{Method, StatusCode, Uri};
    use serde_json::Value;

    use super::*;
    use crate::security::tls::client::Connection;

    #[tokio::test]
    async fn a_node_is_marked_although_a_webhook_refuses_the_status_of_its_pod() {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let pod = json!({"metadata": {"name": "a", "namespace": "n"}, "status": ready});
        let node = Arc::new(Mutex::new(json!({"metadata": {"name": "h1"}, "status": ready})));
        let shared = Arc::clone(&node);
        let router = axum::Router::new().fallback(move |method: Method, uri: Uri, body: String| {
            let mut node = shared.lock().unwrap();
            let patch: Value = serde_json::from_str(&body).unwrap_or_default();
            let mut answer = (StatusCode::OK, Json(node.clone()));
            match (method.as_str(), uri.path()) {
                ("GET", "/api/v1/nodes/h1") => {}
                ("GET", "/api/v1/pods") => answer.1 = Json(json!({"metadata": {}, "items": [pod]})),
                ("PATCH", "/api/v1/nodes/h1/status") => node["status"] = patch["status"].clone(),
                ("PATCH", "/api/v1/nodes/h1") => node["spec"] = patch["spec"].clone(),
                _ => answer.0 = StatusCode::FORBIDDEN,
            }
            std::future::ready(answer)
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        let mut api = Api::new(Connection::open_plain(address, LIMIT).await.unwrap());
        assert_eq!(mark(&mut api, "h1").await.unwrap().len(), 1);
        assert_eq!(node.lock().unwrap()["spec"]["taints"][0]["key"], "node.kubernetes.io/unreachable");
    }
}
