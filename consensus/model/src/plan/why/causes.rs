//! Causes that several kinds of waits share.

use crate::basics::ids::{Digest, Millis, NodeId};
use crate::basics::words::count;
use crate::plan::permits::Schedule;
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::preflight::{Finding, Severity};
use crate::reports::board::Board;
use crate::site::permit::Operation;
use crate::site::state::{Attach, Cluster, NodePhase, NodeRecord, SiteState};

pub(crate) fn held(state: &SiteState, subject: &str, intent: &Digest, since: Millis) -> WaitingOn {
    if let Some(since) = state.observing() {
        return restored(subject, since);
    }
    let remedy = ("owner", format!("qb intent release {intent}"));
    WaitingOn::person("intent.held", subject, text::held(), since, remedy)
}

/// What everything waits for in a site that was restored from a backup.
pub fn restored(subject: &str, since: Millis) -> WaitingOn {
    WaitingOn::person("site.restored", subject, text::restored(), since, ("owner", "qb site resume".into()))
}

/// What a change waits for until preflight passes.
pub(super) fn checking(cluster: &Cluster, nodes: usize, findings: &[Finding], since: Millis) -> WaitingOn {
    let (code, name) = ("cluster.preflight", cluster.name.as_str());
    let mut errors = findings.iter().filter(|f| f.severity == Severity::Error);
    let Some(first) = errors.next() else {
        return WaitingOn::itself(code, name, text::preflight(count(nodes, "node")), since);
    };
    let text = text::preflight_failed(&first.code, &first.subject, &first.text);
    let remedy = ("operator", first.remedy.clone());
    WaitingOn { more: errors.count() as u32, ..WaitingOn::person(code, name, text, since, remedy) }
}

pub(super) fn preflight(cluster: &Cluster, attach: &Attach, since: Millis) -> WaitingOn {
    checking(cluster, attach.nodes.len(), &attach.findings, attach.preflight_at.unwrap_or(since))
}

/// What a cluster waits for that has nodes but no control plane.
pub(super) fn without_control_plane(state: &SiteState, cluster: &Cluster) -> Option<WaitingOn> {
    let name = cluster.name.as_str();
    let stay = state.members(&cluster.name).filter(|n| matches!(n.phase, NodePhase::Attached { .. })).count();
    let lost = stay > 0 && cluster.first.is_none();
    lost.then(|| {
        let text = text::no_control_plane(count(stay, "node"));
        let command = if cluster.is_adopted() {
            format!("qb cluster release {name}")
        } else {
            format!("qb cluster delete {name}")
        };
        WaitingOn::person("cluster.control_plane", name, text, cluster.since, ("owner", command))
    })
}

/// Why a machine's request for a permit is not granted; none if it has no such request.
pub fn for_permit(
    state: &SiteState,
    board: &Board,
    node: &NodeRecord,
    operation: Operation,
    now: Millis,
) -> Option<WaitingOn> {
    state.permit(&node.node, operation).filter(|permit| !permit.is_granted)?;
    queued(state, board, &node.node, operation, now)
}

/// The same for any claim, also for work that the leader orders. It runs the scheduler, so it is not for every node of a site.
pub(super) fn queued(
    state: &SiteState,
    board: &Board,
    node: &NodeId,
    operation: Operation,
    now: Millis,
) -> Option<WaitingOn> {
    let schedule = Schedule::of(state, board, now);
    let claim = schedule.claim(node, operation)?;
    Some(schedule.waiting_on(schedule.blocker(node, operation)?, claim.host.as_str(), claim.since))
}

/// The cause of a node, worded for a cluster or another node that waits for it.
pub(super) fn on_node(subject: &str, board: &Board, node: &NodeId, cause: WaitingOn) -> WaitingOn {
    let work = board.get(node).and_then(|entry| entry.report.work.as_ref());
    let text = match work.filter(|_| cause.code == "step.running") {
        Some(work) => text::for_step(&cause.subject, work.step, work.steps, &work.title, work.stage.word()),
        None => text::for_node(&cause.subject, &cause.text),
    };
    WaitingOn { subject: subject.to_owned(), text, ..cause }
}
