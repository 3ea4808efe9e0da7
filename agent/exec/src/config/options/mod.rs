//! Applies the options of a Kubernetes cluster.
//!
//! ```text
//!   signed intents ──> each node's agent ──> its executor verifies them ──> flags, files, kubelet
//!                                                                            ^          │
//!   one control plane node ──> ConfigMap qb-options: when, and which keys ───┘          │
//!              ^────────────────────── annotation of each Node: applied ────────────────┘
//! ```
//! A node asks for a permit before it restarts anything. Control plane nodes ask by name, so that an option which fails on the
//! first reaches no other. The ConfigMap repeats the values, which executors of 0.2.0 read. While
//! they differ from the signed ones, a node keeps what it has applied.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in every executor: reads what is published |
//! | `round.rs` | in every executor: applies it when it is this node's turn |
//! | `turns.rs` | on control plane nodes: ends the pause between rounds when a change advances |
//! | `publish.rs` | in one executor: publishes, waits for all nodes, writes Secrets anew |
//! | `kubelets.rs` | in the same executor: compares the configuration of the running kubelets with the options |
//! | `hardening.rs` | on control plane nodes: approves certificates of kubelets, closes `cluster-info` |
//! | `audit_log.rs` | digests of the API's audit log, for the site's chain |
//! | `endpoints.rs` | on control plane nodes: further names in the API server's certificate |
//! | `network.rs` | in every executor: follows the options for the network, also before this node joins |
//! | `stored.rs` | what was applied last |
//! | `processes.rs` | in the helper: compares the running processes with the options |
//! | `on_host.rs` | in the helper: changes the files, and puts them back if the API server or the kubelet does not start |
//! | `change.rs` | a file that is to change |
//! | `kubelet_health.rs` | in the helper: waits until a restarted kubelet stays healthy |
//! | `pods.rs` | in the helper: ends old pods of the control plane, so that the new ones start at once |

pub(crate) mod audit_log;
pub(crate) mod change;
pub(crate) mod endpoints;
mod hardening;
pub(crate) mod kubelet_health;
mod kubelets;
pub(crate) mod network;
pub(crate) mod on_host;
pub(crate) mod pods;
pub(crate) mod processes;
pub(crate) mod publish;
mod round;
pub(crate) mod stored;
mod turns;

use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_drivers::kube::{ConfigMap, Node, ROLE_LABELS};
use qb_drivers::kubeadm::API_SERVER_PORT;
use qb_drivers::options::{Options, Published};
use qb_model::alerts::Metric;
use qb_model::assignment::history::{Object, Owner};
use qb_model::fields::{self, ObjectId};
use qb_model::ids::Name;
use tokio::time::Instant;

use crate::host::cluster_dir::cluster_dir;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::Resource::{ConfigMaps, Nodes};
use crate::kubernetes::client::{Api, ApiError};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect;
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::exec::control_loop::Ticker;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;
use round::Outcome;

/// The ConfigMap's namespace and name.
const MAP: (&str, &str) = ("kube-system", "qb-options");
/// The annotation with the mark of what a node has applied.
const APPLIED: &str = "qb.io/options";
/// The label that kubeadm gives control plane nodes.
const CONTROL_PLANE: &str = ROLE_LABELS[0];
/// The value of `secrets` in the ConfigMap until all Secrets are written with the current key.
const MIXED: &str = "mixed";
/// How often the API is read while something changes, and otherwise. Clusters without options are not read at rest.
const READ_EVERY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(120));
/// How long it is read often after a change.
const HURRY: Duration = Duration::from_secs(180);
/// Time limit of applying them, with two starts of the API server.
const JOB_LIMIT: Duration = Duration::from_secs(600);

/// The ConfigMap, and what it publishes; none if there is none. A damaged one publishes nothing, and is overwritten.
async fn read_published(api: &mut Api) -> Result<Option<(ConfigMap, Published)>, ApiError> {
    let map = match api.find::<ConfigMap>(&ConfigMaps.within(MAP.0).named(MAP.1)).await {
        // Kubelets get the right together with the first options.
        Err(error) if error.is_forbidden() => None,
        map => map?,
    };
    let published = map.as_ref().and_then(|map| Published::parse(map.data.get("published")?));
    Ok(map.map(|map| (map, published.unwrap_or_default())))
}

/// The options that this executor has verified, and their record; none before the agent has passed any on.
pub(crate) fn signed_options(inner: &Inner, cluster: &Name) -> Result<Option<(Options, Object)>, StepError> {
    let history =
        inner.history(Owner::Cluster(cluster)).map_err(|why| StepError::new(why, "it is tried again"))?;
    let object = history.object(&ObjectId::options(cluster));
    Ok(object.and_then(|object| Some((fields::values(&object.in_force()?), object.clone()))))
}

/// The nodes with this label, or all.
async fn nodes(api: &mut Api, label: &str) -> Result<Vec<Node>, ApiError> {
    api.list(&Nodes.all().labels(label)).await
}

fn has_applied(node: &Node, published: &Published) -> bool {
    node.metadata.annotations.get(APPLIED) == Some(&published.mark())
}

