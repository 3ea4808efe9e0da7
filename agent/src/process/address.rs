//! Watches whether the machine still has the address that this agent listens on, or has got a better one.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crate::context::node::Node;
use crate::host;
use crate::host::address;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Failed checks in a row after which the address counts as gone. It may be missing for a moment while DHCP
/// renews it.
const MISSES_ALLOWED: u32 = 3;

/// Checks in a row without a connection to any member after which a better address is looked for: a minute.
const ALONE_ALLOWED: u32 = 12;

/// While the machine has the address and the executor has confirmed it, the executor is asked at one of so many checks.
const CALM_CHECKS: u64 = 12;
/// How long the executor may take to name its address.
const EXECUTOR_DEADLINE: Duration = Duration::from_secs(2);

/// The address by which a Kubernetes cluster knows this machine. None if there is none, or no executor answers at `socket`.
pub(super) async fn of_member(socket: Option<&Path>, configured: Option<IpAddr>) -> Option<IpAddr> {
    let exec = qb_exec::RemoteExec::new(socket?.to_owned());
    tokio::time::timeout(EXECUTOR_DEADLINE, exec.member_address(configured)).await.ok()?.ok()?
}

/// Returns why the agent has to restart, once nobody can reach it at its address. The next start uses the best one that the
/// machine has then.
pub async fn watch(node: &Node) -> String {
    let address = node.config.address;
    let (mut missing, mut alone, mut checks) = (0, 0_u32, 0_u64);
    let mut is_confirmed = false;
    loop {
        node.next_round(CHECK_INTERVAL).await;
        missing = if host::has_address(address) { 0 } else { missing + 1 };
        let configured = (!node.config.address_is_chosen).then_some(address);
        let is_member = node.site().node(&node.id()).is_some_and(|own| own.phase.cluster().is_some());
        checks += 1;
        let asks = is_member && (missing > 0 || !is_confirmed || checks.is_multiple_of(CALM_CHECKS));
        let of_cluster = of_member(node.config.exec_socket.as_deref().filter(|_| asks), configured).await;
        is_confirmed = if asks { of_cluster == Some(address) } else { is_confirmed && is_member };
        if let Some(new) = of_cluster.filter(|new| *new != address && configured.is_none()) {
            break format!(
                "the cluster knows this machine by the address {new}: the agent restarts and uses it"
            );
        }
        if missing >= MISSES_ALLOWED {
            break format!(
                "this machine no longer has the address {address}: the agent restarts and uses the current one"
            );
        }
        alone = if may_move(node) { alone.saturating_add(1) } else { 0 };
        if alone >= ALONE_ALLOWED
            && let Some(better) = address::better(&address::see(&node.enrolment.seeds), address)
        {
            break format!(
                "no member is reachable from {address}: the agent restarts and uses {better}, which has a route to the site"
            );
        }
    }
}

/// A node that reaches anybody stays where it is, and so does the only one of a site. In a cluster, the executor decides.
fn may_move(node: &Node) -> bool {
    let state = node.site();
    let is_settled =
        state.node(&node.id()).is_some_and(|own| own.phase.cluster().is_some() || state.nodes().len() == 1);
    node.config.address_is_chosen && !is_settled && node.connected().iter().all(|other| *other == node.id())
}
