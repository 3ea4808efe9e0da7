//! Asks the helper what removing an add-on would delete.

use std::time::Duration;

use qb_drivers::addons::Addon;
use qb_model::ids::Name;

use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Time limit of the job.
const LIMIT: Duration = Duration::from_secs(30);

impl Exec {
    /// The lines of the plan of removing an add-on: what would be deleted now, and what would stay. It changes nothing,
    /// and so needs no intent.
    pub(crate) async fn plan_addon_removal(
        &self,
        cluster: Name,
        addon: Name,
        delete: Vec<String>,
    ) -> Result<Vec<String>, StepError> {
        self.0.check_has_cluster(&cluster)?;
        let task = Task {
            // Somebody waits for the answer, and jobs of the add-ons' own lane may take minutes.
            lane: Lane::Bindings,
            title: "plan the removal of an add-on",
            limit: LIMIT,
            job: HostJob::new(cluster, Work::PlanAddonRemoval(Addon::removed(addon, delete))),
        };
        match self.0.run_job(task).await? {
            Outcome::Plan(lines) => Ok(lines),
            _ => Err(StepError::damaged("the helper's result")),
        }
    }
}
