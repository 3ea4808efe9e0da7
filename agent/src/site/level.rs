//! Raising the site's feature level: whether it may rise, and the answer if it may not, or not yet.

use std::time::Duration;

use qb_model::HostName;
use qb_model::action::{Action, Role, SAME_VERSION_LEVEL};
use qb_model::board::Board;
use qb_model::command::Command;
use qb_model::fleet::sync::Offer;
use qb_model::intent::Intent;
use qb_model::outcome::Reason;
use qb_model::plan::cluster_upgrade::would_drain;
use qb_model::plan::level::Rise;
use qb_model::plan::permits;
use qb_model::site::permit;
use qb_model::state::{BACKLOG_LEVEL, SiteState};

use super::proposals::{Proposer, refused};
use crate::context::node::Node;
use crate::messages::ProposeAnswer;

/// Largest number of agents that a refusal names.
const MAX_NAMED: usize = 5;

impl Proposer {
    /// Has the site use permits from now on, if all its agents know them. Otherwise machines take turns as before. Returns
    /// whether it does.
    pub(super) async fn use_permits(&self) -> bool {
        let can_enable = permits::can_enable(&self.node.site(), &self.node.board());
        can_enable && self.propose(Command::Permit(permit::PermitCommand::Enable)).await
    }

    /// The same ahead of an intent that disrupts machines. That cannot be undone, so one that is rejected does not do it.
    pub(super) async fn use_permits_for(&self, intent: &Intent) {
        let state = self.node.site();
        if permits::are_wanted_for(&state, &intent.action) && state.preview(intent).is_ok() {
            self.use_permits().await;
        }
    }

    /// Raises the feature level ahead of an upgrade to the same version, unless that would be rejected anyway. Such an upgrade
    /// is an order of level 1 in its form, so judging it does not ask for the level.
    ///
    /// # Errors
    /// The answer for the intent if the level cannot rise, or not yet.
    pub(super) async fn raise_for_same_version(
        &self,
        intent: &Intent,
        deadline: Duration,
    ) -> Result<(), ProposeAnswer> {
        let state = self.node.site();
        if state.preview_after_rise(intent).is_err_and(|reason| !state.is_temporary(&reason)) {
            return Ok(());
        }
        if let Some(why) = undecided(&self.node, SAME_VERSION_LEVEL) {
            return Err(ProposeAnswer::Held(why));
        }
        let below = state.below_level(&self.node.board(), SAME_VERSION_LEVEL);
        if !below.is_empty() {
            return Err(too_old("upgrades to the same version", &below, ""));
        }
        self.raise_level(SAME_VERSION_LEVEL, deadline).await
    }

    /// Raises the feature level ahead of the log of a fleet that began with a trusted portal. The site's owners asked for
    /// that by joining it. Also raises it ahead of a long backlog of orders or a compaction of the fleet's people, if all agents
    /// support that.
    pub(super) async fn raise_for_offer(
        &self,
        offer: &Offer,
        deadline: Duration,
    ) -> Result<(), ProposeAnswer> {
        let state = self.node.site();
        let Some(level) = state.level_for_offer(offer) else {
            if !state.needs_backlog_level(offer) && !state.needs_compact_level(offer) {
                return Ok(());
            }
            if let Some(why) = undecided(&self.node, BACKLOG_LEVEL) {
                return Err(ProposeAnswer::Unavailable(why));
            }
            let can_rise = !state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling())
                && state.below_level(&self.node.board(), BACKLOG_LEVEL).is_empty();
            return if can_rise { self.raise_level(BACKLOG_LEVEL, deadline).await } else { Ok(()) };
        };
        if let Some(why) = undecided(&self.node, level) {
            return Err(ProposeAnswer::Unavailable(why));
        }
        let below = state.below_level(&self.node.board(), level);
        if !below.is_empty() {
            return Err(too_old("fleets that were made in a browser", &below, ""));
        }
        self.raise_level(level, deadline).await
    }

    /// Writes a higher feature level into the log, ahead of a document that needs it.
    ///
    /// # Errors
    /// The answer for that document if the level has not risen: a refusal during an upgrade of agents, and otherwise one
    /// after which its sender tries again. Judged at the old level, it would be refused for the wrong reason, or an upgrade
    /// of Kubernetes would run without drains.
    pub(super) async fn raise_level(&self, level: u32, deadline: Duration) -> Result<(), ProposeAnswer> {
        if self.node.site().agent_upgrade().is_some_and(|upgrade| upgrade.rolling()) {
            return Err(refused(
                "feature_level",
                format!(
                    "this needs feature level {level}, and the level cannot rise while agents are being upgraded"
                ),
                Some("wait until that upgrade has ended: qb agent list".to_owned()),
            ));
        }
        match self.submit_local(Command::Level(level), deadline).await {
            _ if self.node.site().feature_level() >= level => Ok(()),
            // Only the level may be in the log. The document is not.
            ProposeAnswer::Applied(_) | ProposeAnswer::Unknown => Err(ProposeAnswer::Unavailable(format!(
                "the voters have not confirmed the rise to feature level {level}"
            ))),
            failed => Err(failed),
        }
    }
}

