//! `cluster.release`: hands a cluster back as plain kubeadm. Its members leave the site's cluster as after a delete, but
//! by the stage [`Stage::HandBack`], which resets nothing.

use super::cluster::ClusterPhase;
use super::{Cluster, SiteState};
use crate::basics::driver::capabilities;
use crate::basics::ids::{Generation, Name};
use crate::orders::outcome::{DELETING, DETACHING, HANDING_BACK, RESTORING, Reason, UPGRADING, refuse};
use crate::site::assignment::{Citation, Stage};

impl Cluster {
    /// Whether it is being handed back.
    pub fn is_handed_back(&self) -> bool {
        self.phase == ClusterPhase::HandingBack
    }

    /// The stage by which its members return to the pool.
    pub fn leaving_stage(&self) -> Stage {
        if self.is_handed_back() { Stage::HandBack } else { Stage::Leave }
    }

    /// Fails while it is being deleted or handed back.
    pub(super) fn check_stays(&self) -> Result<(), Reason> {
        let doing = match self.phase {
            ClusterPhase::Deleting => DELETING,
            ClusterPhase::HandingBack => HANDING_BACK,
            _ => return Ok(()),
        };
        Err(Reason::ClusterBusy { cluster: self.name.clone(), doing: doing.into() })
    }
}

impl SiteState {
    pub(super) fn hand_back(&mut self, name: &Name, cites: Citation) -> Result<Generation, Reason> {
        // This is also how an adoption is called off.
        if self.clusters.get(name).is_some_and(|cluster| cluster.is_adopted() && cluster.attach.is_some()) {
            return self.dissolve(name, cites, ClusterPhase::HandingBack);
        }
        let cluster = self.idle_cluster(name)?;
        let runs = cluster.phase == ClusterPhase::Ready || cluster.is_adopted();
        if !capabilities(cluster.driver.as_str()).kubernetes || !runs {
            let text = format!("{name} runs no Kubernetes that could be released");
            return refuse("nothing_to_release", text, format!("qb cluster delete {name}"));
        }
        // A stopped upgrade still finishes the nodes that it has begun.
        let is_upgraded = |node| cluster.upgrade.as_ref().is_some_and(|upgrade| upgrade.is_upgrading(node));
        let doing = if self.members(name).any(|member| is_upgraded(&member.node)) {
            UPGRADING
        } else if cluster.restore.as_ref().is_some_and(super::Restore::is_open) {
            RESTORING
        } else if !cluster.removals.is_empty() || self.members(name).any(|member| !member.phase.serves()) {
            DETACHING
        } else {
            return self.dissolve(name, cites, ClusterPhase::HandingBack);
        };
        Err(Reason::ClusterBusy { cluster: name.clone(), doing: doing.into() })
    }
}
