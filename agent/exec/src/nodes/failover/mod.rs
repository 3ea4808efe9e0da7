//! Takes the pods of a machine that no longer answers out of their Services, which Kubernetes does after 40 to 50 seconds.
//!
//! The agent only says when to look: a silent agent may run on a healthy machine, and this node's agent may lie. The executor
//! marks pods as not ready, and moves some if the machine stays silent. Nothing here undoes that.
//! A kubelet compares its pods with the API every ten seconds and corrects them, and the controller of EndpointSlices follows.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | checks the machines, reads the cluster and sends the patches |
//! | `machines.rs` | which machines are checked, and which of them are lost. Pure |
//! | `silence.rs` | whether a machine answers at all |
//! | `rule.rs` | which pods and endpoints change. Pure |
//! | `moves.rs` | marks the Node of a machine that stays silent, and deletes pods there |
//! | `movable.rs` | when that happens, and to which pods. Pure |

mod machines;
mod movable;
pub(crate) mod moves;
pub(crate) mod rule;
pub(crate) mod silence;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use qb_drivers::kube::{EndpointSlice, Node, Pod, Service};
use qb_model::ids::{HostName, Name, Version};
use tokio::sync::Mutex;

use crate::kubernetes::api::minor;
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::kubernetes::watch::connect;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Time limit of a request. One that waits for a lost member of etcd is better sent again.
const LIMIT: Duration = Duration::from_secs(3);
/// Objects of a page.
const PAGE: usize = 100;
/// Most rounds of patches: pods, then their endpoints, then those that met another writer's change.
const ROUNDS: usize = 4;
/// Selects the EndpointSlices that Kubernetes derives from pods, and corrects when somebody else changes them.
const OF_PODS: &str = "endpointslice.kubernetes.io/managed-by=endpointslice-controller.k8s.io";
/// The first minor version of Kubernetes with EndpointSlices in `v1`.
const FIRST_WITH_V1: u32 = 21;

/// The machines that were dealt with and have not answered since. So if only this node cannot reach one, its kubelet has the
/// last word, however often the agent asks. Locked during a check.
static HANDLED: Mutex<BTreeSet<Ipv4Addr>> = Mutex::const_new(BTreeSet::new());
/// Those of them whose agents are still gone, until their pods are moved. Locked after [`HANDLED`].
static PENDING: Mutex<moves::Pending> = Mutex::const_new(moves::Pending::new());

impl Exec {
    /// Checks the members whose agents are `gone`, and takes the pods of those that do not answer out of their Services.
    /// Later calls move the pods of those that stay silent.
    /// Returns a sentence for each thing that it found or did. Does nothing on a worker or in an adopted cluster.
    ///
    /// # Errors
    /// This machine is held or cannot open connections, or its API server does not answer.
    pub(crate) async fn fail_over(
        &self,
        cluster: &Name,
        gone: &[HostName],
    ) -> Result<Vec<String>, StepError> {
        let own = ControlPlane::find(&self.0, cluster)
            .filter(|own| !crate::lifecycle::adoption::is_adopted(&own.dir));
        let Some(own) = own else { return Ok(Vec::new()) };
        let peers = self.0.reported_peers().get(cluster).cloned().unwrap_or_default();
        let mut handled = HANDLED.lock().await;
        let members = Vec::from_iter(peers.iter().map(|peer| (&peer.host, peer.address.as_str())));
        machines::forget_unused(&members, &mut handled);
        let checked = machines::to_check(&members, gone, &handled);
        let addresses = Vec::from_iter(checked.iter().map(|(_, address)| *address));
        let silent = silent_among(&addresses).await?;
        let machines::Findings { lost, answering } = machines::judge(&checked, &silent, &mut handled);
        let mut news = crate::nodes::fencing::takeover::events(gone).await;
        for host in answering {
            news.push(format!("the machine {host} still answers, so its pods stay in their Services"));
        }
        let mut pending = PENDING.lock().await;
        let still_gone = machines::to_check(&members, gone, &BTreeSet::new());
        pending.retain(|address, _| still_gone.iter().any(|(_, other)| other == address));
        if lost.is_empty() {
            match moves::advance(&self.0, &own, cluster, &mut pending).await {
                Ok(moved) => news.extend(moved),
                Err(error) => {
                    news.push(format!("cannot move the pods of lost nodes: {error}; it is tried again"));
                }
            }
            return Ok(news);
        }
        self.0.check_not_held()?;
        let mut api = connect(&own).await?.with_timeout(LIMIT);
        let mut nodes = all_nodes(&mut api).await?;
        // The pods of the others have left their Services.
        nodes.retain(Node::is_ready);
        let mut lost_nodes: Vec<&Node> = nodes.iter().filter(|node| rule::is_among(node, &lost)).collect();
        if !lost_nodes.is_empty() {
            if let Some(cause) = too_many(&nodes, &lost).await? {
                news.push(format!("{cause}, so pods stay in their Services until Kubernetes gives them up"));
                return Ok(news);
            }
            lost_nodes.retain(|node| !rule::has_opted_out(node));
        }
        if !lost_nodes.is_empty() {
            let version = version_of_slices(&running_version(&own.root)?);
            news.extend(take_out(&mut api, &lost_nodes, version).await?);
        }
        pending.extend(lost.iter().map(|address| (*address, movable::Silence::default())));
        handled.extend(lost);
        Ok(news)
    }
}

