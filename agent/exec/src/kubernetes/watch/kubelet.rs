//! Asks the API as this node's kubelet does: through the balancer, with its certificate. Every node can.

use qb_drivers::kubeadm::BALANCER;
use zeroize::Zeroizing;

use crate::kubernetes::client::{Api, ApiError, TIMEOUT};
use crate::kubernetes::kubelet::CERTIFICATE;
use crate::security::tls::client::Connection;
use crate::service::progress::StepError;

async fn read(path: &str) -> Result<Zeroizing<Vec<u8>>, ApiError> {
    tokio::fs::read(path).await.map(Zeroizing::new).map_err(|e| ApiError::Other(format!("{path}: {e}")))
}

/// Connects to any API server that is ready.
pub(crate) async fn connect_as_kubelet() -> Result<Api, ApiError> {
    let (authority, own) = (read("/etc/kubernetes/pki/ca.crt").await?, read(CERTIFICATE).await?);
    let server = BALANCER.parse().map_err(|_| StepError::damaged(BALANCER))?;
    Ok(Api::new(Connection::open(server, &authority, &own, &own, TIMEOUT).await?))
}

/// This node's name in Kubernetes, which stays when its host is renamed.
pub(crate) async fn node_name() -> Result<String, ApiError> {
    Ok(crate::kubernetes::kubelet::node_name().await?)
}
