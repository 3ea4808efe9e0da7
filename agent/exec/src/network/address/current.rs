//! The current addresses of a cluster's members, for everything that has to follow them.

use std::path::Path;

use qb_drivers::host_step::NetworkMember;
use qb_model::assignment::Assignment;
use qb_model::assignment::history::{History, Owner};
use qb_model::ids::Name;

use super::read_record;
use super::state::Addresses;
use crate::kubernetes::kubelet::CERTIFICATE;
use crate::lifecycle::hand_back;
use crate::machine::facts::addresses::link_address;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;

impl Exec {
    /// None while the machine lacks its address, and for a cluster that is adopted or handed back.
    pub(crate) fn current_addresses(&self, cluster: &Name) -> Option<Addresses> {
        let own = self.0.pod_members(cluster).filter(|_| self.0.may_change_address(cluster))?.1.own.address;
        link_address(own.into())?;
        let mut peers = self.0.reported_peers().get(cluster).cloned();
        if let Some(peers) = &mut peers {
            self.0.drop_displaced(cluster, peers).ok()?;
        }
        Some(Addresses { own, peers })
    }
}

impl Inner {
    /// Whether qb owns the configuration of this node.
    pub(super) fn may_change_address(&self, cluster: &Name) -> bool {
        !self.is_adopted(cluster) && !hand_back::has_begun(Path::new("/"))
    }

    fn cluster_history(&self, cluster: &Name) -> Result<History, StepError> {
        self.history(Owner::Cluster(cluster)).map_err(|why| StepError::new(why, "it is tried again"))
    }

    /// Leaves out the peers whose last known address belongs to another member by now.
    pub(crate) fn drop_displaced(
        &self,
        cluster: &Name,
        peers: &mut Vec<NetworkMember>,
    ) -> Result<(), StepError> {
        let own = self.pod_members(cluster).map(|(_, members)| members.own.address.to_string());
        let all = peers.clone();
        let sharing = |peer: &NetworkMember| {
            Vec::from_iter(all.iter().filter(|other| other.address == peer.address).map(|other| other.slot))
        };
        peers.retain(|peer| Some(&peer.address) != own.as_ref());
        // The history can be large, so it is read only if needed.
        if peers.iter().any(|peer| sharing(peer).len() > 1) {
            let history = self.cluster_history(cluster)?;
            let counter = |slot| history.address_counter(slot);
            peers.retain(|peer| sharing(peer).into_iter().all(|slot| counter(slot) <= counter(peer.slot)));
        }
        Ok(())
    }

    /// Puts the current addresses into an order, which has those of the time at which it was given.
    pub(crate) fn update_addresses(&self, order: &mut Assignment) -> Result<(), StepError> {
        let stored = self.pod_members(&order.cluster).filter(|_| !self.is_adopted(&order.cluster));
        let Some((dir, members)) = stored else { return Ok(()) };
        let history = self.cluster_history(&order.cluster)?;
        // Until a node has joined, an order may still give it another address.
        let is_fixed = Path::new(CERTIFICATE).exists() || !read_record(&dir)?.former.is_empty();
        for member in &mut order.members {
            if member.node == order.node && is_fixed {
                member.address = members.own.address.to_string();
            } else if let Some(signed) =
                history.address_counter(member.slot).and(history.address(member.slot))
            {
                member.address.clone_from(signed);
            }
        }
        Ok(())
    }
}
