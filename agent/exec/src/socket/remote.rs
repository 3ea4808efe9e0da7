//! The agent's side of the socket.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use qb_backup::Description;
use qb_model::board::Upkeep;
use qb_model::ids::{Name, Version};
use qb_model::preflight::survey::Privileged;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::access::BindingsRequest;
use crate::access::{Credential, CredentialRequest};
use crate::backup::{BackupRequest, ExportRequest};
use crate::drain::ReleaseRequest;
use crate::exec::ClusterNode;
use crate::facts::privileged::SurveyRequest;
use crate::join::MintRequest;
use crate::labels::LabelsRequest;
use crate::limits::{ANSWER_BYTES, ANSWER_LIMIT, FRAME_LIMIT, REQUEST_BYTES, SILENCE};
use crate::network::Peers;
use crate::progress::{StageDone, StageError, StepProgress};
use crate::seal::SealedSecret;
use crate::socket::wire;
use crate::socket::wire::{About, Answer, Order, Request, Session, WireError};
use crate::supervisor::UnitHealth;
use crate::versions::{Upgrade, VersionsView};

/// How long sealing a backup may take: 8 GiB, the largest store, at 1 MiB/s. The protocol has no progress for it. An
/// executor that ends closes the connection at once.
const EXPORT_LIMIT: Duration = Duration::from_secs(8_192);
/// How long unpacking and hashing new programs may take, for which the protocol has no progress either.
const INSTALL_LIMIT: Duration = Duration::from_secs(600);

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

