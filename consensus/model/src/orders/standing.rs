//! Standing orders: signed settings that hold until another intent replaces or removes them. From feature level 2 on.
//!
//! An order declares the key and value that it `stores`. The state machine treats all of them alike.

pub use super::action::{
    Acknowledgement, Channel, Holder, MAX_HOLDERS, NEVER_SILENT, SILENCE_MS, Schedule, Silence, Standing,
    Target, Thresholds,
};
use super::action::{Action, Label, Taint};
use super::outcome::{Reason, refuse};
use crate::basics::ids::{HostName, Millis, Name, NodeId, PublicKey};

/// What an order does to one standing object. The variants are the places that the snapshot format has for them.
pub(crate) enum Change {
    /// Sets a value, or removes it. The key is part of the state, so its text never changes. `list` is the command
    /// that lists such values: the remedy when there is nothing to remove.
    Setting { key: String, value: Option<Standing>, list: &'static str },
    /// Cluster and name of an add-on, and the number of lines of its manifest; none removes it.
    Addon(Name, Name, Option<usize>),
    /// The labels and taints of a node in a cluster.
    Labels(Name, NodeId, Vec<Label>, Vec<Taint>),
}

impl Change {
    pub(super) fn new(key: impl Into<String>, value: Option<Standing>, list: &'static str) -> Self {
        Self::Setting { key: key.into(), value, list }
    }

    pub(super) fn set(key: impl Into<String>, value: Standing) -> Self {
        Self::new(key, Some(value), "")
    }

    pub(super) fn remove(key: String, list: &'static str) -> Self {
        Self::new(key, None, list)
    }

    pub(crate) fn scope(&self, now: Millis) -> Scope<'_> {
        match self {
            Self::Setting { value, .. } => value.as_ref().map_or(Scope::SITE, |new| new.scope(now)),
            Self::Addon(cluster, ..) | Self::Labels(cluster, ..) => Scope::cluster(cluster),
        }
    }
}

/// What a standing order belongs to. These must exist when it is set, and it is dropped when one of them is gone, so
/// that a successor of the same name does not inherit it.
#[derive(Debug, Clone, Copy)]
pub struct Scope<'a> {
    pub(crate) cluster: Option<&'a Name>,
    pub(crate) admin: Option<&'a Name>,
    pub(crate) node: Option<&'a NodeId>,
    pub(crate) until: Option<Millis>,
}

impl<'a> Scope<'a> {
    /// A setting of the site that does not expire.
    pub const SITE: Self = Self { cluster: None, admin: None, node: None, until: None };

    /// A setting of the site that expires.
    pub fn until(end: Millis) -> Self {
        Self { until: Some(end), ..Self::SITE }
    }

    /// A setting of a Kubernetes cluster.
    pub fn cluster(name: &'a Name) -> Self {
        Self { cluster: Some(name), ..Self::SITE }
    }

    /// A setting of one machine. Its agent passes the intent to its executor.
    pub fn node(node: &'a NodeId) -> Self {
        Self { node: Some(node), ..Self::SITE }
    }
}

/// What an order's `requires` can read of the site's state.
pub(crate) trait SiteFacts {
    fn now(&self) -> Millis;
    /// The name of a node of the site, and its cluster.
    fn member(&self, node: &NodeId) -> Option<(&HostName, Option<&Name>)>;
    /// The name of a node that is attached to this cluster, and the labels and taints that qb manages on it.
    fn attached(&self, cluster: &Name, node: &NodeId) -> Option<(&HostName, &[Label], &[Taint])>;
    /// Cluster and name of every add-on that is not removed.
    fn addons(&self) -> Vec<(&Name, &Name)>;
    fn is_relay(&self, node: &NodeId) -> bool;
    fn is_compromised(&self, key: &PublicKey) -> bool;
    fn has_maintenance_window(&self) -> bool;
    fn is_set(&self, key: &str) -> bool;
    fn count(&self, matches: &dyn Fn(&Standing) -> bool) -> usize;
    /// Fails unless the cluster exists, runs Kubernetes and is not being deleted.
    fn require_kubernetes(&self, cluster: &Name) -> Result<(), Reason>;

    fn require_set(&self, key: &str, remedy: &str) -> Result<(), Reason> {
        if self.is_set(key) { Ok(()) } else { refuse("not_set", format!("no {key} is set"), remedy) }
    }
}

impl Standing {
    /// The key that an action changes, with the new value or none for a removal.
    pub fn of(action: &Action) -> Option<(String, Option<Self>)> {
        let change = (action.base().order().stores)(action.base())?;
        if let Change::Setting { key, value, .. } = change { Some((key, value)) } else { None }
    }

    /// The machines that its secret is sealed to.
    pub fn holders(&self) -> &[Holder] {
        match self {
            Self::Target(target) => &target.writers,
            Self::Channel(channel) => &channel.senders,
            _ => &[],
        }
    }
}

impl Action {
    /// Whether it is a standing setting of this machine.
    pub fn configures(&self, node: &NodeId) -> bool {
        matches!(Standing::of(self), Some((_, Some(value))) if value.scope(Millis(0)).node == Some(node))
    }
}
