//! The choices of a drain, as an order or the site's policy signs them.

use super::maintenance::Task;
use crate::orders::registry::prelude::*;

/// The longest timeout of a drain, in seconds: a week.
pub const MAX_TIMEOUT_S: u32 = 7 * 86_400;
pub(crate) const DRAIN_POLICY_KEY: &str = "policy for drains";

orders! {
    /// Replaces the site's policy for drains.
    "drain.set" => DrainSet(new: DrainChoices)
    rights: OWNERS.since(3),
    example: {"delete_emptydir_data": true, "force": false, "on_timeout": "delete", "timeout_s": 90},
    sentence: |_| sentence(*new),
    stores: Change::set(DRAIN_POLICY_KEY, Standing::DrainPolicy(*new)),
    to_fields: members(new),
    from_fields: |all| from_members(all).map(Action::DrainSet),
    while_held: restrict,
    weakens: weakens,
}

payload! {
    /// What follows when a drain has made no progress for its timeout.
    #[serde(rename_all = "kebab-case")]
    pub enum OnTimeout {
        /// The drain is taken back, and the node takes pods again.
        Undo,
        /// The remaining pods are deleted in spite of their disruption budgets. Pods that are stuck terminating are not
        /// waited for any longer.
        Delete,
    }

    /// Choices for a drain. Null leaves a choice to the site's policy, or in the policy to the default.
    #[derive(Copy, Default)]
    pub struct DrainChoices {
        /// Whether pods with `emptyDir` volumes are evicted, which deletes that data.
        #[serde(deserialize_with = "required_nullable")]
        delete_emptydir_data: Option<bool>,
        /// Whether pods without a controller are evicted. Nothing replaces them.
        #[serde(deserialize_with = "required_nullable")]
        force: Option<bool>,
        /// Seconds for which the drain may make no progress. Grace periods do not count.
        #[serde(deserialize_with = "required_nullable")]
        timeout_s: Option<u32> = range(1, MAX_TIMEOUT_S as usize),
        /// What happens at the timeout.
        #[serde(deserialize_with = "required_nullable")]
        on_timeout: Option<OnTimeout>,
    }
}

/// A choice that is on hold deletes nothing.
fn restrict(policy: &mut Values, held: &str) {
    for (field, safe) in [("delete_emptydir_data", "false"), ("force", "false"), ("on_timeout", "undo")] {
        if held == field || held == WHOLE {
            policy.insert(field.to_owned(), safe.to_owned());
        }
    }
}

fn weakens(change: &Difference) -> bool {
    let keeps_data = change.field == "delete_emptydir_data" && change.old.as_deref() == Some("false");
    keeps_data || matches!(change.new.as_deref(), Some("true" | "delete"))
}

fn sentence(policy: DrainChoices) -> String {
    if policy.is_empty() {
        return "reset the policy for drains".to_owned();
    }
    format!("replace the policy for drains: {}", policy.clause())
}

impl OnTimeout {
    /// The word on the wire and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Undo => "undo",
            Self::Delete => "delete",
        }
    }
}

impl DrainChoices {
    /// Whether nothing is chosen.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// The flags of `qb` that make these choices, each after a space.
    pub fn flags(self) -> String {
        let switch = |name: &str, is_on: bool| format!(" --{name}{}", if is_on { "" } else { "=off" });
        let all = [
            self.delete_emptydir_data.map(|is_on| switch("delete-emptydir-data", is_on)),
            self.force.map(|is_on| switch("force", is_on)),
            self.timeout_s.map(|seconds| format!(" --timeout {seconds}s")),
            self.on_timeout.map(|then| format!(" --on-timeout {}", then.word())),
        ];
        all.into_iter().flatten().collect()
    }

    /// The choices in the sentence of an action.
    pub(super) fn clause(self) -> String {
        let verb = |deletes: bool| if deletes { "delete" } else { "keep" };
        let all = [
            self.delete_emptydir_data.map(|is_on| format!("{} emptyDir data", verb(is_on))),
            self.force.map(|is_on| format!("{} pods without a controller", verb(is_on))),
            self.timeout_s.map(|seconds| format!("time out after {seconds} s without progress")),
            self.on_timeout.map(|then| match then {
                OnTimeout::Undo => "are undone at the timeout".to_owned(),
                OnTimeout::Delete => "delete pods in spite of their budgets at the timeout".to_owned(),
            }),
        ];
        format!("drains {}", Vec::from_iter(all.into_iter().flatten()).join(", "))
    }
}

/// Why a node is drained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrainKind {
    /// For a drain, restart or update of the machine.
    Maintenance,
    /// For an upgrade of its cluster, which leaves containers running.
    Upgrade,
    /// It leaves its cluster: by a detach, a revocation or healing.
    Detach,
}

impl DrainKind {
    /// The kind of drain for which an action takes choices; none if it takes none.
    pub fn of(action: &Action) -> Option<Self> {
        match action.base() {
            Action::NodeMaintain(order) if order.task.disrupts() && order.task != Task::PowerOff => {
                Some(Self::Maintenance)
            }
            Action::ClusterUpgrade { .. } => Some(Self::Upgrade),
            Action::ClusterDetach { .. } => Some(Self::Detach),
            _ => None,
        }
    }
}

/// The choices that are in effect for one drain. See [`DrainChoices`] for their meanings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainOptions {
    /// Why the node is drained.
    pub kind: DrainKind,
    /// Without it, pods with `emptyDir` volumes block the drain.
    pub delete_emptydir_data: bool,
    /// Without it, pods without a controller stay during an upgrade, and block any other drain.
    pub force: bool,
    /// Seconds for which the drain may make no progress.
    pub timeout_s: u32,
    /// What follows then.
    pub on_timeout: OnTimeout,
}

impl DrainOptions {
    /// The options without any choice.
    pub const fn defaults(kind: DrainKind) -> Self {
        let delete_emptydir_data = !matches!(kind, DrainKind::Detach);
        Self { kind, delete_emptydir_data, force: false, timeout_s: 1_800, on_timeout: OnTimeout::Undo }
    }

    /// Takes each choice from the order, else from the policy, else from the defaults. The policy's `force` does not
    /// count for upgrades: it is there to unblock drains, and would delete pods that an upgrade leaves running.
    pub fn new(kind: DrainKind, order: DrainChoices, policy: DrainChoices) -> Self {
        let usual = Self::defaults(kind);
        let data = order.delete_emptydir_data.or(policy.delete_emptydir_data);
        Self {
            kind,
            delete_emptydir_data: data.unwrap_or(usual.delete_emptydir_data),
            force: order.force.or(policy.force.filter(|_| kind != DrainKind::Upgrade)).unwrap_or(usual.force),
            timeout_s: order.timeout_s.or(policy.timeout_s).unwrap_or(usual.timeout_s),
            on_timeout: order.on_timeout.or(policy.on_timeout).unwrap_or(usual.on_timeout),
        }
    }
}
