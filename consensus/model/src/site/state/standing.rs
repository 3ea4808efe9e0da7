//! The one mechanism for what stands until it is changed: setting, removing, expiring and verifying it.
//!
//! Each object cites the intent that last set it, which gives its [generation](Citation::generation).

use serde::{Deserialize, Serialize};

use super::held::survives_hold;
use super::{Addon, Cluster, NodeMarks, NodePhase, SiteState, is_control_plane};
use crate::basics::ids::{Generation, HostName, Millis, Name, NodeId, PublicKey};
use crate::orders::action::{Action, Label, Taint};
use crate::orders::fields::ObjectId;
use crate::orders::intent::ObjectRef;
use crate::orders::outcome::{Reason, refuse};
use crate::orders::standing::{Change, Scope, SiteFacts, Standing};
use crate::site::assignment::Citation;

/// Most standing orders of one kind: an acknowledgement for every other alert that can fire at once.
const MOST: usize = 1_000;

/// A standing order with the intent that gave it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ordered {
    pub(super) cites: Citation,
    pub(super) at: Millis,
    pub(super) what: Standing,
}

/// An object that stands until it is changed. The snapshot format stores add-ons and labels inside their cluster.
pub(super) enum StandingObject<'a> {
    Setting(&'a str, &'a Standing),
    Addon(&'a Name, &'a Name, &'a Addon),
    Labels(&'a Name, &'a NodeId, &'a NodeMarks),
}

impl StandingObject<'_> {
    /// Whether an action sets exactly this.
    pub(super) fn is_set_by(&self, action: &Action) -> bool {
        match (self, &(action.order().stores)(action)) {
            (&Self::Setting(at, stored), Some(Change::Setting { key, value: Some(value), .. })) => {
                at == key.as_str() && stored == value
            }
            (&Self::Addon(of, name, stored), Some(Change::Addon(cluster, addon, lines))) => {
                (of, name) == (cluster, addon)
                    && *lines == (!stored.removed).then_some(usize::from(stored.lines))
            }
            (&Self::Labels(of, id, stored), Some(Change::Labels(cluster, node, labels, taints))) => {
                (of, id, &stored.labels, &stored.taints) == (cluster, node, labels, taints)
            }
            _ => false,
        }
    }

    pub(super) fn id(&self) -> ObjectId {
        match *self {
            Self::Setting(key, _) => ObjectId::Setting(key.to_owned()),
            Self::Addon(cluster, name, _) => ObjectId::Addon(cluster.clone(), name.clone()),
            Self::Labels(cluster, node, _) => ObjectId::ClusterLabels(cluster.clone(), *node),
        }
    }

    /// What an error calls it.
    pub(super) fn name(&self) -> String {
        match *self {
            Self::Setting(key, _) => key.to_owned(),
            Self::Addon(cluster, ..) | Self::Labels(cluster, ..) => format!("cluster {cluster}"),
        }
    }
}

impl SiteState {
    /// Every standing object with the intent that last set it.
    pub(super) fn standing_objects(&self) -> impl Iterator<Item = (StandingObject<'_>, Citation)> {
        let settings = self.standing.iter().map(|(key, s)| (StandingObject::Setting(key, &s.what), s.cites));
        settings.chain(self.clusters.iter().flat_map(|(of, cluster)| {
            let addons = cluster.addons.iter().map(|(name, a)| (StandingObject::Addon(of, name, a), a.cites));
            addons.chain(cluster.marks.iter().map(|(id, m)| (StandingObject::Labels(of, id, m), m.cites)))
        }))
    }

