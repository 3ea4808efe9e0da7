//! Takes the pods of a machine that no longer answers out of their Services, which Kubernetes does after 40 to 50 seconds.
//!
//! The agent only says when to look: a silent agent may run on a healthy machine, and this node's agent may lie. The executor
//! marks pods as not ready and leaves the Node alone, so no taint and no eviction comes earlier. Nothing here undoes that.
//! A kubelet compares its pods with the API every ten seconds and corrects them, and the controller of EndpointSlices follows.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | checks the machines, reads the cluster and sends the patches |
//! | `silence.rs` | whether a machine answers at all |
//! | `rule.rs` | which pods and endpoints change. Pure |

mod rule;
mod silence;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use qb_model::ids::{HostName, Name};
use tokio::sync::Mutex;

use crate::exec::Exec;
use crate::kube_api::{Api, ApiError, Resource};
use crate::kubernetes::api::minor;
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::progress::StepError;
use crate::watch::connect;
use rule::{Node, Pod, Slice};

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

impl Exec {
    /// Checks the members whose agents are `gone`, and takes the pods of those that do not answer out of their Services.
    /// Returns a sentence for each thing that it found or did. Does nothing on a worker or in an adopted cluster.
    ///
    /// # Errors
    /// This machine is held or cannot open connections, or its API server does not answer.
    pub(crate) async fn fail_over(
        &self,
        cluster: &Name,
        gone: &[HostName],
    ) -> Result<Vec<String>, StepError> {
        let own = ControlPlane::find(&self.0, cluster).filter(|own| !crate::adoption::is_adopted(&own.dir));
        let Some(own) = own else { return Ok(Vec::new()) };
        let peers = self.0.reported_peers().get(cluster).cloned().unwrap_or_default();
        let mut handled = HANDLED.lock().await;
        let (mut suspects, mut asked) = (Vec::new(), Vec::new());
        for peer in &peers {
            let Ok(address) = peer.address.parse::<Ipv4Addr>() else { continue };
            match (gone.contains(&peer.host), handled.contains(&address)) {
                (true, false) => suspects.push((&peer.host, address)),
                // It may be back.
                (false, true) => {}
                _ => continue,
            }
            asked.push(address);
        }
        let silent = silent_among(&asked).await?;
        handled.retain(|address| !asked.contains(address) || silent.contains(address));
        let (mut lost, mut news) = (Vec::new(), Vec::new());
        for (host, address) in suspects {
            if silent.contains(&address) {
                lost.push(address);
            } else {
                news.push(format!("the machine {host} still answers, so its pods stay in their Services"));
            }
        }
        if lost.is_empty() {
            return Ok(news);
        }
        self.0.check_not_held()?;
        let mut api = connect(&own).await?.with_timeout(LIMIT);
        let nodes = ready_nodes(&mut api).await?;
        let is_lost = |node: &&Node| node.address().is_some_and(|address| lost.contains(&address));
        let others: Vec<Ipv4Addr> =
            nodes.iter().filter(|node| !is_lost(node)).filter_map(Node::address).collect();
        let mut lost_nodes: Vec<&Node> = nodes.iter().filter(is_lost).collect();
        if !lost_nodes.is_empty() {
            let (count, all) = (lost_nodes.len() + silent_among(&others).await?.len(), nodes.len());
            if !rule::are_few(count, all) {
                news.push(format!(
                    "no answer from {count} of {all} nodes, which is more than a third, so pods stay in their Services until Kubernetes gives them up"
                ));
                return Ok(news);
            }
            lost_nodes.retain(|node| !node.has_opted_out());
        }
        if !lost_nodes.is_empty() {
            let version = if minor(&running_version(&own.root)?) < FIRST_WITH_V1 { "v1beta1" } else { "v1" };
            news.extend(take_out(&mut api, &lost_nodes, version).await?);
        }
        handled.extend(lost);
        Ok(news)
    }
}

async fn silent_among(machines: &[Ipv4Addr]) -> Result<Vec<Ipv4Addr>, StepError> {
    let silent = silence::silent_among(machines).await;
    silent.map_err(|error| {
        StepError::new(format!("cannot connect to other nodes: {error}"), "it is tried again")
    })
}

/// The Nodes that Kubernetes takes for ready. It has dealt with the pods of the others.
async fn ready_nodes(api: &mut Api) -> Result<Vec<Node>, ApiError> {
    let mut nodes = Vec::new();
    api.for_each(Resource::Nodes.all(), PAGE, |node: Node| nodes.push(node)).await?;
    nodes.retain(|node| node.status.is_ready());
    Ok(nodes)
}

/// The pods of these nodes, and the EndpointSlices of their namespaces, read in this `version` of the API.
async fn read(api: &mut Api, nodes: &[&Node], version: &str) -> Result<(Vec<Pod>, Vec<Slice>), ApiError> {
    let (mut pods, mut slices) = (Vec::new(), Vec::new());
    for node in nodes {
        let of_node = Resource::Pods.all().fields(&format!("spec.nodeName={}", node.metadata.name));
        api.for_each(of_node, PAGE, |pod: Pod| pods.push(pod)).await?;
    }
    let namespaces: BTreeSet<String> = pods.iter().map(|pod| pod.metadata.namespace.clone()).collect();
    let keep = |slice: Slice| {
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
    let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let (mut pods, mut slices) = read(api, nodes, version).await?;
    let mut refusal = None;
    for _ in 0..ROUNDS {
        let mut patches = Vec::new();
        for (pod, patch) in rule::pod_patches(&pods, &slices, &now) {
            patches.push((Resource::Pods.within(&pod.namespace).named(&pod.name).status(), patch));
        }
        let stale = if may_lack_controller { rule::slice_patches(&pods, &slices) } else { Vec::new() };
        for (slice, patch) in stale {
            let (namespace, name) = slice.service();
            let service = api.get(&Resource::Services.within(namespace).named(name)).await?;
            if service["spec"]["publishNotReadyAddresses"] != true {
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
    match pods.iter().filter(|pod| pod.is_taken_out()).count() {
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
