//! What can be asked for. Requests are not signed, so they may name things loosely: a minor version, a machine by its name.

use qb_model::action::Action;
use qb_model::care::Task;
use qb_model::drain::DrainChoices;
use qb_model::fields::Changes;
use qb_model::fleet::step::PolicyChanges;
use qb_model::settings::ChosenSettings;
use qb_model::{Digest, Millis, Name, Version};
use serde::{Deserialize, Serialize};

use crate::version::ReleaseVersion;

/// A change of a site. A node is named by its key or its name; in a fleet, only by its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Exactly this action. An order that needs no rule of its own is requested like this.
    Do(Action),
    /// Creates a cluster.
    CreateCluster(CreateCluster),
    /// Upgrades a cluster, after those of its add-ons that do not support the new version.
    UpgradeCluster(UpgradeCluster),
    /// Sets an add-on of the catalogue.
    SetAddon(SetAddon),
    /// Brings add-ons of the catalogue to the newest versions for their cluster.
    #[cfg_attr(not(feature = "all-requests"), serde(skip))]
    UpgradeAddons {
        /// The cluster.
        cluster: Name,
        /// The add-ons; empty for all.
        #[serde(default)]
        addons: Vec<Name>,
    },
    /// Changes options of a cluster.
    SetOptions {
        /// The cluster.
        cluster: Name,
        /// The new values; none resets one.
        options: Changes,
        /// Whether Secrets are encrypted with a new key.
        #[serde(default)]
        rotate_key: bool,
    },
    /// Attaches nodes to a cluster.
    Attach(Attach),
    /// Changes labels of a node at the site.
    LabelNode {
        /// The node.
        node: String,
        /// The new values; none removes one.
        labels: Changes,
    },
    /// Sets the time servers of a node.
    SetNtp {
        /// The node.
        node: String,
        /// The servers; empty to return to the machine's own configuration.
        servers: Vec<String>,
    },
    /// Changes settings of the security policy, and keeps the others.
    #[cfg_attr(not(feature = "all-requests"), serde(skip))]
    SetPolicy(PolicyChanges),
    /// Cordons, drains, reboots or updates machines in turn.
    Maintain(Maintain),
    /// Upgrades the agents.
    UpgradeAgents {
        /// The bundle; by default the newest.
        bundle: Option<Digest>,
        /// The nodes that go first. A site of a fleet chooses its own instead.
        first: Vec<String>,
        /// How many nodes are upgraded at a time.
        batch: u16,
    },
    /// Stops the upgrade of this cluster, or else that of the agents.
    #[cfg_attr(not(feature = "all-requests"), serde(skip))]
    StopUpgrade(Option<Name>),
    /// Changes the thresholds of an alert.
    #[cfg_attr(not(feature = "all-requests"), serde(skip))]
    SetThresholds(SetThresholds),
}

/// Maintenance of machines: the named ones, those of a cluster, or else all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Maintain {
    /// What is done.
    pub task: Task,
    /// The machines. A fleet cannot name any.
    pub nodes: Vec<String>,
    /// The cluster whose members are meant.
    pub cluster: Option<Name>,
    /// How many at a time.
    pub batch: u16,
    /// When machines may begin, as in the order.
    pub window: String,
    /// The time from which it lasts. At a site of a fleet, it lasts from its turn there.
    pub start: Millis,
    /// For how long machines may begin; see [`Self::duration_ms`]. A fleet rounds it up to days.
    pub lasts_ms: Option<u64>,
    /// Days of a round; 0 to run once.
    pub every_days: u16,
    /// Choices for the drains.
    pub drain: DrainChoices,
    /// The order's name; by default it follows from task and cluster.
    pub name: Option<Name>,
}

/// New thresholds of an alert. Without either, both are reset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetThresholds {
    /// The alert's code.
    pub rule: Name,
    /// The threshold for a warning.
    pub warning: Option<u32>,
    /// The critical one; 0 disables it.
    pub critical: Option<u32>,
}

