//! Clusters and their members as the API shows them (`qb cluster list`, `qb cluster show`).

use std::collections::BTreeMap;

use qb_model::action::NodeRole;
use qb_model::assignment::Stage;
use qb_model::basics::driver::capabilities;
use qb_model::basics::words::listed;
use qb_model::board::KubernetesHealth;
use qb_model::ids::Name;
use qb_model::plan::why;
use qb_model::preflight::Finding;
use qb_model::state::{Cluster, ClusterPhase, NodePhase, NodeRecord};
use qb_model::waiting::WaitingOn;
use qb_portal::view::{
    AdoptionState, BackupView, ClusterState, ClusterView, KubernetesView, MemberView, StageView, TroubleView,
    UpkeepView,
};
use qb_portal::view::{CapacityView, LossesView};

use super::queue::Blockers;
use super::{SiteData, rehearsal, upgrades};
use crate::api::addons;
use crate::context::text::clean_line;

/// The code of a node that does not report.
const SILENT: &str = "node.silent";

fn kubernetes(cluster: &Name, health: KubernetesHealth) -> KubernetesView {
    let [allocatable, requested] = [health.allocatable, health.requested].map(|c| CapacityView {
        cpu_milli: c.cpu_milli,
        memory_bytes: c.memory_bytes,
        pods: c.pods,
    });
    let with_remedy =
        |one| TroubleView { remedy: clean_line(&health.remedy(one, cluster)), ..trouble(cluster, one) };
    KubernetesView {
        allocatable,
        requested,
        read: health.read,
        nodes_ready: health.nodes_ready,
        nodes: health.nodes,
        pods_ready: health.pods_ready,
        pods: health.pods,
        troubles: health.troubles.iter().map(with_remedy).collect(),
        more: health.more,
        losses: health.losses.as_ref().and_then(|losses| LossesView::of(losses, clean_line)),
    }
}

