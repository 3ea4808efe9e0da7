//! The replicated state of a site: what the Raft group agrees on.
//!
//! ```text
//! Entry ──> SiteState::apply ──> Applied { outcome, events }
//!            │ intents   judge (signatures, time, replay, role) ─> pool.rs, cluster.rs, trust
//!            │ nodes     signed results of stages               ─> work.rs
//!            └ leader    place, assign, preflight, seats: only what an intent implies
//! ```
//! Deterministic: no clock but what voters signed, no randomness, ordered maps only. A change of what
//! `apply` does with the same bytes is a change of protocol and needs a feature level.

mod addons;
mod adoption;
mod apply;
mod attach;
mod audit;
mod cluster;
mod cluster_upgrade;
mod digest;
mod effects;
mod epoch;
mod fleet;
mod groups;
mod hand_back;
mod healing;
mod held;
mod intents;
mod leave;
mod level;
mod names;
mod nodes;
mod origins;
mod pending;
mod permits;
mod pool;
mod proposals;
mod queue;
mod record;
mod recovery;
mod registries;
mod removal;
mod restore;
mod room;
mod rotation;
mod settings;
mod snapshot;
mod sso;
mod standing;
mod successors;
mod sweep;
mod time;
mod tokens;
mod trust_log;
mod upgrade;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use addons::{Addon, NodeMarks};
pub use adoption::Adoption;
pub use apply::{Applied, ApplyError, StateEvent};
pub use audit::WINDOW_LEVEL;
pub use cluster::{Attach, Cluster, ClusterPhase, SecretOffer, StageTimes};
pub use cluster_upgrade::{ClusterUpgrade, MemberUpgrade};
pub use epoch::EpochError;
pub use fleet::BACKLOG_LEVEL;
pub(crate) use fleet::{Decision, Turn};
pub use healing::{HealingNode, HealingStep, Remedy};
pub use held::HeldSetting;
pub use nodes::{NodePhase, NodeRecord, Quarantine, Tombstone};
pub use pending::Pending;
pub use queue::{Obstacle, Queued};
pub use registries::StoredRegistry;
pub(crate) use removal::is_control_plane;
pub(crate) use restore::names_other;
pub use restore::{BackupAsked, Restore, RestorePhase};
pub use room::STATE_BYTES;
pub use rotation::{Rotation, RotationProgress, RotationStep};
pub use time::Ticks;
pub use tokens::JoinToken;
pub use upgrade::{AgentUpgrade, Agents, NodeUpgrade, UpgradePhase};

use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId, PublicKey, RaftId, SiteId};
use crate::basics::limits::FEATURE_LEVEL;
use crate::basics::shared::{CopyOnWrite, Sequence, SharedMap};
use crate::basics::wire;
use crate::fleet::queue::Queue;
use crate::judgement::chain::{AnchorRing, AuditRecord};
use crate::judgement::proposals::Proposals;
use crate::judgement::replay::ReplayTable;
use crate::judgement::trust::TrustState;
use crate::orders::charter::{Charter, CharterError};
use crate::orders::fields::ObjectId;
use crate::orders::intent::ObjectRef;
use crate::site::assignment::Citation;

/// Most entries of the audit log that the state keeps in memory, the newer ones with their envelopes.
pub const MAX_AUDIT: usize = 100_000;

/// An accepted intent that something in the state still rests on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveIntent {
    /// Where it was accepted.
    pub cites: Citation,
    /// When, by log time.
    pub at: Millis,
    /// Who signed it.
    pub by: Name,
    /// Its envelope, which every node verifies before it carries out an order.
    #[serde(with = "serde_bytes")]
    pub envelope: Vec<u8>,
    /// Set when what it ordered is finished.
    pub finished: Option<Millis>,
    /// Set while its signer is revoked as compromised and no owner released it.
    pub held: bool,
}

/// A Raft id and whose it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The node.
    pub node: NodeId,
    /// Since when, by log time.
    pub since: Millis,
}

/// What a site has agreed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteState {
    format: u8,
    site: SiteId,
    name: Name,
    charter: Vec<u8>,
    founded: bool,
    feature_level: u32,
    log_time: Millis,
    issued_floor: Millis,
    /// Since when a restored site waits for an owner before it changes machines.
    observing: Option<Millis>,
    ticks: Ticks,
    applied: u64,
    trust: TrustState,
    replay: ReplayTable,
    pending: BTreeMap<Digest, Pending>,
    anchors: AnchorRing,
    chain: Digest,
    chained: u64,
    nodes: SharedMap<NodeId, NodeRecord>,
    tombstones: CopyOnWrite<BTreeMap<NodeId, Tombstone>>,
    clusters: BTreeMap<Name, Cluster>,
    generations: CopyOnWrite<BTreeMap<ObjectRef, Generation>>,
    intents: CopyOnWrite<BTreeMap<Digest, LiveIntent>>,
    seats: BTreeMap<RaftId, Seat>,
    agents: Agents,
    tokens: BTreeMap<PublicKey, JoinToken>,
    audit: audit::Audit,
    /// From feature level 2 on.
    #[serde(default)]
    standing: BTreeMap<String, standing::Ordered>,
    /// The nodes that healing has cordoned or replaces. From feature level 2 on.
    #[serde(default, rename = "patients")]
    healing: BTreeMap<NodeId, HealingNode>,
    /// Which intents changed the fields of standing objects. From feature level 3 on.
    #[serde(default)]
    origins: SharedMap<ObjectId, origins::Origins>,
    /// The orders of the site's fleet. From feature level 3 on.
    #[serde(default)]
    fleet: Option<Arc<Queue>>,
    /// From feature level 3 on.
    #[serde(default)]
    proposals: Proposals,
    /// Written ahead of the rest, and only for agents: see [`Self::to_snapshot`].
    #[serde(skip)]
    permits: permits::Permits,
}

