//! Standing objects with the signed orders that led to their values.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::parts::as_json;
use super::{Origin, SignedOrder, VerifiedNode, VerifiedSite};
use crate::basics::ids::{Millis, Name, NodeId};
use crate::basics::limits::ANCHOR_KEEP_MS;
use crate::orders::action::{Action, Label, Standing};
use crate::orders::fields::{self, ObjectId, Reversal};

/// The length from which the history of an object is shortened.
const HISTORY: usize = 16;

/// A standing object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedObject {
    /// The plain action that would set all of it; none if it was removed.
    #[serde(with = "as_json")]
    pub value: Option<Action>,
    /// The orders that changed it, oldest first. A long history drops what a key has overwritten itself.
    pub history: Vec<SignedOrder>,
    /// Whether the history was read from a signed state or shortened, so that values before its orders are unknown.
    pub is_partial: bool,
    /// When it expires, by log time.
    until: Option<Millis>,
}

impl VerifiedObject {
    /// The intent that changed it last.
    pub fn origin(&self) -> Option<&Origin> {
        self.history.last().map(|order| &order.origin)
    }

    pub(super) fn push(&mut self, order: &SignedOrder) {
        self.value = fields::merge(self.value.as_ref(), &order.action);
        if let Some(stored) = self.stored() {
            self.until = stored.scope(order.origin.at).until;
        }
        self.history.push(order.clone());
        if self.history.len() > HISTORY
            && let Some(at) = self.superseded()
        {
            self.history.remove(at);
        }
    }

    /// An order that the last one overwrites, if only the same keys have signed since.
    fn superseded(&self) -> Option<usize> {
        let (last, earlier) = self.history.split_last()?;
        let named = last.action.named_fields();
        let is_covered =
            |old: &[String]| named.is_empty() || (!old.is_empty() && old.iter().all(|f| named.contains(f)));
        let mut own =
            earlier.iter().enumerate().rev().take_while(|(_, order)| order.origin.keys == last.origin.keys);
        own.find(|(_, order)| is_covered(order.action.named_fields())).map(|(at, _)| at)
    }

    /// Of the orders before `time`, drops those that later ones of them overwrite.
    fn forget_before(&mut self, time: Millis) {
        let old = self.history.iter().take_while(|order| order.origin.at < time).count();
        let (mut named, mut is_replaced) = (BTreeSet::new(), false);
        for at in (0..old).rev() {
            let fields = self.history[at].action.named_fields();
            if is_replaced || (!fields.is_empty() && fields.iter().all(|field| named.contains(field))) {
                self.history.remove(at);
                self.is_partial = true;
            } else {
                is_replaced = fields.is_empty();
                named.extend(fields.iter().cloned());
            }
        }
    }

    fn stored(&self) -> Option<Standing> {
        Standing::of(self.value.as_ref()?)?.1
    }
}

impl VerifiedSite {
    /// The present value of the object that an action changes.
    pub fn current(&self, action: &Action) -> Option<&Action> {
        self.value(&ObjectId::of(action)?)
    }

    /// The value of an object, as the plain action that would set all of it.
    pub fn value(&self, object: &ObjectId) -> Option<&Action> {
        self.objects.get(object)?.value.as_ref()
    }

    /// All settings, with the intent that changed each one last.
    pub fn standing(&self) -> impl Iterator<Item = (Standing, &Origin)> {
        self.objects.values().filter_map(|object| Some((object.stored()?, object.origin()?)))
    }

    /// The setting with a key such as `backup schedule`.
    pub fn setting(&self, key: &str) -> Option<Standing> {
        self.objects.get(&ObjectId::Setting(key.to_owned()))?.stored()
    }

    /// The options of a cluster.
    pub fn options(&self, cluster: &Name) -> &[Label] {
        match self.value(&ObjectId::options(cluster)) {
            Some(Action::ClusterConfigure(set)) => &set.options,
            _ => &[],
        }
    }

    /// The add-ons of a cluster with the lines of their manifests.
    pub fn addons(&self, cluster: &Name) -> BTreeMap<&Name, (&[String], &Origin)> {
        let all = self.objects.values().filter_map(|object| match object.value.as_ref()? {
            Action::ClusterAddonSet { cluster: of, addon, manifest } if of == cluster => {
                Some((addon, (manifest.as_slice(), object.origin()?)))
            }
            _ => None,
        });
        all.collect()
    }

