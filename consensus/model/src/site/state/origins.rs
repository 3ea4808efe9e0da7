//! Records which intent changed each field of a standing object, and rejects intents that would overwrite a change that
//! their signer had not seen. The records exist from feature level 3 on.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::SiteState;
use crate::orders::action::{Action, is_application, required};
use crate::orders::fields::{self, ObjectId};
use crate::orders::intent::Intent;
use crate::orders::outcome::{Reason, refuse};
use crate::orders::validate::cut;
use crate::signing::envelope::Envelope;
use crate::site::assignment::Citation;

/// Most names of fields that are recorded for one object, including those that were reset.
const MAX_NAMES: usize = 512;
/// With more names than this, a whole set drops the records of the fields that it does not have.
const COMPACT_ABOVE: usize = 128;

/// The intents behind one standing object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origins {
    /// The last intent that set or removed the whole object.
    whole: Option<Citation>,
    is_removed: bool,
    /// For each field, the last `with.fields` that named it.
    named: BTreeMap<String, Citation>,
    /// For each field, the last intent that changed its value.
    pub(super) changed: BTreeMap<String, Citation>,
    /// A whole set that may have changed any other field, because the value before it is not recorded.
    pub(super) rest: Option<Citation>,
    /// Of an add-on: the last intent whose application became ready. A later one that fails goes back to it.
    pub(super) ready: Option<Citation>,
}

impl Origins {
    pub(super) fn citations(&self) -> impl Iterator<Item = Citation> {
        self.named.values().chain(self.changed.values()).copied().chain(self.whole).chain(self.rest)
    }

    /// An upper bound of its bytes in a snapshot, with the values that were merged into a setting.
    pub(super) fn bytes(&self, object: &ObjectId) -> usize {
        let (fixed, citation, value) = (390, 48, 620);
        let names: usize =
            self.named.keys().chain(self.changed.keys()).map(|name| name.len() + citation).sum();
        fixed + names + if matches!(object, ObjectId::Setting(_)) { self.named.len() * value } else { 0 }
    }

    /// Drops the records of the fields that a whole set lacks, if there are many.
    fn compact(&mut self, set: &Action, cites: Citation) {
        if self.named.len() > COMPACT_ABOVE {
            let present = fields::values(set);
            self.named.retain(|field, _| present.contains_key(field));
        }
        if self.changed.len() > COMPACT_ABOVE {
            let present = fields::values(set);
            self.changed.retain(|field, _| present.contains_key(field));
            self.rest = Some(cites);
        }
    }
}

pub(super) fn action_in(envelope: &[u8]) -> Option<Action> {
    Some(Intent::parse(Envelope::parse(envelope).ok()?.payload()).ok()?.action)
}

/// Whether the signer of `intent` knew of another intent.
fn has_seen(intent: &Intent, other: &Citation) -> bool {
    other.index <= intent.anchor.index || intent.after().contains(&other.digest)
}

fn conflict(what: &str) -> Result<(), Reason> {
    let text = format!("another intent changed {what} after this one was prepared");
    refuse("conflict", text, "check the present value, then run the command again")
}

/// Sorts citations, oldest first, and drops duplicates.
pub(super) fn in_order(all: impl Iterator<Item = Citation>) -> Vec<Citation> {
    BTreeMap::from_iter(all.map(|cites| (cites.index, cites))).into_values().collect()
}

impl SiteState {
    /// The last intent of an object that the state stores with a citation.
    pub(super) fn last_intent(&self, object: &ObjectId) -> Option<Citation> {
        match object {
            ObjectId::Setting(key) => Some(self.standing.get(key)?.cites),
            ObjectId::Addon(cluster, name) => Some(self.clusters.get(cluster)?.addons.get(name)?.cites),
            ObjectId::ClusterLabels(cluster, node) => {
                Some(self.clusters.get(cluster)?.marks.get(node)?.cites)
            }
            ObjectId::Policy | ObjectId::NodeLabels(_) => None,
        }
    }

