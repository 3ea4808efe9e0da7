//! The messages between members on the control and bulk lanes, encoded as [`qb_model::wire`] describes. The
//! mesh has authenticated the sender and limited the size before a message gets here.

mod attest;
mod knock;
mod members;
mod preflight;
mod report;
mod volumes;

use qb_model::alerts::{AlertList, AlertListVersion};
use qb_model::board::Board;
use qb_model::history::Sample;
use qb_model::{Digest, Millis, Name, NodeId};
use serde::{Deserialize, Serialize};

use crate::software::store::bitmap::Bitmap;

pub use attest::{
    AttestAnswer, AttestRequest, LinkAnswer, LinkRequest, ProofAnswer, ProofRequest, VoterChain,
};
pub use knock::{Admit, Challenge, KnockAnswer, KnockQuestion, TokenRefused, Waiting};
pub use members::{Addresses, DirectoryVersion, Members};
pub use preflight::{OpenAnswer, OpenPorts, ProbeRequest, SurveyHost, Target};
#[cfg(test)]
pub(crate) use report::tests;
pub use report::{Report, ReportAnswer, ReportContent};
pub use volumes::{RepositoryAnswer, RepositoryRequest};

/// Kinds of requests. The numbers are part of the wire format: a number is never reused for another kind.
pub mod kind {
    /// Write a signed document into the log: [`super::Propose`], answered by [`super::ProposeAnswer`].
    pub const PROPOSE: u8 = 1;
    /// A node's report, [`super::Report`], answered by [`super::ReportAnswer`].
    pub const REPORT: u8 = 2;
    /// Get the latest reports of all nodes (the board), answered by [`super::BoardAnswer`].
    pub const BOARD: u8 = 3;
    /// Get the machines that knock at this member, answered by a list of [`super::Waiting`].
    pub const KNOCKS: u8 = 4;
    /// Get a secret for joining a cluster: [`super::SecretRequest`], answered by the secret, sealed for the
    /// requester.
    pub const SECRET: u8 = 5;
    /// Preflight: listen on ports for probes, [`super::OpenPorts`], answered by [`super::OpenAnswer`].
    pub const OPEN: u8 = 6;
    /// Preflight: probe other nodes, [`super::ProbeRequest`], answered by the result for each.
    pub const PROBE: u8 = 7;
    /// Preflight: check the host, [`super::SurveyHost`], answered by a survey.
    pub const SURVEY: u8 = 8;
    /// Get summaries of the preflight runs that a node has made.
    pub const RUNS: u8 = 9;
    /// Get one preflight run by its name, on the bulk lane. Answered by the run, or nothing if the node does
    /// not have it.
    pub const RUN: u8 = 10;
    /// Get the alerts of the site, answered by an [`super::AlertsAnswer`].
    pub const ALERTS: u8 = 20;
    /// Get the load of the last hour, of one node or of the whole site: answered by a
    /// [`super::HistoryAnswer`].
    pub const HISTORY: u8 = 21;
    /// Sign the state at an index: [`super::AttestRequest`], answered by [`super::AttestAnswer`].
    pub const ATTEST: u8 = 22;
    /// Sign the next set of voters: [`super::LinkRequest`], answered by [`super::LinkAnswer`].
    pub const LINK: u8 = 23;
    /// Get what voters have signed: [`super::ProofRequest`], answered by [`super::ProofAnswer`].
    pub const PROOF: u8 = 24;
    /// Remove a node from the cluster: [`super::Removal`], answered with an empty message once that has
    /// started.
    pub const REMOVAL: u8 = 25;
    /// Compare epochs: a [`crate::context::epochs::EpochId`], answered by a [`crate::site::epochs::EpochAnswer`],
    /// which contains the trust log on the bulk lane only.
    pub const EPOCH: u8 = 26;
    /// Get a member's epoch and the end of its log, for a recovery: answered by a
    /// [`crate::site::epochs::MemberStatus`].
    pub const STANDING: u8 = 27;
    /// Agree to a recovery: [`crate::site::epochs::RecoveryRequest`], answered by nothing, or by the reason against it.
    pub const AGREE: u8 = 28;
    /// Lead a recovery: the envelope of a `site.recover`, answered by nothing or a problem.
    pub const RECOVER: u8 = 29;
    /// Get a copy of the replicated state, on the bulk lane: [`crate::site::epochs::StateRequest`], answered
    /// by a [`crate::site::epochs::StatePiece`], or by the reason why there is none.
    pub const STATE: u8 = 30;
    /// Get the segment of the audit archive that has a record, or else the next one, on the bulk lane: the record's number
    /// and whether only its own segment will do, answered by a [`crate::site::archive::SegmentAnswer`].
    pub const AUDIT_SEGMENT: u8 = 35;
    /// Sign a link as a former voter: [`qb_model::attest::Link`], answered by [`super::LinkAnswer`].
    pub const COUNTERSIGN: u8 = 38;
    /// Check whether a member answers at all. The answer is empty.
    pub const ECHO: u8 = 40;
    /// Get the log index that a linearizable read has to wait for. Only the leader answers.
    pub const READ_INDEX: u8 = 41;
    /// Check whether some nodes are still there, whose reports another voter misses: a list of nodes. The answer is empty.
    pub const SUSPECT: u8 = 42;
    /// Get the time of a member's machine, in milliseconds.
    pub const TIME: u8 = 43;
    /// Get a history longer than an hour: a node or none, and a period. Answered as [`HISTORY`] is.
    pub const LONG_HISTORY: u8 = 44;
    /// Get the workloads of a control plane node's cluster: its name, and whether with logs.
    pub const WORKLOADS: u8 = 45;
    /// Get the last lines of a member's services.
    pub const LOGS: u8 = 46;
    /// Get how a target for backups stands, from the member that writes there.
    pub const TARGET: u8 = 47;
    /// Get a join secret for a worker whose kubelet's certificate has ended. Request and answer are those of [`SECRET`].
    pub const RENEW: u8 = 48;
    /// Get what was sent on a channel for alerts: the intent that set it, answered by a [`qb_notify::Ledger`].
    pub const LEDGER: u8 = 49;
    /// Tell another machine of a channel what was just sent on it: the intent that set it, and the ledger.
    pub const SENT: u8 = 50;
    /// Get the plan of removing an add-on from a control plane node: the names of cluster and add-on, answered by lines.
    pub const ADDON_REMOVAL: u8 = 60;
    /// Ask a control plane node what drains would meet: [`qb_exec::DrainPreview`], answered by lines of a plan.
    pub const DRAIN_PLAN: u8 = 65;
    /// Get a member's signature of its own address.
    pub const ADDRESS: u8 = 66;
    /// Get the signature of a member's executor for its address in the named cluster.
    pub const ADDRESS_PROOF: u8 = 77;
    /// Ask a control plane node for its manual edits: the cluster's name, answered by lines of an upgrade's plan.
    pub const MANUAL_EDITS: u8 = 67;
    /// Ask a control plane node for removed APIs that are in use: the cluster's name and the new version, answered by lines
    /// of an upgrade's plan.
    pub const REMOVED_APIS: u8 = 68;
    /// Ask a machine what Kubernetes runs on it, for the plan of an adoption.
    pub const SURVEY_KUBERNETES: u8 = 62;
    /// Get the key of a cluster's secret: the intent's citation and the key's id. Answered by the key, sealed to the
    /// requester, or by nothing if the node lacks it.
    pub const SECRET_KEY: u8 = 51;
    /// Get the new keys of a rotation: the requester's signed seal key record, answered by the keys, sealed to it.
    pub const ROTATION_KEYS: u8 = 90;
    /// Hand the secrets of targets and channels to successors: the envelope of a revocation. The answer is empty.
    pub const HAND_OVER: u8 = 56;
    /// Store the secret of a target or channel: its id, and the secret sealed to the receiver. The answer is empty.
    pub const INHERIT: u8 = 57;
    /// Get a voter's signed report for the fleet: the log index to wait for, answered by the report and its proof.
    pub const FLEET_REPORT: u8 = 70;
    /// Add to a voter's copy of the fleet's log, on the bulk lane: a [`qb_link::fleet::CopyPiece`], answered by the copy's position.
    pub const FLEET_COPY_ADD: u8 = 71;
    /// Read that copy, on the bulk lane: an offset, answered by a [`crate::site::fleet_copy::CopyPage`] if the voter has one.
    pub const FLEET_COPY_READ: u8 = 72;
    /// Use a voter's files of the fleet's archive, on the bulk lane: a [`qb_link::fleet_archive::ArchiveRequest`].
    pub const FLEET_ARCHIVE: u8 = 73;
    /// Sign the identity provider's keys: the payload of an `sso.keys`, answered by the signature, or by
    /// the reason against it.
    pub const SSO_SIGN: u8 = 80;
    /// Fetch the identity provider's keys soon, since a token has an unknown one. Request and answer are empty.
    pub const SSO_REFRESH: u8 = 81;
    /// Get the list of a bundle's chunks that a node has (control lane), or the bytes of a chunk (lane
    /// `/qb/blob/1`): [`super::BlobRequest`], answered by [`super::BlobAnswer`].
    pub const BLOB: u8 = 100;
    /// Keep a copy of a sealed backup: the digest of its bundle, answered by whether this node has all of it.
    pub const KEEP_COPY: u8 = 101;
    /// Get the digests of all bundles that a node has, of which its report names only some.
    pub const BUNDLES: u8 = 102;
    /// Use a repository for volumes, on the bulk lane: [`super::RepositoryRequest`], answered by [`super::RepositoryAnswer`].
    pub const REPOSITORY: u8 = 103;
    /// Get a node's backups of volumes, answered by a [`crate::cluster::volumes::places::Status`].
    pub const VOLUMES: u8 = 104;
    /// Ask a control plane node to give a restored volume its claim: the order's citation, a [`qb_exec::RestoredClaim`]
    /// and a [`crate::cluster::volumes::restore::ClaimStep`], answered by lines.
    pub const BIND_CLAIM: u8 = 105;
    /// Open a tunnel to a cluster, on the bulk lane: the cluster's name, answered by the tunnel's number.
    pub const TUNNEL_OPEN: u8 = 110;
    /// Send bytes into a tunnel, on the bulk lane: [`crate::cluster::tunnel::forward::TunnelBytes`].
    pub const TUNNEL_SEND: u8 = 111;
    /// Receive bytes from a tunnel, on the bulk lane: its number, answered by
    /// [`crate::cluster::tunnel::forward::PollAnswer`].
    pub const TUNNEL_TAKE: u8 = 112;
}

