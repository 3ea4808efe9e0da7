//! Whether the node has a leader, and what its search has found if it has none.

use qb_model::attest::majority;

use super::Node;
use crate::context::search::Finding;

impl Node {
    /// Whether this node knows a leader, and reaches a majority of the voters. A former leader names itself without one.
    pub fn is_led(&self) -> bool {
        let raft = self.raft();
        let Some(peers) = self.mesh().map(|mesh| mesh.watch_peers().borrow().clone()) else { return false };
        let reached = raft.voters.values().filter(|voter| **voter == self.id() || peers.contains_key(voter));
        raft.leader.is_some() && reached.count() >= majority(raft.voters.len())
    }

    /// What this node has found; `None` if it is no member yet, or has had a leader and seen no stranger since.
    pub fn finding(&self) -> Option<Finding> {
        if *self.revoked.borrow() {
            return Some(Finding::Revoked);
        }
        let (state, is_led) = (self.site(), self.is_led());
        state.node(&self.id())?;
        self.search.finding(&state, is_led)
    }

    /// Logs what this node has found, if it is news.
    pub fn log_finding(&self) {
        if let Some(found) =
            self.finding().filter(|found| !matches!(found, Finding::Revoked | Finding::Looking))
        {
            self.search.log(found);
        }
    }
}
