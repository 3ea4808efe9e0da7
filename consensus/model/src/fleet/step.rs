//! Fleet orders and their steps. A site turns each step into one ordinary intent.
//!
//! These types are signed JSON: no field is renamed or given another meaning.

mod addon;
mod changes;
mod implied;
mod order;
mod policy;
mod relations;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub(crate) use addon::is_mergeable;
pub(crate) use changes::{changes, footprints, has_only_common_steps, replaceable_changes};
pub use implied::Choice;
pub use order::{MAX_STEPS, Order, Part};
pub use policy::PolicyChanges;
pub(crate) use relations::Footprint;
pub use relations::{needed_clusters, overrides};

use crate::basics::ids::{Digest, HostName, Millis, Name, NodeId, PublicKey, Version};
use crate::basics::limits::{ACTION_NODES, DAY_MS, LABELS};
use crate::basics::words::count;
use crate::orders::action::drain::DrainChoices;
use crate::orders::action::{Action, ActionClass, Label, Task, required};
use crate::orders::sentence;
use crate::orders::validate::{self, ValueError, ensure};

/// As the window of a [`MaintenanceStep`]: the site's maintenance window, or any time at a site that has none.
pub const SITE_WINDOW_IF_SET: &str = "site-if-set";
/// The option of a cluster that turns the encryption of Secrets on.
pub(crate) const ENCRYPT_SECRETS: &str = "encrypt-secrets";
/// The option of a cluster that numbers its key for Secrets, from 1.
pub(crate) const SECRETS_KEY: &str = "secrets-key";

/// One change at a site. All but `Do` leave values open that differ by site, and the site completes them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Step {
    /// Exactly this action.
    Do(Action),
    /// A `cluster.upgrade` without `settings`, which may be inside `with.drain`. The site adds the cluster's settings.
    UpgradeCluster(Action),
    /// An `agent.upgrade`. The site chooses the first node.
    UpgradeAgents {
        /// Digest of the signed manifest of the agent's bundle.
        bundle: Digest,
        /// The version in the bundle.
        version: Version,
        /// How many nodes are upgraded at a time.
        batch: u16,
    },
    /// Stops the upgrade that is running, and cancels those of earlier orders that have not begun.
    StopUpgrade {
        /// The cluster; absent for the upgrade of the agents.
        #[serde(skip_serializing_if = "Option::is_none")]
        cluster: Option<Name>,
    },
    /// Sets an add-on from the catalogue, and keeps those of the site's values that it does not name.
    UpdateAddon {
        /// The cluster.
        cluster: Name,
        /// The add-on.
        addon: Name,
        /// The lines of a `cluster.addon.set` with the release and the new values.
        manifest: Vec<String>,
        /// The names of the values to reset.
        reset: Vec<String>,
        /// Whether a site that lacks the add-on leaves the step out.
        if_installed: bool,
    },
    /// A `node.maintain` for all nodes that match.
    Maintain(MaintenanceStep),
    /// A `node.authorize` that ends the probation of members that joined with a token. It waits until all are members.
    Authorize {
        /// The public key of the token.
        token: PublicKey,
        /// The names of the machines.
        hosts: Vec<HostName>,
    },
    /// Changes single labels of the member with this name.
    LabelNode {
        /// The name of the machine.
        host: HostName,
        /// The labels to set.
        set: Vec<Label>,
        /// The keys of the labels to remove.
        remove: Vec<String>,
    },
    /// A `cluster.attach` of those members with these names that are not in the cluster yet.
    Attach {
        /// The cluster.
        cluster: Name,
        /// The names of the control plane nodes.
        control_plane: Vec<HostName>,
        /// The names of the workers.
        workers: Vec<HostName>,
        /// Codes of preflight errors to ignore, sorted.
        ignore: Vec<String>,
    },
    /// A `backup.target.set` or `alert.channel.set` with one holder, which the site replaces with its voters. The secret is
    /// sealed to the site's bootstrap key.
    Reseal(Action),
    /// A `policy.set` that keeps those of the site's settings that it does not name.
    SetPolicy(PolicyChanges),
    /// Encrypts the Secrets of a cluster with its next key.
    RotateKey {
        /// The cluster.
        cluster: Name,
    },
    /// A `node.ntp` for the member with this name.
    SetNtp {
        /// The name of the machine.
        host: HostName,
        /// Its time servers; none to return to its own configuration.
        servers: Vec<String>,
    },
}