/// A new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateCluster {
    /// Its name.
    pub cluster: Name,
    /// Its driver; by default that of `bundle`, or else `kubeadm`.
    pub driver: Option<Name>,
    /// Its version; by default the newest bundle's.
    pub version: Option<ReleaseVersion>,
    /// The bundle to install from.
    pub bundle: Option<Digest>,
    /// Networks and endpoints that differ from the defaults.
    pub settings: Option<ChosenSettings>,
    /// The add-on of the catalogue that is its pod network.
    pub pod_network: Option<Name>,
}

/// An upgrade of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpgradeCluster {
    /// The cluster.
    pub cluster: Name,
    /// The new version.
    pub version: ReleaseVersion,
    /// The bundle; needed if there are several of that version.
    pub bundle: Option<Digest>,
    /// Whether a cluster that has the version already takes the container runtime and plugins of another bundle.
    #[serde(default)]
    pub same_version: bool,
    /// How many workers are upgraded at a time.
    pub batch: u16,
    /// Codes of preflight errors to ignore.
    #[serde(default)]
    pub ignore: Vec<String>,
    /// Choices for the drains.
    #[serde(default)]
    pub drain: DrainChoices,
}

/// An add-on of the catalogue with changes of its options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetAddon {
    /// The cluster.
    pub cluster: Name,
    /// The add-on.
    pub addon: Name,
    /// Its version. By default the one that runs, else the newest for the cluster that has a bundle, else the newest for it.
    pub version: Option<Version>,
    /// Its bundle.
    pub bundle: Option<Digest>,
    /// New values of options; none resets one. The others stay.
    #[serde(default)]
    pub options: Changes,
    /// Whether it is installed even on a version of Kubernetes that it does not support.
    #[serde(default)]
    pub any_kubernetes: bool,
    /// Whether a site of a fleet leaves it out if the add-on was removed in the meantime.
    #[serde(default)]
    pub if_installed: bool,
}

impl SetAddon {
    /// The request that leaves all options as they are.
    pub fn new(cluster: &Name, addon: &Name, version: Option<Version>) -> Self {
        Self {
            cluster: cluster.clone(),
            addon: addon.clone(),
            version,
            bundle: None,
            options: Changes::new(),
            any_kubernetes: false,
            if_installed: false,
        }
    }
}

/// Nodes for a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attach {
    /// The cluster.
    pub cluster: Name,
    /// The nodes that run the control plane. With any, the others are workers.
    #[serde(default)]
    pub control_plane: Vec<String>,
    /// The other nodes.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Instead of names: how many nodes of the pool the site chooses.
    pub count: Option<u16>,
    /// How many control plane nodes the cluster has afterwards, if the site chooses them. With 0, all `nodes` are workers.
    pub control_planes: Option<u8>,
    /// Codes of preflight errors to ignore.
    #[serde(default)]
    pub ignore: Vec<String>,
}

impl Request {
    /// The cluster that a rule of this crate looks at.
    pub fn cluster(&self) -> Option<&Name> {
        match self {
            Self::CreateCluster(CreateCluster { cluster, .. })
            | Self::UpgradeCluster(UpgradeCluster { cluster, .. })
            | Self::SetAddon(SetAddon { cluster, .. })
            | Self::UpgradeAddons { cluster, .. }
            | Self::SetOptions { cluster, .. }
            | Self::Attach(Attach { cluster, .. }) => Some(cluster),
            _ => None,
        }
    }

    /// The same request with this bundle, if it takes one.
    #[must_use]
    pub fn with_bundle(mut self, digest: Option<Digest>) -> Self {
        if let Self::CreateCluster(CreateCluster { bundle, .. })
        | Self::UpgradeCluster(UpgradeCluster { bundle, .. })
        | Self::SetAddon(SetAddon { bundle, .. })
        | Self::UpgradeAgents { bundle, .. } = &mut self
        {
            *bundle = digest.or(*bundle);
        }
        self
    }

    /// Whether it cannot be planned without knowing what its cluster runs.
    pub fn needs_cluster(&self) -> bool {
        matches!(self, Self::UpgradeCluster(_) | Self::SetAddon(_) | Self::UpgradeAddons { .. })
    }
}

/// Codes of preflight errors as an order names them: sorted, each once; none if there are none.
pub fn ignored(codes: &[String]) -> Option<Vec<String>> {
    let codes = std::collections::BTreeSet::from_iter(codes.iter().cloned());
    (!codes.is_empty()).then(|| codes.into_iter().collect())
}
