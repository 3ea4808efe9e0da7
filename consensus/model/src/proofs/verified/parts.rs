//! The parts of a verified site.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, HostName, IntentId, Millis, Name, NodeId, PublicKey, Version};
use crate::judgement::cited::Citation;
use crate::judgement::judge::Verified;
use crate::orders::action::{Action, Label, NodeRole};
use crate::orders::settings::ChosenSettings;

/// The accepted intent that something rests on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Its digest and its place in the audit chain.
    pub cites: Citation,
    /// Its label.
    pub id: IntentId,
    /// When it was accepted, by log time.
    pub at: Millis,
    /// Its author.
    pub by: Name,
    /// The author's keys that signed it.
    pub keys: Vec<PublicKey>,
}

impl Origin {
    pub(super) fn of(verified: &Verified, index: u64, at: Millis) -> Self {
        let own = verified.signers().iter().filter(|signer| signer.admin == *verified.author());
        Self {
            cites: Citation { digest: verified.digest(), index },
            id: verified.intent().id.clone(),
            at,
            by: verified.author().clone(),
            keys: own.map(|signer| signer.key).collect(),
        }
    }
}

/// An accepted action, as it was signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedOrder {
    /// Its intent.
    pub origin: Origin,
    /// The action, with its wrapper.
    #[serde(with = "as_json")]
    pub action: Action,
}

/// A member of the site. Secrets of channels and targets are sealed to its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedNode {
    /// Its key.
    pub id: NodeId,
    /// Its current name.
    pub name: HostName,
    /// Its labels in the site.
    pub labels: Vec<Label>,
    /// Whether a join token or a browser's key let it in, and nobody has authorized it since.
    pub probation: bool,
    /// The cluster that it is attached to; none in the pool and while it leaves.
    pub cluster: Option<Name>,
    /// Its role there; none if the leader chose it.
    pub role: Option<NodeRole>,
    /// The intent that let it in, minted its join token, or ended its probation.
    pub authorized: Origin,
}

impl VerifiedNode {
    pub(super) fn new(id: NodeId, name: &HostName, authorized: &Origin) -> Self {
        let (name, authorized) = (name.clone(), authorized.clone());
        Self { id, name, labels: Vec::new(), probation: false, cluster: None, role: None, authorized }
    }
}

/// A cluster that nobody has ordered to be deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedCluster {
    /// Its driver.
    pub driver: Name,
    /// The version that all its members have reached.
    pub version: Version,
    /// The bundle of that version.
    pub bundle: Digest,
    /// Networks and endpoints that differ from the defaults, as an upgrade has to name them.
    #[serde(with = "as_json")]
    pub settings: Option<ChosenSettings>,
    /// The intent that created it.
    pub created: Origin,
    /// Its last upgrade, whatever became of it.
    pub upgrade: Option<VerifiedUpgrade>,
    /// The members that have finished this upgrade.
    pub upgraded: BTreeSet<NodeId>,
}

/// An upgrade of a cluster or of the agents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedUpgrade {
    /// The intent.
    pub origin: Origin,
    /// The new version.
    pub version: Version,
    /// Its bundle.
    pub bundle: Digest,
}

/// A join token that was not revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedToken {
    /// The `token.mint`.
    pub minted: SignedOrder,
    /// Machines that it still lets in.
    pub left: u16,
    /// When it ends, by log time.
    pub expires: Millis,
}

/// Stores a value as JSON text. Signed types omit absent fields, which postcard cannot read back.
pub(super) mod as_json {
    use serde::de::DeserializeOwned;
    use serde::{Deserialize as _, Deserializer, Serialize, Serializer, de, ser};

    pub(crate) fn serialize<T: Serialize, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&serde_json::to_string(value).map_err(ser::Error::custom)?)
    }

    pub(crate) fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(
        from: D,
    ) -> Result<T, D::Error> {
        crate::basics::json::from_slice(String::deserialize(from)?.as_bytes()).map_err(de::Error::custom)
    }
}
