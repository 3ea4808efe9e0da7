//! What a cluster and its members wait for in a rotation of certificate authorities.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{for_permit, held};
use super::overdue::{self, ROTATING};
use crate::basics::ids::{Millis, NodeId};
use crate::basics::words::span;
use crate::plan::faults::machine::silence;
use crate::plan::rotation::{Turn, turn_of};
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::Board;
use crate::site::permit::Operation;
use crate::site::state::{Cluster, NodeRecord, RotationStep, SiteState};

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
            return Some(held(state, host, &rotation.cites.digest, rotation.since));
        }
        Turn::Blocked => text::rotation_blocked(),
        Turn::Idle => text::rotation_taken(n, all, step),
        Turn::After(first) => text::rotation_after(&first.host, n, all, step),
        Turn::Pause(end) => text::rotation_pause(span(end.since(now))),
        Turn::Take(_) => {
            if let Some(waits) = for_permit(state, board, node, Operation::Rotation, now) {
                return Some(waits);
            }
            let said = board.get(&node.node).and_then(|received| received.report.rotation.as_ref());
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
                    return Some(overdue::limit(waits, now, &format!("qb node logs {host} qb-exec")));
                }
                None => {
                    let text = text::rotation_step(n, all, step);
                    if let Some(permit) =
                        state.permit(&node.node, Operation::Rotation).filter(|it| it.is_granted)
                    {
                        let waits = WaitingOn::itself(ROTATING, host, text, permit.since);
                        return Some(overdue::limit(waits, now, &format!("qb node logs {host} qb-exec")));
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
    let cause = silence(board, first, now).unwrap_or(own);
    Some(WaitingOn { subject, text: text::for_rotation(&first.host, &cause.text), ..cause })
}
