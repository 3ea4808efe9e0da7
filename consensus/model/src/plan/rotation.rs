//! Whose turn it is in a rotation of certificate authorities, and what the others wait for. Every member works that out
//! from the state, in which the members before it have signed their step.

use std::collections::{BTreeMap, BTreeSet};

use super::waiting::WaitingOn;
use super::{text, why};
use crate::basics::ids::{Millis, Name, NodeId};
use crate::basics::words::span;
use crate::orders::action::NodeRole;
use crate::orders::outcome::{Reason, refuse};
use crate::reports::board::Board;
use crate::site::permit::Operation;
use crate::site::state::{Cluster, NodeRecord, RotationStep, SiteState, is_control_plane};

/// The code of `waiting_on` while a rotation advances by itself.
pub(super) const ROTATING: &str = "rotation.running";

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
fn turn_of<'a>(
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
        let Some(heard) = board.present(&node.node, now) else {
            let text = format!("{host} does not answer, and every member takes part in a rotation");
            return refuse("node_silent", text, format!("start it, or if it is lost: qb node revoke {host}"));
        };
        let mut authorities = heard.report.upkeep.iter().flat_map(|upkeep| &upkeep.authorities);
        if let Some(ended) = authorities.find(|one| one.ends <= now && !one.file.contains("front-proxy")) {
            let text =
                format!("the authority {} has expired, and a rotation needs a working API", ended.file);
            return refuse("authority_expired", text, "create a new cluster and move the workloads there");
        }
        if heard.report.keeping.iter().any(|result| Some(result.cites) == options && !result.is_applied()) {
            let text = format!("the options of {name} are not applied on all nodes yet");
            return refuse("options_changing", text, format!("qb cluster options {name}"));
        }
    }
    Ok(())
}

/// Where each member is in the cluster's rotation. Empty if there is none.
pub fn of_members(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
) -> BTreeMap<NodeId, WaitingOn> {
    let queue = state.rotation_queue(cluster);
    let queued: BTreeSet<NodeId> = queue.iter().map(|member| member.node).collect();
    let all = state.members(&cluster.name).filter_map(|node| {
        let first = queue.first().copied().filter(|_| queued.contains(&node.node));
        let turn = turn_of(state, cluster, first.map(|first| (node, first)), now);
        Some((node.node, of_member(state, board, node, turn, now)?))
    });
    all.collect()
}

/// Words a member's turn; none if its cluster has no rotation.
fn of_member(
    state: &SiteState,
    board: &Board,
    node: &NodeRecord,
    turn: Turn<'_>,
    now: Millis,
) -> Option<WaitingOn> {
    let cluster = state.cluster(node.phase.cluster().filter(|_| node.phase.serves())?)?;
    let (rotation, host) = (cluster.rotating()?, node.host.as_str());
    let (n, all, step) = (rotation.step as usize + 1, RotationStep::ALL.len(), rotation.step.word());
    let text = match turn {
        Turn::Blocked if state.held(&rotation.cites) => {
            return Some(why::held(state, host, &rotation.cites.digest, rotation.since));
        }
        Turn::Blocked => text::rotation_blocked(),
        Turn::Idle => text::rotation_taken(n, all, step),
        Turn::After(first) => text::rotation_after(&first.host, n, all, step),
        Turn::Pause(end) => text::rotation_pause(span(end.since(now))),
        Turn::Take(_) => {
            if let Some(waits) = why::for_permit(state, board, node, Operation::Rotation, now) {
                return Some(waits);
            }
            let said = board.get(&node.node).and_then(|heard| heard.report.rotation.as_ref());
            match said.filter(|said| said.cites == rotation.cites.digest) {
                Some(said) if said.has_failed() => {
                    let (text, remedy) =
                        (text::rotation_failed(step, &said.text), ("operator", said.remedy.clone()));
                    return Some(
                        WaitingOn::person("rotation.failed", host, text, said.since, remedy)
                            .about_machine(host),
                    );
                }
                Some(said) => {
                    let text = text::rotation_waits(n, all, step, &said.text);
                    let waits = WaitingOn::itself(ROTATING, host, text, said.since);
                    return Some(why::overdue::limit(waits, now, &format!("qb node logs {host} qb-exec")));
                }
                None => {
                    let text = text::rotation_step(n, all, step);
                    if let Some(permit) =
                        state.permit(&node.node, Operation::Rotation).filter(|it| it.is_granted)
                    {
                        let waits = WaitingOn::itself(ROTATING, host, text, permit.since);
                        return Some(why::overdue::limit(
                            waits,
                            now,
                            &format!("qb node logs {host} qb-exec"),
                        ));
                    }
                    text
                }
            }
        }
    };
    Some(WaitingOn::itself(ROTATING, host, text, rotation.since))
}

/// What a cluster's rotation waits for: the member whose turn it is.
pub(super) fn of_cluster(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    now: Millis,
) -> Option<WaitingOn> {
    let (first, subject) = (*state.rotation_queue(cluster).first()?, cluster.name.to_string());
    let turn = turn_of(state, cluster, Some((first, first)), now);
    let own = of_member(state, board, first, turn, now)?;
    if !matches!(turn, Turn::Take(_)) {
        return Some(WaitingOn { subject, ..own });
    }
    let cause = why::silence(board, first, now).unwrap_or(own);
    Some(WaitingOn { subject, text: text::for_rotation(&first.host, &cause.text), ..cause })
}