/// Maintenance of the nodes that match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MaintenanceStep {
    /// Its name at each site. It replaces maintenance of the same name.
    pub name: Name,
    /// What is done; not `power-off`.
    pub task: Task,
    /// Only the members of this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Name>,
    /// Only nodes with all of these labels.
    pub labels: Vec<Label>,
    /// How many nodes at a time.
    pub batch: u16,
    /// When machines may begin, as in `node.maintain`, or [`SITE_WINDOW_IF_SET`].
    pub window: String,
    /// For how many days machines may begin, from when the site runs the step.
    pub days: u16,
    /// Days of a round; 0 to run once.
    pub every_days: u16,
    /// Choices for the drains.
    pub drain: DrainChoices,
}

impl MaintenanceStep {
    pub(crate) fn until(&self, start: Millis) -> Millis {
        start.plus(u64::from(self.days) * DAY_MS)
    }

    fn nodes_text(&self) -> String {
        let cluster = self.cluster.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
        let labels =
            if self.labels.is_empty() { String::new() } else { format!(" with {}", pairs(&self.labels)) };
        format!("all nodes{cluster}{labels}")
    }
}

impl Step {
    /// Checks every bound that needs no state.
    ///
    /// # Errors
    /// The first value that is out of bounds.
    pub fn check(&self) -> Result<(), ValueError> {
        // Every site reads every entry, and one of level 3 must do so as release 0.3 does. It would stop at this one, and
        // miss all later orders and revocations.
        let (level, what) = crate::orders::action::level(&self.sample());
        ensure(
            level <= 3,
            "steps",
            format_args!("hold {what}, which is ordered site by site, with --site NAME"),
        )?;
        match self {
            Self::Do(action) => {
                let is_local = ["site.found", "site.recover", "site.restore", "fleet.join"]
                    .contains(&action.name())
                    || action.is_about_proposal()
                    || action.sets_time().is_some();
                ensure(
                    !is_local,
                    "steps",
                    format_args!("hold {}, which only one site can take", action.name()),
                )?;
            }
            Self::UpgradeCluster(action) => {
                let is_open = matches!(action.base(), Action::ClusterUpgrade { settings: None, .. });
                ensure(is_open, "upgrade-cluster", "is not a cluster.upgrade without settings")?;
            }
            Self::Maintain(step) => {
                ensure(step.task != Task::PowerOff, "task", "is power-off, which is ordered site by site")?;
                ensure(step.days > 0, "days", "is 0")?;
                validate::count("labels", step.labels.len(), 0, LABELS)?;
                for label in &step.labels {
                    validate::text("labels", &format!("{}={}", label.key, label.value), 2, 512)?;
                }
            }
            Self::Reseal(action) => {
                ensure(
                    self.sealed().is_some(),
                    "reseal",
                    format_args!("{} needs one holder", action.name()),
                )?;
            }
            Self::UpdateAddon { manifest, .. } => {
                ensure(is_mergeable(manifest), "manifest", "is not an add-on from the catalogue")?;
            }
            Self::Authorize { token, .. } => validate::key("token", token)?,
            Self::SetPolicy(changes) => {
                ensure(!changes.fields().is_empty(), "set-policy", "names no setting")?;
            }
            Self::UpgradeAgents { .. }
            | Self::RotateKey { .. }
            | Self::SetNtp { .. }
            | Self::StopUpgrade { .. }
            | Self::LabelNode { .. }
            | Self::Attach { .. } => {}
        }
        if matches!(self, Self::Authorize { .. } | Self::Attach { .. }) {
            let hosts = self.hosts();
            validate::count("hosts", hosts.len(), 1, ACTION_NODES)?;
            ensure(BTreeSet::from_iter(&hosts).len() == hosts.len(), "hosts", "name a machine twice")?;
        }
        validate::action(&self.sample())
    }

