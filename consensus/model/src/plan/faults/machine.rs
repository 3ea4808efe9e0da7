//! Whether the agent of a machine is silent, and which step its executor is at.

use crate::basics::ids::Millis;
use crate::basics::words::{count, span};
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{Board, SILENT_MS};
use crate::site::state::NodeRecord;

pub(crate) fn silence(board: &Board, node: &NodeRecord, now: Millis) -> Option<WaitingOn> {
    let received = board.get(&node.node)?;
    let age = now.since(received.at);
    let text = match board.gone(&node.node) {
        _ if age >= SILENT_MS => text::silent(span(age)),
        Some(_) => text::unreachable(),
        None => return None,
    };
    Some(check_agent("node.silent", node.host.as_str(), text, received.at, node.host.as_str()))
}

/// A wait for an operator, who must check the agent on `host`.
pub(crate) fn check_agent(code: &str, subject: &str, text: String, since: Millis, host: &str) -> WaitingOn {
    let remedy = ("operator", "systemctl status qb-agent".to_owned());
    WaitingOn::person(code, subject, text, since, remedy).on_machine(host)
}

/// What the node's executor reports about its current step.
pub(crate) fn working(board: &Board, node: &NodeRecord) -> Option<WaitingOn> {
    let assignment = node.assignment.as_ref()?;
    let work = board.get(&node.node)?.report.work.as_ref()?;
    if work.generation != assignment.generation {
        return None;
    }
    let host = node.host.as_str();
    if let Some((error, remedy)) = &work.error {
        let text = text::step_failed(work.stage.word(), count(work.tries as usize, "attempt"), error);
        let remedy = ("operator", remedy.clone());
        return Some(WaitingOn::person("step.failed", host, text, work.since, remedy).about_machine(host));
    }
    let text = text::step(work.step, work.steps, &work.title, work.stage.word());
    Some(WaitingOn::itself("step.running", host, text, work.since))
}
