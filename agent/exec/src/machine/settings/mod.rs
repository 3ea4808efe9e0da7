//! Settings that are ordered for one machine and stand until they are changed. The machine need not be in a cluster.
//!
//! Each setting has a file in this folder and an arm in [`apply_on_host`].

mod ntp;

use std::time::Duration;

use qb_model::action::Action;
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::statement::SignedBytes;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::host::Host;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::{StageError, StepError};

/// For how long applying a setting may make no progress.
const LIMIT: Duration = Duration::from_secs(180);

/// Applies a verified setting as root, and returns one sentence about what was observed afterwards. It is called
/// repeatedly, and must change nothing if the setting is in force.
pub(crate) async fn apply_on_host(host: &Host, action: &Action) -> Result<String, StepError> {
    match action {
        Action::NodeNtp(setting) => ntp::apply(host, &setting.servers).await,
        other => Err(StepError::new(
            format!("this version of qb-exec cannot apply {}", other.name()),
            "upgrade the agent on this machine",
        )),
    }
}

/// A request to apply one setting to this machine. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRequest {
    /// The intent that set it.
    pub intent: CitedIntent,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The node's seal key record, which proves which node this is.
    pub own: SignedBytes,
}

/// A setting that administrators signed for this machine.
pub(crate) struct VerifiedSetting(Action);

impl Exec {
    pub(crate) fn verify_setting(&self, request: &SettingRequest) -> Result<VerifiedSetting, AccessError> {
        let (own, trust) = (self.claim(&request.own)?, self.admins(&request.grounds)?);
        let setting = request.intent.verify(self, &trust, "configure this machine", |action| {
            action.configures(&own).then_some(VerifiedSetting(action))
        });
        setting.map_err(AccessError::Intent)
    }

    /// Has a helper apply a setting, and returns what it observed. A failure raises an alert until an attempt succeeds.
    pub(crate) async fn apply_setting(
        &self,
        VerifiedSetting(action): VerifiedSetting,
        stop: &CancellationToken,
    ) -> Result<String, StageError> {
        let title = action.name();
        let apply = async {
            self.0.check_not_held()?;
            let job = HostJob::of_machine(Work::Setting(Box::new(action)));
            let task = Task { lane: Lane::Settings, title, job, limit: LIMIT };
            match self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await? {
                Outcome::Observed(text) => Ok(text),
                _ => Err(StepError::damaged("the helper's result")),
            }
        };
        let result = apply.await.map_err(|error| StageError::of_one_step(title, error));
        let failed = &mut self.0.problems().settings;
        match &result {
            Ok(_) => failed.remove(title),
            Err(error) => failed.insert(title, error.to_string()),
        };
        result
    }

    /// For the alert: how many settings failed at their last attempt, and why the first one did.
    pub(crate) fn failed_settings(&self) -> Option<Measure> {
        let failed = &self.0.problems().settings;
        failed.values().next().map(|why| Metric::SettingNotApplied.at(failed.len() as u64, why))
    }
}
