//! The executor's side of the exchange of requests and grants with its agent.

use std::time::Duration;

use qb_model::site::permit::Request;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::Exec;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::Lane;
use crate::service::permits::{Grants, Permits};
use crate::service::progress::StepError;

/// Exists while the site uses permits, so that an executor which starts before its agent waits for them, too.
const MARKER: &str = "uses-permits";
/// Longest wait for a change of the requests. Expired requests and closed windows are noticed after it.
const WAIT: Duration = Duration::from_secs(15);

/// What the executor asks of the site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitRequests {
    /// Those that wait or are in use.
    pub requests: Vec<Request>,
    /// False while a helper runs that may restart services. It outlives the agent or executor that asked for its permit.
    pub is_complete: bool,
}

pub(super) fn open(root: &Dir) -> Permits {
    let permits = Permits::default();
    permits.require(root.path().join(MARKER).exists());
    permits
}

impl Exec {
    /// Records whether the site uses permits. A full disk is only logged, since the agent says it again after each start.
    pub(crate) fn require_permits(&self, are_required: bool) {
        self.0.permits.require(are_required);
        let root = &self.0.root;
        if root.path().join(MARKER).exists() != are_required {
            let stored = rel_path(MARKER).and_then(|path| {
                let stored = if are_required { root.write(&path, b"", 0o600) } else { root.remove(&path) };
                stored.map_err(|error| StepError::disk(MARKER, &error))
            });
            if let Err(error) = stored {
                tracing::warn!("cannot record whether the site uses permits: {}", error.text);
            }
        }
    }

    /// Takes the grants, and returns the requests: at once, or when they differ from `seen`. Only an answer at once can
    /// be complete, so that a machine at rest does not ask systemd.
    pub(crate) async fn exchange_permits(
        &self,
        grants: &Grants,
        seen: Option<Vec<Request>>,
        stop: &CancellationToken,
    ) -> PermitRequests {
        self.require_permits(grants.are_required);
        self.0.permits.receive(grants);
        let mut is_complete = seen.is_none();
        if let Some(seen) = seen {
            _ = stop.run_until_cancelled(tokio::time::timeout(WAIT, self.0.permits.changed(&seen))).await;
        } else if let Ok(helpers) = self.0.helpers() {
            for lane in [Lane::Order, Lane::Options] {
                is_complete &= matches!(helpers.running(&lane.unit()).await, Ok(None));
            }
        }
        PermitRequests { requests: self.0.permits.requests(), is_complete }
    }
}
