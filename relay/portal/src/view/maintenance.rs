//! Maintenance orders, and the policies for maintenance, drains and healing.

use qb_model::{Digest, Millis};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::QueueView;

/// The state of a maintenance order on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceView {
    /// The order's name.
    pub name: String,
    /// Its intent.
    #[schema(value_type = String)]
    pub intent: Digest,
    /// `cordon`, `drain`, `uncordon`, `reboot`, `update`, `security-update` or `power-off`.
    pub task: String,
    /// `waiting`, `draining`, `updating`, `rebooting`, `off`, `returning`, `done` or `failed`.
    pub state: String,
    /// What it waits for, what failed, or what was done; may be empty.
    pub text: String,
    /// When the order ends.
    #[schema(value_type = u64)]
    pub until: Millis,
    /// Days after which it is done again; 0 for an order that runs once.
    pub every_days: u16,
}

/// The pending updates of a machine's system, by the package lists that it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdatesView {
    /// When its package manager was asked.
    #[schema(value_type = u64)]
    pub checked: Millis,
    /// When its newest package list arrived, of those with security updates if it has such; none without lists.
    #[schema(value_type = Option<u64>, required)]
    pub refreshed: Option<Millis>,
    /// Pending updates, including those that are kept back. With zypper: packages and security patches.
    pub pending: u32,
    /// How many of them fix vulnerabilities.
    pub security: u32,
    /// How many of them an update leaves out.
    pub kept_back: u32,
    /// At most 20 of them: first those that are kept back, then those for security.
    pub packages: Vec<PendingUpdateView>,
    /// Whether installed updates take effect only after a reboot.
    pub needs_reboot: bool,
    /// Why the pending updates are unknown; the counts are 0 then.
    #[schema(required)]
    pub error: Option<String>,
}

/// A package or patch that is not installed yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingUpdateView {
    /// Its name.
    pub name: String,
    /// Whether it fixes a vulnerability.
    pub security: bool,
    /// Why an update leaves it out: `held`, `pinned`, `phased`, `repository skipped` or `blocked by dependencies`.
    #[schema(required)]
    pub kept_back: Option<String>,
}

/// A site's maintenance, drain and healing policies, the state of healing, and the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CareView {
    /// Version of this document: 1.
    pub v: u8,
    /// When nodes may be drained, rebooted or updated.
    pub maintenance: MaintenancePolicyView,
    /// How the site handles unhealthy nodes.
    pub healing: HealingView,
    /// The site's policy for drains. Agents before 0.3.0 leave it out.
    #[serde(default)]
    pub drains: DrainPolicyView,
    /// What disrupts machines now, or is next. Missing or null if the agent or the relay is older than 0.4.0.
    #[serde(default)]
    pub queue: Option<QueueView>,
}

/// Drain options for orders that do not set their own. Null means the built-in default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainPolicyView {
    /// Whether pods with `emptyDir` volumes are evicted.
    #[schema(required)]
    pub delete_emptydir_data: Option<bool>,
    /// Whether pods without a controller are evicted, except by upgrades.
    #[schema(required)]
    pub force: Option<bool>,
    /// Seconds without progress after which a drain times out.
    #[schema(required)]
    pub timeout_s: Option<u32>,
    /// What happens on timeout: `undo` or `delete`.
    #[schema(required)]
    pub on_timeout: Option<String>,
}

/// When nodes may be drained, rebooted or updated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenancePolicyView {
    /// The maintenance window; empty if none is set.
    pub window: String,
    /// Whether drains, restarts and updates wait for the consent of somebody on site.
    pub consent: bool,
    /// When the current consent expires; none if there is no consent.
    #[schema(value_type = Option<u64>, required)]
    pub consent_until: Option<Millis>,
    /// Whether an upgrade of a cluster drains each node first.
    pub drain_upgrades: bool,
}

/// How a site handles unhealthy nodes of its clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealingView {
    /// Why healing is inactive; none while it is active.
    #[schema(required)]
    pub idle: Option<String>,
    /// Whether somebody has paused it.
    pub paused: bool,
    /// How many nodes may be cordoned or in replacement at a time; 0 without a policy.
    pub budget: u16,
    /// Seconds after which an unhealthy node is cordoned; none without a policy.
    #[schema(required)]
    pub cordon_after_s: Option<u32>,
    /// Seconds after its cordon at which a worker is replaced; none for never.
    #[schema(required)]
    pub replace_after_s: Option<u32>,
    /// Whether damaged etcd members are replaced now. Left out if they are not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_etcd: bool,
    /// The nodes that are unhealthy or still being healed, by name.
    pub nodes: Vec<HealingNodeView>,
}

/// A node that is unhealthy or still being healed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealingNodeView {
    /// Its name.
    pub node: String,
    /// `sick`, `cordoned` or `replaced`.
    pub state: String,
    /// What is or was wrong, as a sentence without its subject.
    pub cause: String,
    /// What happens next, or why nothing does.
    pub next: String,
}
