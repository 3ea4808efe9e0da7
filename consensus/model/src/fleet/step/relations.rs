//! How steps of different orders relate: which must keep their sequence, and which make others unnecessary.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ENCRYPT_SECRETS, Step, addon};
use crate::basics::ids::Name;
use crate::orders::action::{Action, NewKey, required};
use crate::orders::fields::{self, ObjectId};

const AGENTS: &str = "agents";

/// What a step changes. The queue stores it, so that it can compare steps without parsing their orders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Footprint {
    subject: String,
    /// The fields of the subject; empty for all.
    fields: Vec<String>,
    /// Steps replace each other only if they have the same value here. None if only a removal replaces it.
    variant: Option<String>,
    /// The cluster that it needs.
    cluster: Option<Name>,
    kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Plain,
    Removal,
    /// It accepts a publisher. Unrelated orders begin with the same such step.
    Preparation,
    /// It stops upgrades.
    Stop,
    /// It creates or adopts its cluster.
    Lifecycle,
    /// Nodes work on it after it is accepted.
    LongRunning,
    /// It changes the site's labels, and so which later orders are meant.
    Relabeling,
    /// It sets an add-on, which a later upgrade of its cluster may need.
    Addon,
    /// It deletes or releases its cluster. Nodes work on it, but it does not wait for the work of earlier orders.
    Dissolution,
    /// Like [`Self::LongRunning`], for `cluster.manage`.
    Management,
}

impl Footprint {
    pub(crate) fn of(step: &Step) -> Self {
        let action = step.sample();
        let (subject, variant) = match step {
            Step::LabelNode { host, .. } => (format!("labels of {host}"), Some(String::new())),
            Step::StopUpgrade { cluster: Some(name) } => (format!("cluster {name}"), None),
            Step::StopUpgrade { cluster: None } => (AGENTS.to_owned(), None),
            Step::SetNtp { host, .. } => (format!("time servers of {host}"), Some(String::new())),
            Step::RotateKey { cluster } => {
                (ObjectId::options(cluster).to_string(), Some("rotation".to_owned()))
            }
            _ => subject(action.inner()),
        };
        let mut fields = action.named_fields().to_vec();
        if let Step::UpdateAddon { manifest, reset, if_installed, .. } = step {
            let given = addon::split(manifest).into_iter().flat_map(|(_, values)| values.into_keys());
            let whole = ["(release)"].into_iter().chain((!if_installed).then_some("(installation)"));
            fields.extend(given.chain(whole).map(str::to_owned).chain(reset.iter().cloned()));
        }
        match step {
            Step::SetPolicy(changes) => {
                fields.extend(changes.fields().into_iter().map(|(name, _)| name.to_owned()));
            }
            // It must not overtake the step that turns encryption on.
            Step::RotateKey { .. } => fields.push(ENCRYPT_SECRETS.to_owned()),
            _ => {}
        }
        let kind = match action.inner() {
            Action::ClusterUpgradeStop { .. } | Action::AgentUpgradeStop { .. } => Kind::Stop,
            Action::PublisherAdd { .. } => Kind::Preparation,
            Action::ClusterAddonSet { .. } => Kind::Addon,
            Action::FleetLabel { .. } => Kind::Relabeling,
            Action::ClusterCreate { .. } | Action::ClusterAdopt { .. } => Kind::Lifecycle,
            Action::ClusterDelete { .. } | Action::ClusterRelease { .. } => Kind::Dissolution,
            Action::ClusterManage { .. } => Kind::Management,
            Action::ClusterAttach { .. } | Action::ClusterUpgrade { .. } | Action::AgentUpgrade { .. } => {
                Kind::LongRunning
            }
            Action::ClusterRotateCa { .. } => Kind::LongRunning,
            Action::NodeMaintain(order) if order.every_days == 0 => Kind::LongRunning,
            other if required(other).removal || fields::removes(other) => Kind::Removal,
            _ => Kind::Plain,
        };
        Self { subject, fields, variant, cluster: cluster(action.inner()).cloned(), kind }
    }

    pub(crate) fn is_long_running(&self) -> bool {
        matches!(self.kind, Kind::LongRunning | Kind::Management)
    }

    /// Whether it deletes or releases its cluster.
    pub(crate) fn dissolves(&self) -> bool {
        self.kind == Kind::Dissolution
    }

    /// The cluster, if it is a `cluster.manage`.
    pub(crate) fn managed_cluster(&self) -> Option<&Name> {
        self.cluster.as_ref().filter(|_| self.kind == Kind::Management)
    }

    pub(crate) fn is_preparation(&self) -> bool {
        self.kind == Kind::Preparation
    }

    pub(crate) fn relabels(&self) -> bool {
        self.kind == Kind::Relabeling
    }

    /// An attach and a rotation have no variant.
    fn upgrades_cluster(&self) -> bool {
        self.is_long_running() && self.cluster.is_some() && self.variant.is_some()
    }

    /// Whether this step begins only when the nodes have finished `earlier`, a step of the same order. An upgrade needs its
    /// add-ons to run, some add-ons must run each of their versions, and what follows an upgrade may need the new version.
    pub(crate) fn awaits(&self, earlier: &Self) -> bool {
        let needs_addon =
            earlier.kind == Kind::Addon && (self.upgrades_cluster() || self.subject == earlier.subject);
        self.cluster == earlier.cluster && (needs_addon || earlier.upgrades_cluster())
    }

