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

use qb_model::Name;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub use port::{Balancer, balance};
pub use service::Service;
pub use view::{ServerView, View, metrics};

use crate::context::events;
use crate::context::node::Node;

/// The port on 127.0.0.1 through which every node of a `kubeadm` cluster reaches an API server.
pub const PORT: u16 = 6444;

/// The API servers of the cluster that this node belongs to. Sent again when the state changes; none while
/// the node belongs to no cluster, and the port is closed then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backends {
    /// The cluster. Servers of another cluster are different ones, even at the same addresses.
    pub cluster: Name,
    /// The cluster's public authority as PEM. It is empty until the first node is initialized: readiness is
    /// not requested until then, since the answer could not be verified.
    pub authority_pem: Vec<u8>,
    /// The addresses of the API servers: one for each control plane member, initialized or not, except those
    /// that leave. A leaving member must be out of every node's list before it is reset.
    pub backends: Vec<SocketAddr>,
    /// This node's own API server, if the node is a control plane member.
    pub own: Option<SocketAddr>,
    /// How many nodes the cluster has. All of them probe the same servers.
    pub nodes: usize,
    /// The servers whose agents are gone. They are probed at once, since a client that only watches would not notice their loss.
    #[serde(default)]
    pub suspects: Vec<SocketAddr>,
}

/// The API servers of this node's cluster, and the state of the balancer.
pub struct ApiServers {
    /// The servers according to this node's copy of the state; none while the node is in the pool.
    pub backends: watch::Sender<Option<Backends>>,
    /// The balancer's state.
    pub view: watch::Sender<View>,
}

impl Default for ApiServers {
    fn default() -> Self {
        Self { backends: watch::channel(None).0, view: watch::channel(View::default()).0 }
    }
}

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
