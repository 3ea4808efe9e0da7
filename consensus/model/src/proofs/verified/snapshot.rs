//! A verified site from a state that voters signed, for what the audit chain does not hold or no longer holds.

use std::collections::BTreeMap;

use super::{
    Origin, SignedOrder, VerifiedCluster, VerifiedNode, VerifiedSite, VerifiedToken, VerifiedUpgrade,
};
use crate::basics::ids::{Digest, Generation, Version};
use crate::judgement::chain::Head;
use crate::judgement::cited::Citation;
use crate::judgement::judge::verify_logged;
use crate::judgement::token::Entry;
use crate::judgement::trust::{self, TrustEntry, TrustState, replay_log_with};
use crate::orders::charter::Charter;
use crate::orders::fields::ObjectId;
use crate::orders::intent::ObjectRef;
use crate::proofs::attest::Verifier;
use crate::site::state::{NodePhase, SiteState, SnapshotError};

/// The verified intents of a state. An entry by a join token stands for the intent that minted the token.
struct Orders(BTreeMap<Digest, SignedOrder>);

impl Orders {
    /// Verifies each intent under the trust of its time, and returns them with the trust that the whole log leads to.
    /// `known` is a trust log of this site whose signatures were verified.
    fn verify(state: &SiteState, known: &[TrustEntry]) -> Result<(Self, TrustState), SnapshotError> {
        let invalid = |why: &dyn std::fmt::Display| SnapshotError::Trust(why.to_string());
        let charter = Charter::verify(state.charter()).map_err(|e| invalid(&e))?;
        let mut envelopes = Vec::new();
        for (digest, live) in state.intents() {
            envelopes.push(match Entry::open(&live.envelope) {
                Ok(entry) => {
                    (entry.said().mint_index, entry.said().minted_at, *digest, entry.said().mint.clone())
                }
                Err(_) => (live.cites.index, live.at, *digest, live.envelope.clone()),
            });
        }
        for (digest, proposal) in state.proposals().iter() {
            envelopes.push((proposal.index, proposal.since, *digest, proposal.envelope.clone()));
        }
        envelopes.sort_unstable();
        let (mut envelopes, mut orders) = (envelopes.into_iter().peekable(), Vec::new());
        let mut verify_up_to = |last: u64, then: &TrustState| {
            while let Some((index, at, digest, envelope)) = envelopes.next_if(|(index, ..)| *index <= last) {
                orders.push(verify_logged(then, &envelope, at).map_err(|_| unfounded(index)).map(
                    |verified| {
                        let origin = Origin::of(&verified, index, at);
                        (digest, SignedOrder { origin, action: verified.intent().action.clone() })
                    },
                ));
            }
        };
        let trust = replay_log_with(&charter, state.trust().log(), known, |then, next| {
            verify_up_to(next.index, then);
        });
        let trust = trust.map_err(|e| invalid(&e))?;
        verify_up_to(u64::MAX, &trust);
        Ok((Self(orders.into_iter().collect::<Result<_, _>>()?), trust))
    }

    fn get(&self, cites: Citation) -> Result<&SignedOrder, SnapshotError> {
        self.0.get(&cites.digest).ok_or_else(|| unfounded(cites.index))
    }

    fn upgrade(
        &self,
        cites: Citation,
        version: &Version,
        bundle: Digest,
    ) -> Result<VerifiedUpgrade, SnapshotError> {
        Ok(VerifiedUpgrade { origin: self.get(cites)?.origin.clone(), version: version.clone(), bundle })
    }
}

fn unfounded(index: u64) -> SnapshotError {
    SnapshotError::Unfounded { what: format!("reference to audit record {index}") }
}

impl VerifiedSite {
    /// Reads a state that the caller has verified, as [`crate::proofs::backup::read_state`] does. The values of standing
    /// objects are still taken from the signed intents, which are verified here.
    ///
    /// # Errors
    /// Something in the state rests on an intent that is missing or not validly signed.
    pub fn from_state(state: &SiteState) -> Result<Self, SnapshotError> {
        Self::from_state_with(&Verifier::new(state.site()), state)
    }

