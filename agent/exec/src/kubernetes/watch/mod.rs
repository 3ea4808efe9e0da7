//! Reads a cluster's own API on each control plane node: which nodes are not ready, which pods fail, which workloads and
//! volumes wait in vain.
//!
//! ```text
//!   every 30 s:  nodes > namespaces > pods of each > workloads > volumes, as tables
//!                > Lists > KubernetesHealth, in this node's report
//! ```
//! Reading uses the executor's own identity.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | reads the lists |
//! | `identity.rs` | the executor's own user and role at the API server |
//! | `judge.rs` | what is wrong by these lists, and since when something waits. Pure |
//! | `ended_pods.rs` | which failed pods a shutdown ended |
//! | `member.rs` | what is known of this node's member of the store. Pure |
//! | `probes.rs` | asks kubelet, runtime, API server and that member whether they work |
//! | `observed.rs` | the latest results of all that. Pure |
//! | `objects.rs` | what is read of whole objects. Pure |
//! | `inspect.rs` | warnings and last lines of containers, on request |
//! | `table.rs` | the form of the lists, and how a pod is. Pure |
//! | `whole_pods.rs` | the requests of all pods, and what the loss of a node would take down |
//! | `workloads.rs` | deployments and their like, and claims of volumes. Pure |

pub(crate) mod ended_pods;
mod identity;
mod inspect;
mod judge;
pub(crate) mod kubelet;
mod member;
mod objects;
pub(crate) mod observed;
mod probes;
mod table;
mod whole_pods;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::kube::{Lease, Node};
use qb_model::board::{Capacity, KubernetesHealth, Trouble};
use qb_model::ids::{Millis, Name};
use qb_model::inspection::Workloads;
use qb_model::settings::Subnet;
use tokio::time::{Instant, timeout};

use crate::host::clock;
use crate::kubernetes::client::{Api, ApiError, Collection, Pages, Resource};
use crate::kubernetes::control_plane::ControlPlane;
use crate::network;
use crate::network::reachability::answers::OtherPod;
use crate::nodes::membership::Membership;
use crate::service::exec::Exec;
pub(crate) use identity::{connect, connect_balanced, connect_for_probe};
use judge::{Lists, Waiting};
use table::Table;
use workloads::Kind;

/// How often the lists are read.
const READ_EVERY: Duration = Duration::from_secs(30);
/// How often they are read after a change of the cluster while its own parts are unhealthy, and how many times so.
const READ_SOON: (Duration, u32) = (Duration::from_secs(2), 105);
/// The same for the first of those readings, which a command may wait for. A slow cluster is read no more than a fifth
/// of the time.
const READ_FIRST: (Duration, u32) = (Duration::from_millis(250), 20);
/// What the API server is called among troubles and services.
pub(crate) const API_SERVER: &str = "API server";
/// Time limit of one page of a list.
pub(crate) const PAGE_LIMIT: Duration = Duration::from_secs(10);
/// Rows of a page, which then has at most some hundred KiB.
const PAGE: usize = 500;
/// Most pods that are read: those of 250 nodes at Kubernetes' own limit.
const MOST_PODS: u32 = 30_000;
/// Most names of workloads of a kind, and of volumes, that are read whole because something is wrong with them.
const MOST_NAMES: usize = 16;

/// What one reading of a cluster leaves for the next.
#[derive(Default)]
struct Reader {
    waiting: Waiting,
    failed: ended_pods::Known,
    summary: Option<whole_pods::Summary>,
    /// The cluster's last change, and the readings since.
    changed: (Millis, u32),
}

impl Exec {
    /// Starts reading. It ends with this executor.
    pub(crate) fn start_watch(&self) {
        self.start_probes();
        let read_now = Arc::clone(&self.0.read_now);
        self.spawn_loop(|ticker| async move {
            let (mut readers, mut pause) = (BTreeMap::<Name, Reader>::new(), READ_EVERY);
            loop {
                // Either is a reason to read.
                let _ = timeout(pause, read_now.notified()).await;
                let Some(exec) = ticker.exec() else { return };
                let clusters = exec.clusters().unwrap_or_default();
                readers.retain(|cluster, _| clusters.contains(cluster));
                pause = crate::scaled(READ_EVERY);
                for cluster in clusters {
                    let Some(node) = ControlPlane::find(&exec.0, &cluster) else { continue };
                    pause = pause.min(exec.read_cluster(&node, readers.entry(cluster).or_default()).await);
                }
            }
        });
    }

