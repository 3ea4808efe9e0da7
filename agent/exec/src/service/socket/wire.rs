//! The protocol between agent and executor, over a unix stream socket.
//!
//! ```text
//!   agent                                      executor
//!     Greeting ------------------------------->   peer's uid is the agent's or root's
//!     <------------------------------- Greeting
//!     Request -------------------------------->   one per connection
//!     <------------------------------- Response   one; for an order:
//!     <------------------------- Response::Send   the order is verified, and its bundle is requested,
//!                                                 unless it is unpacked already
//!     the open file -------------------------->   one byte with a descriptor beside it
//!     <--- Response::Progress, again and again
//!     <----- Response::Done or Response::Stopped; for an upgrade Response::Versions
//! ```
//!
//! A frame is a length of 4 bytes, big endian, and a body. Closing the connection cancels the request. No request can
//! contain a step, a path or an argument.
//!
//! Rule for changing this file: [`Greeting`] never changes. It agrees on a protocol version, and thereby on the
//! encoding of everything after it. Version 2 is that of release 0.1.0. Since version 3, fields are added as
//! [`qb_model::wire`] describes.

use std::fs::File;
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd as _;
use std::time::Duration;

use qb_backup::Description;
use qb_model::assignment::{Assignment, Grounds};
use qb_model::board::Upkeep;
use qb_model::ids::{Name, NodeId, SealKey, SiteId};
use qb_model::preflight::survey::Privileged;
use qb_model::statement::SignedBytes;
use qb_model::wire::{Form, append_body, body_exact};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::host::supervisor::UnitHealth;
use crate::security::access::Credential;
use crate::security::seal::SealedSecret;
use crate::service::exec::ClusterNode;
use crate::service::limits::{FRAME_LIMIT, GREETING_BYTES};
use crate::service::progress::{StageDone, StageError, StepProgress};
use crate::software::versions::VersionsView;

/// The first bytes of every greeting.
const MAGIC: [u8; 4] = *b"qbx1";
/// The oldest and newest protocol version that this program supports.
const SUPPORTED: (u16, u16) = (2, 3);

/// The first frame, in both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Greeting {
    magic: [u8; 4],
    oldest: u16,
    newest: u16,
    /// The program's version, for messages.
    program: String,
}

impl Greeting {
    pub(crate) fn own() -> Self {
        let program = crate::version().to_owned();
        Self { magic: MAGIC, oldest: SUPPORTED.0, newest: SUPPORTED.1, program }
    }

    /// The encoding of the newest protocol that both sides support.
    pub(crate) fn agree(&self) -> Result<Form, WireError> {
        let newest = self.newest.min(SUPPORTED.1);
        if self.magic != MAGIC || newest < self.oldest.max(SUPPORTED.0) {
            let program = self.program.chars().filter(|c| !c.is_control()).collect();
            return Err(WireError::Version { program, oldest: self.oldest, newest: self.newest });
        }
        Ok(if newest < 3 { Form::First } else { Form::Sized })
    }
}

/// An order with its proofs. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The order.
    pub assignment: Assignment,
    /// The signed intents that the order cites.
    pub grounds: Grounds,
    /// The node's seal key record for this executor's key. It proves that the caller has the node's key.
    pub own: SignedBytes,
    /// The join secret, if it has arrived.
    pub join: Option<SealedSecret>,
    /// Size of the bundle in bytes, if the agent has it.
    pub bundle: Option<u64>,
}