    /// The records of an object. One that was stored below level 3 has only its last whole set.
    pub(super) fn origins_of(&self, object: &ObjectId) -> Cow<'_, Origins> {
        let unrecorded = || {
            let whole = self.last_intent(object);
            Cow::Owned(Origins { whole, rest: whole, ..Origins::default() })
        };
        self.origins.get(object).map_or_else(unrecorded, Cow::Borrowed)
    }

    /// The records whose intents the state keeps: all but those of nodes' labels, which sort last.
    pub(super) fn cited_origins(&self) -> impl Iterator<Item = (&ObjectId, &Origins)> {
        self.origins.iter().take_while(|(object, _)| !matches!(object, ObjectId::NodeLabels(_)))
    }

    /// The intents whose [`fields::fold`] is the value of an object, oldest first: its last whole set, and each later
    /// change that was the last to name some field. Held intents are included.
    pub fn sources(&self, object: &ObjectId) -> Vec<Citation> {
        let origins = self.origins_of(object);
        let since = origins.whole.map_or(0, |whole| whole.index);
        in_order(origins.named.values().copied().filter(|cites| cites.index > since).chain(origins.whole))
    }

    /// The intents behind all stored settings, add-ons and labels in clusters, oldest first. Merging them in this order
    /// gives each object its value.
    pub fn standing_citations(&self) -> Vec<Citation> {
        let of_object = |object: ObjectId| Vec::from_iter(self.origins_of(&object).citations());
        in_order(self.standing_objects().flat_map(|(object, _)| of_object(object.id())))
    }

    /// The value of a standing object as it was signed, even if it is on hold. The security policy is in the trust state.
    pub fn value_of(&self, object: &ObjectId) -> Option<Action> {
        if let ObjectId::NodeLabels(node) = object {
            return Some(Action::NodeLabel { node: *node, labels: self.nodes.get(node)?.labels.clone() });
        }
        let action = |cites: Citation| action_in(&self.intents.get(&cites.digest)?.envelope);
        fields::fold(&Vec::from_iter(self.sources(object).into_iter().filter_map(action)))
    }

    /// The whole set that `with.fields` results in; for any other action, its [base](Action::base).
    ///
    /// # Errors
    /// The merged value is out of the order's bounds.
    pub fn merged<'a>(&self, action: &'a Action) -> Result<Cow<'a, Action>, Reason> {
        if action.named_fields().is_empty() {
            return Ok(Cow::Borrowed(action.base()));
        }
        let old = ObjectId::of(action).and_then(|object| self.value_of(&object));
        fields::whole(old.as_ref(), action).map(Cow::Owned).or_else(|why| {
            let text = format!("with the values that are set already, {why}");
            refuse("invalid_result", text, "unset some of them in the same command")
        })
    }

    /// Checks that an intent overwrites no change that was accepted after its anchor. Replicas apply this from level 3
    /// on. Below it, only the leader does, and it takes each object as a whole.
    ///
    /// # Errors
    /// The rejection `conflict`. A removal never gets it.
    pub fn check_conflict(&self, intent: &Intent) -> Result<(), Reason> {
        #[cfg(mutant)]
        if crate::mutant::planted("lost-update") {
            return Ok(());
        }
        let action = &intent.action;
        match action {
            Action::PolicySet { .. } => {
                self.check_trust_conflict(intent, &["policy.set"], "the security policy")
            }
            Action::SsoSet { keys, .. } if keys.is_empty() => {
                self.check_trust_conflict(intent, &["sso.set", "sso.remove"], "the identity provider")
            }
            // Older keys would undo a rotation.
            Action::SsoSet { .. } | Action::SsoKeys { .. } => {
                let orders = ["sso.set", "sso.remove", "sso.keys", "sso.rotate"];
                self.check_trust_conflict(intent, &orders, "the identity provider or its keys")
            }
            Action::RecoverySet { .. } => {
                self.check_trust_conflict(intent, &["recovery.set"], "the recovery keys")
            }
            // An order that a relay has held back must not undo a later lock.
            Action::PortalSet { trusted: true } => {
                self.check_trust_conflict(intent, &["portal.set"], "the trust in the portal")
            }
            _ if required(action).removal || fields::removes(action) => Ok(()),
            _ => ObjectId::of(action).map_or(Ok(()), |object| self.check_field_conflict(intent, &object)),
        }
    }

    /// Refuses an intent if the trust log has one of these orders that its signer had not seen.
    fn check_trust_conflict(&self, intent: &Intent, orders: &[&str], what: &str) -> Result<(), Reason> {
        let entries = self.trust.log().iter();
        let unseen = entries.filter(|e| !has_seen(intent, &Citation { digest: e.digest, index: e.index }));
        let mut actions = unseen.filter_map(|entry| action_in(&entry.envelope));
        if actions.any(|other| orders.contains(&other.name())) { conflict(what) } else { Ok(()) }
    }

    fn check_field_conflict(&self, intent: &Intent, object: &ObjectId) -> Result<(), Reason> {
        let (action, origins) = (&intent.action, self.origins_of(object));
        if origins.citations().all(|cites| has_seen(intent, &cites)) {
            return Ok(());
        }
        let old = self.value_of(object);
        // Repeating a value loses nothing, but maintenance would start over.
        if old.as_ref() == Some(action) && !matches!(action, Action::NodeMaintain(_)) {
            return Ok(());
        }
        // Whole sets of labels have always chosen with `expect` whether they may replace each other.
        let uses_expect = matches!(action, Action::NodeLabel { .. } | Action::ClusterLabel { .. });
        let is_newer = |field: &String| {
            let changed = origins.changed.get(field).or(origins.rest.as_ref()).filter(|_| !uses_expect);
            changed.into_iter().chain(origins.named.get(field)).any(|cites| !has_seen(intent, cites))
        };
        let Some(field) = fields::changed(old.as_ref(), action).into_iter().find(is_newer) else {
            return Ok(());
        };
        let is_known = field != fields::WHOLE && origins.changed.contains_key(&field);
        let part = if is_known { format!("{} in ", cut(&field)) } else { String::new() };
        conflict(&format!("{part}the {}", object.describe(self)))
    }

    /// The records of an action's object once the action is applied; none if the state has no records for it.
    pub(super) fn origins_after(
        &self,
        action: &Action,
        cites: Citation,
    ) -> Result<Option<(ObjectId, Origins)>, Reason> {
        let Some(object) = ObjectId::of(action).filter(|_| self.feature_level >= fields::LEVEL) else {
            return Ok(None);
        };
        let next = if fields::is_divisible(action) {
            self.with_fields_of(&object, action, cites)
        } else {
            let is_removed = fields::removes(action) && matches!(object, ObjectId::Setting(_));
            let stays =
                matches!(action, Action::ClusterAddonSet { manifest, .. } if is_application(manifest));
            let ready = self.origins.get(&object).and_then(|old| old.ready).filter(|_| stays);
            Origins { whole: Some(cites), rest: Some(cites), is_removed, ready, ..Origins::default() }
        };
        if next.named.len() > MAX_NAMES {
            let text =
                format!("more than {MAX_NAMES} different names were used in the {}", object.describe(self));
            return refuse("too_many_fields", text, "sign the whole set once, without with.fields");
        }
        let before = self.origins.get(&object).map_or(0, |old| old.bytes(&object));
        if next.bytes(&object) > before && !fields::removes(action) {
            self.takes(next.bytes(&object) - before)?;
        }
        Ok(Some((object, next)))
    }

    fn with_fields_of(&self, object: &ObjectId, action: &Action, cites: Citation) -> Origins {
        let mut next = self.origins_of(object).into_owned();
        for field in fields::changed(self.value_of(object).as_ref(), action) {
            next.changed.insert(field, cites);
        }
        for field in action.named_fields() {
            next.named.insert(field.clone(), cites);
            // Whoever names a field that is on hold takes it over, even with the same value.
            if next.changed.get(field).or(next.rest.as_ref()).is_some_and(|earlier| self.is_on_hold(earlier))
            {
                next.changed.insert(field.clone(), cites);
            }
        }
        if action.named_fields().is_empty() {
            next.whole = Some(cites);
            next.rest = next.rest.map(|earlier| if self.is_on_hold(&earlier) { cites } else { earlier });
            next.compact(action, cites);
        }
        next
    }

    /// Drops the records of objects that are gone. That of a removal stays while an intent can have an older anchor, or
    /// while it is on hold.
    pub(super) fn prune_origins(&mut self) {
        let oldest = self.anchors.iter().next().map_or(0, |head| head.index);
        let is_needed = |object: &ObjectId, origins: &Origins| match origins.whole {
            Some(removal) if origins.is_removed => removal.index > oldest || self.is_on_hold(&removal),
            _ => self.last_intent(object).is_some(),
        };
        let gone = self.cited_origins().filter(|(object, origins)| !is_needed(object, origins));
        for object in Vec::from_iter(gone.map(|(object, _)| object.clone())) {
            self.origins.remove(&object);
        }
    }

    /// Takes the records of add-ons and of labels in clusters from the backup that the clusters are restored from.
    pub(super) fn restore_origins(&mut self, backup: &Self) {
        let in_cluster =
            |object: &ObjectId| matches!(object, ObjectId::Addon(..) | ObjectId::ClusterLabels(..));
        let newest = std::mem::take(&mut self.origins);
        let kept = newest.iter().filter(|(object, _)| !in_cluster(object));
        for (object, origins) in kept.chain(backup.origins.iter().filter(|(object, _)| in_cluster(object))) {
            self.origins.insert(object.clone(), origins.clone());
        }
    }
}
