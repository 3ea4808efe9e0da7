//! The agent's side of the socket.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use qb_backup::Description;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::requests::Request;
use super::wire::{self, Order, Response, Session, WireError};
use crate::addons::AddonRequest;
use crate::etcd::backup::ExportRequest;
use crate::nodes::drain::RemovalRequest;
use crate::security::access::{CitedIntent, TrustGrounds};
use crate::service::limits::{ANSWER_BYTES, FRAME_LIMIT, REQUEST_BYTES};
use crate::service::progress::{StageDone, StageError, StepProgress};
use crate::software::bundle::ahead::AheadRequest;
use crate::software::versions::{Upgrade, VersionsView};

/// Why the executor did not do what was requested.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    /// It does not answer at its socket.
    #[error(
        "the executor does not answer at {path}: {source}; `systemctl status qb-exec` on this machine shows why"
    )]
    Away {
        /// The socket.
        path: PathBuf,
        /// The error.
        source: WireError,
    },
    /// The connection ended before the answer.
    #[error(
        "the connection to the executor failed: {0}; the request is repeated, `systemctl status qb-exec` on this machine shows more"
    )]
    Wire(#[from] WireError),
    /// It refused the request.
    #[error("{0}")]
    Refused(String),
    /// The stage failed.
    #[error(transparent)]
    Stopped(StageError),
}

/// What a request exchanges besides its message and its result.
#[derive(Default)]
pub(super) struct Attached<'a> {
    /// Sent if the executor asks for it.
    bundle: Option<&'a File>,
    /// Receives the progress of the steps.
    progress: Option<&'a watch::Sender<Vec<StepProgress>>>,
    /// Receives the file that follows the result.
    file: Option<&'a mut Option<File>>,
}

/// A handle to an executor at a socket. Each request has its own connection, so that a restarted executor is found
/// again. Dropping the future of a request that reports progress cancels it. Every request fails with a [`RemoteError`]
/// if the executor is unreachable, refuses it, or fails at it.
#[derive(Debug, Clone)]
pub struct RemoteExec {
    socket: PathBuf,
}

impl RemoteExec {
    /// A handle to the executor at a socket. It does not connect yet.
    pub fn new(socket: PathBuf) -> Self {
        Self { socket }
    }

    /// Its socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Carries out an order.
    pub async fn carry_out(
        &self,
        mut order: Order,
        bundle: Option<Arc<File>>,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, RemoteError> {
        let bundle = bundle.as_deref();
        order.bundle = bundle.map(size).transpose()?;
        self.send_order(order, Attached { bundle, progress: Some(progress), file: None }).await
    }

    /// Imports the images of an order to upgrade before it is this node's turn.
    pub async fn import_ahead(
        &self,
        mut order: Order,
        bundle: Option<Arc<File>>,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, RemoteError> {
        let bundle = bundle.as_deref();
        order.bundle = bundle.map(size).transpose()?;
        self.send_import_ahead(order, Attached { bundle, progress: Some(progress), file: None }).await
    }

    /// Removes another node from a cluster.
    pub async fn remove_node(
        &self,
        request: RemovalRequest,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<(), RemoteError> {
        self.send_removal(request, Attached { progress: Some(progress), ..Attached::default() }).await
    }

    /// The newest backup of a cluster on this machine, sealed to the people who may open it.
    pub async fn export_backup(&self, request: ExportRequest) -> Result<(Description, File), RemoteError> {
        let mut file = None;
        let attached = Attached { file: Some(&mut file), ..Attached::default() };
        let description = self.send_export(request, attached).await?;
        Ok((description, file.ok_or(WireError::Form)?))
    }

    /// Begins a [shell session](crate::shell), and returns its socket.
    pub async fn open_shell(&self) -> Result<UnixStream, RemoteError> {
        let mut file = None;
        self.send_shell(Attached { file: Some(&mut file), ..Attached::default() }).await?;
        let socket = std::os::fd::OwnedFd::from(file.ok_or(WireError::Form)?);
        Ok(UnixStream::from_std(socket.into()).map_err(WireError::Io)?)
    }

    /// Installs another version of qb's programs. When this returns, its trial has started.
    pub async fn upgrade(
        &self,
        mut upgrade: Upgrade,
        bundle: Arc<File>,
    ) -> Result<VersionsView, RemoteError> {
        upgrade.bundle = size(&bundle)?;
        self.send_upgrade(upgrade, Attached { bundle: Some(&bundle), ..Attached::default() }).await
    }

    /// Gives this node the images of an add-on of the catalogue, from its bundle. For any other intent about the add-on,
    /// releases those that it has.
    pub async fn import_addon(
        &self,
        request: AddonRequest,
        bundle: Option<&File>,
    ) -> Result<(), RemoteError> {
        let size = bundle.map(size).transpose()?;
        self.send_import_addon(request, size, Attached { bundle, ..Attached::default() }).await
    }

    /// Unpacks a bundle before an order needs it, in place of the one that was unpacked like this before.
    pub async fn unpack_ahead(&self, request: AheadRequest, bundle: &File) -> Result<(), RemoteError> {
        let attached = Attached { bundle: Some(bundle), ..Attached::default() };
        self.send_unpack_ahead(request, size(bundle)?, attached).await
    }

    /// Cordons this node for an upgrade and tries once to evict its pods. Returns what the drain waits for.
    pub async fn drain_for_upgrade(
        &self,
        upgrade: CitedIntent,
        grounds: TrustGrounds,
        policy: Option<CitedIntent>,
    ) -> Result<Option<String>, RemoteError> {
        match policy {
            Some(policy) => self.drain_by_policy((upgrade, grounds, policy)).await,
            None => self.drain_by_default((upgrade, grounds)).await,
        }
    }

    /// Sends a request and returns its result. Each frame must arrive within `limit`.
    pub(super) async fn exchange(
        &self,
        request: Request,
        limit: Duration,
        attached: Attached<'_>,
    ) -> Result<Response, RemoteError> {
        let mut session = self.connect().await?;
        session.send(&request, REQUEST_BYTES).await?;
        let result = loop {
            match session.receive(ANSWER_BYTES, limit).await? {
                Response::Send => {
                    wire::send_file(&session.stream, attached.bundle.ok_or(WireError::Form)?).await?;
                }
                Response::Progress(steps) => {
                    if let Some(progress) = attached.progress {
                        progress.send_if_modified(|shown| std::mem::replace(shown, steps) != *shown);
                    }
                }
                Response::Refused(why) => return Err(RemoteError::Refused(why)),
                Response::Stopped(error) => return Err(RemoteError::Stopped(error)),
                result => break result,
            }
        };
        if let Some(file) = attached.file {
            *file = Some(wire::receive_descriptor(&session.stream).await?);
        }
        Ok(result)
    }

    /// Connects and greets. Only root or the user of this process may be at the other end.
    async fn connect(&self) -> Result<Session, RemoteError> {
        let away = |source| RemoteError::Away { path: self.socket.clone(), source };
        let connect = timeout(FRAME_LIMIT, UnixStream::connect(&self.socket)).await;
        let late = |_: tokio::time::error::Elapsed| away(WireError::Late(FRAME_LIMIT));
        let stream = connect.map_err(late)?.map_err(|e| away(e.into()))?;
        let peer = stream.peer_cred().map_err(|e| away(e.into()))?.uid();
        if peer != 0 && peer != rustix::process::geteuid().as_raw() {
            return Err(away(WireError::Peer(peer)));
        }
        Session::greet(stream).await.map_err(away)
    }
}

fn size(file: &File) -> Result<u64, WireError> {
    Ok(file.metadata()?.len())
}
