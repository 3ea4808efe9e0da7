//! `cluster.ca.rotate`: which step a rotation is in, and which members have taken it.
//!
//! Each member signs that it has taken the step, and the last one moves the rotation on. No key is in the state.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::cluster::ClusterPhase;
use super::work::MAX_PUBLIC;
use super::{Cluster, NodeRecord, Restore, SiteState, UpgradePhase, is_control_plane};
use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId};
use crate::orders::outcome::{DETACHING, RESTORING, ROTATING, Reason, refuse};
use crate::site::assignment::Citation;

/// Most bytes of a new authority's certificate. kubeadm's have about 1,100.
const AUTHORITY_BYTES: usize = MAX_PUBLIC / 4;

/// The steps of a rotation, in their order, which is also a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RotationStep {
    /// One control plane node makes the new keys. The others get them, and workers get the new certificate.
    Keys,
    /// Every node accepts the new authorities beside the old ones.
    Trust,
    /// The control plane signs with the new keys, and has new certificates.
    Switch,
    /// Kubelets get new certificates, and their pods new tokens.
    Kubelets,
    /// Secrets are encrypted with a new key.
    Secrets,
    /// After the pause, tokens in Secrets are replaced, and every node stops accepting the old authorities.
    Distrust,
    /// The old authorities leave the cluster's ConfigMaps, and kube-proxy and the DNS restart.
    Finish,
    /// Nothing is left to do.
    Done,
}

impl RotationStep {
    /// The steps that nodes take.
    pub const ALL: [Self; 7] =
        [Self::Keys, Self::Trust, Self::Switch, Self::Kubelets, Self::Secrets, Self::Distrust, Self::Finish];

    /// The word shown to people.
    pub fn word(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Trust => "trust",
            Self::Switch => "switch",
            Self::Kubelets => "kubelets",
            Self::Secrets => "secrets",
            Self::Distrust => "distrust",
            Self::Finish => "finish",
            Self::Done => "done",
        }
    }

    /// The step after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self::ALL.into_iter().find(|step| *step > self).unwrap_or(Self::Done)
    }

    /// Whether workers take it, too.
    pub fn is_for_workers(self) -> bool {
        matches!(self, Self::Keys | Self::Trust | Self::Kubelets | Self::Distrust)
    }
}

/// The last rotation of a cluster's certificate authorities.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The intent that began it.
    pub cites: Citation,
    /// Minutes between [`RotationStep::Secrets`] and [`RotationStep::Distrust`].
    pub pause_minutes: u16,
    /// The step that it is in.
    pub step: RotationStep,
    /// When the step before it ended, by the site's time.
    pub since: Millis,
    /// The members that have taken the step.
    pub done: BTreeSet<NodeId>,
    /// The certificate of the cluster's new authority (PEM); empty until a node has made it.
    pub authority: Vec<u8>,
}

impl Rotation {
    /// When the pause ends, if it lasts at `now`.
    pub fn paused_until(&self, now: Millis) -> Option<Millis> {
        let end = self.since.plus(u64::from(self.pause_minutes) * 60_000);
        let is_due = self.step == RotationStep::Distrust && self.done.is_empty() && self.pause_minutes > 0;
        (is_due && now < end).then_some(end)
    }
}

/// A member's word that it has taken a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationProgress {
    /// The intent that began the rotation.
    pub intent: Digest,
    /// The step.
    pub step: RotationStep,
    /// When, by the site's time at that node. Log time stands still while nobody signs anything.
    pub at: Millis,
    /// In [`RotationStep::Keys`]: the certificate of the new authority that the node has.
    pub authority: Vec<u8>,
}

impl Cluster {
    /// Its rotation, if that is not done.
    pub fn rotating(&self) -> Option<&Rotation> {
        self.rotation.as_ref().filter(|rotation| rotation.step != RotationStep::Done)
    }

    /// Whether a rotation may restart services at `now`.
    pub fn rotation_restarts(&self, now: Millis) -> bool {
        self.rotating().is_some_and(|rotation| {
            rotation.step != RotationStep::Keys && rotation.paused_until(now).is_none()
        })
    }

    /// Fails during a rotation.
    pub(super) fn check_not_rotating(&self) -> Result<(), Reason> {
        let doing = ROTATING.to_owned();
        self.rotating().map_or(Ok(()), |_| Err(Reason::ClusterBusy { cluster: self.name.clone(), doing }))
    }
}

impl SiteState {
    pub(super) fn rotate(
        &mut self,
        name: &Name,
        pause_minutes: u16,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        self.kubernetes_cluster(name)?;
        self.check_may_rotate(name)?;
        let now = self.log_time;
        let Some(cluster) = self.clusters.get_mut(name) else { return Ok(Generation(0)) };
        let (step, done, authority) = (RotationStep::Keys, BTreeSet::new(), Vec::new());
        cluster.rotation = Some(Rotation { cites, pause_minutes, step, since: now, done, authority });
        cluster.ca_exposed = false;
        cluster.stages.clear();
        cluster.stage_begins(step.word(), now);
        Ok(Generation(0))
    }

    pub(super) fn set_rotation_pause(&mut self, name: &Name, minutes: u16) -> Result<Generation, Reason> {
        self.kubernetes_cluster(name)?;
        let rotation = self.clusters.get_mut(name).and_then(|cluster| cluster.rotation.as_mut());
        let Some(running) = rotation.filter(|rotation| rotation.step != RotationStep::Done) else {
            return Err(Reason::NoChange { what: format!("no rotation of {name} is running: it") });
        };
        // A node with a wrong clock may have dated its step ahead.
        (running.pause_minutes, running.since) = (minutes, running.since.min(self.log_time));
        Ok(Generation(0))
    }