/// A signed document that is to be written into the log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Propose {
    /// The envelope of an intent.
    Intent(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A command that a node has signed, such as the result of its order.
    Node(Vec<u8>),
    /// The use of a join token, as a member confirms it: an envelope.
    Token(Vec<u8>),
    /// The envelope with which recovery keys replace the owners.
    Recover(Vec<u8>),
    /// What a relay delivered for the site's fleet. From feature level 3 on, like the next one.
    FleetOffer(qb_model::fleet::sync::Offer),
    /// A node's signature of the site's result in a rollout.
    FleetResult(qb_model::statement::SignedBytes),
    /// A change of the sender's own request for a permit. It has no authority, and so no signature.
    Permit(qb_model::site::permit::Change),
}

/// The leader's answer to a proposal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ProposeAnswer {
    /// Applied: the encoded outcome of the state machine.
    Applied(Vec<u8>),
    /// This node does not lead; the node that may.
    NotLeader(Option<NodeId>),
    /// Refused, and not written into the log: for instance, because no signature is valid.
    Refused {
        /// Code for programs, which never changes.
        code: String,
        /// The reason, for people.
        text: String,
        /// What to do about it.
        remedy: Option<String>,
    },
    /// It is unknown whether the proposal was applied. Proposing it again shows the outcome.
    Unknown,
    /// The intent cannot be judged yet, because its time has not come or it follows another intent. The
    /// reason.
    Held(String),
    /// The log accepts no entries at the moment, usually because too few voters answer. The reason.
    Unavailable(String),
}

