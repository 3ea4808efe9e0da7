//! Standing orders about running clusters and machines: rights inside a cluster, its options, maintenance and healing.
//!
//! These types are signed bytes and part of the state: the rules for changing `action.rs` hold here, too.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::action::Label;
use super::validate::{ValueError, count, sorted_unique, text};
use crate::basics::ids::{Digest, Millis, Name, NodeId};
use crate::basics::limits::{ACTION_NODES, DAY_MS};
use crate::signing::strict::required_nullable;

/// Most options of one cluster.
pub const MAX_OPTIONS: usize = 64;
/// Most orders for maintenance that stand at once: each node reports its progress in every one of them.
pub const MAX_MAINTENANCE: usize = 16;

/// A role of Kubernetes that an admin has in a cluster, besides what their role at the site gives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleGrant {
    /// The cluster.
    pub cluster: Name,
    /// Who has it.
    pub admin: Name,
    /// Where it counts; null for the whole cluster.
    #[serde(deserialize_with = "required_nullable")]
    pub namespace: Option<String>,
    /// The name of a ClusterRole, such as `edit`.
    pub role: String,
    /// When it ends; null for never.
    #[serde(deserialize_with = "required_nullable")]
    pub until_ms: Option<Millis>,
}

impl RoleGrant {
    /// Whether it has not ended.
    pub fn lasts(&self, now: Millis) -> bool {
        self.until_ms.is_none_or(|until| now < until)
    }

    pub(super) fn validate(&self) -> Result<(), ValueError> {
        self.namespace.iter().try_for_each(|namespace| word("namespace", namespace, "-"))?;
        word("role", &self.role, "-.:")
    }
}

/// A name in Kubernetes: lower case letters and digits, and `inside` between them.
fn word(field: &'static str, value: &str, inside: &str) -> Result<(), ValueError> {
    text(field, value, 1, 63)?;
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if value.chars().all(|c| is_plain(c) || inside.contains(c))
        && value.starts_with(is_plain)
        && value.ends_with(is_plain)
    {
        return Ok(());
    }
    Err(ValueError::new(
        field,
        format_args!("is {value:?}: write lower case letters and digits, with {inside} between"),
    ))
}

/// Where a grant counts, for people.
pub fn scope(cluster: &Name, namespace: Option<&str>) -> String {
    namespace.map_or_else(
        || format!("all of {cluster}"),
        |namespace| format!("namespace {namespace} of {cluster}"),
    )
}

/// All options of a cluster that differ from their defaults. Which ones exist is the driver's knowledge, so that new
/// ones need no new feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterOptions {
    /// The cluster.
    pub cluster: Name,
    /// Names and values, sorted by name.
    pub options: Vec<Label>,
}

impl ClusterOptions {
    pub(super) fn validate(&self) -> Result<(), ValueError> {
        count("options", self.options.len(), 0, MAX_OPTIONS)?;
        sorted_unique("options", &self.options.iter().map(|option| &option.key).collect::<Vec<_>>())?;
        self.options.iter().try_for_each(|option| {
            text("options", &option.key, 1, 100).and_then(|()| text("options", &option.value, 1, 512))
        })
    }
}

/// What is done to a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// It gets no new pods.
    Cordon,
    /// It gets no new pods, and its pods are evicted.
    Drain,
    /// It gets pods again.
    Uncordon,
    /// It is drained, restarted, and gets pods again.
    Reboot,
    /// It is drained, its system's packages are updated, it is restarted if they need that, and gets pods again.
    Update,
    /// The same with security updates only.
    SecurityUpdate,
    /// Its pods end as at any shutdown, and it is switched off. Workers go first, voters last.
    PowerOff,
}