impl SiteData<'_> {
    /// All clusters, sorted by name.
    pub fn clusters(&self) -> Vec<ClusterView> {
        let blockers = Blockers::new(self);
        self.state.clusters().values().map(|c| self.cluster_with(c, &blockers)).collect()
    }

    /// The view of one cluster.
    pub fn cluster(&self, cluster: &Cluster) -> ClusterView {
        self.cluster_with(cluster, &Blockers::new(self))
    }

    fn cluster_with(&self, cluster: &Cluster, blockers: &Blockers<'_>) -> ClusterView {
        let mut turns = why::rotation::of_members(self.state, self.board, cluster, self.now);
        let mut members: Vec<MemberView> =
            self.state.members(&cluster.name).map(|n| self.member(n, turns.remove(&n.node))).collect();
        members.sort_by(|a, b| (a.role, &a.host).cmp(&(b.role, &b.host)));
        let serves = matches!(cluster.phase, ClusterPhase::Ready);
        ClusterView {
            v: 1,
            name: cluster.name.clone(),
            state: self.cluster_state(cluster),
            since: cluster.since,
            generation: self.state.generation(&qb_model::intent::ObjectRef::Cluster(cluster.name.clone())),
            driver: cluster.driver.clone(),
            rehearsal: rehearsal(cluster),
            version: cluster.version.clone(),
            bundle: cluster.bundle,
            members,
            endpoint: serves.then(|| self.endpoint(cluster)).flatten(),
            settings: (capabilities(cluster.driver.as_str()).networks && !cluster.is_adopted())
                .then(|| cluster.settings.clone()),
            adopted: cluster.is_adopted().then(|| {
                let mut members = self.state.members(&cluster.name);
                if members.any(|node| self.state.is_only_watched(node)) {
                    AdoptionState::Watched
                } else {
                    AdoptionState::Managed
                }
            }),
            findings: findings(cluster),
            upgrade: upgrades::of_cluster(self.state, cluster),
            addons: addons::addons(self.state, self.board, cluster),
            stages: self.stages(cluster),
            waiting_on: why::of_cluster(self.state, self.board, cluster, self.now)
                .or_else(|| self.missing_member(cluster))
                .map(|cause| self.with_other_silent(cluster, cause)),
            kubernetes: why::kubernetes(self.state, self.board, cluster, self.now)
                .map(|health| kubernetes(&cluster.name, health)),
            options: self.options(cluster),
            options_held: crate::site::held_options::names(self.state, &cluster.name),
            options_wait: self.options_wait(cluster, blockers),
            grants: self.grants(cluster),
            groups: self.groups(cluster, blockers),
            registries: self.registries(&cluster.name, blockers),
            rotation: cluster.rotation.as_ref().map(|rotation| qb_portal::view::RotationView {
                intent: rotation.cites.digest,
                step: rotation.step.word().to_owned(),
                since: rotation.since,
                pause_minutes: rotation.pause_minutes,
            }),
        }
    }

    pub(super) fn cluster_state(&self, cluster: &Cluster) -> ClusterState {
        let degraded = why::Planned::new(self.state, self.board, cluster, self.now).is_degraded()
            || self.missing_member(cluster).is_some();
        match cluster.phase {
            ClusterPhase::Empty => ClusterState::Empty,
            ClusterPhase::Preflight => ClusterState::Preflight,
            ClusterPhase::Initializing => ClusterState::Initializing,
            ClusterPhase::Ready if cluster.upgrades() => ClusterState::Upgrading,
            // Clients of earlier releases cannot read a new state.
            ClusterPhase::Ready if why::is_restoring(self.state, self.board, cluster, self.now) => {
                ClusterState::Initializing
            }
            ClusterPhase::Ready if degraded || cluster.restores() => ClusterState::Degraded,
            ClusterPhase::Ready => ClusterState::Ready,
            ClusterPhase::Deleting => ClusterState::Deleting,
            ClusterPhase::HandingBack => ClusterState::Releasing,
        }
    }

    /// The first member that has not reported since the voters started, as a cause of the cluster's.
    fn missing_member(&self, cluster: &Cluster) -> Option<WaitingOn> {
        let mut serving = self.state.members(&cluster.name).filter(|node| node.phase.serves());
        let cause = serving.find_map(|node| self.never_reported(node))?;
        let text = format!("is degraded: {} {}", cause.subject, cause.text);
        Some(WaitingOn { subject: cluster.name.to_string(), text, ..cause })
    }

    /// If the cause is a silent member, adds the other silent ones to its text.
    fn with_other_silent(&self, cluster: &Cluster, mut cause: WaitingOn) -> WaitingOn {
        let Some(first) = cause.host.as_deref().filter(|_| cause.code == SILENT) else { return cause };
        let is_silent = |node: &NodeRecord| {
            let waits =
                why::of_node(self.state, self.board, node, self.now).or_else(|| self.never_reported(node));
            waits.is_some_and(|waits| waits.code == SILENT)
        };
        let others =
            self.state.members(&cluster.name).filter(|node| node.host.as_str() != first && is_silent(node));
        let mut hosts = Vec::from_iter(others.map(|node| node.host.as_str()));
        hosts.sort_unstable();
        if !hosts.is_empty() {
            cause.text = format!("{}; also affected: {}", cause.text, listed(hosts, 4));
        }
        cause
    }

    /// `turn` is where the member is in a rotation.
    fn member(&self, record: &NodeRecord, turn: Option<WaitingOn>) -> MemberView {
        let done = match &record.phase {
            NodePhase::Attached { done: Some(done), .. } => done.word(),
            _ => "none",
        };
        let cluster = record.phase.cluster().and_then(|name| self.state.cluster(name));
        let units = cluster
            .map(|cluster| why::unhealthy_units(self.state, self.board, cluster, &record.node, self.now));
        let unwell = units.into_iter().flatten().map(|u| format!("{}: {}", u.name, u.state)).collect();
        MemberView {
            node: record.node,
            host: record.host.clone(),
            role: record.phase.role().unwrap_or(NodeRole::Worker),
            done: done.to_owned(),
            work: self.work(record),
            unwell,
            labels: addons::labels(self.state, record),
            taints: addons::taints(self.state, record),
            waiting_on: why::of_node(self.state, self.board, record, self.now)
                .or(turn)
                .or_else(|| self.never_reported(record)),
            upkeep: self.upkeep(record),
        }
    }

    fn upkeep(&self, record: &NodeRecord) -> Option<UpkeepView> {
        let upkeep = self.board.get(&record.node)?.report.upkeep.clone()?;
        // The report may still be about a cluster to which the node belonged before.
        if Some(&upkeep.cluster) != record.phase.cluster() {
            return None;
        }
        let (trouble, remedy) = upkeep.trouble;
        let backups = upkeep.backups.into_iter().map(|b| BackupView {
            taken: b.taken,
            digest: b.digest,
            bytes: b.bytes,
            revision: b.revision,
            asked: b.asked,
            keys: b.keys,
            version: b.version,
        });
        let backups = backups.collect();
        let authorities = upkeep.authorities.into_iter();
        let (state, board, now) = (self.state, self.board, self.now);
        let etcd = qb_portal::view::EtcdView {
            answers: qb_model::plan::removal::etcd_answers(board, &record.node, now),
            needs_recovery: qb_model::plan::etcd::needs_recovery(
                state,
                board,
                state.cluster(&upkeep.cluster)?,
                now,
            ),
            replacement: upkeep.replacement.map(|it| qb_portal::view::ReplacementView {
                intent: it.intent,
                state: it.state,
                text: it.text,
            }),
        };
        Some(UpkeepView {
            etcd: board.answers(&record.node, now).then_some(etcd),
            authorities: authorities
                .map(|one| qb_portal::view::AuthorityView { file: one.file, ends: one.ends })
                .collect(),
            api_names: upkeep.kubernetes.map(|read| read.api_names).unwrap_or_default(),
            certificate: upkeep.certificate,
            ends: upkeep.ends,
            backups,
            backups_signature: upkeep.backups_signature,
            trouble,
            remedy,
        })
    }

    pub(super) fn endpoint(&self, cluster: &Cluster) -> Option<String> {
        let first = self.state.node(&cluster.first?)?;
        Some(format!("https://{}:6443", first.address.as_ref()?))
    }

    fn stages(&self, cluster: &Cluster) -> Vec<StageView> {
        let attaching: Vec<&NodeRecord> = match &cluster.attach {
            Some(attach) => attach.nodes.iter().filter_map(|n| self.state.node(n)).collect(),
            None => self.state.members(&cluster.name).collect(),
        };
        let upgrade = cluster.upgrade.as_ref();
        let upgraded =
            attaching.iter().filter(|n| upgrade.is_some_and(|u| u.is_done(&n.node))).count() as u32;
        let reached = |stage: Stage| attaching.iter().filter(|n| reached(n, stage)).count() as u32;
        let of = attaching.len() as u32;
        let mut counts: BTreeMap<&str, (u32, u32)> = BTreeMap::from([
            ("prepare", (reached(Stage::Prepare), of)),
            ("adopt", (reached(Stage::Adopt), of)),
            ("initialize", (u32::from(reached(Stage::Initialize) > 0), 1)),
            ("upgrade", (upgraded, of)),
            ("join", (attaching.iter().filter(|n| joined(n)).count() as u32, of)),
        ]);
        if let Some(rotation) = cluster.rotating() {
            let (done, left) = (rotation.done.len() as u32, self.state.rotation_queue(cluster).len() as u32);
            counts.insert(rotation.step.word(), (done, done + left));
        }
        cluster
            .stages
            .iter()
            // Deleting a cluster drops its last upgrade, which the state records as the end of a stage.
            .filter(|s| cluster.deleting.is_none() || s.word != "upgrade")
            .map(|s| {
                let (done, of) = counts.get(s.word.as_str()).copied().unwrap_or((0, of));
                // A halted upgrade ends before all nodes are upgraded.
                let done = if s.ended.is_some() && s.word != "upgrade" { of } else { done };
                StageView { word: s.word.clone(), done, of, began: Some(s.began), ended: s.ended }
            })
            .collect()
    }
}

/// The findings of the last preflight for the attach or upgrade that is under way.
fn findings(cluster: &Cluster) -> Vec<Finding> {
    let attach = cluster.attach.as_ref().map(|attach| &attach.findings);
    let upgrade =
        cluster.upgrade.as_ref().filter(|upgrade| upgrade.rolling()).map(|upgrade| &upgrade.findings);
    attach.or(upgrade).cloned().unwrap_or_default()
}

fn reached(node: &NodeRecord, stage: Stage) -> bool {
    matches!(&node.phase, NodePhase::Attached { done: Some(done), .. } if *done >= stage)
}

fn joined(node: &NodeRecord) -> bool {
    reached(node, Stage::Initialize)
}

/// Something that does not work in a cluster.
pub(in crate::api) fn trouble(cluster: &Name, trouble: &qb_model::board::Trouble) -> TroubleView {
    TroubleView {
        about: clean_line(&trouble.about),
        reason: clean_line(&trouble.reason),
        restarts: trouble.restarts,
        remedy: clean_line(&trouble.remedy(cluster)),
        core: trouble.core,
    }
}
