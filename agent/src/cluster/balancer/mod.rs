//! Balances TCP connections to the API servers of this node's cluster. It listens on 127.0.0.1:6444, which
//! kubelet, kubeadm and tunnels use as the cluster's endpoint.
//!
//! ```text
//!  state ── Backends ──> port.rs ── opens the port, passes each connection to connection.rs
//!                           v
//!                       shared.rs ── probes each server with probe.rs: a TCP connection, and /readyz
//!                           v
//!             pool.rs (all servers) and health.rs (one server) ── which server a new connection uses
//!                           └── what happens to existing ones: keep, drain or cut ── View, /metrics
//! ```
//!
//! | files | what they do |
//! |---|---|
//! | `servers` | the list of servers that the balancer is given |
//! | `health` `pool` | decide by the health of the servers; pure |
//! | `simulation` | tests these decisions in virtual time, with faults and clients |
//! | `port` `shared` `probe` `connection` | the port, the tasks with their shared state, the sockets |
//! | `service` `client` `control` | `qb-balancer.service`, the agent's side, and the protocol between them |
//! | `view` | the state for the API, and its metrics |
//! | `limits` | every limit with its reason |
//!
//! Invariants: connections go only to servers in the list. A new connection is never refused because the
//! servers seem unhealthy. Only a server that accepts no connections has its existing ones cut. A server
//! counts as ready only if its certificate is from the cluster's own authority. The bytes of clients are
//! forwarded without being read.
//!
//! To use a virtual address or an external load balancer, put that one address into [`Backends`]. Nothing
//! else changes, since nodes still connect to 127.0.0.1. The servers' certificates must contain the address
//! (`certSANs`), or no server ever counts as ready.

mod client;
mod connection;
mod control;
pub mod health;
pub mod limits;
pub mod pool;
mod port;
mod probe;
mod servers;
mod service;
mod shared;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod view;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

pub use port::{Balancer, balance};
pub use servers::{ApiServers, Backends};
pub use service::Service;
pub use view::{ServerView, View, metrics};

use crate::context::events;
use crate::context::node::Node;

/// The port on 127.0.0.1 through which every node of a `kubeadm` cluster reaches an API server.
pub const PORT: u16 = 6444;

/// How long a step waits until the port is open.
const OPENS: Duration = Duration::from_secs(2);

/// Waits until the port is open, if this node's cluster needs it: kubeadm and the kubelet that it starts use
/// it from the beginning.
///
/// # Errors
/// The port is not open in time: the reason.
pub async fn is_open(servers: &ApiServers) -> Result<(), String> {
    if servers.backends.borrow().is_none() {
        return Ok(());
    }
    let mut view = servers.view.subscribe();
    let opened = tokio::time::timeout(OPENS, view.wait_for(|view| view.listens.is_some())).await;
    if matches!(opened, Ok(Ok(_))) {
        return Ok(());
    }
    let why = servers.view.borrow().waits.clone();
    Err(why.unwrap_or_else(|| format!("port {PORT} on 127.0.0.1 is not open yet")))
}

/// Keeps the node's balancer up to date for as long as the agent runs.
pub async fn run(node: Arc<Node>, servers: Arc<ApiServers>) {
    // Nodes start with different servers. The bytes of a key are evenly distributed.
    let seed = usize::from(u16::from_le_bytes([node.id().0[0], node.id().0[1]]));
    let host = node.facts().host;
    let client = client::Client {
        listen: SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)),
        socket: qb_drivers::kubeadm::own_services::BALANCER_SOCKET.into(),
        seed,
        servers,
        cancel: node.cancel.clone(),
        publish: Arc::new(move |text| node.events.publish(events::now(), "api", host.as_str(), text)),
    };
    client.run().await;
}
