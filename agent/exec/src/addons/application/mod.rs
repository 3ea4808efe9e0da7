//! Hands an application to the helper, on one control plane node. The helper's steps are in `steps.rs`; `adjust.rs` prepares
//! objects for them, `generated` has the cluster's own passwords, and `pods.rs` looks at the pods of workloads that are not ready.

mod adjust;
mod generated;
mod pods;
mod source;
pub(super) mod steps;

use std::time::Duration;

use qb_drivers::addon_sets::Choice;
use qb_drivers::addon_sets::application::Ordered;
use qb_drivers::kube::Node;
use qb_model::action::AddonSecrets;
use qb_model::ids::Digest;
use tokio_util::sync::CancellationToken;

use super::VerifiedAddon;
use super::apply::{self, APPLIED};
use crate::host::dir::Dir;
use crate::host::jobs::order::{ApplicationJob, ApplicationVersion, HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::Resource;
use crate::kubernetes::watch::connect_own;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Time limit of one pass, which may apply thousands of objects. It never waits for pods.
const LIMIT: Duration = Duration::from_secs(1_800);

/// The version that the lines of a verified intent order; none unless they are those of an application.
pub(super) fn version_of(intent: Digest, lines: &[String]) -> Option<(Choice, ApplicationVersion)> {
    let choice = Choice::read(lines).ok()??;
    let timeout_s = choice.application.as_ref()?.timeout_s;
    let ordered = Ordered { intent, bundle: choice.bundle, version: choice.version.clone(), timeout_s };
    Some((choice, ApplicationVersion { ordered, secrets: AddonSecrets::split(lines).1 }))
}

impl Exec {
    /// Takes the next steps. An error without a remedy says what they wait for.
    pub(super) async fn apply_application(
        &self,
        (addon, dir): (&VerifiedAddon, &Dir),
        (choice, current): (&Choice, &ApplicationVersion),
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        if !addon.is_unpacked(dir, choice)? {
            addon.note_held_up(dir)?;
            return Err(StepError::waiting("its bundle is not on the control plane yet"));
        }
        // A bundle whose publisher is no longer accepted is nothing to go back to. One that is on its way is waited for.
        let previous = addon.previous.as_ref().filter(|(choice, _)| addon.is_unpacked(dir, choice).is_ok());
        let (begun, mut obstacle) = (format!("begun {}", addon.intent), None);
        if addon.read(dir, APPLIED)?.as_ref() != Some(&begun) {
            let list = async {
                connect_own(&self.0, &addon.cluster).await?.list::<Node>(&Resource::Nodes.all()).await
            };
            obstacle = match list.await {
                Ok(nodes) => apply::obstacle(&nodes, addon, choice),
                Err(error) => Some(error.to_string()),
            };
            if obstacle.is_some() {
                addon.note_held_up(dir)?;
            } else {
                addon.report_start(dir)?;
                addon.write(dir, APPLIED, &begun)?;
            }
        }
        let job = ApplicationJob {
            name: addon.name.clone(),
            current: current.clone(),
            previous: previous.map(|(_, version)| version.clone()),
            obstacle,
        };
        let job = HostJob::new(addon.cluster.clone(), Work::Application(Box::new(job)));
        let task = Task { lane: Lane::DesiredState, title: "apply an application", limit: LIMIT, job };
        self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await.map(drop)
    }
}

#[cfg(test)]
pub(crate) mod tests;