/// The board, with the time of the voter's clock, from which the age of each report follows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BoardAnswer {
    /// The time of the voter's clock.
    pub now: Millis,
    /// The latest reports of all nodes.
    pub board: Board,
}

/// Requests the secret with which the sender can join a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SecretRequest {
    /// The cluster.
    pub cluster: Name,
    /// Digest of the sender's assignment.
    pub assignment: Digest,
    /// The sender's public key for sealing, signed by the sender. The node that creates the secret verifies
    /// it.
    pub seal: Vec<u8>,
}

/// Requests that a control plane node removes another node from its cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Removal {
    /// The cluster.
    pub cluster: Name,
    /// The node that leaves.
    pub node: NodeId,
}

/// Requests the list of a bundle's chunks that a node has, the bundle's head, or a chunk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BlobRequest {
    /// Digest of the bundle's manifest.
    pub bundle: Digest,
    /// The requested part.
    pub part: BlobPart,
    /// Whether the sender understands a compressed chunk.
    #[serde(default)]
    pub takes_packed: bool,
}

/// A part of a bundle that can be requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobPart {
    /// Only the list of chunks that the node has, without bytes.
    Have,
    /// The bundle's head: manifest and table of chunks.
    Head,
    /// The chunk with this number.
    Chunk(u32),
}

/// The chunks of a bundle that a node has, and the requested bytes, if any.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct BlobAnswer {
    /// The chunks that the node has.
    pub have: Bitmap,
    /// The chunks that the node is fetching from other nodes right now.
    pub coming: Bitmap,
    /// Whether the node is fetching the bundle.
    pub wants: bool,
    /// Whether the node itself can reach a complete copy: another node, or a mirror.
    pub reaches: bool,
    /// The requested head or chunk.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    /// Whether the chunk is compressed, as [`qb_drivers::bundle::packed`] does it.
    #[serde(default)]
    pub is_packed: bool,
}

/// The site's alerts, which only the leader has.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AlertsAnswer {
    /// The leader's list of alerts, and the version of that list.
    List(AlertListVersion, AlertList),
    /// This node does not lead; the node that may.
    NotLeader(Option<NodeId>),
}

/// The samples of the last hour that a voter has, oldest first.
pub type HistoryAnswer = Vec<Sample>;