/// The feature level to which an action raises the site if it can. An upgrade works at level 1, but without drains.
pub(crate) fn wanted_by(action: &Action) -> u32 {
    if action.allows_same_version() {
        return SAME_VERSION_LEVEL;
    }
    let for_drains = if matches!(action, Action::ClusterUpgrade { .. }) { 2 } else { 1 };
    qb_model::action::level(action).0.max(for_drains)
}

/// Whether an action is an upgrade of Kubernetes whose plan shows drains.
pub(super) fn plans_drains(state: &SiteState, board: &Board, action: &Action) -> bool {
    let Action::ClusterUpgrade { cluster, .. } = action else { return false };
    state.members(cluster).any(|member| would_drain(state, board, &member.node))
}

/// Why it is too early to tell whether the site can rise to `level`; `None` if that is known.
pub(crate) fn undecided(node: &Node, level: u32) -> Option<String> {
    let (state, now) = (node.site(), node.site_now());
    let awaited = state.awaited_for_level(&node.board(), level, node.uptime(), now);
    (!awaited.is_empty())
        .then(|| format!("these agents have not reported their version yet: {}", list(&awaited)))
}

/// Refuses a proposal, or any intent of a viewer, for which the site must not rise to a higher feature level. That cannot be
/// undone, so it is not a viewer's decision.
pub(crate) fn check_level_may_rise(state: &SiteState, board: &Board, intent: &Intent) -> Result<(), Reason> {
    let Some(needs) = Rise::of(&intent.action, state.feature_level()).map(Rise::level) else { return Ok(()) };
    let (_, what) = qb_model::action::level(&intent.action);
    let is_upgrading = state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling());
    let is_mixed = is_upgrading || !state.below_level(board, needs).is_empty();
    let (why, remedy) = if is_mixed && intent.action.is_about_proposal() {
        ("some agents are too old, unreachable or being upgraded", "qb agent list")
    } else if state.trust().admins().get(&intent.by).is_none_or(|admin| admin.role == Role::Viewer) {
        ("a viewer cannot raise it", "ask an operator or an owner to sign or propose this")
    } else {
        return Ok(());
    };
    let text = format!("{what} needs feature level {needs}, and {why}");
    Err(Reason::Precondition { code: "feature_level".into(), text, remedy: Some(remedy.into()) })
}

/// The refusal of an intent that not all agents understand. `below` lists the agents that are too old, or
/// that have not reported since this node leads.
pub(super) fn too_old(action: &str, below: &[HostName], alternative: &str) -> ProposeAnswer {
    refused(
        "feature_level",
        format!(
            "not all agents of the site support {action}; these are too old or unreachable: {}",
            list(below)
        ),
        Some("upgrade these agents, or revoke nodes that are gone: qb agent list".to_owned() + alternative),
    )
}

/// The first few of these names, and how many more there are.
pub(super) fn list(hosts: &[HostName]) -> String {
    let mut names: Vec<&str> = hosts.iter().take(MAX_NAMED).map(HostName::as_str).collect();
    let more = format!("{} more", hosts.len().saturating_sub(MAX_NAMED));
    if hosts.len() > MAX_NAMED {
        names.push(&more);
    }
    names.join(", ")
}
