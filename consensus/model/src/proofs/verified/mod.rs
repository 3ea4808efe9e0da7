//! What a signer knows of a site from signatures alone. Everything that enters an intent, besides what was typed, comes
//! from here.
//!
//! ```text
//!  charter ──new──────────┐
//!                         ├─> VerifiedSite ──apply(next audit record)──> VerifiedSite ──> action, anchor, prompt
//!  signed state ──from_state
//! ```
//!
//! | file | what |
//! |---|---|
//! | `parts.rs` | nodes, clusters, tokens, and the intents that they rest on |
//! | `objects.rs` | standing objects with their earlier values |
//! | `fold.rs`, `members.rs` | how an audit record is verified and applied |
//! | `snapshot.rs` | the same from a state that voters signed |
//! | `difference.rs` | what an action changes, old and new |
//! | `danger.rs` | which actions are confirmed by typing a name |
//!
//! Order and outcomes of records are not signed, but the head of the chain commits to them. An intent that names
//! [`VerifiedSite::head`] as its anchor is therefore accepted only by a site that has exactly this history.

mod danger;
mod difference;
mod fold;
mod members;
mod objects;
mod parts;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use objects::VerifiedObject;
pub use parts::{Origin, SignedOrder, VerifiedCluster, VerifiedNode, VerifiedToken, VerifiedUpgrade};

use crate::basics::ids::{Digest, Generation, HostName, Name, NodeId, PublicKey};
use crate::judgement::chain::Head;
use crate::judgement::proposals::Proposals;
use crate::judgement::trust::{KeyUse, TrustState};
use crate::orders::charter::Charter;
use crate::orders::fields::ObjectId;
use crate::orders::intent::ObjectRef;
use crate::orders::sentence::NodeNames;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;

/// A site as its signed documents describe it, at one head of its audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedSite {
    /// The last record that was applied: the anchor of an intent that is built from this.
    pub head: Head,
    /// Administrators, keys, policy, publishers and relays.
    pub trust: TrustState,
    /// The members.
    pub nodes: BTreeMap<NodeId, VerifiedNode>,
    /// Revoked nodes with their last names.
    pub revoked: BTreeMap<NodeId, HostName>,
    /// The clusters.
    pub clusters: BTreeMap<Name, VerifiedCluster>,
    /// The join tokens.
    pub tokens: BTreeMap<PublicKey, VerifiedToken>,
    /// Standing objects, also removed ones and those that a compromised key signed.
    pub objects: BTreeMap<ObjectId, VerifiedObject>,
    /// The last upgrade of the agents, whatever became of it.
    pub agent_upgrade: Option<VerifiedUpgrade>,
    /// Envelopes of the intents that wait for more signatures.
    pub pending: BTreeMap<Digest, Vec<u8>>,
    /// The recent proposals, open or not.
    pub proposals: Proposals,
    /// Held intents that an owner has released.
    pub released: BTreeSet<Digest>,
    /// The lowest feature level that the site can have. The audit chain does not record when it rises.
    pub level: u32,
    /// Clusters for which the leader chose members or roles. Only a signed state proves these choices.
    pub placed_by_leader: BTreeSet<Name>,
    /// Whether clusters were restored from a site backup. Only a signed state proves what they returned to.
    pub restored: bool,
    generations: BTreeMap<ObjectRef, Generation>,
}

impl VerifiedSite {
    /// A site before its first audit record.
    pub fn new(charter: &Charter) -> Self {
        let trust = TrustState::from_charter(charter);
        Self { level: trust.first_level(), ..Self::empty(trust) }
    }

    fn empty(trust: TrustState) -> Self {
        Self {
            head: Head::beginning(trust.site()),
            trust,
            nodes: BTreeMap::new(),
            revoked: BTreeMap::new(),
            clusters: BTreeMap::new(),
            tokens: BTreeMap::new(),
            objects: BTreeMap::new(),
            agent_upgrade: None,
            pending: BTreeMap::new(),
            proposals: Proposals::default(),
            released: BTreeSet::new(),
            level: 1,
            placed_by_leader: BTreeSet::new(),
            restored: false,
            generations: BTreeMap::new(),
        }
    }

    /// Whether the members of all clusters and their roles are known.
    pub fn is_exact(&self) -> bool {
        !self.restored && self.placed_by_leader.is_empty()
    }

    /// The members of a cluster that are not leaving, sorted by id.
    pub fn members(&self, cluster: &Name) -> Vec<&VerifiedNode> {
        self.nodes.values().filter(|node| node.cluster.as_ref() == Some(cluster)).collect()
    }

    /// The generation of an admin, cluster or node; none if it does not exist, or if the audit chain does not prove it.
    pub fn generation(&self, object: &ObjectRef) -> Option<Generation> {
        match object {
            ObjectRef::Admin(_) => self.trust.generation(object),
            // The leader may have placed this node.
            ObjectRef::Node(_) if !self.is_exact() => None,
            _ => self.generations.get(object).copied(),
        }
    }

    /// Whether this history branches off from the trust log `seen` with a key that was revoked there. A restore may lose
    /// changes of trust, but a removed owner must not get back in by starting an epoch before their removal.
    pub fn revives_key_of(&self, seen: &TrustState) -> bool {
        if self.trust.contains(&seen.head()) {
            return !self.trust.extends(seen);
        }
        let branch = self.trust.log().iter().filter(|entry| !seen.contains(&entry.head()));
        let mut branch = branch.filter_map(|entry| Envelope::parse(&entry.envelope).ok());
        branch.any(|envelope| {
            // A restored site receives the fleet's entries again, also those of people who have left since.
            if envelope.purpose() == Purpose::FleetEntry && seen.applied_at(&envelope.digest()).is_some() {
                return false;
            }
            let mut signers = envelope.key_ids();
            signers.any(|id| {
                seen.key_use(&id.key) == Some(KeyUse::Admin)
                    && !seen.admins().values().any(|admin| admin.keys.contains_key(&id.key))
            })
        })
    }

    /// Whether a compromised key signed an intent, and no owner has released it.
    pub fn is_held(&self, origin: &Origin) -> bool {
        origin.keys.iter().any(|key| self.trust.is_compromised(key))
            && !self.released.contains(&origin.cites.digest)
    }
}

impl NodeNames for VerifiedSite {
    fn host_name(&self, node: &NodeId) -> Option<HostName> {
        self.nodes.get(node).map(|known| &known.name).or_else(|| self.revoked.get(node)).cloned()
    }
}
