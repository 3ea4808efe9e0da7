//! Which nodes keep a site from the next feature level.

use crate::Millis;
use crate::basics::ids::HostName;
use crate::basics::limits::{AUDIT_BYTES, DAY_MS, HOUR_MS, TRUST_BYTES, TRUST_ENTRIES};
use crate::orders::action::{self, Action};
use crate::reports::board::Board;
use crate::site::state::{MAX_AUDIT, NodeRecord, SiteState, WINDOW_LEVEL};

/// How long a member may take for its first report before it counts as unreachable, in milliseconds.
pub const FIRST_REPORT_MS: u64 = 15_000;

/// Outdated audit records, and bytes of them, from which a site rises to [`WINDOW_LEVEL`] by itself: half of what a state
/// can hold. The rise locks out `qb` 0.3, so the alert needs weeks to be seen first.
const BURDEN: (usize, usize) = (MAX_AUDIT / 2, AUDIT_BYTES / 2);
/// The same for a trust log to which machines add the keys of an identity provider: half of what they may fill.
const TRUST_BURDEN: (usize, usize) = (TRUST_ENTRIES / 4, TRUST_BYTES / 4);
/// For how many milliseconds after an upgrade of the agents it does not, so that they can still return.
const AFTER_UPGRADE_MS: u64 = 7 * DAY_MS;
/// The same after the start of the leader's agent, which a package manager may have upgraded.
const AFTER_START_MS: u64 = 6 * HOUR_MS;

impl SiteState {
    /// Whether the leader may raise the site to [`WINDOW_LEVEL`] without an order: all agents support it, and they have had
    /// time to return to an earlier release. `uptime` is that of the leader's agent.
    pub fn may_rise_by_itself(&self, board: &Board, uptime: Millis, now: Millis) -> bool {
        let upgrade = self.agent_upgrade().and_then(|upgrade| self.intents().get(&upgrade.cites.digest));
        let is_settled = upgrade
            .is_none_or(|live| now.since(live.finished.unwrap_or(live.at)) >= AFTER_UPGRADE_MS)
            && !self.agent_upgrade().is_some_and(crate::site::state::AgentUpgrade::rolling);
        self.feature_level() < WINDOW_LEVEL
            && uptime.0 >= AFTER_START_MS
            && is_settled
            && self.below_level(board, WINDOW_LEVEL).is_empty()
    }

    /// Whether the leader should raise it, because the state carries much history that it could drop at that level.
    pub fn should_drop_history(&self, board: &Board, uptime: Millis, now: Millis) -> bool {
        self.may_rise_by_itself(board, uptime, now) && self.history_burden(board) >= 100
    }

    /// The outdated history in the state, in percent of that at which the site rises to [`WINDOW_LEVEL`]. It is 0 if the
    /// site has risen, or cannot.
    pub fn history_burden(&self, board: &Board) -> u64 {
        if self.feature_level() >= WINDOW_LEVEL || !self.below_level(board, WINDOW_LEVEL).is_empty() {
            return 0;
        }
        let percent = |(count, bytes): (usize, usize), most: (usize, usize)| {
            (count as u64 * 100 / most.0 as u64).max(bytes as u64 * 100 / most.1 as u64)
        };
        let count = self.outdated_records();
        let bytes: usize = self.audit().iter().take(count).map(|record| record.body.len()).sum();
        let fetches_keys = self.trust().sso().is_some_and(|sso| !sso.provider.machines.is_empty());
        let of_trust = if fetches_keys { percent(self.trust().usage(), TRUST_BURDEN) } else { 0 };
        percent((count, bytes), BURDEN).max(of_trust)
    }

    /// The members whose agents have not reported that they support a feature level. It can be raised when there are
    /// none.
    pub fn below_level(&self, board: &Board, level: u32) -> Vec<HostName> {
        // Permits have already locked older agents out, so a machine that is off need not be waited for.
        let least = if self.uses_permits() { crate::site::permit::LEVEL } else { 0 };
        let knows = |node| board.get(node).map_or(least, |received| received.report.level) >= level;
        self.nodes().iter().filter(|(id, _)| !knows(id)).map(|(_, node)| node.host.clone()).collect()
    }

    /// The members whose first reports will decide whether the site can rise to `level`: they were just authorized, or the
    /// agent that holds `board` has just started. Empty if the answer is known, whether it is yes or no.
    pub fn awaited_for_level(&self, board: &Board, level: u32, uptime: Millis, now: Millis) -> Vec<HostName> {
        let rules_it_out = |node: &NodeRecord| match board.get(&node.node) {
            Some(received) => received.report.level < level,
            None => now.since(node.since).min(uptime.0) >= FIRST_REPORT_MS,
        };
        if self.feature_level() >= level || self.nodes().values().any(rules_it_out) {
            return Vec::new();
        }
        self.below_level(board, level)
    }
}

/// A rise of the feature level that its signer is warned of, since it cannot be undone. Level N came with release 0.N.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rise(u32);

impl Rise {
    /// The rise that an action causes at a site of level `current`. None up to level 2, whose released plans have no warning.
    pub fn of(action: &Action, current: u32) -> Option<Self> {
        let for_same_version = if action.allows_same_version() { action::SAME_VERSION_LEVEL } else { 0 };
        let needed = action::level(action).0.max(for_same_version);
        (needed > current.max(2)).then_some(Self(needed))
    }

    /// The new level.
    pub fn level(self) -> u32 {
        self.0
    }

    /// The line of a plan. Wording is fixed: it is in the digest of the plan.
    pub fn plan_line(self) -> String {
        let (new, old) = (self.0, self.0 - 1);
        format!(
            "! site  rises to feature level {new}: no node can return to 0.{old} afterwards, and every admin needs qb 0.{new}"
        )
    }

    /// The warning before a signature.
    pub fn warning(self) -> String {
        let (new, old) = (self.0, self.0 - 1);
        format!(
            "This needs feature level {new}: afterwards no node can return to 0.{old}, and all administrators need qb 0.{new}."
        )
    }
}