/// A handle to an executor at a socket. Each request has its own connection, so that a restarted executor is found
/// again.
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

    /// Version, site and state of the executor.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn about(&self) -> Result<About, RemoteError> {
        match self.request(Request::About).await? {
            Answer::About(about) => Ok(*about),
            other => Err(unexpected(other)),
        }
    }

    /// Carries out an order. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, refuses the order, or the stage failed.
    pub async fn carry_out(
        &self,
        order: Order,
        bundle: Option<Arc<File>>,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, RemoteError> {
        self.send_order(Request::CarryOut, order, bundle, progress).await
    }

    /// Imports the images of an order to upgrade before it is this node's turn. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, refuses the order, or the import failed.
    pub async fn import_ahead(
        &self,
        order: Order,
        bundle: Option<Arc<File>>,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, RemoteError> {
        self.send_order(Request::ImportAhead, order, bundle, progress).await
    }

    async fn send_order(
        &self,
        request: fn(Box<Order>) -> Request,
        mut order: Order,
        bundle: Option<Arc<File>>,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, RemoteError> {
        order.bundle = bundle.as_deref().map(size).transpose()?;
        let mut stream = self.connect().await?;
        stream.send(&request(Box::new(order)), REQUEST_BYTES).await?;
        loop {
            match stream.receive(ANSWER_BYTES, SILENCE).await? {
                Answer::Send => {
                    wire::send_file(&stream.stream, bundle.as_ref().ok_or(WireError::Form)?).await?;
                }
                Answer::Progress(steps) => {
                    progress.send_if_modified(|shown| {
                        let news = *shown != steps;
                        *shown = steps;
                        news
                    });
                }
                Answer::Done(done) => return Ok(done),
                Answer::Stopped(error) => return Err(RemoteError::Stopped(error)),
                other => return Err(unexpected(other)),
            }
        }
    }

    /// Takes another node out of a cluster. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, refuses, or failed.
    pub async fn release(
        &self,
        request: ReleaseRequest,
        progress: &watch::Sender<Vec<StepProgress>>,
    ) -> Result<(), RemoteError> {
        let mut stream = self.connect().await?;
        stream.send(&Request::Release(Box::new(request)), REQUEST_BYTES).await?;
        loop {
            match stream.receive(ANSWER_BYTES, SILENCE).await? {
                Answer::Progress(steps) => {
                    progress.send_replace(steps);
                }
                Answer::Well => return Ok(()),
                Answer::Stopped(error) => return Err(RemoteError::Stopped(error)),
                other => return Err(unexpected(other)),
            }
        }
    }

    /// Reports who the members of a cluster are now.
    ///
    /// # Errors
    /// It does not answer, or the members are not valid.
    pub async fn peers(&self, peers: Peers) -> Result<(), RemoteError> {
        match self.request(Request::Peers(Box::new(peers))).await? {
            Answer::Well => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Updates the role bindings of administrators in a cluster. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, refuses, or failed.
    pub async fn keep_bindings(&self, request: BindingsRequest) -> Result<(), RemoteError> {
        self.send_and_wait(Request::Bindings(Box::new(request))).await
    }

    /// Updates labels, taints and add-ons in a cluster. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, refuses, or failed.
    pub async fn keep(&self, request: LabelsRequest) -> Result<(), RemoteError> {
        self.send_and_wait(Request::Keep(Box::new(request))).await
    }

    /// Takes a backup. Dropping the future cancels it.
    ///
    /// # Errors
    /// It does not answer, or failed.
    pub async fn back_up(&self, request: BackupRequest) -> Result<(), RemoteError> {
        let mut stream = self.connect().await?;
        stream.send(&Request::BackUp(Box::new(request)), REQUEST_BYTES).await?;
        loop {
            match stream.receive(ANSWER_BYTES, SILENCE).await? {
                Answer::Progress(_) => {}
                Answer::Well => return Ok(()),
                Answer::Stopped(error) => return Err(RemoteError::Stopped(error)),
                other => return Err(unexpected(other)),
            }
        }
    }

    /// The newest backup of a cluster on this machine, sealed to the people who may open it.
    ///
    /// # Errors
    /// The executor does not answer, or has none.
    pub async fn export_backup(&self, request: ExportRequest) -> Result<(Description, File), RemoteError> {
        let mut stream = self.connect().await?;
        stream.send(&Request::Export(Box::new(request)), REQUEST_BYTES).await?;
        // Sealing takes as long as reading and writing the snapshot.
        match stream.receive(ANSWER_BYTES, EXPORT_LIMIT).await? {
            Answer::Exported(description) => Ok((*description, wire::receive_file(&stream.stream).await?)),
            other => Err(unexpected(other)),
        }
    }

    /// Certificates, backups and problems of this control plane node; none if it is not one of the cluster.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn upkeep(&self, cluster: &Name) -> Result<Option<Upkeep>, RemoteError> {
        match self.request(Request::Upkeep(cluster.clone())).await? {
            Answer::Upkeep(found) => Ok(found.map(|found| *found)),
            other => Err(unexpected(other)),
        }
    }

    /// Makes a join secret.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub async fn mint_join(&self, request: MintRequest) -> Result<SealedSecret, RemoteError> {
        match self.request(Request::Mint(Box::new(request))).await? {
            Answer::Sealed(sealed) => Ok(*sealed),
            other => Err(unexpected(other)),
        }
    }

    /// Signs a client certificate.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub async fn certify(&self, request: CredentialRequest) -> Result<Credential, RemoteError> {
        match self.request(Request::Certify(Box::new(request))).await? {
            Answer::Certificate(credential) => Ok(*credential),
            other => Err(unexpected(other)),
        }
    }

    /// Surveys the machine: returns what only root can read.
    ///
    /// # Errors
    /// It does not answer, or the survey failed.
    pub async fn survey(&self, request: SurveyRequest) -> Result<Privileged, RemoteError> {
        match self.request(Request::Survey(request)).await? {
            Answer::Survey(seen) => Ok(*seen),
            other => Err(unexpected(other)),
        }
    }

    /// The state of a cluster's units on this machine.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn health(&self, cluster: &Name) -> Result<Vec<UnitHealth>, RemoteError> {
        match self.request(Request::Health(cluster.clone())).await? {
            Answer::Health(units) => Ok(units),
            other => Err(unexpected(other)),
        }
    }

    /// The nodes that joined a cluster, from its API server.
    ///
    /// # Errors
    /// The executor or the API server does not answer.
    pub async fn nodes(&self, cluster: &Name) -> Result<Vec<ClusterNode>, RemoteError> {
        match self.request(Request::Nodes(cluster.clone())).await? {
            Answer::Nodes(nodes) => nodes.map_err(RemoteError::Refused),
            other => Err(unexpected(other)),
        }
    }

    /// The state of upgrades of qb's own programs.
    ///
    /// # Errors
    /// It does not answer, or does not upgrade programs.
    pub async fn versions(&self) -> Result<VersionsView, RemoteError> {
        versions(self.request(Request::Versions).await?)
    }

    /// Confirms that the agent of this version works.
    ///
    /// # Errors
    /// It does not answer, or this agent is not the one on trial.
    pub async fn confirm(&self, version: Version) -> Result<VersionsView, RemoteError> {
        versions(self.request(Request::Confirm(version)).await?)
    }

    /// Installs another version of qb's programs. When this returns, its trial has started.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub async fn upgrade(
        &self,
        mut upgrade: Upgrade,
        bundle: Arc<File>,
    ) -> Result<VersionsView, RemoteError> {
        upgrade.bundle = size(&bundle)?;
        let mut stream = self.connect().await?;
        stream.send(&Request::Upgrade(Box::new(upgrade)), REQUEST_BYTES).await?;
        loop {
            match stream.receive(ANSWER_BYTES, INSTALL_LIMIT).await? {
                Answer::Send => wire::send_file(&stream.stream, &bundle).await?,
                answer => return versions(answer),
            }
        }
    }

    /// Sends a request, and ignores its progress.
    pub(super) async fn send_and_wait(&self, request: Request) -> Result<(), RemoteError> {
        let mut stream = self.connect().await?;
        stream.send(&request, REQUEST_BYTES).await?;
        loop {
            match stream.receive(ANSWER_BYTES, SILENCE).await? {
                Answer::Progress(_) => {}
                Answer::Well => return Ok(()),
                Answer::Stopped(error) => return Err(RemoteError::Stopped(error)),
                other => return Err(unexpected(other)),
            }
        }
    }

    pub(super) async fn request(&self, request: Request) -> Result<Answer, RemoteError> {
        let mut stream = self.connect().await?;
        stream.send(&request, REQUEST_BYTES).await?;
        Ok(stream.receive(ANSWER_BYTES, ANSWER_LIMIT).await?)
    }

    /// Connects and greets. Only root or the user of this process may be at the other end.
    pub(super) async fn connect(&self) -> Result<Session, RemoteError> {
        let away = |source| RemoteError::Away { path: self.socket.clone(), source };
        let connect = timeout(FRAME_LIMIT, UnixStream::connect(&self.socket)).await;
        let late = |_: tokio::time::error::Elapsed| away(late(FRAME_LIMIT));
        let stream = connect.map_err(late)?.map_err(|e| away(e.into()))?;
        let peer = stream.peer_cred().map_err(|e| away(e.into()))?.uid();
        if peer != 0 && peer != rustix::process::geteuid().as_raw() {
            return Err(away(WireError::Peer(peer)));
        }
        Session::greet(stream).await.map_err(away)
    }
}

pub(super) fn size(file: &File) -> Result<u64, WireError> {
    Ok(file.metadata()?.len())
}

fn versions(answer: Answer) -> Result<VersionsView, RemoteError> {
    match answer {
        Answer::Versions(view) => Ok(*view),
        other => Err(unexpected(other)),
    }
}

fn late(limit: Duration) -> WireError {
    WireError::Late(limit)
}

pub(super) fn unexpected(answer: Answer) -> RemoteError {
    match answer {
        Answer::Refused(why) => RemoteError::Refused(why),
        _ => RemoteError::Wire(WireError::Form),
    }
}
