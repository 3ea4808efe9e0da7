//! What only reports show about whether a cluster can be handed back now.

use crate::basics::ids::{Millis, Name};
use crate::orders::outcome::{Reason, refuse};
use crate::reports::board::{Board, GroupReport, GroupStep};
use crate::site::state::SiteState;

/// Checks that no maintenance and no change of options or groups would be left half done.
///
/// # Errors
/// Which one, and how to end it. A leader refuses the intent, which leaves no trace.
pub fn check(state: &SiteState, board: &Board, name: &Name, now: Millis) -> Result<(), Reason> {
    let options = state.options(name).map(|(_, cites)| cites.digest);
    let orders = state.maintenance(now);
    for member in state.members(name) {
        let (host, report) = (&member.host, board.get(&member.node).map(|received| &received.report));
        let begun = report.map_or(&[][..], |report| &report.maintenance);
        // Machines of the pool are restarted without a drain.
        for (order, cites) in &orders {
            let round = order.round(&cites.digest, now);
            let is_over =
                order.every_days == 0 && begun.iter().any(|one| one.cites == round && one.step.is_final());
            if order.task.disrupts() && order.nodes.contains(&member.node) && !is_over {
                let text = format!("the maintenance {} is still to be done on {host}", order.name);
                return refuse("in_maintenance", text, format!("qb node halt {}", order.name));
            }
        }
        if let Some(open) = begun.iter().find(|progress| !progress.step.is_final()) {
            let text = format!("{host} is in maintenance ({})", open.step.word());
            return refuse("in_maintenance", text, "wait until it has ended: qb node maintenance");
        }
        let mut results = report.into_iter().flat_map(|report| &report.keeping);
        if results.any(|result| Some(result.cites) == options && !result.is_applied()) {
            let text = format!("the options of {name} are not applied on all nodes yet");
            return refuse("options_changing", text, format!("qb cluster options {name}"));
        }
        // Nobody would lift the taint of a node that has just joined.
        let is_changing = |groups: &GroupReport| {
            groups.own.as_ref().is_some_and(|own| own.step != GroupStep::Applied)
                || groups.check.as_ref().is_some_and(|check| !check.pending.is_empty())
        };
        if report.is_some_and(|report| is_changing(&report.groups)) {
            let text = format!("the groups of {name} are not applied on all nodes yet");
            return refuse("groups_changing", text, format!("qb cluster group list {name}"));
        }
    }
    Ok(())
}
