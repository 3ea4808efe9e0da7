//! Limits how long a wait may be shown as clearing by itself. Every wait of a node or a cluster passes through here.

use super::health::STARTING;
use crate::basics::ids::{Millis, Name};
use crate::plan::faults::readings::UNHEALTHY;
use crate::plan::waiting::{Clears, WaitingOn};
use crate::reports::board::{Board, REBOOT_MS};
use crate::site::permit::Operation;
use crate::site::state::{NodeRecord, SiteState};

/// The code of `waiting_on` while a rotation advances by itself.
pub(super) const ROTATING: &str = "rotation.running";
/// Milliseconds for which nothing may advance: as long as the longest planned outage.
const LIMIT_MS: u64 = REBOOT_MS;

/// Makes `waits` a wait for an operator if it has lasted too long and no member of `cluster` is at work.
pub(super) fn check(
    state: &SiteState,
    board: &Board,
    cluster: Option<&Name>,
    waits: WaitingOn,
    now: Millis,
) -> WaitingOn {
    if !is_overdue(&waits, now) {
        return waits;
    }
    let advances = |name: &Name| state.members(name).any(|node| is_at_work(state, board, node, now));
    let command = match (waits.code.as_str(), cluster) {
        // A rotation applies the limit to each obstacle. The import of images reports when it stops advancing.
        (ROTATING | "upgrade.images", _) => return waits,
        ("node.admission", _) | (_, None) => "run `journalctl -u qb-agent` on that machine".to_owned(),
        (STARTING | UNHEALTHY, Some(name)) => format!("qb cluster show {name}"),
        (_, Some(name)) if advances(name) => return waits,
        ("cluster.preflight", Some(name)) => format!("qb preflight {name}"),
        (_, Some(_)) => "qb site status; qb site queue".to_owned(),
    };
    limit(waits, now, &command)
}

/// Whether a wait has been shown as clearing by itself for too long.
pub(in crate::plan) fn is_overdue(waits: &WaitingOn, now: Millis) -> bool {
    waits.clears == Clears::Itself && now.since(waits.since) >= LIMIT_MS
}

/// Makes an overdue wait one for an operator, who runs `command` unless it has its own. `since` must be the last progress.
pub(in crate::plan) fn limit(waits: WaitingOn, now: Millis, command: &str) -> WaitingOn {
    if !is_overdue(&waits, now) {
        return waits;
    }
    let command = waits.command.clone().or_else(|| Some(command.to_owned()));
    WaitingOn { clears: Clears::Person, role: Some("operator".to_owned()), command, ..waits }
}

/// Whether a node works on something. That may take any time, since executors fail a step that stops advancing.
fn is_at_work(state: &SiteState, board: &Board, node: &NodeRecord, now: Millis) -> bool {
    let Some(received) = board.get(&node.node).filter(|received| now.since(received.at) < LIMIT_MS) else {
        return false;
    };
    let mut permits = Operation::ALL.iter().filter_map(|operation| state.permit(&node.node, *operation));
    now.since(node.assigned_at) < LIMIT_MS
        || received.report.work.as_ref().is_some_and(|work| work.error.is_none())
        || received.report.removals.iter().any(|removal| !removal.has_failed())
        || permits.any(|permit| permit.is_granted)
}
