//! A site with its head, voters, relays, administrators and bundles.

use qb_model::action::{KeyClass, Role};
use qb_model::waiting::WaitingOn;
use qb_model::{Digest, Generation, HostName, Millis, Name, NodeId, PublicKey, SiteId, Version};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::view::schemas;

/// The head of a site's history. An intent names it as its anchor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Head {
    /// Number of the last audit record; 0 before the site is founded.
    pub index: u64,
    /// Head of the audit chain; the site's id before the site is founded.
    #[schema(value_type = String)]
    pub hash: Digest,
    /// Head of the trust log.
    #[schema(value_type = String)]
    pub trust: Digest,
    /// The site's time.
    #[schema(value_type = u64)]
    pub log_time: Millis,
}

/// A voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VoterView {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// Name.
    #[schema(value_type = String)]
    pub host: HostName,
    /// Raft id.
    pub raft_id: u64,
    /// True if it is the leader.
    pub leader: bool,
    /// True if it is connected to the node that answers.
    pub connected: bool,
}

/// A relay that the site trusts, and the nodes that are connected to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RelayView {
    /// Address.
    pub url: String,
    /// Key.
    #[schema(value_type = String)]
    pub key: PublicKey,
    /// Nodes with a connection to the relay. At the relay itself, the gateway comes first and the standby second.
    pub links: Vec<LinkView>,
}

/// A node that is connected to a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkView {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// Name.
    #[schema(value_type = String)]
    pub host: HostName,
    /// Version of its agent; none if it is not known.
    #[serde(default)]
    pub agent: Option<String>,
}

/// A site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteView {
    /// Version of this document: 1.
    pub v: u8,
    /// Id of the site.
    #[schema(value_type = String)]
    pub id: SiteId,
    /// Words that stand for the id, to compare.
    pub words: String,
    /// Name.
    #[schema(value_type = String)]
    pub name: Name,
    /// False until the first authorization founds the site.
    pub founded: bool,
    /// `provisional` until there are two owner keys of different classes or a recovery key; then `settled`.
    /// Keys of browsers and pipelines do not count. Empty for a person who has no role at the site.
    pub trust: String,
    /// Whether the owners' passkeys may sign every order. Left out before release 0.4.0, whose sites are all locked.
    #[serde(default)]
    pub trusts_portal: bool,
    /// The node that answers.
    pub door: DoorView,
    /// Head of the site's history at the node that answers.
    pub head: Head,
    /// Voters.
    pub voters: Vec<VoterView>,
    /// Key of the leader; none if no leader is known.
    #[schema(value_type = Option<String>, required)]
    pub leader: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Number of voters that may still fail before the site accepts no changes.
    pub may_fail: u32,
    /// Relays that the site trusts, in the order of their keys.
    pub relays: Vec<RelayView>,
    /// Number of nodes in each state.
    pub counts: Counts,
    /// Number of clusters.
    pub clusters: u32,
    /// The last upgrade of the agents. Left out if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_upgrade: Option<AgentUpgradeView>,
    /// What the site waits for, and what ends each wait.
    #[schema(value_type = Vec<schemas::WaitingOn>)]
    pub waiting_on: Vec<WaitingOn>,
}

impl SiteView {
    /// What a person without a role sees of a site. The other fields are required, so they are empty or zero.
    pub fn name_only(id: SiteId, name: Name) -> Self {
        let host = "hidden".parse().expect("hidden is a host name");
        Self {
            v: 1,
            id,
            words: qb_model::words::words(&id.0.0).join(" "),
            name,
            founded: true,
            trust: String::new(),
            trusts_portal: false,
            door: DoorView { node: NodeId(id.0.0), host, agent: String::new() },
            head: Head { index: 0, hash: id.0, trust: id.0, log_time: Millis(0) },
            voters: Vec::new(),
            leader: None,
            term: 0,
            may_fail: 0,
            relays: Vec::new(),
            counts: Counts::default(),
            clusters: 0,
            agent_upgrade: None,
            waiting_on: Vec::new(),
        }
    }
}

/// State of an upgrade of the agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AgentUpgradeState {
    /// Nodes are being upgraded, some at a time.
    Rolling,
    /// The upgrade has stopped.
    Halted,
    /// All nodes run the new version.
    Done,
}

