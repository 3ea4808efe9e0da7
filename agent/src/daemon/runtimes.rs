//! Keeps Raft apart from the agent's other work.
//!
//! Mesh and consensus have threads of their own. Of what the mesh receives, only Raft's messages are handled there. So a
//! request that computes for long, wherever it comes from, delays other requests but no heartbeat or vote.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use qb_mesh::{DuplicateAgent, Handler, KnockStream, Lane, PeerEvent};
use qb_model::NodeId;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

/// The runtime of mesh and consensus. Dropping it does not wait for its threads.
pub(super) struct RaftRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl RaftRuntime {
    /// Starts two threads: one can answer while the other applies entries.
    pub(super) fn start() -> Result<Self> {
        let runtime =
            Builder::new_multi_thread().worker_threads(2).thread_name("qb-raft").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Runs `work` there. The tasks that it spawns stay there.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        Ok(run_on(&self.handle, work).await?)
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Dropping the call ends `work` at its next await point.
async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    AbortOnDropHandle::new(runtime.spawn(work)).await
}

/// Passes all but Raft's own calls of the mesh to the runtime on which it was made.
pub(super) struct Dispatcher {
    handler: Arc<dyn Handler>,
    main: Handle,
}

impl Dispatcher {
    pub(super) fn new(handler: Arc<dyn Handler>) -> Self {
        Self { handler, main: Handle::current() }
    }

    /// A panic continues in the caller, as if it had run `work` itself.
    async fn pass<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        match run_on(&self.main, work).await {
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            result => result.ok(),
        }
    }
}

#[async_trait]
impl Handler for Dispatcher {
    async fn request(&self, from: NodeId, lane: Lane, kind: u8, body: Bytes) -> Result<Bytes, String> {
        if lane == Lane::Raft {
            return self.handler.request(from, lane, kind, body).await;
        }
        let handler = self.handler.clone();
        let answer = self.pass(async move { handler.request(from, lane, kind, body).await }).await;
        answer.unwrap_or_else(|| Err("the agent is stopping".into()))
    }

    async fn gossip(&self, from: NodeId, body: Bytes) {
        let handler = self.handler.clone();
        self.pass(async move { handler.gossip(from, body).await }).await;
    }

    async fn duplicate_agent(&self, double: DuplicateAgent) {
        let handler = self.handler.clone();
        self.pass(async move { handler.duplicate_agent(double).await }).await;
    }

    async fn peer(&self, event: PeerEvent) {
        // A closed connection may start a failover.
        if matches!(event, PeerEvent::Closed(_)) {
            return self.handler.peer(event).await;
        }
        let handler = self.handler.clone();
        self.pass(async move { handler.peer(event).await }).await;
    }

    async fn knock(&self, from: NodeId, address: SocketAddr, stream: KnockStream) {
        let handler = self.handler.clone();
        self.pass(async move { handler.knock(from, address, stream).await }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers with the name of its thread.
    struct Thread;

    #[async_trait]
    impl Handler for Thread {
        async fn request(&self, _: NodeId, _: Lane, _: u8, _: Bytes) -> Result<Bytes, String> {
            Ok(std::thread::current().name().unwrap_or_default().to_owned().into())
        }
        async fn gossip(&self, _: NodeId, _: Bytes) {}
        async fn duplicate_agent(&self, _: DuplicateAgent) {}
        async fn peer(&self, _: PeerEvent) {}
        async fn knock(&self, _: NodeId, _: SocketAddr, _: KnockStream) {}
    }

    #[tokio::test]
    async fn only_the_lane_of_raft_is_served_on_its_threads() {
        let raft = RaftRuntime::start().unwrap();
        for lane in Lane::ALL {
            let dispatcher = Dispatcher::new(Arc::new(Thread));
            let ask = async move { dispatcher.request(NodeId([1; 32]), lane, 0, Bytes::new()).await };
            let thread = raft.run(ask).await.unwrap().unwrap();
            assert_eq!(thread == "qb-raft", lane == Lane::Raft, "{lane:?}");
        }
    }
}
