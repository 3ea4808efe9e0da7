//! What a leaving node waits for until a control plane member has removed it from the cluster.

use super::causes;
use crate::basics::ids::{Millis, NodeId};
use crate::orders::action::NodeRole;
use crate::plan::faults::diagnosis::Diagnosis;
use crate::plan::faults::machine::check_agent;
use crate::plan::faults::unhealthy;
use crate::plan::removal::{self, Quorum, Wait};
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{Board, MAX_REMOVALS, Unfinished};
use crate::site::assignment::Stage;
use crate::site::permit::Operation;
use crate::site::state::{Cluster, NodePhase, NodeRecord, SiteState};

/// Why a node is not removed yet. None if no member has to remove it.
pub(super) fn of(
    state: &SiteState,
    board: &Board,
    cluster: &Cluster,
    node: &NodeId,
    now: Millis,
) -> Option<WaitingOn> {
    let removal = cluster.removals.get(node)?;
    let (host, name) = (removal.member.host.as_str(), &cluster.name);
    let itself = |text: String| WaitingOn::itself("node.release", host, text, removal.since);
    // Only the first ones are due, and asking the scheduler for each of a thousand would be slow.
    let queued = || {
        let is_early = cluster.removals.keys().take(MAX_REMOVALS).any(|id| id == node);
        let is_due = is_early || removal.member.role == NodeRole::ControlPlane;
        let waits = is_due.then(|| causes::queued(state, board, node, Operation::Detach, now))??;
        Some(WaitingOn { code: "node.release".to_owned(), ..waits })
    };
    Some(match removal::wait(state, board, cluster, node, now)? {
        Wait::InProgress(by) => at_work(state, board, node, &by, host, removal.since)
            .or_else(queued)
            .unwrap_or_else(|| itself(text::removal_queued(host_of(state, &by), name))),
        Wait::Turn(other) => itself(text::removal_turn(other)),
        Wait::Quorum(lost) => quorum(Diagnosis { state, board, cluster, now }, host, &lost, removal.since),
        Wait::NoMember => {
            let text = text::no_remover(name);
            let command = format!("qb cluster show {name}");
            WaitingOn::person("node.release", host, text, removal.since, ("operator", command))
        }
    })
}

fn host_of(state: &SiteState, node: &NodeId) -> String {
    state.node(node).map(|n| n.host.to_string()).unwrap_or_default()
}

/// What the member that removes it reports.
fn at_work(
    state: &SiteState,
    board: &Board,
    node: &NodeId,
    by: &NodeId,
    host: &str,
    since: Millis,
) -> Option<WaitingOn> {
    let report = &board.get(by)?.report;
    let removal = report.removals.iter().find(|r| r.node == *node)?;
    let by = host_of(state, by);
    Some(match removal.unfinished() {
        Unfinished::Waiting(progress) => {
            WaitingOn::itself("node.release", host, text::removal(by, progress), since)
        }
        Unfinished::Failed { cause, remedy } => {
            let (text, remedy) = (text::removal_failed(cause), ("operator", remedy.to_owned()));
            WaitingOn::person("node.release", host, text, since, remedy).about_machine(&by)
        }
    })
}

fn quorum(diagnosis: Diagnosis<'_>, host: &str, lost: &Quorum, since: Millis) -> WaitingOn {
    let Diagnosis { state, board, cluster, now } = diagnosis;
    if let Some(revoked) = lost.revoked(cluster) {
        return diagnosis.without_quorum(WaitingOn::itself(
            "release.quorum",
            host,
            text::removal_revoked(revoked),
            since,
        ));
    }
    let silent = lost.silent.as_ref().map(ToString::to_string).unwrap_or_default();
    let text = text::removal_quorum(&silent, lost.answer, lost.members);
    let member = state.members(&cluster.name).find(|node| node.host.as_str() == silent);
    let fault = member.and_then(|node| unhealthy(state, board, node, now));
    check_agent("release.quorum", host, text, since, &silent).with_remedy_of(fault)
}

/// The waiting reason of a node that cannot join the control plane until another one has left it.
pub(super) fn before(cluster: &Cluster, node: &NodeRecord) -> Option<String> {
    let enters = node.phase.role() == Some(NodeRole::ControlPlane)
        && matches!(node.phase, NodePhase::Attached { done: Some(Stage::Prepare), .. })
        && node.assignment.as_ref().is_none_or(|a| a.stage != Stage::Join);
    let mut leaving = cluster.removals.values().filter(|r| r.member.role == NodeRole::ControlPlane);
    let other = leaving.next().filter(|_| enters)?;
    Some(text::for_removal(&other.member.host))
}