impl Task {
    /// The word on the wire and in tables.
    pub fn word(self) -> &'static str {
        match self {
            Self::Cordon => "cordon",
            Self::Drain => "drain",
            Self::Uncordon => "uncordon",
            Self::Reboot => "reboot",
            Self::Update => "update",
            Self::SecurityUpdate => "security-update",
            Self::PowerOff => "power-off",
        }
    }

    /// Whether pods end by it, so that nodes take turns.
    pub fn disrupts(self) -> bool {
        !matches!(self, Self::Cordon | Self::Uncordon)
    }

    /// Whether the machine may be away for a while.
    pub fn may_restart(self) -> bool {
        matches!(self, Self::Reboot | Self::Update | Self::SecurityUpdate | Self::PowerOff)
    }
}

/// A task that each of some machines does in turn: once, or once in each round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Maintenance {
    /// Its name. A later order of the same name replaces it.
    pub name: Name,
    /// What is done.
    pub task: Task,
    /// The machines, sorted.
    pub nodes: Vec<NodeId>,
    /// How many at a time, at least 1. Voters and control plane nodes always go alone.
    pub batch: u16,
    /// When machines may begin, such as `sat,sun 2-5 Europe/Paris`; [`SITE_WINDOW`] for the window of the site's policy;
    /// empty for always.
    pub window: String,
    /// After this time no machine begins, and the order is forgotten.
    pub until_ms: Millis,
    /// Days of a round, counted back from `until_ms`; 0 for an order that runs once.
    pub every_days: u16,
}

impl Maintenance {
    /// When the round that holds `now` ends.
    pub fn round_ends(&self, now: Millis) -> Millis {
        let length = u64::from(self.every_days) * DAY_MS;
        let later = self.until_ms.since(now).saturating_sub(1).checked_div(length).unwrap_or_default();
        Millis(self.until_ms.0 - later * length)
    }

    /// What nodes call the round that holds `now` when they report their progress. For an order that runs once, that
    /// is the digest of its intent.
    pub fn round(&self, intent: &Digest, now: Millis) -> Digest {
        if self.every_days == 0 {
            return *intent;
        }
        let hash = Sha256::new().chain_update(b"qb/round/1\0").chain_update(intent.0);
        Digest(hash.chain_update(self.round_ends(now).0.to_be_bytes()).finalize().into())
    }

    pub(super) fn validate(&self) -> Result<(), ValueError> {
        count("nodes", self.nodes.len(), 1, ACTION_NODES)?;
        sorted_unique("nodes", &self.nodes)?;
        if self.batch == 0 {
            return Err(ValueError::new("batch", "is 0: at least one machine must go at a time"));
        }
        if self.task == Task::PowerOff && (self.every_days > 0 || !self.window.is_empty()) {
            return Err(ValueError::new("task", "is power-off, which takes no window and does not repeat"));
        }
        text("window", &self.window, 0, 512)
    }
}

/// In place of a window: the one that the site's policy names when a machine is to begin.
pub const SITE_WINDOW: &str = "site";

/// When and how machines of a site may be disturbed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MaintenancePolicy {
    /// The site's window, written like that of an order; empty for none.
    pub window: String,
    /// Whether drains, restarts and updates wait for the consent of somebody on site.
    pub consent: bool,
    /// Whether an upgrade of a cluster drains each node first.
    pub drain_upgrades: bool,
}

impl Default for MaintenancePolicy {
    fn default() -> Self {
        Self { window: String::new(), consent: false, drain_upgrades: true }
    }
}

/// What the site does by itself about sick nodes of clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealingPolicy {
    /// How many nodes may be cordoned or in replacement at a time; 0 turns healing off.
    pub budget: u16,
    /// Seconds for which a node must be sick before it is cordoned, at least 5.
    pub cordon_after_s: u32,
    /// Seconds after its cordon at which a worker that is still sick is replaced from the pool; null for never.
    #[serde(deserialize_with = "required_nullable")]
    pub replace_after_s: Option<u32>,
}

impl HealingPolicy {
    /// Whether it allows to detach a worker and to attach another one.
    pub fn replaces(&self) -> bool {
        self.budget > 0 && self.replace_after_s.is_some()
    }
}
