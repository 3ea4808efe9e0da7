//! The order to one node: what the leader plans, what the log holds, what the executor verifies.

pub mod history;
mod verified;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use verified::{
    AssignmentError, Floor, Grounds, VerifiedAssignment, trusted, trusted_after, verify, verify_under,
};
pub(crate) use verified::{check_floor, cited, implied, installs, manages, replaces};

use crate::basics::ids::{Digest, Generation, HostName, Millis, Name, NodeId, SiteId, Version};
pub use crate::judgement::cited::{Citation, signed_intent};
use crate::judgement::grant::AccessRecord;
use crate::orders::action::NodeRole;
pub use crate::orders::settings::KUBEADM;
use crate::orders::settings::Settings;

/// What a node does for its cluster, one after the other. Numbers are wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// Unpack the bundle, render files.
    Prepare,
    /// The first control plane node makes the cluster.
    Initialize,
    /// Every other node enters it.
    Join,
    /// The node takes everything away again.
    Leave,
    /// The node brings its part of the cluster to another version.
    Upgrade,
    /// The node brings the cluster's store back to a backup that it holds.
    Restore,
    /// The node goes on as one of plain kubeadm, without qb. From feature level 3 on.
    HandBack,
    /// The node of a cluster that plain kubeadm made begins to be watched. From feature level 3 on, like the next.
    Adopt,
    /// An adopted node is upgraded and maintained from now on.
    Manage,
}

impl Stage {
    /// The word shown to people.
    pub fn word(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::Initialize => "initialize",
            Self::Join => "join",
            Self::Leave => "leave",
            Self::Upgrade => "upgrade",
            Self::Restore => "restore",
            Self::HandBack => "release",
            Self::Adopt => "adopt",
            Self::Manage => "manage",
        }
    }

    /// Whether the node is in the pool afterwards.
    pub fn ends_membership(self) -> bool {
        matches!(self, Self::Leave | Self::HandBack)
    }
}

/// A member of the cluster as an assignment names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// Its host name.
    pub host: HostName,
    /// The IP address that it serves the cluster on.
    pub address: String,
    /// Its role.
    pub role: NodeRole,
    /// Its place in the cluster's networks: lowest free when it was seated, its own until it has left.
    pub slot: u16,
}

/// The order to one node. Immutable; a newer one has a greater generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The site.
    pub site: SiteId,
    /// The node that is ordered.
    pub node: NodeId,
    /// Rises with every assignment of this node.
    pub generation: Generation,
    /// The cluster.
    pub cluster: Name,
    /// Its driver.
    pub driver: Name,
    /// The driver's software version.
    pub version: Version,
    /// The manifest of the bundle.
    pub bundle: Digest,
    /// The cluster's networks and endpoints.
    pub settings: Settings,
    /// The node's role.
    pub role: NodeRole,
    /// What to do.
    pub stage: Stage,
    /// The members of the cluster, sorted by node, this one included. From feature level 3 on, a worker of Kubernetes finds
    /// the other workers only in the stages [`Stage::Prepare`] and [`Stage::HandBack`].
    pub members: Vec<Member>,
    /// The member that initializes, or did.
    pub first: NodeId,
    /// The intent that implies this order: `cluster.attach`, `cluster.detach`, `cluster.delete` or
    /// `cluster.upgrade`.
    pub cites: Citation,
    /// The intent that names driver, version, bundle and settings: `cluster.create`, or the `cluster.upgrade` that
    /// brought the cluster to that version.
    pub created_by: Citation,
}

impl Assignment {
    /// SHA-256 over the postcard form, after a domain prefix.
    pub fn digest(&self) -> Digest {
        let bytes = postcard::to_vec(self).unwrap_or_default();
        let mut hash = Sha256::new();
        hash.update(b"qb/assignment/1\0");
        hash.update(&bytes);
        Digest(hash.finalize().into())
    }

    /// This node among the members.
    pub fn member(&self) -> Option<&Member> {
        self.members.iter().find(|m| m.node == self.node)
    }
}

/// How a stage ended on a node; the `result` of a node's signed command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeResult {
    /// First command of a node: where to seal secrets to, and where it is.
    Hello {
        /// The signed [`crate::orders::statement`] seal key record.
        seal_key: Vec<u8>,
        /// The address of its mesh listener.
        address: String,
    },
    /// The stage is done.
    Done {
        /// What others need to know, public: for `initialize` the cluster's CA certificate (PEM).
        public: Vec<u8>,
    },
    /// A secret for another node waits at this one.
    SecretOffered {
        /// Who it is sealed to.
        to: NodeId,
        /// What for: `join`.
        purpose: String,
        /// SHA-256 of the ciphertext.
        ciphertext: Digest,
        /// When it ends.
        expires_ms: Millis,
    },
    /// Answers an agent order: the node runs the version that was ordered, and is ready.
    AgentUpgraded {
        /// The version that runs.
        version: Version,
        /// The feature level to which the site may rise: [`crate::basics::limits::UPGRADE_LEVEL`].
        level: u32,
    },
    /// Answers an agent order: the node returned to the version before, or never left it.
    AgentReturned {
        /// The version that runs.
        version: Version,
        /// Why, one line of at most 512 bytes with the remedy.
        why: String,
    },
    /// Another node that leaves is out of the cluster; said by the control plane member that did it, as
    /// no answer to an order of its own.
    #[serde(rename = "Released")]
    Removed {
        /// The node that leaves.
        node: NodeId,
        /// Generation of its order to leave.
        generation: Generation,
    },
    /// Who reached a cluster through this node: 1 to [`crate::basics::limits::ACCESS_RECORDS`] records, oldest
    /// first. Changes nothing but the audit.
    Access(Vec<AccessRecord>),
    /// Answers an order to upgrade: the node returned to the version before.
    UpgradeReturned {
        /// Why, one line of at most 512 bytes with the remedy.
        why: String,
    },
    /// A step of healing that this voter decided on as the leader. From feature level 2 on.
    Healed(crate::site::state::HealingStep),
    /// A head of this control plane node's API audit log. Changes nothing but the audit. From feature level 2 on.
    AuditLog(crate::site::audit_log::AuditLogHead),
    /// This control plane node saw an application become ready. From feature level 3 on.
    AddonReady {
        /// The add-on, in the node's cluster.
        addon: Name,
        /// The intent that set this version.
        intent: Digest,
    },
    /// This member has taken a step of its cluster's rotation. From feature level 3 on.
    Rotated(crate::site::state::RotationProgress),
}
