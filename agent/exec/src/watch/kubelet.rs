//! Asks the API as this node's kubelet does: through the balancer, with its certificate. Every node can.

use std::time::Duration;

use qb_drivers::kubeadm::BALANCER;
use zeroize::Zeroizing;

use super::WatchError;
use crate::kubernetes::kubelet::CERTIFICATE;
use crate::tls::client::Connection;

/// Time limit of connecting, and of a request.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

async fn read(path: &str) -> Result<Zeroizing<Vec<u8>>, WatchError> {
    tokio::fs::read(path).await.map(Zeroizing::new).map_err(|e| WatchError::Files(format!("{path}: {e}")))
}

/// Connects to any API server that is well.
pub(crate) async fn connect_as_kubelet() -> Result<Connection, WatchError> {
    let (authority, own) = (read("/etc/kubernetes/pki/ca.crt").await?, read(CERTIFICATE).await?);
    Ok(Connection::open(BALANCER.parse().map_err(|_| WatchError::Form)?, &authority, &own, &own, LIMIT)
        .await?)
}

/// This node's name in Kubernetes, which stays when its host is renamed.
pub(crate) async fn node_name() -> Result<String, WatchError> {
    Ok(crate::kubernetes::kubelet::node_name().await?)
}