    /// Whether nothing is left of `earlier` after this step.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        let has_all_fields = self.fields.is_empty()
            || (!earlier.fields.is_empty() && earlier.fields.iter().all(|field| self.fields.contains(field)));
        let is_same_variant = self.variant.is_some() && self.variant == earlier.variant;
        let cancels = match self.kind {
            Kind::Removal => earlier.kind != Kind::Removal,
            // Among the steps with its subject, only upgrades have a variant.
            Kind::Stop => earlier.variant.is_some(),
            _ => false,
        };
        self.subject == earlier.subject && has_all_fields && (is_same_variant || cancels)
    }

    /// Whether both change a field of the same subject.
    fn shares_fields(&self, other: &Self) -> bool {
        let is_whole = self.fields.is_empty() || other.fields.is_empty();
        self.subject == other.subject
            && (is_whole || other.fields.iter().any(|field| self.fields.contains(field)))
    }

    /// Whether this step must not overtake `earlier`. A removal or a stop overtakes everything.
    pub(crate) fn depends_on(&self, earlier: &Self) -> bool {
        let is_lifecycle = |step: &Self| matches!(step.kind, Kind::Lifecycle | Kind::Dissolution);
        let shares_lifecycle =
            self.cluster == earlier.cluster && (is_lifecycle(self) || is_lifecycle(earlier));
        // An upgrade is refused while an add-on does not support the new version.
        let needs_addon =
            earlier.kind == Kind::Addon && self.cluster == earlier.cluster && self.upgrades_cluster();
        !matches!(self.kind, Kind::Removal | Kind::Stop)
            && earlier.kind != Kind::Preparation
            && (earlier.relabels() || shares_lifecycle || needs_addon || self.shares_fields(earlier))
    }
}

/// Whether one of the `later` steps changes what an `earlier` one has set, so that repeating the earlier could undo it.
pub fn overrides(later: &[Step], earlier: &[Step]) -> bool {
    later.iter().map(Footprint::of).filter(|new| !new.is_preparation()).any(|new| {
        earlier
            .iter()
            .map(Footprint::of)
            .any(|old| new.shares_fields(&old) || (new.cluster == old.cluster && new.dissolves()))
    })
}

/// The clusters that a site must have for these steps to succeed.
pub fn needed_clusters(steps: &[Step]) -> BTreeSet<Name> {
    let (mut needed, mut made) = (BTreeSet::new(), BTreeSet::new());
    for step in steps.iter().filter(|step| !matches!(step, Step::UpdateAddon { if_installed: true, .. })) {
        let Footprint { cluster, kind, .. } = Footprint::of(step);
        if let Step::Maintain(maintenance) = step {
            needed.extend(maintenance.cluster.clone());
        }
        match kind {
            Kind::Lifecycle => made.extend(cluster),
            // What is gone already needs no removal.
            Kind::Removal | Kind::Stop | Kind::Dissolution => {}
            _ => needed.extend(cluster),
        }
    }
    &needed - &made
}

/// The subject and the variant of an action without wrappers.
fn subject(action: &Action) -> (String, Option<String>) {
    let replaceable = |subject: String| (subject, Some(String::new()));
    if let Some(object) = ObjectId::of(action) {
        return replaceable(object.to_string());
    }
    match action {
        // No minor version can be left out.
        Action::ClusterUpgrade { cluster, version, .. } => {
            let minor = Vec::from_iter(version.as_str().split('.').take(2)).join(".");
            (format!("cluster {cluster}"), Some(minor))
        }
        Action::ClusterAttach { cluster, .. }
        | Action::ClusterDetach { cluster, .. }
        | Action::ClusterManage { cluster, .. } => (format!("cluster {cluster}"), None),
        Action::ClusterRotateCa { cluster, .. } => (format!("cluster {cluster}"), None),
        Action::ClusterDelete { cluster } | Action::ClusterRelease { cluster } => {
            (format!("end of cluster {cluster}"), None)
        }
        Action::ClusterRotationPause { cluster, .. } => {
            replaceable(format!("pause of the rotation of {cluster}"))
        }
        Action::ClusterBackup { cluster } => replaceable(format!("backup of {cluster}")),
        Action::AgentUpgrade { .. } => replaceable(AGENTS.to_owned()),
        Action::PublisherAdd { key, .. }
        | Action::PublisherRemove { key }
        | Action::RelayAdd { key, .. }
        | Action::RelayRegister { key, .. }
        | Action::RelayRemove { key }
        | Action::TokenMint { token: key, .. }
        | Action::TokenRevoke { token: key }
        | Action::KeyAdd { key: NewKey { key, .. }, .. }
        | Action::KeyRevoke { key, .. } => (format!("key {key}"), None),
        Action::AdminAdd { admin, .. }
        | Action::AdminRole { admin, .. }
        | Action::AdminRemove { admin, .. } => (format!("admin {admin}"), None),
        other => (other.name().to_owned(), None),
    }
}

fn cluster(action: &Action) -> Option<&Name> {
    match action {
        Action::ClusterCreate { cluster, .. }
        | Action::ClusterDelete { cluster }
        | Action::ClusterRelease { cluster }
        | Action::ClusterAdopt { cluster, .. }
        | Action::ClusterManage { cluster, .. }
        | Action::ClusterAttach { cluster, .. }
        | Action::ClusterDetach { cluster, .. }
        | Action::ClusterUpgrade { cluster, .. }
        | Action::ClusterBackup { cluster }
        | Action::ClusterRotateCa { cluster, .. }
        | Action::ClusterRotationPause { cluster, .. }
        | Action::ClusterLabel { cluster, .. }
        | Action::ClusterAddonSet { cluster, .. } => Some(cluster),
        Action::ClusterConfigure(options) => Some(&options.cluster),
        Action::ClusterGroupSet(group) => Some(&group.cluster),
        Action::ClusterRegistry(registry) => Some(&registry.cluster),
        Action::ClusterRegistryLogin(login) => Some(&login.cluster),
        Action::ClusterGrant(grant) => Some(&grant.cluster),
        _ => None,
    }
}
