//! JSON that is signed besides intents: login and grant by admins, `trust-recover` by recovery keys,
//! `download` by publishers. They travel in envelopes and are verified as received.
//!
//! Rule for changing this file: these are signed bytes. A change to a struct is a new type.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, Millis, Name, NodeId, Nonce, Nonce16, PublicKey, SiteId, Version};
use crate::basics::limits::{
    DOWNLOAD_MS, FOUNDER_KEYS, FOUNDERS, GRANT_MS, LOGIN_MS, PAYLOAD_BYTES, PERSON_NAME_BYTES, URL_BYTES,
};
use crate::orders::charter::{Founder, Recovery};
use crate::orders::validate::{self, ValueError};
use crate::signing::dsse::{Purpose, Signer};
use crate::signing::envelope::{Envelope, EnvelopeError};
use crate::signing::key::{KeyKind, verify_kind};
use crate::signing::strict::{self, Rules, StrictError, required_nullable};

/// Why an envelope does not hold a document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// Not an envelope.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// An envelope of something else.
    #[error("the envelope holds {0}")]
    Purpose(Purpose),
    /// Not strict JSON of the exact form.
    #[error(transparent)]
    Strict(#[from] StrictError),
    /// A member's value is out of its bounds.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// Not signed by this key.
    #[error("no signature is by key {0}")]
    Unsigned(PublicKey),
}

/// A signed JSON object other than intent and charter.
pub trait Document: Serialize + DeserializeOwned {
    /// What it is signed as.
    const PURPOSE: Purpose;
    /// Bounds of its values.
    ///
    /// # Errors
    /// The member that is out of its bounds.
    fn check(&self) -> Result<(), ValueError>;

    /// The payload: compact JSON.
    fn to_payload(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Signs it.
    fn sign(&self, signers: &[&dyn Signer]) -> Envelope {
        Envelope::sign(Self::PURPOSE, self.to_payload(), signers)
    }
}

/// Reads a document that `key` signed.
///
/// # Errors
/// Anything that is not exact, in its bounds, and signed by that key.
pub fn open<T: Document>(bytes: &[u8], kind: KeyKind, key: &PublicKey) -> Result<(T, Digest), DocumentError> {
    let envelope = Envelope::parse(bytes)?;
    if envelope.purpose() != T::PURPOSE {
        return Err(DocumentError::Purpose(envelope.purpose()));
    }
    let by_key = |sig: &[u8]| verify_kind(kind, T::PURPOSE, envelope.payload(), key, sig);
    if !envelope.signatures().iter().any(|line| by_key(&line.sig)) {
        return Err(DocumentError::Unsigned(*key));
    }
    let rules = Rules { max_bytes: PAYLOAD_BYTES, null: false };
    let value: T = strict::parse(envelope.payload(), rules, "the document")?;
    value.check()?;
    Ok((value, envelope.digest()))
}

/// Reads a document to learn which key it names as its signer. Nothing is verified yet.
pub(crate) fn peek<T: Document>(bytes: &[u8], what: &'static str) -> Result<T, DocumentError> {
    let envelope = Envelope::parse(bytes)?;
    if envelope.purpose() != T::PURPOSE {
        return Err(DocumentError::Purpose(envelope.purpose()));
    }
    let value: T = strict::parse(envelope.payload(), Rules { max_bytes: PAYLOAD_BYTES, null: false }, what)?;
    Ok(value.check().map(|()| value)?)
}

fn life(issued: Millis, expires: Millis, max: u64) -> Result<(), ValueError> {
    if expires > issued && expires.since(issued) <= max {
        return Ok(());
    }
    Err(ValueError::new("expires_ms", format_args!("is not within {max} ms after issued_ms")))
}

/// An admin opens a session at a door.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// The origin that the client connected to.
    pub origin: String,
    /// The key of the door.
    pub server_key: PublicKey,
    /// The door's challenge.
    pub nonce: Nonce,
    /// When it was signed.
    pub issued_ms: Millis,
    /// When it ends: at most 2 min later.
    pub expires_ms: Millis,
    /// The session's key.
    pub session_key: PublicKey,
}

impl Document for Login {
    const PURPOSE: Purpose = Purpose::Login;
    fn check(&self) -> Result<(), ValueError> {
        validate::text("origin", &self.origin, 8, URL_BYTES)?;
        life(self.issued_ms, self.expires_ms, LOGIN_MS)
    }
}

/// Where a tunnel goes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum GrantScope {
    /// To a cluster.
    Cluster(Name),
    /// To a node.
    Node(NodeId),
}

