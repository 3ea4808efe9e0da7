//! The cordon that a failed run has left because the API did not answer. It is lifted when the API is back, unless a
//! later drain or order takes it over.

use std::time::Duration;

use tokio::time::timeout;

use super::record::Run;
use crate::nodes::drain::api::NodeApi;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Time limit of an attempt to lift the cordon, and the pause before the next one.
const ATTEMPT: Duration = Duration::from_secs(10);

impl Exec {
    /// The run that has left its cordon, if there is one.
    pub(super) fn left_cordon(&self) -> Result<Option<Run>, StepError> {
        self.with_runs(|runs| runs.iter().find(|run| run.has_left_cordon).cloned())
    }

    /// Records that the cordon is lifted or taken over.
    pub(super) fn forget_left_cordon(&self) -> Result<(), StepError> {
        self.with_runs(|runs| runs.iter_mut().for_each(|run| run.has_left_cordon = false))
    }

    /// Tries once to lift the cordon. Returns the pause before the next attempt, if one is needed.
    pub(super) async fn lift_left_cordon(&self) -> Result<Option<Duration>, StepError> {
        if self.left_cordon()?.is_none() {
            return Ok(None);
        }
        let is_in_pool = self.clusters().is_ok_and(|all| all.is_empty());
        if is_in_pool || matches!(timeout(ATTEMPT, self.uncordon_if_left()).await, Ok(Ok(()))) {
            return self.forget_left_cordon().map(|()| None);
        }
        Ok(Some(ATTEMPT))
    }

    async fn uncordon_if_left(&self) -> Result<(), StepError> {
        let mut api = NodeApi::own().await?;
        let node = api.node().await?;
        // An upgrade may have taken it over meanwhile.
        if node.is_cordoned() && self.left_cordon()?.is_some() {
            api.set_cordoned(false).await?;
        }
        Ok(())
    }
}
