//! An owner's request to register their sites when these connect, as after the loss of the database. Claims are in memory only,
//! since `qb` repeats its claim while it waits.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use qb_model::trust::TrustState;
use qb_model::{Digest, Millis, Name, PublicKey};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{CLAIM_LIFE, CLAIMS_ORG};

/// Who claims which sites.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) org: Name,
    /// A key of that org.
    pub(crate) key: PublicKey,
    /// The fleet whose sites it means; none for sites that are in no fleet.
    pub(crate) fleet: Option<Digest>,
}

impl Claim {
    /// Whether the site with this trust belongs into the claim's org at the relay with the key `relay`. Outside a fleet,
    /// the caller must also check that the key is the site's own, since any site can list any key.
    pub(crate) fn covers(&self, site: &TrustState, relay: &PublicKey, now: Millis) -> bool {
        let Some(trusted) = site.relays().get(relay) else { return false };
        let is_for_org = trusted.org.as_ref().map(|org| *org == self.org);
        match site.fleet() {
            // A site from a template names no org.
            Some(fleet) if self.fleet == Some(fleet.fleet) => {
                is_for_org != Some(false)
                    && fleet.active().is_some_and(|people| people.is_full_owner(&self.key, now))
            }
            None if self.fleet.is_none() => {
                is_for_org == Some(true)
                    && site.signatory(&self.key, now).is_some_and(|who| who.is_full_owner())
            }
            _ => false,
        }
    }
}

/// The claims, each with the time when it ends.
#[derive(Default)]
pub(crate) struct Claims(Mutex<BTreeMap<Claim, Instant>>);

impl Claims {
    /// Adds or renews a claim. If its org has too many, it takes the place of the oldest.
    pub(crate) fn add(&self, claim: Claim) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        all.retain(|other, end| *end > now && *other != claim);
        let own = || all.iter().filter(|(other, _)| other.org == claim.org);
        let oldest = own().min_by_key(|(_, end)| **end).filter(|_| own().count() >= CLAIMS_ORG);
        if let Some(oldest) = oldest.map(|(oldest, _)| oldest.clone()) {
            all.remove(&oldest);
        }
        all.insert(claim, now + CLAIM_LIFE);
    }

    /// The claims that have not ended.
    pub(crate) fn open(&self) -> Vec<Claim> {
        let (mut all, now) = (self.0.lock(), Instant::now());
        all.retain(|_, end| *end > now);
        all.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn claims_end_and_an_org_has_only_its_newest() {
        let claim = |org: &str, fleet: u8| Claim {
            org: org.parse().unwrap(),
            key: PublicKey([1; 32]),
            fleet: Some(Digest([fleet; 32])),
        };
        let claims = Claims::default();
        claims.add(claim("bolt", 0));
        for fleet in [200, 0, 1, 2, 3, 4, 5, 6, 7, 7] {
            tokio::time::advance(Duration::from_secs(1)).await;
            claims.add(claim("acme", fleet));
        }
        assert_eq!(
            claims.open(),
            Vec::from_iter((0..8).map(|fleet| claim("acme", fleet)).chain([claim("bolt", 0)]))
        );
        tokio::time::advance(CLAIM_LIFE - Duration::from_secs(1)).await;
        assert_eq!(claims.open(), [claim("acme", 7)]);
    }
}