/// What a grant opens there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GrantTarget {
    /// The cluster's API server.
    Apiserver,
    /// The agent's own portal.
    AgentPortal,
    /// A client certificate for this certificate request: SHA-256 of its DER form.
    Certificate(Digest),
    /// The answer of a node to one [question](crate::question::Question): SHA-256 of its bytes.
    Question(Digest),
    /// A tunnel to a node's executor, to get a challenge for a shell. It authorizes nothing there.
    ShellTunnel,
    /// One period of a shell session: see [`crate::orders::shell::session_target`].
    Shell(Digest),
    /// An owner's approval of such a grant: see [`crate::orders::shell::approval_target`].
    ShellApproval(Digest),
}

/// An admin asks for a tunnel, or for a certificate inside one. No host, no port: the agent dials only
/// its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// 1.
    pub v: u8,
    /// The site.
    pub site: SiteId,
    /// Where it goes.
    pub scope: GrantScope,
    /// What it reaches.
    pub target: GrantTarget,
    /// The admin's key that signs it.
    pub admin_key: PublicKey,
    /// The key that the client proves inside the tunnel.
    pub client_key: PublicKey,
    /// When it was signed.
    pub issued_ms: Millis,
    /// When it ends: at most 15 min later.
    pub expires_ms: Millis,
    /// Used once.
    pub nonce: Nonce16,
}

impl Document for Grant {
    const PURPOSE: Purpose = Purpose::Grant;
    fn check(&self) -> Result<(), ValueError> {
        if self.v != 1 {
            return Err(ValueError::new("v", "is not 1"));
        }
        life(self.issued_ms, self.expires_ms, GRANT_MS)
    }
}

/// A publisher asks a node to download a release of Kubernetes and to build its bundle, which the publisher then signs.
/// No address: the node takes those from its own catalogue. It can be sent several times, which changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Download {
    /// 1.
    pub v: u8,
    /// The site.
    pub site: SiteId,
    /// The release.
    pub version: Version,
    /// For which machines, as publishers name them: `amd64`.
    pub arch: Name,
    /// The release as the publisher's catalogue has it, in JSON: versions, images and digests. Agents before 0.4.0
    /// refuse a request that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<String>,
    /// The publisher's key that signs it.
    pub publisher: PublicKey,
    /// When it was signed.
    pub issued_ms: Millis,
    /// When it ends: at most 15 min later.
    pub expires_ms: Millis,
}

impl Document for Download {
    const PURPOSE: Purpose = Purpose::Download;
    fn check(&self) -> Result<(), ValueError> {
        if self.v != 1 {
            return Err(ValueError::new("v", "is not 1"));
        }
        life(self.issued_ms, self.expires_ms, DOWNLOAD_MS)
    }
}

/// Recovery keys replace the owners. Operators and viewers stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrustRecover {
    /// 1.
    pub v: u8,
    /// The site.
    pub site: SiteId,
    /// A head of the trust log that the signers have seen: what makes it work once.
    pub trust: Digest,
    /// The owners from now on, as in a charter: 1 to 8, sorted by admin.
    pub owners: Vec<Founder>,
    /// The recovery keys from now on; null for none.
    #[serde(deserialize_with = "required_nullable")]
    pub recovery: Option<Recovery>,
    /// When it was signed.
    pub issued_ms: Millis,
}

impl Document for TrustRecover {
    const PURPOSE: Purpose = Purpose::TrustRecover;
    fn check(&self) -> Result<(), ValueError> {
        if self.v != 1 {
            return Err(ValueError::new("v", "is not 1"));
        }
        validate::count("owners", self.owners.len(), 1, FOUNDERS)?;
        validate::sorted_unique("owners", &self.owners.iter().map(|o| &o.admin).collect::<Vec<_>>())?;
        for owner in &self.owners {
            validate::text("owners.name", &owner.name, 1, PERSON_NAME_BYTES)?;
            validate::keys(&owner.keys, FOUNDER_KEYS)?;
        }
        super::charter::refuse_passkeys("owners", &self.owners)?;
        self.recovery.as_ref().map_or(Ok(()), validate::recovery)
    }
}

impl TrustRecover {
    /// Reads it from an envelope. Verifies no signature: [`crate::judgement::trust::Recovered::verify`] does.
    ///
    /// # Errors
    /// It is another document, or not exact and in its bounds.
    pub fn read(envelope: &Envelope) -> Result<Self, DocumentError> {
        if envelope.purpose() != Self::PURPOSE {
            return Err(DocumentError::Purpose(envelope.purpose()));
        }
        let rules = Rules { max_bytes: PAYLOAD_BYTES, null: true };
        let value: Self = strict::parse(envelope.payload(), rules, "a trust-recover")?;
        value.check()?;
        Ok(value)
    }
}