/// A frame from the executor. The order of variants is the wire format: append new ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "there is one for each connection")]
pub(crate) enum Response {
    /// Version, site and state.
    About(About),
    /// The request was refused, and why. Nothing was changed.
    Refused(String),
    /// The order is verified: the agent may send its bundle.
    Send,
    /// Progress of the steps. It also shows that the executor is alive.
    Progress(Vec<StepProgress>),
    /// The stage is done.
    Done(StageDone),
    /// The request failed.
    Stopped(StageError),
    /// A join secret.
    Sealed(SealedSecret),
    /// State of units.
    Health(Vec<UnitHealth>),
    /// Nodes of a cluster, or why they are not known.
    Nodes(Result<Vec<ClusterNode>, String>),
    /// The state of upgrades.
    Versions(VersionsView),
    /// The request succeeded.
    Ok,
    /// A client certificate.
    Certificate(Credential),
    /// Certificates, backups and problems; none if this is not a control plane node.
    Upkeep(Option<Upkeep>),
    /// The result of a survey.
    Survey(Privileged),
    /// A sealed backup, whose open file follows.
    Exported(Description),
    /// Measured values.
    Measures(Vec<qb_model::board::Measure>),
    /// A cluster's workloads.
    Workloads(qb_model::inspection::Workloads),
    /// The last lines of services.
    Logs(Vec<qb_model::inspection::ServiceLog>),
    /// The progress of maintenance.
    Maintenance(Vec<qb_model::board::MaintenanceProgress>),
    /// The answer to an operator's question.
    Reply(qb_model::question::Reply),
    /// What a drain waits for; none when it is done.
    Drain(Option<String>),
    /// The name of a file of the API's audit log and its head; none if all are recorded.
    AuditLog(Option<(String, qb_model::audit_log::AuditLogHead)>),
    /// The lines of a plan.
    Plan(Vec<String>),
    /// The members without a Node object, each with why it could not be created.
    MissingNodes(std::collections::BTreeMap<String, String>),
    /// What was observed after a setting was applied.
    Observed(String),
    /// Members whose addresses lack a signature.
    UnsignedPeers(Vec<NodeId>),
    /// Whether this node has the key of a secret.
    HasKey(bool),
    /// The key of a secret, sealed to another member; none if this node lacks it.
    SealedKey(Option<qb_model::action::Holder>),
    /// How far this node is with the settings of its groups.
    OwnGroups(crate::config::groups::OwnGroups),
    /// The members that lack something of their groups.
    PendingNodes(Vec<qb_model::board::PendingNode>),
    /// The system's pending updates; none before the first check.
    Updates(Option<qb_model::board::SystemUpdates>),
    /// What Kubernetes runs on the machine.
    Surveyed(Box<qb_drivers::kubeadm::adoption::found::Machine>),
    /// The certificate of a rotation's new authority; none if this node lacks the new keys.
    Rotated(Option<Vec<u8>>),
    /// What a check of lost members found and did.
    Findings(Vec<String>),
    /// The bundles that are unpacked on this machine.
    Unpacked(crate::software::bundle::ahead::Unpacked),
    /// The requests for permits.
    Permits(crate::service::exec::permits::PermitRequests),
    /// The address by which a cluster knows this machine.
    MemberAddress(Option<std::net::IpAddr>),
    /// The executor's signature of that address.
    AddressProof(crate::AddressProof),
    /// The sealed password of this node's repository.
    VolumePassword(Vec<u8>),
    /// The result of a job about volumes.
    Volumes(crate::VolumeReport),
}

/// What an executor reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// Its version.
    pub version: String,
    /// The site whose orders it accepts, or why it accepts none.
    pub site: Result<SiteId, String>,
    /// This machine's node; none before its first order.
    pub node: Option<NodeId>,
    /// The key to which others seal for this node.
    pub seal_key: SealKey,
    /// Whether somebody on this machine holds it with the hold file.
    pub held: bool,
    /// The clusters on this machine.
    pub clusters: Vec<Name>,
    /// What it waits for before it can do anything; empty if nothing.
    pub waits: String,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// A system error.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The other side closed it.
    #[error("the connection was closed")]
    Closed,
    /// The frame is too large.
    #[error("a message has {len} bytes, over the limit of {most}")]
    TooLarge {
        /// Its length.
        len: usize,
        /// The limit.
        most: usize,
    },
    /// The frame cannot be parsed.
    #[error("received a message that cannot be parsed")]
    Form,
    /// Nothing arrived in time.
    #[error("nothing was received within {} s", .0.as_secs())]
    Late(Duration),
    /// Both sides have no protocol version in common.
    #[error(
        "version {program} supports protocols {oldest} to {newest}, this one {} to {}: upgrade the older one of qb-agent and qb-exec",
        SUPPORTED.0,
        SUPPORTED.1
    )]
    Version {
        /// Its version.
        program: String,
        /// The oldest protocol that it speaks.
        oldest: u16,
        /// The newest.
        newest: u16,
    },
    /// The other side is neither the agent's user nor root.
    #[error("user {0} may not use this socket: only the agent's user and root may")]
    Peer(u32),
}

/// A connection after the greeting.
pub(crate) struct Session {
    pub(crate) stream: UnixStream,
    /// The encoding of both directions.
    pub(crate) form: Form,
}

