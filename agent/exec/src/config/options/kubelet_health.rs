//! In the helper: whether this host's kubelet is healthy, and stays so after a restart.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::time::sleep;

use super::processes;
use crate::host::Host;
use crate::security::tls::client::Connection;

/// How long a kubelet may take to start without making progress.
const KUBELET_LIMIT: Duration = Duration::from_secs(60);
/// In so many checks in a row the same kubelet must be healthy: it refuses some values only after it has begun to answer.
const KUBELET_CHECKS: u32 = 4;
/// The port of the kubelet's health on the loopback, as kubeadm sets it.
const KUBELET_PORT: u16 = 10248;
const KUBELET_PAUSE: Duration = Duration::from_secs(1);

/// The process id of the kubelet, if it says that it is healthy.
pub(super) async fn healthy_kubelet(host: &Host) -> Option<u32> {
    const LIMIT: Duration = Duration::from_secs(5);
    let id = processes::find(host.root.path(), "kubelet").first()?.0;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, KUBELET_PORT));
    let (status, _) =
        Connection::open_plain(address, LIMIT).await.ok()?.get("/healthz", "*/*", LIMIT).await.ok()?;
    status.is_success().then_some(id)
}

/// Waits until a restarted kubelet stays healthy. False if it keeps ending, or makes no progress.
pub(crate) async fn kubelet_starts(host: &Host) -> bool {
    const MOST_STARTS: usize = 5;
    let (mut timer, mut starts) = (host.stall_timer(KUBELET_LIMIT), BTreeSet::new());
    let (mut last, mut checks) = (None, 0);
    while timer.check().is_ok() && starts.len() < MOST_STARTS {
        starts.extend(processes::find(host.root.path(), "kubelet").first().map(|(id, _)| *id));
        let id = healthy_kubelet(host).await;
        checks = if id.is_some() && id == last { checks + 1 } else { 1 };
        if checks == KUBELET_CHECKS {
            return true;
        }
        last = id;
        sleep(KUBELET_PAUSE).await;
    }
    false
}
