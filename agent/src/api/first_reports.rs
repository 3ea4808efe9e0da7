//! Lets plans and preflight runs wait for members that have not had the time to report. A script asks for them milliseconds
//! after it has authorized its machines.

use std::time::Duration;

use qb_model::Millis;
use qb_model::action::Action;
use qb_model::plan::first_reports::{self, LeaderView};
use qb_model::plan::level::FIRST_REPORT_MS;

use crate::context::node::Node;
use crate::monitor::board;
use crate::site::level;

/// Pause between two readings of the reports.
const PAUSE: Duration = Duration::from_millis(100);

/// Waits for the first reports on which the plan of an action depends, for at most [`FIRST_REPORT_MS`].
pub(super) async fn for_plan(node: &Node, action: &Action) {
    let wanted = level::wanted_by(action);
    let uses_pool = matches!(action.base(), Action::ClusterAttach { .. } | Action::ClusterAdopt { .. });
    let is_node_awaited =
        || (uses_pool && has_unreported_newcomer(node)) || has_unreported_member(node, action);
    if wanted > node.site().feature_level() || is_node_awaited() {
        wait_while(node, || level::undecided(node, wanted).is_some() || is_node_awaited()).await;
    }
}

/// Waits for the first reports of machines that have just entered the pool, for at most [`FIRST_REPORT_MS`].
pub(super) async fn of_pool(node: &Node) {
    if has_unreported_newcomer(node) {
        wait_while(node, || has_unreported_newcomer(node)).await;
    }
}

fn has_unreported_newcomer(node: &Node) -> bool {
    let (state, now) = (node.site(), node.site_now());
    first_reports::has_unreported_newcomer(&state, &node.board(), now)
}

/// A door does not know for how long the leader has led, so it assumes a new one.
fn has_unreported_member(node: &Node, action: &Action) -> bool {
    let (state, now) = (node.site(), node.site_now());
    let board = node.board();
    !LeaderView { state: &state, board: &board, led: Millis(0), now }.awaited_for(action).is_empty()
}

async fn wait_while(node: &Node, is_awaited: impl Fn() -> bool) {
    let until = tokio::time::Instant::now() + Duration::from_millis(FIRST_REPORT_MS);
    loop {
        // A node that does not vote has the reports only after it has fetched them.
        board::latest(node).await;
        if !is_awaited() || tokio::time::Instant::now() >= until {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