    /// The same for a reader who has verified a proof of the site: what its trust log shares with the state's is not verified again.
    ///
    /// # Errors
    /// Something in the state rests on an intent that is missing or not validly signed.
    pub fn from_state_with(verifier: &Verifier, state: &SiteState) -> Result<Self, SnapshotError> {
        let known = verifier.trust().filter(|known| known.charter() == state.charter());
        let (orders, trust) = Orders::verify(state, known.map(TrustState::log).unwrap_or_default())?;
        let mut site = Self::empty(trust);
        let (index, hash) = state.chain_head();
        site.head = Head { index, hash, log_time: state.log_time() };
        site.level = state.feature_level();
        site.revoked = state.tombstones().iter().map(|(id, gone)| (*id, gone.host.clone())).collect();
        site.pending =
            state.pending().iter().map(|(digest, open)| (*digest, open.envelope.clone())).collect();
        for (digest, proposal) in state.proposals().iter() {
            let cites = Citation { digest: *digest, index: proposal.index };
            let signed = &orders.get(cites)?.origin;
            if (signed.cites, &signed.id, &signed.by) != (cites, &proposal.id, &proposal.by)
                || !signed.keys.contains(&proposal.key)
            {
                return Err(unfounded(proposal.index));
            }
        }
        site.proposals = state.proposals().clone();
        site.agent_upgrade =
            state.agent_upgrade().map(|u| orders.upgrade(u.cites, &u.version, u.bundle)).transpose()?;
        site.read_members(state, &orders)?;
        let mut lasting = Vec::new();
        for (key, token) in state.tokens() {
            let minted = orders.get(token.cites)?.clone();
            site.tokens.insert(*key, VerifiedToken { minted, left: token.left, expires: token.expires });
            lasting.push(token.cites);
        }
        for cites in state.standing_citations() {
            let order = orders.get(cites)?;
            site.store(order);
            // Older sites put no add-ons or labels on hold, so these do not show a release.
            if matches!(ObjectId::of(&order.action), Some(ObjectId::Setting(_))) {
                lasting.push(cites);
            }
        }
        for cites in lasting {
            let is_free = state.intents().get(&cites.digest).is_some_and(|live| !live.held);
            if is_free && site.is_held(&orders.get(cites)?.origin) {
                site.released.insert(cites.digest);
            }
        }
        site.objects.values_mut().for_each(|object| object.is_partial = true);
        site.drop_orphans();
        Ok(site)
    }

    fn read_members(&mut self, state: &SiteState, orders: &Orders) -> Result<(), SnapshotError> {
        for record in state.nodes().values() {
            let mut node =
                VerifiedNode::new(record.node, &record.host, &orders.get(record.authorized)?.origin);
            (node.labels, node.probation) = (record.labels.clone(), record.probation);
            if let NodePhase::Attached { cluster, role, .. } = &record.phase {
                (node.cluster, node.role) = (Some(cluster.clone()), Some(*role));
            }
            self.insert_node(node);
        }
        for (name, cluster) in state.clusters().iter().filter(|(_, cluster)| cluster.deleting.is_none()) {
            let upgrade = cluster.upgrade.as_ref();
            let members = self.members(name).into_iter().map(|node| node.id);
            let known = VerifiedCluster {
                driver: cluster.driver.clone(),
                version: cluster.version.clone(),
                bundle: cluster.bundle,
                settings: cluster.settings.chosen(),
                created: orders.get(cluster.created)?.origin.clone(),
                upgrade: upgrade.map(|u| orders.upgrade(u.cites, &u.version, u.bundle)).transpose()?,
                upgraded: members.filter(|node| upgrade.is_some_and(|u| u.is_done(node))).collect(),
            };
            self.clusters.insert(name.clone(), known);
            let (attach, restore) = (cluster.attach.as_ref(), cluster.restore.as_ref());
            if attach.is_some_and(|attach| !attach.placed)
                || restore
                    .is_some_and(|r| !r.rejoined || attach.is_some_and(|attach| attach.cites == r.cites))
            {
                self.placed_by_leader.insert(name.clone());
            }
        }
        let nodes = self.nodes.keys().copied().map(ObjectRef::Node);
        let all = nodes.chain(self.clusters.keys().cloned().map(ObjectRef::Cluster));
        self.generations = all.map(|object| (object.clone(), state.generation(&object))).collect();
        self.generations.retain(|_, generation| *generation != Generation(0));
        Ok(())
    }

    /// Takes over the earlier values that `folded` knows of the same site, since a state holds only the present ones.
    pub fn keep_history_of(&mut self, folded: &Self) {
        for (id, old) in &folded.objects {
            let mut object = super::VerifiedObject::default();
            let known = old.history.iter().filter(|order| order.origin.cites.index <= self.head.index);
            let present = self.objects.get(id).into_iter().flat_map(|object| &object.history);
            let later = present.filter(|order| order.origin.cites.index > folded.head.index);
            known.chain(later).for_each(|order| object.push(order));
            let has_gap = object.origin().is_some_and(|last| last.cites.index > folded.head.index);
            object.is_partial = old.is_partial || has_gap;
            // What the trust log holds is not among the objects of a state.
            let is_of_trust = object.value.as_ref().is_some_and(|value| trust::required(value).trust);
            let fits = if is_of_trust {
                folded.trust.contains(&self.trust.head())
            } else {
                object.value.as_ref() == self.value(id)
            };
            if fits && !object.history.is_empty() {
                self.objects.insert(id.clone(), object);
            }
        }
        self.released.extend(&folded.released);
        self.drop_orphans();
    }
}
