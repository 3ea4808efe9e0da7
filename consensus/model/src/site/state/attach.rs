//! Attaches nodes to a cluster: from the intent until all its nodes are ready.

use std::collections::{BTreeMap, BTreeSet};

use super::SiteState;
use super::cluster::{Attach, Cluster, ClusterPhase, MAX_FINDINGS};
use super::nodes::NodePhase;
use super::upgrade::UpgradePhase;
use crate::basics::ids::{Generation, Name, NodeId, Version};
use crate::orders::action::{NodeRole, PlacedNode, Placement};
use crate::orders::intent::ObjectRef;
use crate::orders::outcome::{ATTACHING, RESTORING, Reason, UPGRADING, refuse};
use crate::preflight::Severity;
use crate::site::assignment::{Citation, Stage};
use crate::site::command::{Place, PreflightDone};

impl SiteState {
    pub(super) fn attach(
        &mut self,
        name: &Name,
        placement: &Placement,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let half = self.idle_cluster(name)?.upgrade.as_ref().filter(|u| u.phase != UpgradePhase::Done);
        if let Some(half) = half {
            return refuse(
                "half_upgraded",
                format!("part of {name} is at {}: a node that joins now would fit neither", half.version),
                format!("bring the upgrade to its end first: qb cluster show {name}"),
            );
        }
        let cluster = self.idle_cluster(name)?;
        self.may_begin(&cluster.driver, &cluster.version, || {
            format!("upgrade the cluster first: qb cluster upgrade {name} --version VERSION")
        })?;
        // Members that are leaving do not count: the cluster will be made anew.
        let empty = self.staying(name).next().is_none();
        match placement {
            Placement::Auto { .. } => {}
            Placement::Named { nodes, .. } => {
                for node in nodes {
                    self.in_pool(node)?;
                }
            }
            Placement::Explicit { nodes } => self.check_placed(name, nodes)?,
        }
        let now = self.log_time;
        if let Some(cluster) = self.clusters.get_mut(name) {
            cluster.attach = Some(Attach {
                cites,
                placement: placement.clone(),
                placed: false,
                nodes: Vec::new(),
                checked: None,
                preflight_at: None,
                findings: Vec::new(),
            });
            cluster.stages.clear();
            cluster.stage_begins("preflight", now);
            if empty {
                cluster.enter(ClusterPhase::Preflight, now);
            }
        }
        if let Placement::Explicit { nodes } = placement {
            self.seat_members(name, nodes, cites);
        }
        Ok(self.bump(ObjectRef::Cluster(name.clone())))
    }

    /// Refuses a version that is older than the oldest one that owners allow for new members.
    pub(super) fn may_begin(
        &self,
        driver: &Name,
        version: &Version,
        remedy: impl FnOnce() -> String,
    ) -> Result<(), Reason> {
        let Some(floor) = self.trust.above(driver, version) else { return Ok(()) };
        refuse(
            "version_floor",
            format!("nodes of this site begin with {driver} {floor} or newer, and this is {version}"),
            remedy(),
        )
    }

    /// The cluster, if no change of it is in progress.
    pub(super) fn idle_cluster(&self, name: &Name) -> Result<&Cluster, Reason> {
        let cluster = self.restorable_cluster(name)?;
        cluster.check_not_rotating().map(|()| cluster)
    }

