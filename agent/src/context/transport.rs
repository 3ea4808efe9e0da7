//! Carries the requests of consensus over the mesh.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use qb_consensus::{PeerTransport, Question, RpcKind, TransportError};
use qb_mesh::{ConnectFailure, Lane, Mesh, RequestError};
use qb_model::NodeId;

/// The mesh; empty until it is started.
pub type MeshSlot = Arc<OnceLock<Mesh>>;

/// The lane for a kind of request. Large transfers have a lane of their own, so that they cannot delay votes.
pub fn lane_of(kind: RpcKind) -> Lane {
    match kind {
        RpcKind::Snapshot | RpcKind::Log => Lane::Bulk,
        _ => Lane::Raft,
    }
}

/// Implements consensus's [`PeerTransport`] with the mesh.
pub struct MeshTransport {
    /// The mesh.
    pub mesh: MeshSlot,
}

#[async_trait]
impl PeerTransport for MeshTransport {
    async fn request(
        &self,
        to: NodeId,
        kind: RpcKind,
        question: Question<'_>,
        deadline: Duration,
    ) -> Result<Bytes, TransportError> {
        let mesh = self
            .mesh
            .get()
            .ok_or_else(|| TransportError::Unreachable("the mesh is not running yet".into()))?;
        mesh.request(to, lane_of(kind), u8::from(kind), question, deadline).await.map_err(|e| match e {
            RequestError::Deadline(_) => TransportError::Timeout,
            RequestError::Refused(text) => TransportError::Refused(text),
            RequestError::NotConnected { cause: ConnectFailure::Refused, .. } => {
                TransportError::ConnectionRefused
            }
            other => TransportError::Unreachable(other.to_string()),
        })
    }

    async fn probe(&self, to: NodeId) -> bool {
        match self.mesh.get() {
            Some(mesh) => mesh.probe(to).await,
            None => false,
        }
    }
}