/// Format of the serialized state at feature level 1.
const FORMAT: u8 = 3;
/// Format at later levels: this byte, the level, and the state as sites of that level have it.
const LEVELLED: u8 = 4;
/// Format in a site that uses permits: this byte, the permits, and the state in one of the other formats.
const WITH_PERMITS: u8 = 5;

/// First Raft id of founding nodes. Later ids are log indexes, which never get this high.
pub const FOUNDER_SEAT: u64 = 1 << 39;

/// Why bytes are not a site's state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Does not decode.
    #[error("the snapshot does not decode: {0}")]
    Malformed(String),
    /// Of a newer agent.
    #[error("the snapshot has format {0}, this agent reads {WITH_PERMITS}: install a newer agent")]
    Format(u8),
    /// Of an agent from before the first release.
    #[error(
        "the snapshot has format {0}, this agent reads {FORMAT}: start the agent that wrote it, or create a new site"
    )]
    Older(u8),
    /// The site uses features that this agent does not know.
    #[error("the site is at feature level {0}, this agent knows {FEATURE_LEVEL}: install a newer agent")]
    Level(u32),
    /// Of another site.
    #[error("the snapshot is of site {found}, not of {expected}")]
    OtherSite {
        /// In the snapshot.
        found: SiteId,
        /// Expected.
        expected: SiteId,
    },
    /// Its trust log does not replay from the charter.
    #[error("the snapshot's trust log does not follow from the charter: {0}")]
    Trust(String),
    /// It forgets trust entries or revocations that this node holds.
    #[error("the snapshot forgets trust entries or revoked nodes that this node holds: a roll-back")]
    RollBack,
    /// A roster entry or cluster rests on an intent that is missing or not signed.
    #[error("the snapshot's {what} rests on an intent that is missing or not signed by an admin")]
    Unfounded {
        /// What.
        what: String,
    },
    /// Its audit records or anchors are not those that the head of its chain commits to.
    #[error("the snapshot's audit chain does not lead to its head")]
    History,
}

impl SiteState {
    /// The state of a site that is not founded yet: what its charter says.
    pub fn new(charter: &[u8]) -> Result<Self, CharterError> {
        let parsed = Charter::verify(charter)?;
        let site = parsed.site_id();
        let trust = TrustState::from_charter(&parsed);
        Ok(Self {
            format: FORMAT,
            site,
            name: parsed.body().name.clone(),
            charter: charter.to_vec(),
            founded: false,
            feature_level: trust.first_level(),
            log_time: Millis(0),
            issued_floor: Millis(0),
            observing: None,
            ticks: Ticks::default(),
            applied: 0,
            trust,
            replay: ReplayTable::default(),
            pending: BTreeMap::new(),
            anchors: AnchorRing::new(site),
            chain: site.0,
            chained: 0,
            nodes: SharedMap::default(),
            tombstones: CopyOnWrite::default(),
            clusters: BTreeMap::new(),
            generations: CopyOnWrite::default(),
            intents: CopyOnWrite::default(),
            seats: BTreeMap::new(),
            agents: Agents::default(),
            tokens: BTreeMap::new(),
            standing: BTreeMap::new(),
            healing: BTreeMap::new(),
            origins: SharedMap::default(),
            fleet: None,
            proposals: Proposals::default(),
            permits: permits::Permits::default(),
            audit: audit::Audit::default(),
        })
    }

