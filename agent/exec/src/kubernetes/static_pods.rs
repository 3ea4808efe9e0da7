//! Gets a kubelet to act on changed manifests.
//!
//! Until a kubelet has reached an API server once, it ends no pod, and so starts no successor of one. Nor does it restart the
//! containers of a pod whose manifest has changed. From Kubernetes 1.33 on, the kubelet of a control plane node uses only that
//! node's API server, so this can last for good. A kubelet that starts anew knows only the present manifests.

use std::time::Duration;

use qb_drivers::host_step::HostUnit;
use tokio::time::Instant;

use super::sandboxes;
use crate::host::Host;
use crate::service::progress::StepError;

/// How long a kubelet may take to replace a pod: 30 s for the old one to end, 15 s until it tries the new one, and a margin.
const REPLACE_LIMIT: Duration = Duration::from_secs(60);

/// Restarts the kubelet, once at most, if it is late with a new pod. Each restart makes pods with a readiness probe unready for a
/// moment.
pub(crate) struct Watchdog {
    /// None after the restart.
    due: Option<Instant>,
}

impl Watchdog {
    /// Begins to count. Call it when the manifests are written.
    pub(crate) fn start() -> Self {
        Self { due: Some(Instant::now() + REPLACE_LIMIT) }
    }

    /// Notes that a new pod is still missing. A failed restart is only logged: the caller must reach its own time limit, where it
    /// reports the missing pod and may take its change back.
    pub(crate) async fn pod_is_missing(&mut self, host: &Host) {
        if self.due.take_if(|due| Instant::now() >= *due).is_none() {
            return;
        }
        eprintln!("restarting the kubelet, which has not started all new pods of the control plane");
        if let Err(error) = restart_kubelet(host).await {
            eprintln!("the kubelet was not restarted, because {}", error.text);
        }
    }
}

/// Restarts the kubelet. Containers keep running.
///
/// # Errors
/// systemd cannot restart it.
pub(crate) async fn restart_kubelet(host: &Host) -> Result<(), StepError> {
    sandboxes::protect(host.root.path());
    host.units.restart(HostUnit::Kubelet.name()).await
}
