//! The hash of the whole state: what voters compare by signing it.

use sha2::{Digest as _, Sha256};

use super::SiteState;
use crate::basics::ids::Digest;
use crate::basics::wire::{Hashing, hash_plain};
use crate::judgement::trust::TrustEntry;

/// Separates the state's hash from all others.
const DOMAIN: &[u8] = b"qb/state/1\0";

impl SiteState {
    /// A copy without audit records and anchors. It has the same [digest](Self::digest), but no replica installs it.
    #[must_use]
    pub fn without_history(&self) -> Self {
        let mut copy = Self { audit: super::audit::Audit::default(), ..self.clone() };
        copy.anchors.forget();
        copy
    }

    /// This state with other entries as its trust log. Nothing is verified.
    pub(crate) fn with_trust_log(self, log: Vec<TrustEntry>) -> Self {
        Self { trust: self.trust.with_log(log), ..self }
    }

    /// SHA-256 over a domain and the plain form of everything, as all replicas of the site's feature level
    /// have it, but the audit records and the ring of anchors: the head of the chain, which is in it, commits to both, and they are what grows. So the
    /// cost follows the number of nodes and clusters and of intents that may still be repeated.
    pub fn digest(&self) -> Digest {
        let mut hash = Sha256::new();
        hash.update(DOMAIN);
        let Self {
            format,
            site,
            name,
            charter,
            founded,
            feature_level,
            log_time,
            issued_floor,
            observing,
            ticks,
            applied,
            trust,
            replay,
            pending,
            anchors: _,
            chain,
            chained,
            nodes,
            tombstones,
            clusters,
            generations,
            intents,
            seats,
            agents,
            tokens,
            audit: _,
            standing,
            healing,
            origins,
            fleet,
            proposals,
            // They have no authority, and released programs verify this hash.
            permits: _,
        } = self;
        let head = (format, site, name, charter, founded, feature_level, log_time, issued_floor, observing);
        let body = (nodes, tombstones, clusters, generations, intents, seats, agents, tokens);
        let all = (head, (ticks, applied, trust, replay, pending, chain, chained), body);
        if !proposals.is_empty() {
            let all = (all, standing, healing, origins, fleet, proposals);
            return hash_plain(*feature_level, &all, Hashing(hash)).unwrap_or(Digest([0; 32]));
        }
        if fleet.is_some() {
            return hash_plain(*feature_level, &(all, standing, healing, origins, fleet), Hashing(hash))
                .unwrap_or(Digest([0; 32]));
        }
        if !origins.is_empty() {
            return hash_plain(*feature_level, &(all, standing, healing, origins), Hashing(hash))
                .unwrap_or(Digest([0; 32]));
        }
        if !healing.is_empty() {
            return hash_plain(*feature_level, &(all, standing, healing), Hashing(hash))
                .unwrap_or(Digest([0; 32]));
        }
        if !standing.is_empty() {
            return hash_plain(*feature_level, &(all, standing), Hashing(hash)).unwrap_or(Digest([0; 32]));
        }
        // Fails only for types that have no plain form, none of which the state has.
        hash_plain(*feature_level, &all, Hashing(hash)).unwrap_or(Digest([0; 32]))
    }
}
