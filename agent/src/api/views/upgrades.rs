//! Upgrades of agents and clusters as the API shows them. Pure.

use qb_model::plan::upgrade::{UpgradeInput, waiting_on};
use qb_model::state::{Cluster, NodeUpgrade, SiteState, UpgradePhase};
use qb_model::waiting::WaitingOn;
use qb_model::{Millis, NodeId};
use qb_portal::view::{
    AgentUpgradeState, AgentUpgradeView, ClusterUpgradeState, ClusterUpgradeView, NodeUpgradeState,
    NodeUpgradeView,
};

use super::SiteData;

/// What the upgrade of the agents waits for. This node does not know since when the leader has received
/// reports, so it reports no node as late.
fn wait(data: &SiteData<'_>) -> Option<WaitingOn> {
    let voters = data.raft.voters.values().copied().collect();
    waiting_on(&UpgradeInput {
        state: data.state,
        board: data.board,
        leader: data.raft.leader,
        voters: &voters,
        changing: data.raft.joint,
        watching: data.now,
        now: data.now,
    })
}

/// The site's last upgrade of agents.
pub(super) fn of_site(data: &SiteData<'_>) -> Option<AgentUpgradeView> {
    let upgrade = data.state.agent_upgrade()?;
    Some(AgentUpgradeView {
        intent: upgrade.cites.digest,
        bundle: upgrade.bundle,
        version: upgrade.version.clone(),
        first: upgrade.first.iter().map(|n| data.host(n)).collect(),
        batch: upgrade.batch,
        state: match upgrade.phase {
            UpgradePhase::Rolling => AgentUpgradeState::Rolling,
            UpgradePhase::Halted { .. } => AgentUpgradeState::Halted,
            UpgradePhase::Done => AgentUpgradeState::Done,
        },
        since: upgrade.since,
        done: data.state.nodes().keys().filter(|n| upgrade.is_done(n)).count() as u32,
        nodes: data.state.nodes().len() as u32,
        waiting_on: wait(data),
    })
}

/// The last upgrade of a cluster.
pub(super) fn of_cluster(state: &SiteState, cluster: &Cluster) -> Option<ClusterUpgradeView> {
    let upgrade = cluster.upgrade.as_ref()?;
    Some(ClusterUpgradeView {
        intent: upgrade.cites.digest,
        version: upgrade.version.clone(),
        bundle: upgrade.bundle,
        batch: upgrade.batch,
        state: match upgrade.phase {
            UpgradePhase::Rolling => ClusterUpgradeState::Rolling,
            UpgradePhase::Halted { .. } => ClusterUpgradeState::Halted,
            UpgradePhase::Done => ClusterUpgradeState::Done,
        },
        since: upgrade.since,
        done: state.members(&cluster.name).filter(|n| upgrade.is_done(&n.node)).count() as u32,
    })
}

/// The state of a node in the upgrade of agents.
pub(super) fn of_node(state: &SiteState, node: &NodeId) -> Option<NodeUpgradeView> {
    let upgrade = state.agent_upgrade()?;
    let failed = match &upgrade.phase {
        UpgradePhase::Halted { node: Some(failed), why } if failed == node => Some(why.clone()),
        _ => None,
    };
    let view = |state, since: Option<Millis>, why| NodeUpgradeView { state, since, why };
    let is = upgrade.nodes.get(node);
    Some(match (is, failed) {
        (Some(NodeUpgrade::Returned { at, version, why }), _) => {
            view(NodeUpgradeState::Returned, Some(*at), Some(format!("runs {version}: {why}")))
        }
        (_, Some(why)) => view(NodeUpgradeState::Failed, Some(upgrade.since), Some(why)),
        (Some(NodeUpgrade::Ordered { at, .. }), None) => view(NodeUpgradeState::Ordered, Some(*at), None),
        (Some(NodeUpgrade::Done { at, .. }), None) => view(NodeUpgradeState::Done, Some(*at), None),
        // A node that joined after the end of the upgrade has no part in it.
        (None, None) if upgrade.phase == UpgradePhase::Done => return None,
        (None, None) => view(NodeUpgradeState::Waits, None, None),
    })
}
