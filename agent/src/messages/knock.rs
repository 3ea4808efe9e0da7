//! Messages between a machine that asks to be admitted (knocks) and the member that answers, and the
//! description of such a machine between members.

use qb_model::facts::Facts;
use qb_model::{Digest, HostName, Millis, NodeId};
use serde::{Deserialize, Serialize};

/// A machine that knocks and waits to be authorized.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The machine's key.
    pub node: NodeId,
    /// The machine's host name.
    pub host: HostName,
    /// Digest of its signed knock, which the authorizing intent names.
    pub knock: Digest,
    /// Facts that the machine reports about itself. Nobody has verified them.
    pub facts: Facts,
    /// Time of the first knock, by the clock of the member that received it.
    pub since: Millis,
    /// Time of the latest knock, by the same clock.
    pub last: Millis,
    /// Mesh addresses that the machine names, as text.
    pub mesh: Vec<String>,
}

/// The first message of the member that answers. The knock has to sign its nonce.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Challenge {
    /// Version: 1.
    pub v: u8,
    /// The member's site.
    pub site: qb_model::SiteId,
    /// Random bytes that the knock has to contain.
    pub nonce: [u8; 32],
}

/// The answer to a knock.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum KnockAnswer {
    /// The machine is not authorized yet, and should knock again.
    Waiting {
        /// Whether the site is founded. The machine must not found it then.
        founded: bool,
        /// Why the join token in the knock was refused.
        token: Option<TokenRefused>,
    },
    /// The machine is authorized, and a member from now on.
    Admit(Box<Admit>),
    /// The machine was a member and was revoked. It verifies that itself.
    Revoked {
        /// Envelope of the `node.revoke` intent.
        envelope: Vec<u8>,
        /// The trust log.
        trust_log: Vec<qb_model::trust::TrustEntry>,
    },
    /// The knock is not valid, for this reason.
    Refused(String),
    /// The node is under quarantine, because these two machines have its key.
    Quarantined([String; 2]),
}

/// What a member may ask after [`KnockAnswer::Admit`]. Listeners before 0.4 close the stream instead of answering.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum KnockQuestion {
    /// Who votes, answered by a [`qb_model::attest::Attestation`] in JSON.
    Voters,
}

/// Why a join token was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRefused {
    /// Code for programs, which never changes.
    pub code: String,
    /// The reason, for people.
    pub text: String,
    /// What to do about it.
    pub remedy: Option<String>,
}

/// What an authorized machine needs to become a member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Admit {
    /// Envelope of the intent that names the node, or of the log entry about its use of a join token.
    pub envelope: Vec<u8>,
    /// Index of that intent or entry in the audit chain.
    pub index: u64,
    /// The trust log with which the node verifies the envelope.
    pub trust_log: Vec<qb_model::trust::TrustEntry>,
    /// Members with their mesh addresses, as text.
    pub members: Vec<(NodeId, Vec<String>)>,
    /// The current voters.
    pub voters: Vec<NodeId>,
}
