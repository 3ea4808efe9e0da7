//! The executor's side of the socket. [`Exec`] verifies every request. A caller that lies, stalls or floods only loses
//! its own connection.

use std::sync::{Arc, OnceLock};

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::call::Call;
use super::remote::RemoteError;
use super::requests::Request;
use super::wire::{self, Response, Session, WireError};
use crate::service::exec::Exec;
use crate::service::limits::{ANSWER_BYTES, CONNECTIONS, FRAME_LIMIT, ORDERS, REQUEST_BYTES};
use crate::software::versions::Versions;

/// The server. Clones share everything.
#[derive(Clone)]
pub struct Server(Arc<Inner>);

struct Inner {
    exec: Exec,
    /// Upgrades of qb's programs, if this executor supports them.
    versions: OnceLock<Versions>,
    /// The user that may connect, besides root.
    agent: u32,
    connections: Arc<Semaphore>,
    orders: Semaphore,
    stop: CancellationToken,
}

impl Server {
    /// A server for one user, and root. `stop` ends it: a running order ends at its next safe point.
    pub fn new(exec: Exec, agent: u32, stop: CancellationToken) -> Self {
        let connections = Arc::new(Semaphore::new(CONNECTIONS));
        let versions = OnceLock::new();
        let orders = Semaphore::new(ORDERS);
        Self(Arc::new(Inner { exec, versions, agent, connections, orders, stop }))
    }

    /// Also accepts orders to upgrade qb's own programs.
    #[must_use]
    pub fn with_versions(self, versions: Versions) -> Self {
        // This function is the only one that sets it, and it consumes the server.
        let _ = self.0.versions.set(versions);
        self
    }

    /// Accepts connections until it is stopped. Returns when all requests have ended.
    ///
    /// # Errors
    /// The socket cannot accept connections any more.
    pub async fn run(&self, listener: &UnixListener) -> std::io::Result<()> {
        let tasks = TaskTracker::new();
        let ended = loop {
            // Without a permit, connections wait unread in the system's queue.
            let permit = Arc::clone(&self.0.connections).acquire_owned();
            let next = async {
                let permit = permit.await;
                (permit, listener.accept().await)
            };
            let (permit, accepted) = tokio::select! {
                next = next => next,
                () = self.0.stop.cancelled() => break Ok(()),
            };
            match accepted {
                Ok((stream, _)) => {
                    let server = self.clone();
                    tasks.spawn(async move {
                        server.session(stream).await;
                        drop(permit);
                    });
                }
                // The caller has closed the connection already.
                Err(e) if matches!(e.kind(), std::io::ErrorKind::ConnectionAborted) => {}
                Err(e) => break Err(e),
            }
        };
        tasks.close();
        tasks.wait().await;
        ended
    }

    /// Serves one connection.
    pub async fn session(&self, stream: UnixStream) {
        match self.answer(stream).await {
            // The caller has its answer, or cancelled.
            Ok(()) | Err(WireError::Closed) => {}
            Err(WireError::Io(error))
                if matches!(
                    error.kind(),
                    std::io::ErrorKind::BrokenPipe | std::io::ErrorKind::ConnectionReset
                ) => {}
            Err(error) => tracing::warn!("closed a connection at the socket: {error}"),
        }
    }

    async fn answer(&self, stream: UnixStream) -> Result<(), WireError> {
        let credentials = stream.peer_cred()?;
        let peer = credentials.uid();
        if peer != 0 && peer != self.0.agent {
            return Err(WireError::Peer(peer));
        }
        let mut session = Session::greet(stream).await?;
        let request: Request = session.receive(REQUEST_BYTES, FRAME_LIMIT).await?;
        let Inner { exec, versions, orders, stop, .. } = &*self.0;
        let pid = credentials.pid().and_then(|pid| u32::try_from(pid).ok());
        let mut call = Call { exec, versions: versions.get(), orders, stop, session, pid, file: None };
        let response = match request.handle(&mut call).await {
            Ok(response) => response,
            Err(RemoteError::Refused(why)) => Response::Refused(why),
            Err(RemoteError::Stopped(error)) => Response::Stopped(error),
            Err(RemoteError::Wire(source) | RemoteError::Away { source, .. }) => return Err(source),
        };
        call.session.send(&response, ANSWER_BYTES).await?;
        match &call.file {
            Some(file) => wire::send_file(&call.session.stream, file).await,
            None => Ok(()),
        }
    }
}