    /// Learns of the last change of a cluster. If it is news, the cluster's API is read at once.
    pub(crate) fn cluster_changed(&self, cluster: &Name, changed: Millis) {
        if self.is_kubernetes(cluster)
            && std::mem::replace(
                &mut self.0.watched.lock().entry(cluster.clone()).or_default().changed,
                changed,
            ) != changed
        {
            self.0.read_now.notify_one();
        }
    }

    /// Has the cluster's API read at once, and then often until the cluster is healthy.
    pub(crate) fn read_until_healthy(&self, cluster: &Name) {
        self.0.watched.lock().entry(cluster.clone()).or_default().is_recovering = true;
        self.0.read_now.notify_one();
    }

    /// Reads a cluster once. Returns when to read it again.
    async fn read_cluster(&self, node: &ControlPlane, reader: &mut Reader) -> Duration {
        let (cluster, begun) = (&node.cluster, Instant::now());
        let (changed, is_recovering) = {
            let mut all = self.0.watched.lock();
            let observed = all.entry(cluster.clone()).or_default();
            (observed.changed, std::mem::take(&mut observed.is_recovering))
        };
        let members = || self.0.watched.lock().get(cluster).and_then(|observed| observed.members.clone());
        if reader.changed.0 != changed || is_recovering {
            (reader.changed, reader.summary) = ((changed, 0), None);
        }
        let (mut health, workloads) = match read(node, reader, members).await {
            Ok((health, workloads, others)) => {
                self.ask_pods(cluster, others);
                (health, workloads)
            }
            Err(error) => {
                tracing::debug!(%cluster, "cannot read the cluster's API: {error}");
                (unreadable(&error), Workloads::default())
            }
        };
        health.after = changed;
        let is_healthy = health.starting.is_none() && !health.troubles.iter().any(|trouble| trouble.core);
        let mut all = self.0.watched.lock();
        let observed = all.entry(cluster.clone()).or_default();
        judge::date(&mut health, observed.health.as_ref());
        (observed.health, observed.workloads) = (Some(health), workloads);
        reader.changed.1 = if is_healthy { READ_SOON.1 } else { reader.changed.1.saturating_add(1) };
        match reader.changed.1 {
            readings if readings < READ_FIRST.1 => (begun.elapsed() * 4).clamp(READ_FIRST.0, READ_SOON.0),
            readings if readings < READ_SOON.1 => READ_SOON.0,
            _ => READ_EVERY,
        }
    }
}

/// The health of a cluster that this node cannot read.
fn unreadable(error: &ApiError) -> KubernetesHealth {
    let reason = match error {
        _ if error.is_unauthorized() || error.is_forbidden() => {
            format!(
                "refuses qb's executor: {error}; check its flags for authentication and its admission webhooks"
            )
        }
        ApiError::Other(_) => format!("cannot be queried: {error}"),
        _ => format!("does not answer: {error}"),
    };
    let trouble = Trouble::of_core(API_SERVER, reason);
    KubernetesHealth { read: clock::now(), troubles: vec![trouble], ..KubernetesHealth::default() }
}

/// The same as [`connect`], for a node that may be a worker.
pub(crate) async fn connect_own(
    inner: &crate::service::exec::Inner,
    cluster: &qb_model::ids::Name,
) -> Result<Api, ApiError> {
    let node = ControlPlane::find(inner, cluster);
    connect(&node.ok_or_else(|| ApiError::Other("this machine is not a control plane node".to_owned()))?)
        .await
}

/// All pages of a list. With a name, only objects of that name, and their rows hold them.
async fn list(
    api: &mut Api,
    mut of: Collection,
    only: Option<&str>,
    mut take: impl FnMut(&Table),
) -> Result<(), ApiError> {
    if let Some(name) = only {
        of = of.fields(&format!("metadata.name={name}"));
    }
    let mut pages = Pages::tables(of, PAGE, only.is_some());
    while let Some(page) = pages.next::<Table>(api).await? {
        take(&page);
    }
    Ok(())
}