/// The API version of EndpointSlices in this version of Kubernetes. The fields that are read and patched are the same in both.
fn version_of_slices(kubernetes: &Version) -> &'static str {
    if minor(kubernetes) < FIRST_WITH_V1 { "v1beta1" } else { "v1" }
}

async fn silent_among(machines: &[Ipv4Addr]) -> Result<Vec<Ipv4Addr>, StepError> {
    let silent = silence::silent_among(machines).await;
    silent.map_err(|error| {
        StepError::new(format!("cannot connect to other nodes: {error}"), "it is tried again")
    })
}

/// Checks those of the `nodes` that are not known to be `lost`, and says so if more than a third of all are silent.
async fn too_many(nodes: &[Node], lost: &[Ipv4Addr]) -> Result<Option<String>, StepError> {
    let (known, others): (Vec<Ipv4Addr>, Vec<Ipv4Addr>) =
        nodes.iter().filter_map(Node::address).partition(|address| lost.contains(address));
    let (count, all) = (known.len() + silent_among(&others).await?.len(), nodes.len());
    Ok((!rule::are_few(count, all))
        .then(|| format!("no answer from {count} of {all} nodes, which is more than a third")))
}

/// The present time, as conditions have it.
fn timestamp() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

async fn all_nodes(api: &mut Api) -> Result<Vec<Node>, ApiError> {
    let mut nodes = Vec::new();
    api.for_each(Resource::Nodes.all(), PAGE, |node: Node| nodes.push(node)).await?;
    Ok(nodes)
}

async fn pods_of(api: &mut Api, node: &str) -> Result<Vec<Pod>, ApiError> {
    let (of_node, mut pods) = (Resource::Pods.all().fields(&format!("spec.nodeName={node}")), Vec::new());
    api.for_each(of_node, PAGE, |pod: Pod| pods.push(pod)).await?;
    Ok(pods)
}

/// The pods of these nodes, and the EndpointSlices of their namespaces, read in this `version` of the API.
async fn read(
    api: &mut Api,
    nodes: &[&Node],
    version: &str,
) -> Result<(Vec<Pod>, Vec<EndpointSlice>), ApiError> {
    let (mut pods, mut slices) = (Vec::new(), Vec::new());
    for node in nodes {
        pods.extend(pods_of(api, &node.metadata.name).await?);
    }
    let namespaces: BTreeSet<String> = pods.iter().map(|pod| pod.metadata.namespace.clone()).collect();
    let keep = |slice: EndpointSlice| {
        if namespaces.contains(&slice.metadata.namespace) {
            slices.push(slice);
        }
    };
    api.for_each(Resource::EndpointSlices.all_in_version(version).labels(OF_PODS), PAGE, keep).await?;
    Ok((pods, slices))
}

