//! Labels, taints and add-ons that could not be applied inside a cluster.

use crate::basics::ids::Millis;
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::reports::board::{ApplyResult, Board};
use crate::site::state::{Cluster, SiteState};

/// The latest report about such a thing, if it is about the current intent.
pub fn results<'a>(
    state: &'a SiteState,
    board: &'a Board,
    cluster: &'a Cluster,
) -> impl Iterator<Item = &'a ApplyResult> {
    let wanted = |kept: &&ApplyResult| match &kept.addon {
        Some(addon) => cluster.addons.get(addon).is_some_and(|a| a.cites.digest == kept.cites),
        None => cluster.marks.values().any(|m| m.cites.digest == kept.cites),
    };
    let reports = state.members(&cluster.name).filter_map(|n| board.get(&n.node));
    reports.flat_map(|received| &received.report.keeping).filter(wanted)
}

/// The first one that failed.
pub(super) fn of(state: &SiteState, board: &Board, cluster: &Cluster) -> Option<WaitingOn> {
    let failed = results(state, board, cluster).filter(|kept| kept.has_failed());
    let failed: Vec<&ApplyResult> = failed.collect();
    let first = failed.first()?;
    let name = &cluster.name;
    let (code, text, command) = match &first.addon {
        Some(addon) => {
            let is_removed = cluster.addons.get(addon).is_some_and(|a| a.removed);
            let text = if is_removed { text::addon_not_removed } else { text::addon_not_applied };
            ("cluster.addon", text(addon, &first.text), format!("qb cluster addon list {name}"))
        }
        None => ("cluster.label", text::labels_not_set(&first.text), format!("qb cluster show {name}")),
    };
    let since = failed.iter().map(|kept| kept.since).min().unwrap_or(Millis(0));
    let more = (failed.len() - 1) as u32;
    Some(WaitingOn { more, ..WaitingOn::person(code, name.as_str(), text, since, ("operator", command)) })
}