/// Follows the options of this machine's cluster for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    let (mut hurry_until, mut next, mut was_busy) = (Instant::now(), Instant::now(), false);
    let (mut failed, mut turns, mut pause) = (None, turns::Turns::default(), READ_EVERY.0);
    let mut network = network::Follower::default();
    while let Some(exec) = ticker.next_tick(std::mem::replace(&mut pause, READ_EVERY.0)).await {
        // An order may rewrite manifests. Other work holds the lock only for a moment.
        let is_busy = exec.0.running.try_lock().is_err();
        if exec.0.options_changed.swap(false, Ordering::Relaxed)
            || (std::mem::replace(&mut was_busy, is_busy) && is_busy)
        {
            hurry_until = Instant::now() + HURRY;
        }
        let is_hurried = Instant::now() < hurry_until;
        if !is_hurried && Instant::now() < next {
            continue;
        }
        next = Instant::now() + READ_EVERY.1;
        let clusters = exec.clusters().unwrap_or_default();
        let Some(cluster) =
            clusters.iter().find(|cluster| exec.is_kubernetes(cluster) && !exec.0.is_adopted(cluster))
        else {
            continue;
        };
        let has_alert = exec.0.watched.lock().get(cluster).is_some_and(|own| own.unsigned_options.is_some());
        // Without options a worker has nothing to follow, unless an order is making it a control plane node.
        if (is_hurried && (is_busy || ControlPlane::find(&exec.0, cluster).is_some()))
            || has_alert
            || exec.stored_options(cluster).is_some()
            || matches!(signed_options(&exec.0, cluster), Ok(Some(_)))
        {
            // First and without the API, which this node may not reach before.
            let has_network = match network.follow(&exec.0, cluster).await {
                Ok(true) => true,
                Ok(false) => {
                    hurry_until = Instant::now() + HURRY;
                    false
                }
                Err(error) => {
                    exec.0.watched.lock().entry(cluster.clone()).or_default().of_options =
                        Some(Metric::OptionsStale.at(1, &error.text));
                    false
                }
            };
            let mut outcome = exec.follow_options(cluster, has_network, &mut failed).await;
            if matches!(outcome, Ok(Outcome::Applied(Ok(())))) {
                hurry_until = Instant::now() + HURRY;
                // The next node waits for this one's confirmation.
                outcome = exec.follow_options(cluster, has_network, &mut failed).await;
            }
            match outcome {
                Ok(Outcome::Idle) => {}
                Ok(Outcome::InProgress | Outcome::Applied(_)) => hurry_until = Instant::now() + HURRY,
                // An API that does not answer has alerts of its own.
                Err(error) => tracing::debug!(%cluster, "cannot read the cluster's options: {error}"),
            }
            if Instant::now() < hurry_until && ControlPlane::find(&exec.0, cluster).is_some() {
                pause = turns.await_news(&exec.0, cluster).await;
            }
        }
    }
}

impl Exec {
    fn stored_options(&self, cluster: &Name) -> Option<Published> {
        stored::stored(&self.0.root.sub(&cluster_dir(cluster).ok()?).ok()?).ok()?
    }

    /// Applies the signed options if it is this node's turn. `failed` is what could not be applied, and when it may be tried
    /// again: each try restarts the API server twice. `has_network` says whether the options for the network are in force.
    async fn follow_options(
        &self,
        cluster: &Name,
        has_network: bool,
        failed: &mut Option<(Published, Instant)>,
    ) -> Result<Outcome, ApiError> {
        let control = ControlPlane::find(&self.0, cluster);
        // The balancer passes over an API server that cannot read Secrets, and it may be the only one.
        let open = async || match &control {
            Some(node) => match connect(node).await {
                Ok(own) => Ok(own),
                Err(_) => connect_as_kubelet().await,
            },
            None => connect_as_kubelet().await,
        };
        let mut api = open().await?;
        let found = read_published(&mut api).await?;
        let (exists, (map, published)) = (found.is_some(), found.unwrap_or_default());
        let (signed, record) = signed_options(&self.0, cluster)?.unzip();
        let was_signed = |name: &str| record.as_ref().is_some_and(|record| record.was_named(name));
        if control.is_some() {
            let names = published.unsigned(signed.as_ref(), was_signed).join(", ");
            let detail = format!("{names}; set them with `qb cluster set {cluster}`");
            self.0.watched.lock().entry(cluster.clone()).or_default().unsigned_options =
                (!names.is_empty()).then(|| Metric::OptionsUnsigned.at(1, detail));
        }
        let applied = self.stored_options(cluster);
        let wanted =
            published.for_node(signed.as_ref(), was_signed, applied.as_ref(), map.text("secrets") == MIXED);
        let is_signed = exists && signed.as_ref() == Some(&published.options);
        if !is_signed && wanted == Published::default() {
            return Ok(Outcome::Idle);
        }
        let name = node_name().await?;
        if let Some(node) = &control {
            hardening::keep(&self.0, node, &name, &mut api, &wanted).await?;
        }
        let round =
            round::Round { cluster, name, control, api, published, is_signed, wanted, has_network, failed };
        self.reconcile(round).await
    }

    async fn apply_options(
        &self,
        cluster: &Name,
        control: Option<ControlPlane>,
        published: Published,
    ) -> Result<(), StepError> {
        self.0.check_not_held()?;
        let server = control
            .map(|node| node.own_member())
            .transpose()?
            .map(|own| format!("{}:{API_SERVER_PORT}", own.address));
        let job = HostJob::new(cluster.clone(), Work::Options { published, server });
        let task = Task { lane: Lane::Options, title: "apply the cluster's options", job, limit: JOB_LIMIT };
        self.0.run_job(task).await.map(drop)
    }
}
