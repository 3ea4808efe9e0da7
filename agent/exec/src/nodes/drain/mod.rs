//! The one drain of a node, which detaches, healing, maintenance and upgrades use; and the release, in which a control
//! plane node drains another node, removes its etcd member and deletes its node object.
//!
//! | file | what |
//! |---|---|
//! | `blockers.rs` | the options of a drain; which pods must leave, and which never could. Pure |
//! | `choices.rs` | verifies the site's policy for drains |
//! | `controllers.rs` | whether kube-controller-manager is active. Pure |
//! | `state.rs` | what a drain does next, when it is taken back, and whether evicted pods are replaced. Pure |
//! | `report.rs` | words what it waits for. Pure |
//! | `api.rs` | carries that out at the API server |
//! | `preview/` | says in a plan what a drain would meet |
//! | `stored.rs` | keeps a drain in a file |
//! | `rights.rs` | lets kubelets read budgets and workloads |
//! | `mod.rs` | release: verifies that signed intents make the node leave, and reports progress |
//! | `leaving.rs` | release: drains the node |
//! | `on_host.rs` | release, in the helper: etcd member, node object |

pub(crate) mod api;
#[cfg(test)]
mod api_tests;
pub(crate) mod blockers;
pub(crate) mod choices;
mod controllers;
mod leaving;
pub(crate) mod on_host;
pub(crate) mod preview;
mod report;
pub(crate) mod rights;
pub(crate) mod state;
#[cfg(test)]
mod state_tests;
pub(crate) mod stored;

use std::time::Duration;

use qb_drivers::kube::Node;
use qb_model::action::{Action, NodeRole};
use qb_model::assignment::{Assignment, AssignmentError, Grounds};
use qb_model::basics::driver::capabilities;
use qb_model::drain::{DrainKind, DrainOptions};
use qb_model::ids::Digest;
use qb_model::removal::{VerifiedRemoval, verify_removal_under};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::host::clock;
use crate::host::cluster_dir::cluster_dir;
use crate::host::jobs::order::{HostJob, Lane, LeavingNode, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::Resource;
use crate::kubernetes::watch::connect_balanced;
use crate::security::access::CitedIntent;
use crate::service::exec::Exec;
use crate::service::exec::{NodeError, OrderError};
use crate::service::progress::{StageError, StepError, StepProgress, StepState};
use api::NodeApi;
use blockers::Options;
use stored::DrainFile;

/// For how long the helper may make no progress.
const HELPER_LIMIT: Duration = Duration::from_secs(180);

/// A request to take a node out of a cluster. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalRequest {
    /// The order of the node that leaves.
    pub order: Assignment,
    /// The signed intents that the order cites.
    pub grounds: Grounds,
    /// The site's policy for drains, if it has one.
    #[serde(default)]
    pub drain_policy: Option<CitedIntent>,
}

/// A verified removal of a node, with the options of its drain. Only [`Exec::verify_removal`] makes one.
#[derive(Debug)]
pub struct VerifiedDrain {
    release: VerifiedRemoval,
    options: Options,
}