    /// Sets or removes a standing object. The result enters the audit chain, so it stays as released: the cluster's
    /// generation for what is stored in a cluster, else 0.
    pub(super) fn set_standing(
        &mut self,
        action: &Action,
        change: Change,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let now = self.log_time;
        self.check_scope(change.scope(now))?;
        // Options restart API servers, too, and choose the keys for Secrets that a rotation replaces.
        if let Action::ClusterConfigure(options) = action {
            self.kubernetes_cluster(&options.cluster)?.check_not_rotating()?;
        }
        match (action.order().requires)(action, self) {
            // Setting the same labels again ends their hold.
            Err(Reason::NoChange { .. }) if self.restricted(action).is_some() => {}
            checked => checked?,
        }
        match change {
            Change::Setting { key, value, list } => self.store_setting(key, value, list, cites),
            Change::Addon(of, name, lines) => self.store_in(of, |c| c.store_addon(name, lines, now, cites)),
            Change::Labels(of, node, labels, taints) => self.store_in(of, |cluster| {
                cluster.marks.insert(node, NodeMarks { cites, labels, taints });
            }),
        }
    }

    fn store_in(&mut self, name: Name, store: impl FnOnce(&mut Cluster)) -> Result<Generation, Reason> {
        store(self.clusters.get_mut(&name).ok_or_else(|| Reason::UnknownCluster { cluster: name.clone() })?);
        Ok(self.bump(ObjectRef::Cluster(name)))
    }

    fn store_setting(
        &mut self,
        key: String,
        value: Option<Standing>,
        list: &str,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let Some(what) = value else {
            // A channel's test goes with the channel.
            self.standing.remove(&format!("test of {key}"));
            self.require_set(&key, list)?;
            self.standing.remove(&key);
            return Ok(Generation(0));
        };
        let same_kind = |other: &Standing| std::mem::discriminant(other) == std::mem::discriminant(&what);
        if !self.is_set(&key) && self.count(&same_kind) >= MOST {
            let text = format!("there is no room for the {key}: the site has {MOST} of that kind");
            return refuse("too_many", text, "remove some; one silence can cover many alerts");
        }
        self.standing.insert(key, Ordered { cites, at: self.log_time, what });
        Ok(Generation(0))
    }

    fn check_scope(&self, scope: Scope<'_>) -> Result<(), Reason> {
        scope.cluster.map_or(Ok(()), |cluster| self.require_kubernetes(cluster))?;
        if let Some(admin) = scope.admin.filter(|admin| !self.trust.can_be_granted(admin)) {
            let remedy = "add them as a viewer first: qb admin add NAME --role viewer";
            // Wording is fixed: it is stored, and `Reason` rewords it for display.
            return refuse("unknown_admin", format!("{admin} is no admin of this site"), remedy);
        }
        let unknown = scope.node.filter(|node| !self.nodes.contains_key(node));
        unknown.map_or(Ok(()), |node| Err(Reason::UnknownNode { node: *node }))
    }

    /// Drops the standing orders that have expired, or whose cluster, admin or node is gone.
    pub(super) fn prune_standing(&mut self) {
        self.standing.retain(|_, stored| {
            let scope = stored.what.scope(stored.at);
            scope.until.is_none_or(|end| self.log_time < end)
                && scope.cluster.is_none_or(|cluster| self.clusters.contains_key(cluster))
                && scope.admin.is_none_or(|admin| self.trust.can_be_granted(admin))
                && scope.node.is_none_or(|node| self.nodes.contains_key(node))
        });
    }

    /// The standing orders by key, without those that are suspended because a compromised key signed them.
    pub(super) fn trusted(&self) -> impl Iterator<Item = &Ordered> {
        self.standing.values().filter(|s| {
            self.intents.get(&s.cites.digest).is_some_and(|live| !live.held || survives_hold(&s.what))
        })
    }

    /// The same for orders that change machines or clusters: none is in force until a restored site is resumed.
    pub(super) fn in_force(&self) -> impl Iterator<Item = &Ordered> {
        self.trusted().filter(|_| self.observing.is_none())
    }

    /// The intents that declare a machine off and that this control plane node carries out, each with its cluster.
    pub fn declared_off(&self, by: &NodeId) -> Vec<(Name, Citation)> {
        let of_cluster = |stored: &Ordered| {
            let Standing::DeclaredOff(order) = &stored.what else { return None };
            let cluster = self.nodes.get(&order.node)?.phase.cluster()?;
            (order.node != *by && self.may_remove(cluster, by)).then(|| (cluster.clone(), stored.cites))
        };
        self.in_force().filter_map(of_cluster).collect()
    }

