//! Enforces the NetworkPolicy objects of a cluster whose pod network is qb's own.
//!
//! ```text
//!   policies ── none: nothing else is read, and there is no rule
//!       └─ with namespaces and pods ──> Rules of this node ── changed? ──> helper: policies.json, iptables
//! ```
//! Each node decides for its own pods. It reads the API with its kubelet's certificate, to which control plane nodes give
//! the right.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: hands changed rules to the helper |
//! | `standby.rs` | does the same as a service of its own while the executor does not run |
//! | `follow.rs` | follows the API |
//! | `mirror.rs` | keeps a copy of one list of the API |
//! | `objects.rs` | what is read of policies, pods and namespaces. Pure |
//! | `rules.rs` | what these allow each pod of this node. Pure |
//! | `chains.rs` | the same for iptables. Pure |
//! | `on_host.rs` | in the helper: stores the rules and sets them |

mod chains;
mod follow;
mod mirror;
pub(crate) mod objects;
pub(crate) mod on_host;
pub(crate) mod rules;
pub(crate) mod standby;

use std::sync::{Arc, Weak};
use std::time::Duration;

use hyper::StatusCode;
use qb_model::alerts::Metric;
use qb_model::ids::Name;
use qb_model::settings::Subnet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cluster_dir::cluster_dir;
use crate::exec::{Exec, Inner};
use crate::jobs::order::{HostJob, Lane, Work};
use crate::jobs::runner::Task;
use crate::kubernetes::control_plane::ControlPlane;
use crate::network;
use crate::tls::client::ClientError;
use crate::watch::WatchError;
use follow::{Node, follow};
use rules::{Cluster, Rules};

/// Pause before the API is asked again. It doubles while that fails, up to the second value.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// Time limit of a request, and of setting the rules.
const LIMIT: Duration = Duration::from_secs(60);
/// The executor rewrites this file while it runs. `standby.rs` of older releases depends on the path and the interval.
const HEARTBEAT: &str = "/run/qb/exec/heartbeat";
const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);

impl Exec {
    /// Starts following the policies of this machine's cluster. It ends with this executor.
    pub(crate) fn start_policies(&self) {
        if self.0.helpers().is_err() {
            // Without helpers there are no clusters of the driver `kubeadm`.
            return;
        }
        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            while inner.strong_count() > 0 {
                // First the pause: an executor that crashes right after each start does not count as running.
                sleep(HEARTBEAT_EVERY).await;
                if let Err(error) = std::fs::write(HEARTBEAT, b"\n") {
                    tracing::debug!("cannot write {HEARTBEAT}: {error}");
                }
            }
        });
        let inner = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut pause = RETRY.0;
            while inner.strong_count() > 0 {
                let begun = tokio::time::Instant::now();
                if let Some(node) = Enforcer::find(&inner) {
                    let Err(error) = follow(&node).await;
                    node.report(&error);
                }
                pause = if begun.elapsed() > RETRY.1 { RETRY.0 } else { RETRY.1.min(pause * 2) };
                sleep(pause).await;
            }
        });
    }
}

/// This node in a cluster.
struct Enforcer {
    inner: Weak<Inner>,
    cluster: Name,
    /// The network of its pods.
    own: Subnet,
}

impl Enforcer {
    /// A machine is in one cluster at most.
    fn find(inner: &Weak<Inner>) -> Option<Self> {
        let exec = Exec(inner.upgrade()?);
        exec.clusters().ok()?.into_iter().find_map(|cluster| {
            let own =
                network::on_host::own_pods(&exec.0.root.sub(&cluster_dir(&cluster).ok()?).ok()?).ok()??;
            Some(Self { inner: inner.clone(), cluster, own })
        })
    }

    fn inner(&self) -> Result<Arc<Inner>, WatchError> {
        self.inner.upgrade().ok_or_else(|| WatchError::Files("the executor ends".to_owned()))
    }

    /// Records a failure for the alert. An API that does not answer has alerts of its own.
    fn report(&self, error: &WatchError) {
        tracing::debug!(cluster = %self.cluster, "cannot follow network policies: {error}");
        let is_own = matches!(
            error,
            WatchError::Files(_)
                | WatchError::Form
                | WatchError::Client(ClientError::Refused(_, StatusCode::FORBIDDEN))
        );
        if let Ok(inner) = self.inner() {
            inner.watched().entry(self.cluster.clone()).or_default().of_policies =
                is_own.then(|| Metric::PoliciesStale.at(1, error.to_string()));
        }
    }
}

impl Node for Enforcer {
    fn control_plane(&self) -> Option<ControlPlane> {
        ControlPlane::find(&*self.inner.upgrade()?, &self.cluster)
    }

    async fn enforce(&self, objects: Option<Cluster>) -> Result<(), WatchError> {
        let (inner, own) = (self.inner()?, self.own);
        // Thousands of pods take a while, and the executor has to answer meanwhile.
        let decide =
            move || objects.map(|objects| (objects.rules(own), objects.isolated())).unwrap_or_default();
        let (rules, isolated): (Rules, _) =
            tokio::task::spawn_blocking(decide).await.map_err(|e| WatchError::Files(e.to_string()))?;
        let dir = cluster_dir(&self.cluster).ok().and_then(|at| inner.root.sub(&at).ok());
        if dir.and_then(|dir| on_host::stored(&dir).ok()).as_ref() != Some(&rules) {
            inner.check_not_held()?;
            let job = HostJob::new(self.cluster.clone(), Work::Policies(rules));
            let task = Task { lane: Lane::Peers, title: "network policies", job, limit: LIMIT };
            inner.runner.run(inner.helpers()?, task, &CancellationToken::new(), |_| ()).await?;
        }
        let mut all = inner.watched();
        let observed = all.entry(self.cluster.clone()).or_default();
        (observed.isolated, observed.of_policies) = (isolated, None);
        Ok(())
    }
}
