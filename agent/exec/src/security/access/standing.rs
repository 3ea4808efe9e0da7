//! Verifies and records what the agent passes on after each change of the site. Nothing runs because of these requests,
//! except that the cluster's options are read again.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use qb_model::action::{Action, Placement};
use qb_model::assignment::Citation;
use qb_model::assignment::history::{HistoryError, Owner};
use qb_model::envelope::Envelope;
use qb_model::fields::ObjectId;
use qb_model::ids::{Name, NodeId};
use qb_model::key::{KeyId, verify_kind};
use qb_model::statement::Observation;
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};

use super::{CitedIntent, TrustGrounds};
use crate::service::exec::Exec;

/// One part of the site's state that an executor remembers. The order of the variants is the wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandingUpdate {
    /// A standing object.
    Object {
        /// The intents that make up its value, oldest first.
        sources: Vec<CitedIntent>,
        /// The fields that a compromised key changed.
        held: Vec<String>,
        /// An intent of that key for this object. Without one, nothing counts as held.
        held_by: Option<CitedIntent>,
    },
    /// The intent that revoked a node.
    Revocation(CitedIntent),
    /// The intents that the site still uses.
    InUse {
        /// The index of the audit chain's head.
        head: u64,
        /// All of them.
        intents: Vec<Citation>,
    },
    /// The members of this node's cluster.
    Members {
        /// The cluster.
        cluster: Name,
        /// The addresses of those that have joined and are not leaving, by slot.
        addresses: BTreeMap<u16, String>,
        /// The newest intent that attaches, detaches or resets one of them.
        order: Option<CitedIntent>,
    },
    /// The addresses of all members, once this node has joined and every agent of the site can sign its own.
    PresentAddresses(Name, Vec<String>),
    /// The address of a member that came later. Its agent signs it, since the node may not have joined yet.
    SignedAddress {
        /// The cluster.
        cluster: Name,
        /// The IP address.
        address: String,
        /// The member's signature of [`Observation::address`].
        signature: String,
        /// The intent that attached, detaches or restores that member.
        order: CitedIntent,
    },
    /// A member of a cluster with a new address, and its executor's signature of that.
    ChangedAddress(Name, qb_model::assignment::Member, crate::AddressProof),
}

impl Exec {
    /// Records the updates in their order.
    ///
    /// # Errors
    /// The first update that is invalid or outdated. The others are recorded all the same.
    pub(crate) fn record_standing(
        &self,
        grounds: &TrustGrounds,
        updates: &[StandingUpdate],
    ) -> Result<(), String> {
        let trust = self.admins(grounds).map_err(|e| e.to_string())?;
        let mut result = Ok(());
        for update in updates {
            result = result.and(self.record_update(&trust, update));
        }
        result
    }

    fn record_update(&self, trust: &TrustState, update: &StandingUpdate) -> Result<(), String> {
        match update {
            StandingUpdate::Object { sources, held, held_by } => {
                self.record_object(trust, sources, held, held_by.as_ref())
            }
            StandingUpdate::Revocation(intent) => {
                let node =
                    intent.verify(self, trust, "revoke a node", |action| match action.into_base() {
                        Action::NodeRevoke { node, .. } => Some(node),
                        _ => None,
                    })?;
                self.0.with_history(Owner::Machine, trust, |history| {
                    history.revoke(node);
                    Ok(())
                })
            }
            StandingUpdate::InUse { head, intents } => {
                self.0.with_history(Owner::Machine, trust, |history| {
                    history.close(trust.log().last().map_or(0, |entry| entry.index), intents);
                    Ok(())
                })?;
                let clusters = self.clusters().map_err(|e| e.to_string())?;
                clusters.iter().filter(|cluster| self.is_kubernetes(cluster)).try_for_each(|cluster| {
                    self.0.with_history(Owner::Cluster(cluster), trust, |history| {
                        history.end_grants(*head, intents);
                        history.fold_gone(*head, intents);
                        Ok(())
                    })
                })
            }
            StandingUpdate::PresentAddresses(cluster, addresses) => {
                let healing = self.0.with_history(Owner::Machine, trust, |history| Ok(history.healing()))?;
                self.0.with_history(Owner::Cluster(cluster), trust, |history| {
                    history.allow_present(addresses, healing);
                    Ok(())
                })
            }
            StandingUpdate::SignedAddress { cluster, address, signature, order } => {
                let (_, action) = order.open(self, trust)?;
                // The agent has this node's key, so that one proves nothing.
                Observation::address(address)
                    .signer(trust.site(), signature)
                    .filter(|signer| self.node().is_some_and(|own| own != *signer))
                    .filter(|signer| changes_members(&action, cluster) && covers(&action, signer))
                    .ok_or_else(|| {
                        format!("the address {address} is not signed by another member of {cluster}")
                    })?;
                self.0.with_history(Owner::Cluster(cluster), trust, |history| {
                    history.allow_signed(address);
                    Ok(())
                })
            }
            StandingUpdate::ChangedAddress(cluster, member, proof) => {
                self.accept_address(trust, cluster, member, proof)
            }
            StandingUpdate::Members { cluster, addresses, order } => {
                let order = order.as_ref().map(|intent| intent.open(self, trust)).transpose()?;
                let order = order
                    .filter(|(_, action)| changes_members(action, cluster))
                    .map(|(position, _)| position);
                let healing = self.0.with_history(Owner::Machine, trust, |history| Ok(history.healing()))?;
                self.0.with_history(Owner::Cluster(cluster), trust, |history| {
                    history.record_members(addresses, order, healing);
                    Ok(())
                })
            }
        }
    }