    /// The whole state as bytes.
    ///
    /// The format is that of the site's feature level, so that a node can return to an older agent.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let permits =
            self.uses_permits().then(|| postcard::to_vec(&(WITH_PERMITS, &self.permits)).unwrap_or_default());
        self.append_without_permits(permits.unwrap_or_default())
    }

    /// Appends the state as backups have it, which a `qb` of any release that knows the site's feature level reads.
    pub(crate) fn append_without_permits(&self, out: Vec<u8>) -> Vec<u8> {
        let head = match self.feature_level {
            ..2 => out,
            level => wire::plain(level, &(LEVELLED, level), out).unwrap_or_default(),
        };
        // Serialization to a growing vector fails only for types that postcard cannot hold
        // (unsized sequences, maps without length), none of which the state has.
        wire::plain(self.feature_level, self, head).unwrap_or_default()
    }

    /// Reads a snapshot that this node wrote itself; its checksum was checked by the caller.
    pub fn from_own_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let malformed = |e: String| SnapshotError::Malformed(e);
        let unreadable = |e| malformed(crate::basics::wire::describe(&e).into());
        let (permits, bytes) = match bytes {
            [WITH_PERMITS, rest @ ..] => postcard::take_from_bytes(rest).map_err(unreadable)?,
            _ => (permits::Permits::default(), bytes),
        };
        // The first byte: what follows it may be of another form.
        let (level, body) = match bytes.first() {
            Some(&LEVELLED) => {
                let head = postcard::take_from_bytes::<(u8, u32)>(bytes).map_err(unreadable)?;
                (head.0.1, head.1)
            }
            Some(&FORMAT) | None => (1, bytes),
            Some(format) if *format > LEVELLED => return Err(SnapshotError::Format(*format)),
            Some(format) => return Err(SnapshotError::Older(*format)),
        };
        if level > FEATURE_LEVEL {
            return Err(SnapshotError::Level(level));
        }
        let state: Self = wire::from_plain(level, body).map_err(|e| malformed(e.to_string()))?;
        match state.feature_level == level {
            true => Ok(Self { permits, ..state }),
            false if state.feature_level > FEATURE_LEVEL => Err(SnapshotError::Level(state.feature_level)),
            false => Err(malformed(format!("written for level {level}, of level {}", state.feature_level))),
        }
    }

    /// The site's id.
    pub fn site(&self) -> SiteId {
        self.site
    }
    /// The site's name.
    pub fn name(&self) -> &Name {
        &self.name
    }
    /// The charter's envelope.
    pub fn charter(&self) -> &[u8] {
        &self.charter
    }
    /// Whether the site was founded.
    pub fn founded(&self) -> bool {
        self.founded
    }
    /// The epoch: 0 since founding, one more with each recovery or restore.
    pub fn epoch(&self) -> u64 {
        self.trust.epoch()
    }
    /// Since when a restored site waits for an owner before it acts; none if it does not.
    pub fn observing(&self) -> Option<Millis> {
        self.observing
    }
    /// The level of features that apply may use.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }
    /// The state machine's clock.
    pub fn log_time(&self) -> Millis {
        self.log_time
    }
    /// Index of the last applied entry.
    pub fn applied(&self) -> u64 {
        self.applied
    }
    /// Who may do what.
    pub fn trust(&self) -> &TrustState {
        &self.trust
    }
    /// Outcomes of intents that may still be repeated.
    pub fn replay(&self) -> &ReplayTable {
        &self.replay
    }
    /// Head of the audit chain and the index of its last entry (0 before founding).
    pub fn chain_head(&self) -> (u64, Digest) {
        (self.chained, self.chain)
    }
    /// Whether the stored part of the audit chain has this head. The anchors are not enough: they are dropped when
    /// the site's time is set back or jumps ahead.
    pub fn knows_head(&self, head: &Digest) -> bool {
        // Search from the newest on: most callers ask for a head that is seconds old.
        self.chain == *head
            || self.audit().iter().rev().any(|record| record.head == *head)
            || self.anchors.iter().any(|known| known.hash == *head)
    }
    /// The roster.
    pub fn nodes(&self) -> &SharedMap<NodeId, NodeRecord> {
        &self.nodes
    }
    /// A node of the roster.
    pub fn node(&self, node: &NodeId) -> Option<&NodeRecord> {
        self.nodes.get(node)
    }
    /// Revoked nodes.
    pub fn tombstones(&self) -> &BTreeMap<NodeId, Tombstone> {
        &self.tombstones
    }
    /// The clusters.
    pub fn clusters(&self) -> &BTreeMap<Name, Cluster> {
        &self.clusters
    }
    /// A cluster.
    pub fn cluster(&self, name: &Name) -> Option<&Cluster> {
        self.clusters.get(name)
    }
    /// Intents that something rests on.
    pub fn intents(&self) -> &BTreeMap<Digest, LiveIntent> {
        &self.intents
    }
    /// Raft ids in use.
    pub fn seats(&self) -> &BTreeMap<RaftId, Seat> {
        &self.seats
    }
    /// The audit log. Of old records the bodies are not kept.
    pub fn audit(&self) -> &Sequence<Arc<AuditRecord>> {
        self.audit.records()
    }
    /// The generation of an object: 0 if it never existed.
    pub fn generation(&self, object: &ObjectRef) -> Generation {
        self.generations.get(object).copied().unwrap_or_default()
    }

    fn bump(&mut self, object: ObjectRef) -> Generation {
        let slot = self.generations.entry(object).or_default();
        *slot = slot.next();
        *slot
    }
}
