//! Orders that cordon, drain, restart and update machines, and the policy for them.

use super::alerts::SILENCE_MS;
use crate::orders::registry::prelude::*;
use sha2::{Digest as _, Sha256};

/// Most orders for maintenance that stand at once: each node reports its progress in every one of them.
pub const MAX_MAINTENANCE: usize = 16;
/// In place of a window: the one that the site's policy names when a machine is to begin.
pub const SITE_WINDOW: &str = "site";
/// Milliseconds for which an order to switch off stands.
pub const POWER_OFF_LIFE_MS: u64 = 900_000;
/// The longest life of an order that repeats, in milliseconds: ten years, and a round that began before it was signed.
const REPEATING_MS: u64 = 4_100 * DAY_MS;
pub(crate) const MAINTENANCE_POLICY_KEY: &str = "policy for maintenance";

orders! {
    /// Orders maintenance of machines.
    "node.maintain" => NodeMaintain(new: Maintenance)
    rights: OPERATOR.since(2),
    disrupts: new.task.operation(),
    example: {
        "batch": 2, "every_days": 7, "name": "m1", "nodes": [example_key(102), example_key(101)],
        "task": "security-update", "until_ms": 1_800_000_000_000_u64, "window": "sat,sun 2-5 Europe/Paris"
    },
    sentence: |names| sentence(new, &names.hosts(&new.nodes)),
    validate: check_power_off(new),
    requires: |site| check_against_site(new, site),
    stores: Change::set(key(&new.name), Standing::Maintenance(new.clone())),
    undo: Action::NodeMaintainStop { name: new.name.clone() },

    /// Ends an order for maintenance: no further machine begins.
    "node.maintain.stop" => NodeMaintainStop {
        /// Its name.
        name: Name,
    }
    rights: OPERATOR.removal().since(2),
    example: {"name": "m1"},
    sentence: "stop the maintenance {name}",
    stores: Change::remove(key(name), "qb node maintenance"),

    /// Replaces the site's policy for maintenance.
    "maintenance.set" => MaintenanceSet(new: MaintenancePolicy)
    rights: OWNERS.since(2),
    example: {"consent": true, "drain_upgrades": false, "window": "sun 2-5 UTC"},
    sentence: |_| policy_sentence(new),
    stores: Change::set(MAINTENANCE_POLICY_KEY, Standing::MaintenancePolicy(new.clone())),
    to_fields: members(new),
    from_fields: |all| from_members(all).map(Action::MaintenanceSet),
    while_held: restrict,
    weakens: |change| change.old.as_deref() == Some("true"),
}

payload! {
    /// What is done to a machine.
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

    /// A task that each of some machines does in turn: once, or once in each round.
    pub struct Maintenance {
        /// Its name. An order of the same name replaces it, unless it was signed before this one was accepted.
        name: Name,
        /// What is done.
        task: Task,
        /// The nodes.
        nodes: Vec<NodeId> = set(1, ACTION_NODES),
        /// How many at a time. Voters and control plane nodes always go alone.
        batch: u16 = at_least(1),
        /// When machines may begin, such as `sat,sun 2-5 Europe/Paris`; `site` for the site's window; empty for always.
        window: String = range(0, 512),
        /// After this time no machine begins, and the order is forgotten.
        until_ms: Millis,
        /// Days of a round, counted back from `until_ms`; 0 for an order that runs once.
        every_days: u16,
    }

    /// When and how machines of a site may be disturbed.
    pub struct MaintenancePolicy {
        /// The site's window, written like that of an order; empty for none.
        window: String = range(0, 512),
        /// Whether drains, restarts and updates wait for the consent of somebody on site.
        consent: bool,
        /// Whether an upgrade of a cluster drains each node first.
        drain_upgrades: bool,
    }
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

    /// The operation that it is; none if it disrupts nothing.
    pub fn operation(self) -> Option<Operation> {
        match self {
            Self::Cordon | Self::Uncordon => None,
            Self::Drain => Some(Operation::Drain),
            Self::Reboot => Some(Operation::Reboot),
            Self::Update | Self::SecurityUpdate => Some(Operation::Update),
            Self::PowerOff => Some(Operation::PowerOff),
        }
    }

    /// Whether pods end by it, so that nodes take turns.
    pub fn disrupts(self) -> bool {
        self.operation().is_some()
    }

    /// Whether the machine may be away for a while.
    pub fn may_restart(self) -> bool {
        matches!(self, Self::Reboot | Self::Update | Self::SecurityUpdate | Self::PowerOff)
    }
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
}