    fn record_object(
        &self,
        trust: &TrustState,
        intents: &[CitedIntent],
        held: &[String],
        held_by: Option<&CitedIntent>,
    ) -> Result<(), String> {
        let sources = intents.iter().map(|intent| intent.open(self, trust)).collect::<Result<Vec<_>, _>>()?;
        let (_, last) = sources.last().ok_or_else(|| HistoryError::NotOneObject.to_string())?;
        let owner = Owner::of(last).ok_or_else(|| format!("{} sets nothing on a machine", last.name()))?;
        let stolen = held_by.filter(|intent| is_signed_by_compromised_key(intent, trust));
        let stolen = stolen.map(|intent| intent.open(self, trust)).transpose()?;
        let is_held = stolen.is_some_and(|(_, action)| ObjectId::of(&action) == ObjectId::of(last));
        let is_new = self.0.with_history(owner, trust, |history| {
            let before = ObjectId::of(last).and_then(|id| history.object(&id).cloned());
            let object = history.accept(&sources)?;
            object.held = if is_held { held.to_vec() } else { Vec::new() };
            Ok(before.as_ref() != Some(&*object))
        })?;
        if is_new && matches!(last.inner(), Action::ClusterConfigure(_)) {
            self.0.options_changed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

fn changes_members(action: &Action, of: &Name) -> bool {
    match action.base() {
        Action::ClusterAttach { cluster, .. }
        | Action::ClusterAdopt { cluster, .. }
        | Action::ClusterDetach { cluster, .. }
        | Action::ClusterRestore { cluster, .. } => cluster == of,
        _ => false,
    }
}

/// Whether an order about members names this node, or leaves the choice of nodes to the leader.
fn covers(action: &Action, member: &NodeId) -> bool {
    match action.base() {
        Action::ClusterAttach { placement: Placement::Auto { .. }, .. } => true,
        Action::ClusterAttach { placement: Placement::Explicit { nodes }, .. } => {
            nodes.iter().any(|placed| placed.node == *member)
        }
        Action::ClusterAttach { placement: Placement::Named { nodes, .. }, .. }
        | Action::ClusterDetach { nodes, .. } => nodes.contains(member),
        Action::ClusterAdopt { nodes, .. } => nodes.iter().any(|one| one.node == *member),
        Action::ClusterRestore { node, others, .. } => node == member || others.contains(member),
        _ => false,
    }
}

fn is_signed_by_compromised_key(intent: &CitedIntent, trust: &TrustState) -> bool {
    Envelope::parse(&intent.envelope).is_ok_and(|envelope| {
        envelope.signatures().iter().any(|line| {
            line.keyid.parse::<KeyId>().is_ok_and(|id| {
                trust.is_compromised(&id.key)
                    && (verify_kind(id.kind, envelope.purpose(), envelope.payload(), &id.key, &line.sig)
                        || qb_model::fleet::derive::is_signed_by(&envelope, id))
            })
        })
    })
}
