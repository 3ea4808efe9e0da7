//! Which nodes keep a site from the next feature level.

use crate::Millis;
use crate::basics::ids::HostName;
use crate::reports::board::Board;
use crate::site::state::{NodeRecord, SiteState};

/// How long a member may take for its first report before it counts as unreachable, in milliseconds.
pub const FIRST_REPORT_MS: u64 = 15_000;

impl SiteState {
    /// The members whose agents have not reported that they support a feature level. It can be raised when there are
    /// none.
    pub fn below_level(&self, board: &Board, level: u32) -> Vec<HostName> {
        let knows = |node| board.get(node).is_some_and(|heard| heard.report.level >= level);
        self.nodes().iter().filter(|(id, _)| !knows(id)).map(|(_, node)| node.host.clone()).collect()
    }

    /// The members whose first reports will decide whether the site can rise to `level`: they were just authorized, or the
    /// agent that holds `board` has just started. Empty if the answer is known, whether it is yes or no.
    pub fn awaited_for_level(&self, board: &Board, level: u32, uptime: Millis, now: Millis) -> Vec<HostName> {
        let rules_it_out = |node: &NodeRecord| match board.get(&node.node) {
            Some(heard) => heard.report.level < level,
            None => now.since(node.since).min(uptime.0) >= FIRST_REPORT_MS,
        };
        if self.feature_level() >= level || self.nodes().values().any(rules_it_out) {
            return Vec::new();
        }
        self.below_level(board, level)
    }
}

/// The line of a plan whose order raises the site to level 3. Wording is fixed: it is in the digest of the plan.
pub const WARNING: &str =
    "! site  rises to feature level 3: no node can return to 0.2 afterwards, and every admin needs qb 0.3";