    /// The same, except for a rotation: one that has lost etcd can go on only after a restore.
    pub(super) fn restorable_cluster(&self, name: &Name) -> Result<&Cluster, Reason> {
        let cluster =
            self.clusters.get(name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?;
        cluster.check_stays()?;
        let doing = if cluster.attach.is_some() {
            Some(ATTACHING)
        } else if cluster.upgrades() {
            Some(UPGRADING)
        } else if cluster.restores() {
            Some(RESTORING)
        } else {
            None
        };
        match doing {
            Some(doing) => Err(Reason::ClusterBusy { cluster: name.clone(), doing: doing.to_owned() }),
            None => Ok(cluster),
        }
    }

    pub(crate) fn in_pool(&self, node: &NodeId) -> Result<&super::NodeRecord, Reason> {
        if self.tombstones.contains_key(node) {
            return Err(Reason::NodeRevoked { node: *node });
        }
        let record = self.nodes.get(node).ok_or(Reason::UnknownNode { node: *node })?;
        match &record.phase {
            NodePhase::Pool => Ok(record),
            other => {
                let of = other.cluster().map(|c| format!(" {c}")).unwrap_or_default();
                let status = format!("{}{of}", other.word());
                Err(Reason::NodeNotInPool { node: *node, status })
            }
        }
    }

    /// Nodes are in the pool, fit their roles, and leave the cluster with 1, 3 or 5 control planes.
    pub(crate) fn check_placed(&self, name: &Name, nodes: &[PlacedNode]) -> Result<(), Reason> {
        let mut control = self.control_plane(name);
        for placed in nodes {
            let record = self.in_pool(&placed.node)?;
            if placed.role == NodeRole::ControlPlane {
                if record.probation {
                    return Err(Reason::Probation { node: placed.node });
                }
                control += 1;
            }
        }
        if matches!(control, 1 | 3 | 5) {
            self.has_slots(name, nodes.len())?;
            return self.room_among(name, nodes);
        }
        let text = format!(
            "{control} control plane nodes survive no more than {} do; a cluster has 1, 3 or 5",
            control.saturating_sub(1)
        );
        refuse(
            "control_plane_count",
            if control == 0 { "the cluster would have no control plane node" } else { &text },
            format!("qb cluster attach {name} -n N --control-planes 1 (or 3, or 5)"),
        )
    }

    /// The free slots of a cluster, lowest first. A slot is a member's share of the cluster's networks.
    fn free_slots(&self, name: &Name) -> Vec<u16> {
        let most = self.clusters.get(name).map_or(0, Cluster::slots);
        // A revoked member keeps its slot until it has left: its pods may still use their addresses.
        let leaving = self.clusters.get(name).into_iter().flat_map(|c| c.removals.values());
        let taken: BTreeSet<u16> =
            self.members(name).filter_map(|n| n.slot).chain(leaving.map(|r| r.member.slot)).collect();
        (0..most).filter(|slot| !taken.contains(slot)).collect()
    }

    /// The slots that these nodes get when they join: the lowest free ones, control plane first, then by host name.
    pub fn slots_for(&self, name: &Name, nodes: &[PlacedNode]) -> BTreeMap<NodeId, u16> {
        let mut order: Vec<&PlacedNode> = nodes.iter().collect();
        order.sort_by_key(|p| (p.role, self.nodes.get(&p.node).map(|n| n.host.clone()), p.node));
        order.into_iter().map(|p| p.node).zip(self.free_slots(name)).collect()
    }

    /// Every member of a cluster has a network of its own, so their number is bounded.
    fn has_slots(&self, name: &Name, wanted: usize) -> Result<(), Reason> {
        let free = self.free_slots(name).len();
        if wanted <= free {
            return Ok(());
        }
        refuse(
            "cluster_full",
            format!(
                "{name} has room for {free} more nodes, not {wanted}: its pod network has {} parts",
                self.clusters.get(name).map_or(0, Cluster::slots)
            ),
            format!("detach nodes from {name}, or make another cluster: qb cluster create NAME"),
        )
    }

    /// Puts placed nodes into the cluster and chooses who initializes it.
    pub(super) fn seat_members(&mut self, name: &Name, nodes: &[PlacedNode], cites: Citation) {
        let now = self.log_time;
        let slots = self.slots_for(name, nodes);
        for placed in nodes {
            if let Some(record) = self.nodes.get_mut(&placed.node) {
                record.phase =
                    NodePhase::Attached { cluster: name.clone(), role: placed.role, done: None, cites };
                record.slot = slots.get(&placed.node).copied();
                record.since = now;
                record.assignment = None;
            }
            self.bump(ObjectRef::Node(placed.node));
        }
        self.choose_first(name);
        if let Some(attach) = self.clusters.get_mut(name).and_then(|c| c.attach.as_mut()) {
            attach.nodes = nodes.iter().map(|n| n.node).collect();
            attach.placed = true;
        }
    }

    /// Applies the leader's choice of nodes for an attach that named only their number.
    pub(super) fn place(&mut self, place: &Place) -> Result<(), String> {
        let cluster = self.clusters.get(&place.cluster).ok_or("no such cluster")?;
        let attach = cluster.attach.as_ref().ok_or("no attach is under way")?;
        if attach.cites.digest != place.intent || attach.placed {
            return Err("another attach, or placed already".into());
        }
        if self.held(&attach.cites) {
            return Err("the intent is held".into());
        }
        let sorted = place.nodes.windows(2).all(|w| w[0].node < w[1].node);
        let fits = match &attach.placement {
            Placement::Auto { count, .. } => place.nodes.len() == usize::from(*count),
            Placement::Named { nodes, .. } => place.nodes.iter().map(|n| &n.node).eq(nodes.iter()),
            Placement::Explicit { .. } => false,
        };
        if !sorted || !fits {
            return Err("the placement is not what the intent implies".into());
        }
        let cites = attach.cites;
        self.check_placed(&place.cluster, &place.nodes).map_err(|r| r.to_string())?;
        self.seat_members(&place.cluster, &place.nodes, cites);
        Ok(())
    }

    pub(super) fn preflight_done(&mut self, done: &PreflightDone) -> Result<(), String> {
        let now = self.log_time;
        let cites = self.clusters.get(&done.cluster).and_then(|cluster| {
            let upgrade = cluster.upgrade.as_ref().map(|u| u.cites).filter(|c| c.digest == done.intent);
            upgrade.or_else(|| cluster.attach.as_ref().map(|a| a.cites))
        });
        if cites.is_some_and(|c| self.held(&c)) {
            return Err("the intent is held".into());
        }
        let cluster = self.clusters.get_mut(&done.cluster).ok_or("no such cluster")?;
        let fresh = cluster.phase == ClusterPhase::Preflight;
        if done.findings.len() > MAX_FINDINGS {
            return Err(format!("{} findings, at most {MAX_FINDINGS} are kept", done.findings.len()));
        }
        let clean = done.findings.iter().all(|f| f.severity != Severity::Error);
        if let Some(upgrade) = cluster.upgrade.as_mut().filter(|u| u.cites.digest == done.intent) {
            if !upgrade.rolling() || upgrade.checked.is_some() {
                return Err("an upgrade that does not wait for it".into());
            }
            (upgrade.preflight_at, upgrade.checked) = (Some(now), clean.then_some(now));
            upgrade.findings.clone_from(&done.findings);
            return Ok(());
        }
        let attach = cluster.attach.as_mut().ok_or("no attach is under way")?;
        if attach.cites.digest != done.intent || attach.checked.is_some() || attach.nodes.is_empty() {
            return Err("another attach, not placed, or checked already".into());
        }
        attach.preflight_at = Some(now);
        attach.findings.clone_from(&done.findings);
        if clean {
            attach.checked = Some(now);
            cluster.stage_ends("preflight", now);
            cluster.stage_begins("prepare", now);
            if fresh {
                cluster.enter(ClusterPhase::Initializing, now);
            }
        }
        Ok(())
    }

    /// Finishes the attach when all its nodes are ready. Called after each stage of a member.
    pub(super) fn settle_attach(&mut self, name: &Name) {
        if self.clusters.get(name).is_some_and(Cluster::is_adopted) {
            return self.settle_adoption(name);
        }
        let now = self.log_time;
        let done = |node: &NodeId, stage: Stage| {
            self.nodes
                .get(node)
                .is_some_and(|n| matches!(&n.phase, NodePhase::Attached { done: Some(d), .. } if *d >= stage))
        };
        let Some(cluster) = self.clusters.get(name) else { return };
        let Some(attach) = &cluster.attach else { return };
        let first = cluster.first;
        let prepared = attach.nodes.iter().all(|n| done(n, Stage::Prepare));
        let initialized = first.is_some_and(|f| done(&f, Stage::Initialize));
        let joined = attach
            .nodes
            .iter()
            .all(|n| if Some(*n) == first { done(n, Stage::Initialize) } else { done(n, Stage::Join) });
        let through = !attach.nodes.is_empty() && initialized && joined;
        let digest = attach.cites.digest;
        let Some(cluster) = self.clusters.get_mut(name) else { return };
        if prepared {
            cluster.stage_ends("prepare", now);
            if !initialized {
                cluster.stage_begins("initialize", now);
            }
        }
        if prepared && initialized {
            cluster.stage_ends("initialize", now);
            cluster.stage_begins("join", now);
        }
        if through {
            cluster.stage_ends("join", now);
            cluster.stage_ends("ready", now);
            cluster.attach = None;
            cluster.offers.clear();
            cluster.enter(ClusterPhase::Ready, now);
            self.finish(&digest);
        }
    }
}