/// An upgrade of all agents. `NodeView` has the state of each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentUpgradeView {
    /// The intent that ordered it.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// Digest of the bundle's manifest.
    #[schema(value_type = String)]
    pub bundle: Digest,
    /// The new version.
    #[schema(value_type = String)]
    pub version: Version,
    /// Names of the nodes that are upgraded first.
    #[schema(value_type = Vec<String>)]
    pub first: Vec<HostName>,
    /// Number of nodes that are upgraded at the same time.
    pub batch: u16,
    /// State.
    pub state: AgentUpgradeState,
    /// When this state began.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// Number of nodes that run the new version.
    pub done: u32,
    /// Number of nodes of the site.
    pub nodes: u32,
    /// What it waits for, or why it stopped and what continues it.
    #[schema(value_type = Option<schemas::WaitingOn>, required)]
    pub waiting_on: Option<WaitingOn>,
}

/// The node that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DoorView {
    /// The node's key.
    #[schema(value_type = String)]
    pub node: NodeId,
    /// Name.
    #[schema(value_type = String)]
    pub host: HostName,
    /// Version of its agent.
    pub agent: String,
}

/// Number of nodes in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Counts {
    /// Machines that wait to be authorized.
    pub waiting: u32,
    /// Nodes in the pool.
    pub pool: u32,
    /// Nodes in clusters.
    pub attached: u32,
    /// Nodes that are leaving their cluster.
    pub detaching: u32,
}

/// An administrator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdminView {
    /// Id.
    #[schema(value_type = String)]
    pub admin: Name,
    /// The person's name.
    pub name: String,
    /// Role.
    #[schema(value_type = schemas::Role)]
    pub role: Role,
    /// Generation, which a new intent may expect.
    #[schema(value_type = u64)]
    pub generation: Generation,
    /// Keys.
    pub keys: Vec<AdminKeyView>,
}

/// A key of an administrator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdminKeyView {
    /// The key.
    #[schema(value_type = String)]
    pub key: PublicKey,
    /// Fingerprint.
    pub fingerprint: String,
    /// Where the key is stored.
    #[schema(value_type = schemas::KeyClass)]
    pub class: KeyClass,
    /// When it expires; none if it does not.
    #[schema(value_type = Option<u64>, required)]
    pub expires: Option<Millis>,
}

/// The progress of an upload to a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleProgress {
    /// Whether the site has the bundle's head. If not, send it: chunks are ignored until then.
    pub begun: bool,
    /// How many chunks the site has of a bundle that is not complete yet.
    pub stored: u32,
    /// The numbers of the next chunks to send. If there are none, send an empty piece.
    pub missing: Vec<u32>,
    /// The bundle, once it is complete and verified.
    #[schema(required)]
    pub bundle: Option<BundleView>,
}

/// A bundle that the site stores or refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleView {
    /// Digest of its manifest.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// Name: the driver that uses it.
    #[schema(value_type = String)]
    pub name: Name,
    /// Version.
    #[schema(value_type = String)]
    pub version: Version,
    /// Size in bytes.
    pub size: u64,
    /// Name of its publisher; none if the site does not accept the publisher.
    #[schema(value_type = Option<String>, required)]
    pub publisher: Option<Name>,
}

/// A copy of a cluster's backup that machines of the site keep. It is sealed to the site's recovery keys, or to its owners'
/// keys while there are none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoredBackupView {
    /// Digest under which its file can be downloaded as a bundle.
    #[schema(value_type = String)]
    pub digest: Digest,
    /// The cluster.
    #[schema(value_type = String)]
    pub cluster: Name,
    /// When the backup was taken.
    #[schema(value_type = u64)]
    pub taken: Millis,
    /// The cluster's Kubernetes version at the time of the backup.
    #[schema(value_type = String)]
    pub version: Version,
    /// Size in bytes.
    pub size: u64,
    /// The machines that keep it.
    #[schema(value_type = Vec<String>)]
    pub machines: Vec<HostName>,
    /// The targets that have it.
    #[serde(default)]
    #[schema(required)]
    pub targets: Vec<String>,
    /// Number of etcd keys in a test restore; none once the node that took the backup no longer reports it.
    #[serde(default)]
    #[schema(required)]
    pub keys: Option<u64>,
    /// The etcd revision in that test restore.
    #[serde(default)]
    #[schema(required)]
    pub revision: Option<u64>,
}
