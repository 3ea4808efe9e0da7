//! The list of API servers that the balancer is given.

use std::net::SocketAddr;

use qb_model::Name;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::view::View;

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