    /// The intents of a machine's own settings, in the order of their keys.
    pub fn node_settings(&self, node: &NodeId) -> Vec<Citation> {
        self.in_force().filter(|s| s.what.scope(s.at).node == Some(node)).map(|s| s.cites).collect()
    }

    /// The objects whose intents a node's executor must know in order to refuse older ones, even if they are on
    /// hold: the policies for healing, drains and shells, the node's own settings, and on a control plane node the grants, labels
    /// and add-ons of its cluster.
    pub fn executor_objects(&self, node: &NodeId) -> Vec<ObjectId> {
        let own =
            self.nodes.get(node).filter(|own| is_control_plane(own)).and_then(|own| own.phase.cluster());
        let objects = self.standing_objects().map(|(object, _)| object).filter(|object| match *object {
            StandingObject::Setting(_, Standing::Healing(_) | Standing::DrainPolicy(_)) => true,
            StandingObject::Setting(_, Standing::EtcdHealing(_)) => true,
            StandingObject::Setting(_, Standing::Shell(_)) => true,
            StandingObject::Setting(_, Standing::Grant(grant)) => own == Some(&grant.cluster),
            StandingObject::Setting(_, Standing::Group(group)) => {
                self.nodes.get(node).and_then(|own| own.phase.cluster()) == Some(&group.cluster)
            }
            StandingObject::Setting(_, set @ (Standing::Registry(_) | Standing::RegistryLogin(_))) => {
                self.nodes.get(node).and_then(|own| own.phase.cluster()) == set.registry_of()
            }
            StandingObject::Setting(_, other) => other.scope(self.log_time).node == Some(node),
            StandingObject::Addon(cluster, ..) | StandingObject::Labels(cluster, ..) => own == Some(cluster),
        });
        objects.map(|object| object.id()).collect()
    }
}

impl SiteFacts for SiteState {
    fn now(&self) -> Millis {
        self.log_time
    }
    fn member(&self, node: &NodeId) -> Option<(&HostName, Option<&Name>)> {
        self.nodes.get(node).map(|record| (&record.host, record.phase.cluster()))
    }
    fn attached(&self, name: &Name, node: &NodeId) -> Option<(&HostName, &[Label], &[Taint])> {
        let (record, marks) = (self.nodes.get(node)?, self.clusters.get(name)?.marks.get(node));
        let (labels, taints) = marks.map_or((&[][..], &[][..]), |m| (&*m.labels, &*m.taints));
        let is_attached = matches!(&record.phase, NodePhase::Attached { cluster, .. } if cluster == name);
        is_attached.then_some((&record.host, labels, taints))
    }
    fn addons(&self) -> Vec<(&Name, &Name)> {
        self.clusters.iter().flat_map(|(of, c)| c.wanted_addons().map(move |(name, _)| (of, name))).collect()
    }
    fn is_relay(&self, node: &NodeId) -> bool {
        self.trust.relays().contains_key(&node.public_key())
    }
    fn is_compromised(&self, key: &PublicKey) -> bool {
        self.trust.is_compromised(key)
    }
    fn has_maintenance_window(&self) -> bool {
        self.in_force().any(|stored| {
            matches!(&stored.what, Standing::MaintenancePolicy(policy) if !policy.window.is_empty())
                && !self.is_ignored_at_level_2(&stored.cites)
        })
    }
    fn is_set(&self, key: &str) -> bool {
        self.standing.contains_key(key)
    }
    fn count(&self, matches: &dyn Fn(&Standing) -> bool) -> usize {
        self.standing.values().filter(|stored| matches(&stored.what)).count()
    }
    fn require_kubernetes(&self, cluster: &Name) -> Result<(), Reason> {
        self.kubernetes_cluster(cluster).map(drop)
    }
}