impl Exec {
    /// Verifies that signed intents make the node leave, and that this node may take it out.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify_removal(&self, request: RemovalRequest) -> Result<VerifiedDrain, OrderError> {
        let (site, me) = (self.site()?, self.node().ok_or(NodeError::Unknown)?);
        let mut floor = self.0.floor();
        let trust =
            self.accept_trust_log(&mut floor, &request.grounds.charter, &request.grounds.trust_log)?;
        // Generations are not compared, since each node has its own.
        let lowest = floor.for_other(site, me);
        drop(floor);
        let policy = choices::verify_policy(self, request.drain_policy.as_ref(), &trust)
            .map_err(|why| AssignmentError::Intent { what: "drain policy", why })?;
        let release = verify_removal_under(&trust, request.order, &request.grounds, &lowest)?;
        self.check_order_of_other(release.order(), &request.grounds)?;
        let chosen = DrainOptions::new(DrainKind::Detach, release.action().drain_choices(), policy);
        let is_revoked = matches!(release.action(), Action::NodeRevoke { .. });
        Ok(VerifiedDrain { release, options: Options { is_revoked, ..chosen.into() } })
    }

    /// Takes a node out of the cluster. If it has to wait, for instance for a disruption budget, that is reported as
    /// progress. An interrupted release can be repeated and continues where it stopped.
    ///
    /// # Errors
    /// What failed, why, and what to do.
    pub async fn remove_node(
        &self,
        verified: VerifiedDrain,
        progress: watch::Sender<Vec<StepProgress>>,
        stop: &CancellationToken,
    ) -> Result<(), StageError> {
        let title = format!("remove {} from the cluster", verified.release.member().host);
        let report = |state, detail: &str| {
            let (step, since, title) = (1, clock::now(), title.clone());
            progress.send_if_modified(|all| {
                let new = StepProgress { step, title, state, since, detail: detail.to_owned() };
                let news = all.first().is_none_or(|old| (old.state, &old.detail) != (state, &new.detail));
                if news {
                    *all = vec![new];
                }
                news
            });
        };
        report(StepState::Applying, "");
        let done = self.drain_and_remove(&verified, stop, |line| report(StepState::Applying, line)).await;
        done.inspect(|()| report(StepState::Done, "")).map_err(|error| {
            report(StepState::Failed, &error.text);
            StageError::of_one_step(&title, error)
        })
    }

    async fn drain_and_remove(
        &self,
        VerifiedDrain { release, options }: &VerifiedDrain,
        stop: &CancellationToken,
        on_status: impl Fn(&str),
    ) -> Result<(), StepError> {
        let (order, member) = (release.order(), release.member());
        if !capabilities(order.driver.as_str()).kubernetes {
            return Err(StepError::new(
                format!("driver {} does not release nodes", order.driver),
                "its nodes leave by themselves: there is nothing to do",
            ));
        }
        self.0.check_not_held()?;
        self.0.check_not_adopted(&order.cluster)?;
        let Some(dir) = cluster_dir(&order.cluster).ok().filter(|at| self.0.root.has_dir(at)) else {
            return Err(StepError::new(
                format!("this machine is not a member of cluster {}", order.cluster),
                "only a control plane node of the cluster can release others: see `qb cluster list`",
            ));
        };
        let helpers = self.0.helpers()?;
        let path = format!("{dir}/drain-{}.json", member.host);
        let file = DrainFile { root: &self.0.root, path: &path };
        // It stays the same drain, which knows whose the cordon is, when members change or an order brings new choices.
        let id = Digest(Sha256::digest(format!("{}/{}", order.node, order.generation.0)).into());
        let drain = async {
            // A dead member weakens etcd, so its removal does not queue behind workers.
            let _turn = if member.role == NodeRole::Worker { Some(leaving::TURN.lock().await) } else { None };
            let mut api = connect_balanced(&self.0, &order.cluster).await?;
            // A policy for healing names no node, so the role in the order is only the agent's word.
            if matches!(release.action(), Action::HealSet(_)) {
                let object = api.find::<Node>(&Resource::Nodes.named(member.host.as_str())).await?;
                if object.is_some_and(|node| node.is_control_plane()) {
                    return Err(StepError::new(
                        format!("{} is a control plane node, which healing never replaces", member.host),
                        "use `qb cluster detach` to remove it",
                    ));
                }
            }
            let mut node = NodeApi::new(api, member.host.as_str());
            leaving::drain(&mut node, (&order.cluster, id), options, &file, &on_status).await
        };
        stop.run_until_cancelled(drain).await.ok_or_else(StepError::cancelled)??;
        self.0.check_not_held()?;
        let lane = match member.role {
            NodeRole::ControlPlane => Lane::Member,
            NodeRole::Worker => Lane::Removal,
        };
        let leaver = LeavingNode {
            name: member.host.clone(),
            address: member.address.clone(),
            role: member.role,
            version: order.version.clone(),
        };
        let task = Task {
            lane,
            title: "remove a node",
            job: HostJob::new(order.cluster.clone(), Work::Removal(leaver)),
            limit: HELPER_LIMIT,
        };
        self.0.runner.run(helpers, task, stop, on_status).await?;
        file.remove()
    }
}
