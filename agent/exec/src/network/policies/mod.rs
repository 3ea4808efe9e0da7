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
mod objects;
pub(crate) mod on_host;
pub(crate) mod rules;
pub(crate) mod standby;

use std::sync::Arc;
use std::time::Duration;

use qb_model::alerts::Metric;
use qb_model::ids::Name;
use qb_model::settings::Subnet;

use crate::host::cluster_dir::cluster_dir;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::ApiError;
use crate::kubernetes::control_plane::ControlPlane;
use crate::network;
use crate::service::exec::Exec;
use crate::service::exec::control_loop::{Reconciler, Ticker};
use crate::service::progress::StepError;
use follow::{Node, follow};
use rules::{Cluster, Rules};

/// Pause before the API is asked again. It doubles while that fails, up to the second value.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// Time limit of a request, and of setting the rules.
const LIMIT: Duration = Duration::from_secs(60);
/// How long changes gather before rules are made of them.
const GATHER: Duration = Duration::from_millis(200);
/// The executor rewrites this file while it runs. `standby.rs` of older releases depends on the path and the interval.
const HEARTBEAT: &str = "/run/qb/exec/heartbeat";
const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);

/// Shows the standby that the executor runs.
pub(crate) async fn heartbeat(ticker: Ticker) {
    // First the pause: an executor that crashes right after each start does not count as running.
    while ticker.next_tick(HEARTBEAT_EVERY).await.is_some() {
        if let Err(error) = std::fs::write(HEARTBEAT, b"\n") {
            tracing::debug!("cannot write {HEARTBEAT}: {error}");
        }
    }
}

/// Follows the policies of this machine's cluster for as long as the executor runs. Changes in the API trigger its rounds.
pub(crate) async fn run(ticker: Ticker) {
    let mut pause = RETRY.0;
    while ticker.exec().is_some() {
        let begun = tokio::time::Instant::now();
        if let Some(node) = Enforcer::find(&ticker) {
            let Err(error) = follow(&node).await;
            node.report(&error);
        }
        pause = if begun.elapsed() > RETRY.1 { RETRY.0 } else { RETRY.1.min(pause * 2) };
        tokio::time::sleep(pause).await;
    }
}

/// This node in a cluster.
struct Enforcer<'a> {
    ticker: &'a Ticker,
    cluster: Name,
    /// The network of its pods.
    own: Subnet,
}

impl<'a> Enforcer<'a> {
    /// A machine is in one cluster at most.
    fn find(ticker: &'a Ticker) -> Option<Self> {
        let exec = ticker.exec()?;
        exec.clusters().ok()?.into_iter().find_map(|cluster| {
            let own =
                network::on_host::own_pods(&exec.0.root.sub(&cluster_dir(&cluster).ok()?).ok()?).ok()??;
            Some(Self { ticker, cluster, own })
        })
    }

    /// Records a failure for the alert. An API that does not answer has alerts of its own.
    fn report(&self, error: &ApiError) {
        tracing::debug!(cluster = %self.cluster, "cannot follow network policies: {error}");
        let is_own = error.is_forbidden() || matches!(error, ApiError::Other(_) | ApiError::InvalidResponse);
        if let Some(exec) = self.ticker.exec() {
            exec.0.watched.lock().entry(self.cluster.clone()).or_default().of_policies =
                is_own.then(|| Metric::PoliciesStale.at(1, error.to_string()));
        }
    }
}

impl Node for Enforcer<'_> {
    fn control_plane(&self) -> Option<ControlPlane> {
        ControlPlane::find(&self.ticker.exec()?.0, &self.cluster)
    }

    async fn enforce(&self, objects: Option<Cluster>) -> Result<(), ApiError> {
        let exec = self.ticker.exec().ok_or_else(StepError::cancelled)?;
        exec.reconcile(Update { cluster: self.cluster.clone(), own: self.own, objects }).await?;
        Ok(())
    }
}

/// One update of this node's rules.
struct Update {
    cluster: Name,
    own: Subnet,
    objects: Option<Cluster>,
}

impl Reconciler for Update {
    type Observed = (Option<Cluster>, Subnet, Option<Rules>);
    /// The rules, if they differ from those that are set; and the objects that they follow from.
    type Plan = (Option<Rules>, Self::Outcome);
    type Outcome = Option<Arc<Cluster>>;
    type Error = StepError;

    async fn observe(&mut self, exec: &Exec) -> Result<Self::Observed, StepError> {
        let dir = cluster_dir(&self.cluster).ok().and_then(|at| exec.0.root.sub(&at).ok());
        Ok((self.objects.take(), self.own, dir.and_then(|dir| on_host::stored(&dir).ok())))
    }

    fn decide((objects, own, stored): Self::Observed) -> Self::Plan {
        let rules = objects.as_ref().map(|all| all.rules(own)).unwrap_or_default();
        ((stored.as_ref() != Some(&rules)).then_some(rules), objects.map(Arc::new))
    }

    async fn act(&mut self, exec: &Exec, (rules, objects): Self::Plan) -> Result<Self::Outcome, StepError> {
        if let Some(rules) = rules {
            exec.0.check_not_held()?;
            let job = HostJob::new(self.cluster.clone(), Work::Policies(rules));
            exec.0.run_job(Task { lane: Lane::Peers, title: "network policies", job, limit: LIMIT }).await?;
        }
        Ok(objects)
    }

    fn report(&mut self, exec: &Exec, result: &Result<Self::Outcome, StepError>) {
        // A failure ends the watch, and is recorded with those of the API.
        let Ok(objects) = result else { return };
        let mut all = exec.0.watched.lock();
        let observed = all.entry(self.cluster.clone()).or_default();
        (observed.enforced, observed.of_policies) = (objects.clone(), None);
    }
}