    /// The rights that it needs.
    pub fn class(&self) -> &'static ActionClass {
        required(&self.sample())
    }

    /// The machines that it names.
    pub fn hosts(&self) -> Vec<&HostName> {
        match self {
            Self::Authorize { hosts, .. } => hosts.iter().collect(),
            Self::LabelNode { host, .. } | Self::SetNtp { host, .. } => vec![host],
            Self::Attach { control_plane, workers, .. } => control_plane.iter().chain(workers).collect(),
            _ => Vec::new(),
        }
    }

    /// The bundle that it installs.
    pub fn bundle(&self) -> Option<Digest> {
        match self.sample().base() {
            Action::ClusterCreate { bundle, .. }
            | Action::ClusterAdopt { bundle, .. }
            | Action::ClusterUpgrade { bundle, .. }
            | Action::AgentUpgrade { bundle, .. } => Some(*bundle),
            Action::ClusterAddonSet { manifest, .. } => addon::bundle(manifest),
            _ => None,
        }
    }

    /// What it does, without a capital and a full stop.
    pub fn sentence(&self) -> String {
        let names = |hosts: &[HostName]| Vec::from_iter(hosts.iter().map(HostName::as_str)).join(", ");
        let of = |action: &Action| sentence::of(action, &BTreeMap::<NodeId, HostName>::new());
        let naming = |nodes: &str| {
            of(&self.sample()).replace(&crate::basics::words::fingerprint(&implied::PLACEHOLDER.0), nodes)
        };
        match self {
            Self::Do(action) | Self::UpgradeCluster(action) => of(action),
            Self::UpdateAddon { if_installed: true, .. } => of(&self.sample()) + " where it is installed",
            Self::UpdateAddon { .. } => of(&self.sample()),
            Self::StopUpgrade { cluster: Some(name) } => {
                format!("stop running and waiting upgrades of cluster {name}")
            }
            Self::StopUpgrade { cluster: None } => {
                "stop running and waiting upgrades of the agents".to_owned()
            }
            Self::UpgradeAgents { .. } => naming("one node"),
            Self::Maintain(step) if step.batch > 1 => {
                format!("{} ({} at a time)", naming(&step.nodes_text()), count(step.batch.into(), "node"))
            }
            Self::Maintain(step) => naming(&step.nodes_text()),
            Self::Authorize { hosts, .. } => format!("authorize {}", names(hosts)),
            Self::LabelNode { host, .. } | Self::SetNtp { host, .. } => naming(host.as_str()),
            Self::Attach { cluster, control_plane, workers, ignore } => {
                let roles = [(control_plane, "control plane"), (workers, "workers")].into_iter();
                let roles = roles.filter(|(hosts, _)| !hosts.is_empty());
                let roles = Vec::from_iter(roles.map(|(hosts, role)| format!("{} as {role}", names(hosts))));
                let ignoring = if ignore.is_empty() { "" } else { ", ignoring preflight's " };
                format!("attach {} to {cluster}{ignoring}{}", roles.join(" and "), ignore.join(", "))
            }
            Self::SetPolicy(changes) => {
                let all = changes.fields().into_iter().map(|(name, value)| format!("{name}={value}"));
                format!("change the security policy: {}", Vec::from_iter(all).join(", "))
            }
            Self::RotateKey { cluster } => format!("encrypt the Secrets of {cluster} with a new key"),
            Self::Reseal(_) => naming("the site's voters"),
        }
    }
}

fn pairs(labels: &[Label]) -> String {
    Vec::from_iter(labels.iter().map(|label| format!("{}={}", label.key, label.value))).join(", ")
}
