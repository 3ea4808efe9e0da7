//! A cluster's options, add-ons, labels and taints. Signed intents define the desired state, and are verified
//! here. Labels, taints and add-ons that no intent names are never changed: removing one needs an intent, too.

pub(crate) mod on_host;

use std::time::Duration;

use qb_drivers::addons::Addon;
use qb_drivers::marks::NodeMarks;
use qb_model::action::Action;
use qb_model::ids::Name;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::host::jobs::order::{HostJob, Lane, Maintained, Work};
use crate::host::jobs::runner::Task;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::limits::REQUEST_INTENTS;
use crate::service::progress::{StageError, StepError};

/// What the job does, for people.
const TITLE: &str = "update labels and add-ons";
/// Time limit besides that for each item.
const MARGIN: Duration = Duration::from_secs(30);
/// Time limit for one item: some requests and one `kubectl apply`, at a slow API server.
const EACH: Duration = Duration::from_secs(240);

/// A request to update options, add-ons, labels and taints. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredStateRequest {
    /// The cluster.
    pub cluster: Name,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The newest intent of each object, at most [`REQUEST_INTENTS`].
    pub intents: Vec<CitedIntent>,
}

/// What verified intents want in one cluster. Only [`Exec::verify_desired_state`] makes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedDesiredState {
    cluster: Name,
    items: Vec<Maintained>,
    /// Whether the recorded options are to be rolled out.
    options: bool,
}

impl Exec {
    /// Verifies that administrators signed the intents.
    ///
    /// # Errors
    /// The trust log or an intent is not valid, or an intent is about something else.
    pub fn verify_desired_state(
        &self,
        request: &DesiredStateRequest,
    ) -> Result<VerifiedDesiredState, AccessError> {
        if request.intents.len() > REQUEST_INTENTS {
            let have = request.intents.len();
            return Err(AccessError::Intent(format!(
                "there are {have} intents in one request, at most {REQUEST_INTENTS} are allowed"
            )));
        }
        let trust = self.admins(&request.grounds)?;
        let (mut items, mut options) = (Vec::new(), false);
        let purpose = format!("set labels or add-ons of {}", request.cluster);
        for intent in &request.intents {
            let accepted = intent.verify(self, &trust, &purpose, |action| match action {
                Action::ClusterConfigure(new) if new.cluster == request.cluster => {
                    options = true;
                    Some(())
                }
                other => wanted_by(&request.cluster, other).map(|item| items.push(item)),
            });
            accepted.map_err(AccessError::Intent)?;
        }
        Ok(VerifiedDesiredState { cluster: request.cluster.clone(), items, options })
    }

    /// Updates the cluster to match the intents. Can be repeated.
    ///
    /// # Errors
    /// What failed, why, and what to do.
    pub async fn apply_desired_state(
        &self,
        verified: VerifiedDesiredState,
        stop: &CancellationToken,
    ) -> Result<(), StageError> {
        let done = self.dispatch_desired_state(verified, stop).await;
        done.map_err(|e| StageError::of_one_step(TITLE, e))
    }

    async fn dispatch_desired_state(
        &self,
        verified: VerifiedDesiredState,
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        let VerifiedDesiredState { cluster, items, options } = verified;
        self.0.check_not_held()?;
        self.0.check_has_cluster(&cluster)?;
        self.0.check_not_adopted(&cluster)?;
        if options {
            crate::config::options::publish::publish(&self.0, &cluster).await?;
            if items.is_empty() {
                return Ok(());
            }
        }
        self.run_maintained(&cluster, items, stop).await
    }

    /// Has the helper update these items.
    pub(crate) async fn run_maintained(
        &self,
        cluster: &Name,
        items: Vec<Maintained>,
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        let many = u32::try_from(items.len()).unwrap_or(u32::MAX);
        let task = Task {
            lane: Lane::DesiredState,
            title: TITLE,
            limit: EACH * many + MARGIN,
            job: HostJob::new(cluster.clone(), Work::Maintain(items)),
        };
        self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await.map(drop)
    }
}

/// What an intent wants in the cluster; none if it is about something else.
fn wanted_by(name: &Name, action: Action) -> Option<Maintained> {
    let delete = action.named_objects().to_vec();
    match action.into_base() {
        Action::ClusterLabel { cluster, host, labels, taints, .. } if cluster == *name => {
            Some(Maintained::Marks(NodeMarks { host, labels, taints }))
        }
        Action::ClusterAddonSet { cluster, addon, manifest } if cluster == *name => {
            Some(Maintained::Addon(Addon { name: addon, manifest: Some(manifest), version: None, delete }))
        }
        Action::ClusterAddonRemove { cluster, addon } if cluster == *name => {
            Some(Maintained::Addon(Addon::removed(addon, delete)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