    /// The fields of a setting that are on hold and that an action does not name. A whole set would put them in force.
    pub fn held_fields_besides(&self, action: &Action) -> Vec<String> {
        let id = ObjectId::of(action).filter(|id| matches!(id, ObjectId::Setting(_)));
        let orders = id.and_then(|id| self.objects.get(&id)).into_iter().flat_map(|object| &object.history);
        let mut history = Vec::from_iter(orders.map(|order| (&order.action, self.is_held(&order.origin))));
        // Whoever signed a whole set later has accepted the values in it.
        let accepted =
            history.iter().rposition(|(action, is_held)| !is_held && action.named_fields().is_empty());
        history.drain(..accepted.unwrap_or(0));
        let Some(Reversal::Fields(held)) = fields::reversal(&history) else { return Vec::new() };
        // Also a field that is back at its earlier value: the key's owner may have set what the thief then reset.
        let changed = held.into_iter().map(|one| one.field);
        changed.filter(|field| !action.named_fields().contains(field)).collect()
    }

    /// Drops the objects, tokens and proposals that have expired at this log time.
    pub fn expire(&mut self, now: Millis) {
        self.objects.retain(|_, object| object.until.is_none_or(|end| now < end));
        self.tokens.retain(|_, token| now <= token.expires);
        self.proposals.prune(now);
    }

    /// Forgets the values that were overwritten or removed more than two weeks ago, so that a copy that is stored does not
    /// grow with the site's age. What a compromised key may have changed stays.
    pub fn forget_old_values(&mut self) {
        let time = Millis(self.head.log_time.0.saturating_sub(ANCHOR_KEEP_MS));
        let mut objects = std::mem::take(&mut self.objects);
        objects.retain(|_, object| {
            // A later order of somebody else may end the hold, but it can carry over what the key has set.
            let mut recent = object.history.iter().rev().take(HISTORY);
            if recent.any(|order| self.is_held(&order.origin)) {
                return true;
            }
            object.forget_before(time);
            object.value.is_some() || object.origin().is_some_and(|last| last.at >= time)
        });
        self.objects = objects;
    }

    pub(super) fn store(&mut self, order: &SignedOrder) {
        let Some(id) = ObjectId::of(&order.action) else { return };
        if fields::removes(&order.action) {
            // A channel's test goes with the channel.
            self.objects.remove(&ObjectId::Setting(format!("test of {id}")));
        }
        self.objects.entry(id).or_default().push(order);
    }

    /// Adds a node. Labels that it has already count as set by the intent that let it in.
    pub(super) fn insert_node(&mut self, node: VerifiedNode) {
        if !node.labels.is_empty() {
            let action = Action::NodeLabel { node: node.id, labels: node.labels.clone() };
            self.store(&SignedOrder { origin: node.authorized.clone(), action });
        }
        self.nodes.insert(node.id, node);
    }

    pub(super) fn drop_marks(&mut self, nodes: &[NodeId]) {
        self.objects.retain(|id, _| !matches!(id, ObjectId::ClusterLabels(_, node) if nodes.contains(node)));
    }

    /// Drops the objects whose cluster, admin or node is gone, so that a successor of the same name inherits nothing.
    pub(super) fn drop_orphans(&mut self) {
        let Self { objects, clusters, nodes, trust, .. } = self;
        objects.retain(|id, object| match id {
            ObjectId::Addon(cluster, _) | ObjectId::ClusterLabels(cluster, _) => {
                clusters.contains_key(cluster)
            }
            ObjectId::NodeLabels(node) => nodes.contains_key(node),
            _ => {
                let last =
                    object.history.iter().rev().find_map(|order| Standing::of(order.action.inner())?.1);
                last.as_ref().map(|stored| stored.scope(Millis(0))).is_none_or(|scope| {
                    scope.cluster.is_none_or(|cluster| clusters.contains_key(cluster))
                        && scope.admin.is_none_or(|admin| trust.can_be_granted(admin))
                        && scope.node.is_none_or(|node| nodes.contains_key(node))
                })
            }
        });
    }
}