    fn check_may_rotate(&self, name: &Name) -> Result<(), Reason> {
        let cluster = self.idle_cluster(name)?;
        if cluster.phase != ClusterPhase::Ready || !self.members(name).any(is_control_plane) {
            let text = format!("{name} has no control plane, and so no certificate authority");
            return refuse("nothing_to_rotate", text, format!("qb cluster show {name}"));
        }
        // The rollback of a halted upgrade would bring old certificates back.
        if let Some(half) = cluster.upgrade.as_ref().filter(|upgrade| upgrade.phase != UpgradePhase::Done) {
            let text = format!("the upgrade of {name} to {} is not finished", half.version);
            return refuse("half_upgraded", text, format!("finish it first: qb cluster show {name}"));
        }
        let doing = if cluster.restore.as_ref().is_some_and(Restore::is_open) {
            RESTORING
        } else if !cluster.removals.is_empty() {
            DETACHING
        } else {
            return Ok(());
        };
        Err(Reason::ClusterBusy { cluster: name.clone(), doing: doing.into() })
    }

    /// The members that have yet to take the step of a cluster's rotation, in the order of their turns: control plane
    /// nodes first, then by name.
    pub fn rotation_queue(&self, cluster: &Cluster) -> Vec<&NodeRecord> {
        let Some(Rotation { step, done, .. }) = cluster.rotating() else { return Vec::new() };
        let members =
            self.members(&cluster.name).filter(|node| node.phase.serves() && !done.contains(&node.node));
        let mut queue =
            Vec::from_iter(members.filter(|node| step.is_for_workers() || is_control_plane(node)));
        queue.sort_by_key(|&node| (!is_control_plane(node), &node.host, node.node));
        if *step == RotationStep::Secrets {
            queue.truncate(usize::from(done.is_empty()));
        }
        queue
    }

    /// Records that a member has taken the step.
    pub(super) fn rotated(&mut self, node: &NodeId, said: RotationProgress) -> Result<String, String> {
        let record = self.nodes.get(node).ok_or("not on the roster")?;
        let cluster =
            record.phase.cluster().and_then(|name| self.clusters.get(name)).ok_or("in no cluster")?;
        let rotation =
            cluster.rotating().filter(|own| own.cites.digest == said.intent && own.step == said.step);
        let rotation = rotation.ok_or("the cluster is in no such step of a rotation")?;
        if !self.rotation_queue(cluster).iter().any(|member| member.node == *node) {
            return Err("the node has taken this step, or has no part in it".into());
        }
        if said.step == RotationStep::Distrust && rotation.done.is_empty() && !is_control_plane(record) {
            return Err("only a control plane node ends the pause".into());
        }
        let is_new = said.step == RotationStep::Keys && said.authority != rotation.authority;
        let may_choose = rotation.authority.is_empty() && is_control_plane(record);
        if said.step == RotationStep::Keys
            && (!(1..=AUTHORITY_BYTES).contains(&said.authority.len()) || (is_new && !may_choose))
        {
            return Err("the node has another authority than the rotation".into());
        }
        let name = cluster.name.clone();
        let text = format!("{} took the step {} of the rotation of {name}", record.host, said.step.word());
        if let Some(rotation) = self.clusters.get_mut(&name).and_then(|cluster| cluster.rotation.as_mut()) {
            rotation.done.insert(*node);
            if is_new {
                rotation.authority = said.authority;
            }
        }
        self.settle_rotation(&name, said.at);
        Ok(text)
    }

    /// Moves a rotation on if no member is left in its step. Call it whenever members have left, too.
    pub(super) fn settle_rotation(&mut self, name: &Name, at: Millis) {
        let Some((cluster, rotation)) = self.clusters.get(name).and_then(|c| Some((c, c.rotating()?))) else {
            return;
        };
        let (mut rotation, is_complete) = (rotation.clone(), self.rotation_queue(cluster).is_empty());
        let control =
            Vec::from_iter(self.members(name).filter(|node| is_control_plane(node)).map(|node| node.node));
        let (intent, now) = (rotation.cites.digest, at.max(self.log_time));
        let Some(cluster) = self.clusters.get_mut(name) else { return };
        if control.is_empty() {
            cluster.rotation = None;
            return self.finish(&intent);
        }
        if rotation.step == RotationStep::Keys && !control.iter().any(|node| rotation.done.contains(node)) {
            // No node that has the new keys is left, so the next one makes others.
            rotation.done.clear();
            rotation.authority.clear();
        } else if is_complete {
            cluster.stage_ends(rotation.step.word(), now);
            match rotation.step {
                // The nodes' balancers check API servers against these.
                RotationStep::Keys => cluster.public.extend(&rotation.authority),
                RotationStep::Distrust => cluster.public.clone_from(&rotation.authority),
                _ => {}
            }
            (rotation.step, rotation.since) = (rotation.step.next(), now);
            rotation.done.clear();
        }
        let step = rotation.step;
        cluster.rotation = Some(rotation);
        if step == RotationStep::Done { self.finish(&intent) } else { cluster.stage_begins(step.word(), now) }
    }

    /// After a restore of the site: takes rotations from its newest state, since the machines keep their new keys.
    pub(super) fn keep_rotations(&mut self, newest: &Self) {
        for (name, cluster) in &mut self.clusters {
            let same = newest.clusters.get(name).filter(|same| same.created == cluster.created);
            if let Some(same) = same.filter(|same| same.rotation.is_some()) {
                cluster.rotation.clone_from(&same.rotation);
                cluster.public.clone_from(&same.public);
            }
        }
    }
}