impl Default for MaintenancePolicy {
    fn default() -> Self {
        Self { window: String::new(), consent: false, drain_upgrades: true }
    }
}

fn key(name: &Name) -> String {
    format!("maintenance {name}")
}

/// Consent and drains are required while they are on hold. A window that is on hold stays closed: the planner checks that.
fn restrict(policy: &mut Values, held: &str) {
    for field in ["consent", "drain_upgrades"] {
        if held == field || held == WHOLE {
            policy.insert(field.to_owned(), true.to_string());
        }
    }
}

fn check_power_off(order: &Maintenance) -> Result<(), ValueError> {
    let is_valid = order.task != Task::PowerOff || (order.every_days == 0 && order.window.is_empty());
    ensure(is_valid, "task", "is power-off, which takes no window and does not repeat")
}

fn check_against_site(order: &Maintenance, site: &dyn SiteFacts) -> Result<(), Reason> {
    if order.window == SITE_WINDOW && !site.has_maintenance_window() {
        let text = "the site's policy names no window".to_owned();
        return refuse("no_window", text, "qb node policy --window \"sun 2-5 UTC\"");
    }
    // With a later end, machines that were switched on again would count as having run before the order.
    if order.task == Task::PowerOff && order.until_ms.since(site.now()) > 2 * POWER_OFF_LIFE_MS {
        let text = format!("an order to switch off ends {} after it is signed", span(POWER_OFF_LIFE_MS));
        return refuse("maintenance_end", text, "compare clocks: qb site time");
    }
    let longest = if order.every_days == 0 { SILENCE_MS } else { REPEATING_MS };
    if !(1..=longest).contains(&order.until_ms.since(site.now())) {
        let text = format!("maintenance must end in the future, in less than {}", span(longest));
        return refuse("maintenance_end", text, "choose another end, or compare clocks: qb site time");
    }
    for node in &order.nodes {
        let Some((host, cluster)) = site.member(node) else {
            // Wording is fixed: it is stored, and `Reason` rewords it for display.
            let text = format!("{} is no machine of this site", fingerprint(&node.0));
            return refuse("unknown_node", text, "qb node list");
        };
        match cluster {
            _ if order.task.may_restart() => {}
            Some(cluster) => site.require_kubernetes(cluster)?,
            None => {
                let text = format!("{host} is in no cluster, so it has no pods");
                return refuse("no_cluster", text, "qb node list");
            }
        }
    }
    let standing = site.count(&|stored| matches!(stored, Standing::Maintenance(_)));
    if !site.is_set(&key(&order.name)) && standing >= MAX_MAINTENANCE {
        let text = format!("{MAX_MAINTENANCE} orders for maintenance stand already");
        return refuse("too_many", text, "end one: qb node halt NAME");
    }
    Ok(())
}

fn sentence(order: &Maintenance, hosts: &str) -> String {
    let what = match order.task {
        Task::Cordon | Task::Drain | Task::Uncordon | Task::Reboot => {
            format!("{} {hosts}", order.task.word())
        }
        Task::PowerOff => {
            return format!("switch off {hosts}; only somebody on site can switch them on again");
        }
        Task::Update => format!("update the packages of {hosts} and reboot if needed"),
        Task::SecurityUpdate => format!("install security updates on {hosts} and reboot if needed"),
    };
    let batch =
        (order.task.disrupts() && order.nodes.len() > 1).then(|| format!("{} at a time", order.batch));
    let window = (!order.window.is_empty()).then(|| format!("in the window {}", order.window));
    let every = (order.every_days > 0).then(|| format!("every {}", counted(order.every_days.into(), "day")));
    Vec::from_iter([Some(what), batch, window, every].into_iter().flatten()).join(", ")
}

fn policy_sentence(policy: &MaintenancePolicy) -> String {
    let window = match policy.window.as_str() {
        "" => "clear the maintenance window".to_owned(),
        window => format!("set the maintenance window to {window}"),
    };
    let consent =
        if policy.consent { "on-site consent is required" } else { "no on-site consent is required" };
    let drains = if policy.drain_upgrades { "upgrades drain nodes" } else { "upgrades do not drain nodes" };
    format!("{window}; {consent}; {drains}")
}
