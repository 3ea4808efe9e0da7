//! Whose turn it is in a rotation of certificate authorities. Every member works that out from the state, in which
//! the members before it have signed their step.

use crate::basics::ids::{Millis, Name, NodeId};
use crate::orders::action::NodeRole;
use crate::orders::outcome::{Reason, refuse};
use crate::reports::board::Board;
use crate::site::state::{Cluster, NodeRecord, RotationStep, SiteState, is_control_plane};

/// What a member does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn<'a> {
    /// Nothing: it has taken the step or has no part in it, or there is no rotation.
    Idle,
    /// It takes this step.
    Take(RotationStep),
    /// It waits for this member, which goes first.
    After(&'a NodeRecord),
    /// It waits until the pause ends at this time.
    Pause(Millis),
    /// It waits for a restore, for the removal of a control plane node, or because the intent is on hold.
    Blocked,
}

/// Decides what a member does. Whatever restarts a service runs on one node at a time.
pub fn turn<'a>(state: &'a SiteState, cluster: &Cluster, node: &NodeId, now: Millis) -> Turn<'a> {
    let queue = state.rotation_queue(cluster);
    let own = queue.iter().copied().find(|member| member.node == *node);
    turn_of(state, cluster, own.zip(queue.first().copied()), now)
}

/// The same for a member in the queue and the first one in it; none stands for a member that is not in the queue.
pub(super) fn turn_of<'a>(
    state: &SiteState,
    cluster: &Cluster,
    queued: Option<(&NodeRecord, &'a NodeRecord)>,
    now: Millis,
) -> Turn<'a> {
    let (Some(rotation), Some((own, first))) = (cluster.rotating(), queued) else {
        return Turn::Idle;
    };
    let changes_etcd = cluster.removals.values().any(|release| release.member.role == NodeRole::ControlPlane);
    if state.held(&rotation.cites) || cluster.restores() || changes_etcd {
        return Turn::Blocked;
    }
    if let Some(end) = rotation.paused_until(now) {
        return Turn::Pause(end);
    }
    let goes_alone = match rotation.step {
        RotationStep::Keys => rotation.authority.is_empty(),
        // Workers only write files in these steps.
        RotationStep::Trust => is_control_plane(own),
        RotationStep::Distrust => is_control_plane(own) || rotation.done.is_empty(),
        _ => true,
    };
    if goes_alone && first.node != own.node { Turn::After(first) } else { Turn::Take(rotation.step) }
}

/// Whether a member may restart services in a step, and so needs a permit.
pub fn restarts(step: RotationStep, node: &NodeRecord) -> bool {
    match step {
        RotationStep::Keys | RotationStep::Secrets | RotationStep::Done => false,
        RotationStep::Kubelets => true,
        RotationStep::Trust | RotationStep::Switch | RotationStep::Distrust | RotationStep::Finish => {
            is_control_plane(node)
        }
    }
}

/// Checks what only reports show about whether a rotation can begin.
///
/// # Errors
/// A member is silent, an authority has expired, or options are changing. A leader refuses the intent, which
/// leaves no trace.
pub fn check(state: &SiteState, board: &Board, name: &Name, now: Millis) -> Result<(), Reason> {
    // The state refuses that itself.
    if state.cluster(name).is_none_or(|cluster| cluster.rotating().is_some()) {
        return Ok(());
    }
    let options = state.options(name).map(|(_, cites)| cites.digest);
    for node in state.members(name).filter(|node| node.phase.serves()) {
        let host = &node.host;
        let Some(received) = board.present(&node.node, now) else {
            let text = format!("{host} does not answer, and every member takes part in a rotation");
            return refuse("node_silent", text, format!("start it, or if it is lost: qb node revoke {host}"));
        };
        let mut authorities = received.report.upkeep.iter().flat_map(|upkeep| &upkeep.authorities);
        if let Some(ended) = authorities.find(|one| one.ends <= now && !one.file.contains("front-proxy")) {
            let text =
                format!("the authority {} has expired, and a rotation needs a working API", ended.file);
            return refuse("authority_expired", text, "create a new cluster and move the workloads there");
        }
        if received.report.keeping.iter().any(|result| Some(result.cites) == options && !result.is_applied())
        {
            let text = format!("the options of {name} are not applied on all nodes yet");
            return refuse("options_changing", text, format!("qb cluster options {name}"));
        }
    }
    Ok(())
}