/// Takes the pods of these nodes out of their Services. The executors of all control plane nodes do that at the same time, so
/// the returned sentences say what the cluster shows afterwards, whoever wrote it.
async fn take_out(api: &mut Api, nodes: &[&Node], version: &str) -> Result<Vec<String>, ApiError> {
    // The controller of EndpointSlices may have run there. Another one takes over only when its lease of 15 s has ended.
    let may_lack_controller = nodes.iter().any(|node| node.is_control_plane());
    let now = timestamp();
    let (mut pods, mut slices) = read(api, nodes, version).await?;
    let mut refusal = None;
    for _ in 0..ROUNDS {
        let mut patches = Vec::new();
        for (pod, patch) in rule::pod_patches(&pods, &slices, &now) {
            patches.push((Resource::Pods.within(&pod.namespace).named(&pod.name).status(), patch));
        }
        let stale = if may_lack_controller { rule::slice_patches(&pods, &slices) } else { Vec::new() };
        for (slice, patch) in stale {
            let (namespace, name) = rule::service_of(slice);
            let service = api.find::<Service>(&Resource::Services.within(namespace).named(name)).await?;
            if service.is_none_or(|service| !service.spec.publish_not_ready_addresses) {
                let all = Resource::EndpointSlices.within_version(version, namespace);
                patches.push((all.named(&slice.metadata.name), patch));
            }
        }
        refusal = None;
        if patches.is_empty() {
            break;
        }
        for (object, patch) in &patches {
            match api.patch(object, patch).await {
                Err(error) if error.is_conflict() || error.is_not_found() => {}
                // A webhook that refuses one pod must not keep the others in.
                Err(error) if error.is_refusal() => refusal = Some(error),
                sent => sent?,
            }
        }
        (pods, slices) = read(api, nodes, version).await?;
    }
    let names = Vec::from_iter(nodes.iter().map(|node| node.metadata.name.as_str())).join(", ");
    let mut news = Vec::new();
    match pods.iter().filter(|pod| rule::is_taken_out(pod)).count() {
        0 => {}
        1 => news.push(format!("no answer from {names}, so 1 pod was taken out of its Services")),
        count => {
            news.push(format!("no answer from {names}, so {count} pods were taken out of their Services"));
        }
    }
    if let Some(error) = refusal {
        news.push(format!(
            "cannot take all pods of {names} out of their Services: {error}; check the cluster's admission webhooks"
        ));
    }
    Ok(news)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use axum::Json;
    use axum::http::{Method, StatusCode, Uri};
    use qb_drivers::kube::ROLE_LABELS;
    use serde_json::{Value, json};

    use super::*;
    use crate::security::tls::client::Connection;

    /// A pod of a lost node, and an EndpointSlice with it and another pod.
    fn objects() -> (Value, Value) {
        let pod = json!({
            "metadata": {"name": "a", "namespace": "n", "uid": "a"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let endpoint = |uid: &str| json!({"targetRef": {"uid": uid}, "conditions": {"ready": true}, "topology": {"zone": "z"}});
        let labels = json!({"kubernetes.io/service-name": "web"});
        let metadata = json!({"name": "web-1", "namespace": "n", "labels": labels});
        (pod, json!({"metadata": metadata, "endpoints": [endpoint("a"), endpoint("b")]}))
    }

    #[tokio::test]
    async fn endpoints_are_patched_in_the_version_that_the_api_server_has() {
        for (kubernetes, served) in [("1.20.3", "v1beta1"), ("1.21.0", "v1"), ("1.36.2", "v1")] {
            let stored = Arc::new(std::sync::Mutex::new(objects()));
            let shared = Arc::clone(&stored);
            let router = axum::Router::new().fallback(move |method: Method, uri: Uri, body: String| {
                let mut objects = shared.lock().unwrap();
                let patch: Value = serde_json::from_str(&body).unwrap_or_default();
                let group = format!("/apis/discovery.k8s.io/{served}/");
                let (mut status, mut items) = (StatusCode::OK, Vec::new());
                match (method.as_str(), uri.path().trim_start_matches(group.as_str())) {
                    ("GET", "/api/v1/pods") => items.push(objects.0.clone()),
                    ("GET", "endpointslices") => items.push(objects.1.clone()),
                    ("PATCH", "/api/v1/namespaces/n/pods/a/status") => {
                        objects.0["status"] = patch["status"].clone();
                    }
                    ("PATCH", "namespaces/n/endpointslices/web-1") => {
                        objects.1["endpoints"] = patch["endpoints"].clone();
                    }
                    _ => status = StatusCode::NOT_FOUND,
                }
                std::future::ready((
                    status,
                    Json(json!({"metadata": {"resourceVersion": "1"}, "items": items})),
                ))
            });
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::spawn(async move { axum::serve(listener, router).await });
            let mut api = Api::new(Connection::open_plain(address, LIMIT).await.unwrap());
            let role = ROLE_LABELS[1];
            let node = json!({"metadata": {"name": "h1", "labels": {role: ""}}});
            let node: Node = serde_json::from_value(node).unwrap();
            let version = version_of_slices(&kubernetes.parse().unwrap());
            let news = take_out(&mut api, &[&node], version).await.unwrap();
            assert_eq!(news, ["no answer from h1, so 1 pod was taken out of its Services"]);
            let endpoints = stored.lock().unwrap().1["endpoints"].clone();
            assert_eq!(endpoints[0]["conditions"]["ready"], false, "{kubernetes}");
            assert_eq!(endpoints[1]["conditions"]["ready"], true);
            assert_eq!(endpoints[0]["topology"]["zone"], "z");
        }
    }
}