impl Session {
    /// Greets, and agrees on a protocol version.
    pub(crate) async fn greet(mut stream: UnixStream) -> Result<Self, WireError> {
        let form = greet(&mut stream).await?;
        Ok(Self { stream, form })
    }

    /// See [`send`].
    pub(crate) async fn send<T: Serialize>(&mut self, message: &T, most: usize) -> Result<(), WireError> {
        send(&mut self.stream, self.form, message, most).await
    }

    /// See [`receive`].
    pub(crate) async fn receive<T: DeserializeOwned>(
        &mut self,
        most: usize,
        limit: Duration,
    ) -> Result<T, WireError> {
        receive(&mut self.stream, self.form, most, limit).await
    }
}

/// Sends a frame.
pub(crate) async fn send<T: Serialize>(
    to: &mut (impl AsyncWrite + Unpin),
    form: Form,
    message: &T,
    most: usize,
) -> Result<(), WireError> {
    let mut frame = append_body(form, message, vec![0; 4]).map_err(|_| WireError::Form)?;
    let len = frame.len() - 4;
    let head = u32::try_from(len).ok().filter(|_| len <= most).ok_or(WireError::TooLarge { len, most })?;
    frame[..4].copy_from_slice(&head.to_be_bytes());
    let write = async {
        to.write_all(&frame).await?;
        to.flush().await
    };
    Ok(timeout(FRAME_LIMIT, write).await.map_err(|_| WireError::Late(FRAME_LIMIT))??)
}

/// Receives a frame of at most `most` bytes. It must be complete within `limit`.
pub(crate) async fn receive<T: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
    form: Form,
    most: usize,
    limit: Duration,
) -> Result<T, WireError> {
    timeout(limit, receive_frame(from, form, most)).await.map_err(|_| WireError::Late(limit))?
}

/// Receives a frame without a time limit. If the future is dropped, the connection is useless.
async fn receive_frame<T: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
    form: Form,
    most: usize,
) -> Result<T, WireError> {
    let mut head = [0; 4];
    match from.read_exact(&mut head).await {
        Ok(_) => {}
        Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => return Err(WireError::Closed),
        Err(e) => return Err(e.into()),
    }
    let len = u32::from_be_bytes(head) as usize;
    if len > most {
        return Err(WireError::TooLarge { len, most });
    }
    // Memory grows with received bytes, not with the announced length.
    let mut body = Vec::new();
    from.take(len as u64).read_to_end(&mut body).await?;
    if body.len() < len {
        return Err(WireError::Closed);
    }
    body_exact(form, &body).map_err(|_| WireError::Form)
}

/// Sends an open file. The other side reads it directly, without a copy.
pub(crate) async fn send_file(to: &UnixStream, file: &File) -> Result<(), WireError> {
    let send = to.async_io(Interest::WRITABLE, || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut beside = SendAncillaryBuffer::new(&mut space);
        let files = [file.as_fd()];
        beside.push(SendAncillaryMessage::ScmRights(&files));
        Ok(sendmsg(to, &[IoSlice::new(&[1])], &mut beside, SendFlags::NOSIGNAL)?)
    });
    timeout(FRAME_LIMIT, send).await.map_err(|_| WireError::Late(FRAME_LIMIT))??;
    Ok(())
}

/// Receives an open file. It must be a regular file, since reading others may block for ever.
pub(crate) async fn receive_file(from: &UnixStream) -> Result<File, WireError> {
    let file = receive_descriptor(from).await?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(WireError::Form) }
}

/// Receives a descriptor of any kind. Only for the agent, which trusts the executor.
pub(crate) async fn receive_descriptor(from: &UnixStream) -> Result<File, WireError> {
    let receive = from.async_io(Interest::READABLE, || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut beside = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        recvmsg(from, &mut [IoSliceMut::new(&mut byte)], &mut beside, RecvFlags::CMSG_CLOEXEC)?;
        let file = beside.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut files) => files.next(),
            _ => None,
        });
        Ok(file)
    });
    let file = timeout(FRAME_LIMIT, receive).await.map_err(|_| WireError::Late(FRAME_LIMIT))??;
    Ok(File::from(file.ok_or(WireError::Form)?))
}

/// Greets, and agrees on a protocol version.
pub(crate) async fn greet(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<Form, WireError> {
    send(stream, Form::First, &Greeting::own(), GREETING_BYTES).await?;
    let theirs: Greeting = receive(stream, Form::First, GREETING_BYTES, FRAME_LIMIT).await?;
    theirs.agree()
}
