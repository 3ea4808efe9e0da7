//! The registry of orders. Each file below declares a few related orders; `register!` makes [`Action`] and all tables
//! from them. docs/development.md has the checklist for a new one.
//!
//! An action's JSON is an object with one field, named after the order. These types are signed bytes, and some are part
//! of the state: a new order or field needs a new feature level, and no field is renamed, reordered or given another
//! meaning. No maps, `flatten`, `untagged` or `default`. An optional field is refused if it holds its default.

mod addons;
mod admins;
mod adoption;
mod alerts;
mod backups;
mod channels;
mod clusters;
mod compaction;
pub mod drain;
mod etcd;
mod fencing;
mod fleet;
mod grants;
mod groups;
mod healing;
mod intents;
mod labels;
mod maintenance;
mod nodes;
mod ntp;
mod options;
mod policy;
mod portal;
mod proposals;
mod publishers;
mod recovery;
mod registries;
mod relays;
mod review;
mod rotation;
mod secrets;
mod shell;
mod sso;
mod time;
mod tokens;
mod upgrades;
mod volumes;
mod wrappers;

use super::registry::prelude::*;
pub use super::registry::rights::{ACTIONS, ActionClass, KeyRule, level, required, required_by_name};
pub use secrets::{AddonSecrets, Audience, ClusterSecret, SecretScope};
pub use upgrades::{SAME_VERSION, SAME_VERSION_LEVEL};

// The documentation lists the orders in this sequence.
register! {
    nodes, labels, ntp, shell, tokens, clusters, adoption, upgrades, rotation, addons, options, groups, registries, grants, maintenance, drain, fencing, healing, etcd, alerts,
    channels, backups, volumes, admins, sso, review, policy, portal, publishers, relays, fleet, intents, proposals, time, recovery,
    compaction, wrappers,
}

/// The stored value of a standing order. The order of the variants is a format: append new ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// A silence.
    Silence(Silence),
    /// An acknowledgement.
    Acknowledgement(Acknowledgement),
    /// The thresholds of the rule with this code.
    Thresholds(Name, Thresholds),
    /// The schedule of backups.
    Schedule(Schedule),
    /// A target for backups.
    Target(Target),
    /// A channel for alerts.
    Channel(Channel),
    /// The latest request for a test message on the channel of this name.
    ChannelTest(Name),
    /// A role inside a cluster.
    Grant(RoleGrant),
    /// The options of a cluster.
    Options(ClusterOptions),
    /// Maintenance of machines.
    Maintenance(Maintenance),
    /// The policy for maintenance.
    MaintenancePolicy(MaintenancePolicy),
    /// The policy for healing.
    Healing(HealingPolicy),
    /// Healing is paused.
    HealingPaused,
    /// The policy for drains. From feature level 3 on, like all that follow.
    DrainPolicy(DrainChoices),
    /// No machine keeps a copy of the backup of this cluster that was taken at this time.
    DeletedBackup(Name, Millis),
    /// The time servers of a machine.
    TimeServers(TimeServers),
    /// Owners have reviewed the changes of this compromised key.
    KeyReviewed(PublicKey),
    /// A group of nodes.
    Group(NodeGroup),
    /// The mirrors and certificates of a registry.
    Registry(Registry),
    /// The login for a registry.
    RegistryLogin(RegistryLogin),
    /// The policy for shells. From feature level 4 on.
    Shell(ShellPolicy),
    /// The replacement of an etcd member. From feature level 4 on, like all that follow.
    EtcdReplacement(EtcdMember),
    /// Whether healing may replace damaged etcd members.
    EtcdHealing(bool),
    /// A machine is off. From feature level 4 on.
    DeclaredOff(DeclaredOff),
    /// How a cluster's volumes are backed up.
    VolumeBackups(VolumeBackups),
    /// The latest restore of volumes on a node.
    VolumeRestore(VolumeRestore),
}

impl Standing {
    /// What it belongs to and how long it lasts, if it was set at `since`.
    pub fn scope(&self, since: Millis) -> Scope<'_> {
        match self {
            Self::Silence(silence) => Scope::until(silence.until_ms),
            Self::Acknowledgement(_) | Self::DeletedBackup(..) => Scope::until(since.plus(SILENCE_MS)),
            Self::Maintenance(order) => Scope::until(order.until_ms),
            Self::DeclaredOff(_) => Scope::until(since.plus(DECLARED_OFF_MS)),
            Self::TimeServers(setting) => Scope::node(&setting.node),
            Self::Grant(grant) => grant.scope(),
            Self::Options(options) => Scope::cluster(&options.cluster),
            Self::Registry(registry) => Scope::cluster(&registry.cluster),
            Self::RegistryLogin(login) => Scope::cluster(&login.cluster),
            Self::Group(group) => Scope::cluster(&group.cluster),
            Self::EtcdReplacement(member) => {
                Scope { until: Some(since.plus(HOUR_MS)), ..Scope::cluster(&member.cluster) }
            }
            Self::VolumeBackups(policy) => Scope::cluster(&policy.cluster),
            Self::VolumeRestore(order) => {
                Scope { until: Some(since.plus(7 * 24 * HOUR_MS)), ..Scope::cluster(&order.cluster) }
            }
            Self::EtcdHealing(_) => Scope::SITE,
            Self::Thresholds(..) | Self::Channel(_) | Self::ChannelTest(_) => Scope::SITE,
            Self::Schedule(_) | Self::Target(_) | Self::Shell(_) => Scope::SITE,
            Self::MaintenancePolicy(_) | Self::DrainPolicy(_) => Scope::SITE,
            Self::Healing(_) | Self::HealingPaused | Self::KeyReviewed(_) => Scope::SITE,
        }
    }
}