async fn read(
    node: &ControlPlane,
    reader: &mut Reader,
    members: impl FnOnce() -> Option<Membership>,
) -> Result<(KubernetesHealth, Workloads, Vec<OtherPod>), ApiError> {
    let api = &mut connect(node).await?.with_timeout(PAGE_LIMIT);
    let (mut lists, mut namespaces) = (Lists::default(), Vec::new());
    list(api, Resource::Nodes.all(), None, |page| lists.add_nodes(page)).await?;
    if let Some(mut members) = members().filter(|members| !members.is_restoring) {
        if crate::lifecycle::adoption::is_adopted(&node.dir) {
            // It may have workers that the site does not know.
            members.changing.extend(lists.node_names().cloned());
        }
        lists.compare_nodes(&members);
    }
    let names = |page: &Table| namespaces.extend(page.cells(["Name"]).map(|[name]| name));
    list(api, Resource::Namespaces.all(), None, names).await?;
    for namespace in namespaces {
        if lists.pods() >= MOST_PODS {
            break;
        }
        list(api, Resource::Pods.within(&namespace), None, |page| lists.add_pods(&namespace, page)).await?;
    }
    // The table says `Error` of a pod that a shutdown ended, as of one that crashed.
    lists.remove_pods(&reader.failed.ended(api, &lists.failed_pods(), Instant::now()).await?);
    for kind in Kind::ALL {
        let mut names = BTreeSet::new();
        let unready = |page: &Table| workloads::unready(kind, page);
        list(api, kind.resource().all(), None, |page| {
            names.extend(unready(page).into_iter().map(|w| w.name));
        })
        .await?;
        for name in names.iter().take(MOST_NAMES) {
            list(api, kind.resource().all(), Some(name), |page| lists.workloads.extend(unready(page)))
                .await?;
        }
    }
    if lists.workloads.iter().any(|workload| workload.lacks_pods) {
        // Without the events, the workload is still reported.
        lists.add_causes(&inspect::warnings(api).await.unwrap_or_default());
    }
    read_claims(api, &mut lists).await?;
    let (mut allocatable, mut cordoned, mut nodes) = (Capacity::default(), BTreeMap::new(), Vec::new());
    api.for_each(Resource::Nodes.all(), 50, |node: Node| {
        lists.pressed.extend(objects::judge_node(&node, &mut allocatable));
        cordoned.extend(objects::cordoned_since(&node, clock::now()));
        lists.ready_since.extend(objects::ready_since(&node));
        nodes.push(node);
    })
    .await?;
    // The active scheduler and controller manager renew their leases every two seconds.
    let leases = Resource::Leases.within("kube-system");
    api.for_each(leases, PAGE, |lease: Lease| {
        if ["kube-scheduler", "kube-controller-manager"].contains(&lease.metadata.name.as_str()) {
            lists.leases.push((lease.metadata.name, lease.spec.renew_time.unwrap_or_default()));
        }
    })
    .await?;
    let summary = whole_pods::read(api, reader.summary.take(), nodes, lists.pods()).await?;
    let (requested, losses) = (summary.requested, Some(summary.losses.clone()));
    reader.summary = Some(summary);
    let networks = network::on_host::networks(&node.dir)?;
    let own = networks.pods_of(node.own_member()?.slot);
    let others = lists.pods_to_ask(|address| {
        let address = Subnet::host(address);
        networks.pods.holds(address) && !own.is_some_and(|own| own.holds(address))
    });
    let (health, workloads) = lists.judge(&mut reader.waiting, Instant::now(), clock::now());
    let server = (node.own_member()?.address, qb_drivers::kubeadm::API_SERVER_PORT).into();
    let api_names =
        crate::security::certificates::serving::served_names(&node.root, server).await.unwrap_or_default();
    Ok((
        KubernetesHealth { allocatable, requested, api_names, cordoned, losses, ..health },
        workloads,
        others,
    ))
}

/// Reads the claims that have no volume.
async fn read_claims(api: &mut Api, lists: &mut Lists) -> Result<(), ApiError> {
    let (mut names, mut classes) = (BTreeSet::new(), BTreeMap::new());
    let mut add = |page: &Table| {
        names.extend(workloads::unbound(page, &BTreeMap::new()).into_iter().map(|claim| claim.name));
    };
    list(api, Resource::PersistentVolumeClaims.all(), None, &mut add).await?;
    if names.is_empty() {
        return Ok(());
    }
    list(api, Resource::StorageClasses.all(), None, |page| classes.extend(workloads::classes(page))).await?;
    for name in names.iter().take(MOST_NAMES) {
        let add = |page: &Table| lists.claims.extend(workloads::unbound(page, &classes));
        list(api, Resource::PersistentVolumeClaims.all(), Some(name), add).await?;
    }
    Ok(())
}
