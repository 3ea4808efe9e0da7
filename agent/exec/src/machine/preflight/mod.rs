//! Preflight on this machine: what only root can find out before an attach, and the check at the start of every attach.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: answers the agent's survey |
//! | `on_host.rs` | in the helper: refuses hosts with another Kubernetes, or without programs that it needs |
//!
//! The survey itself is `facts/privileged.rs`. Probes between nodes are in `probe/`. What the findings mean is decided
//! in `qb_model::preflight`.

pub(crate) mod on_host;

use std::path::Path;

use qb_model::preflight::survey::Privileged;

use crate::machine::facts::SurveyRequest;
use crate::machine::facts::privileged::{PORTS, TIME_LIMIT, survey};
use crate::service::exec::Exec;

impl Exec {
    /// Surveys this machine.
    ///
    /// # Errors
    /// Why that is not possible, as text.
    pub async fn survey(&self, mut request: SurveyRequest) -> Result<Privileged, String> {
        request.ports.truncate(PORTS);
        match self.0.helpers() {
            Ok(helpers) => self.0.runner.survey(helpers, &request).await.map_err(|e| e.text),
            // Without systemd there are no helpers: this process reads what it may.
            Err(_) => {
                // A survey of a hung mount never ends, and each would leave one more thread behind.
                static THREADS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(8);
                let Ok(Ok(permit)) = tokio::time::timeout(TIME_LIMIT, THREADS.acquire()).await else {
                    return Err("earlier checks have not finished: check for a hung mount".to_owned());
                };
                let root = self.0.root.path().to_owned();
                let survey = tokio::task::spawn_blocking(move || {
                    let _permit = permit;
                    survey(Path::new("/"), &root, &request)
                });
                survey.await.map_err(|e| e.to_string())
            }
        }
    }
}
