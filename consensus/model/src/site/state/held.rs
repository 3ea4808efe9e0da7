//! Standing objects that a key changed before it was revoked as compromised.
//!
//! A setting that is replaced whole is suspended. Add-ons, labels and settings with fields stay in force, since others
//! rely on them, with the restrictions of [`fields::while_held`]. The hold ends when somebody else sets the field or the
//! object, or when an owner releases the intent.

use std::collections::BTreeSet;

use super::SiteState;
use super::origins::{action_in, in_order};
use crate::basics::ids::{Name, PublicKey};
use crate::judgement::chain::AuditKind;
use crate::orders::action::{Action, Standing};
use crate::orders::fields::{self, ObjectId, WHOLE};
use crate::orders::outcome::Outcome;
use crate::signing::envelope::Envelope;
use crate::site::assignment::Citation;

/// What one intent of a compromised key changed in one object, and nobody has changed or released since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldSetting {
    /// The object.
    pub object: ObjectId,
    /// Its fields; [`WHOLE`] if it is replaced whole, or if it is unknown which ones the intent changed.
    pub fields: Vec<String>,
    /// The intent.
    pub cites: Citation,
    /// The admin whose key signed it.
    pub by: Name,
    /// False if the whole object is suspended. A removal stays in force.
    pub in_force: bool,
}

/// Whether a setting stays in force while its last intent is on hold.
pub(super) fn survives_hold(setting: &Standing) -> bool {
    matches!(
        setting,
        Standing::Options(_)
            | Standing::Group(_)
            | Standing::Schedule(_)
            | Standing::MaintenancePolicy(_)
            | Standing::DrainPolicy(_)
            | Standing::HealingPaused
    )
}

impl SiteState {
    /// Whether a compromised key signed this intent, and no owner has released it.
    pub(super) fn is_on_hold(&self, cites: &Citation) -> bool {
        self.intents.get(&cites.digest).is_some_and(|live| live.held)
    }

    /// Whether `apply` must ignore a setting: replicas of level 2 ignore all that are on hold.
    pub(super) fn is_ignored_at_level_2(&self, cites: &Citation) -> bool {
        self.feature_level < fields::LEVEL && self.is_on_hold(cites)
    }

    fn held_changes(&self, object: &ObjectId) -> Vec<(String, Citation)> {
        let origins = self.origins_of(object);
        let changed = origins.changed.iter().map(|(field, cites)| (field.as_str(), *cites));
        let all = changed.chain(origins.rest.map(|cites| (WHOLE, cites)));
        all.filter(|(_, cites)| self.is_on_hold(cites))
            .map(|(field, cites)| (field.to_owned(), cites))
            .collect()
    }

    /// The fields of an object that are on hold, as [`fields::while_held`] takes them.
    pub fn held_fields(&self, object: &ObjectId) -> Vec<String> {
        self.held_changes(object).into_iter().map(|(field, _)| field).collect()
    }

    /// The names of a cluster's options that are on hold, sorted. For a set that was stored below level 3 they come from
    /// the audit records, which is slow; if those are gone, all its options, encryption and the audit log are on hold.
    /// `apply` never uses this, so replicas of older releases decide alike.
    pub fn held_options(&self, cluster: &Name) -> Vec<String> {
        let object = ObjectId::options(cluster);
        let mut held = BTreeSet::from_iter(self.held_fields(&object));
        let origins = self.origins_of(&object);
        if held.remove(WHOLE) {
            let changed =
                origins.rest.and_then(|set| self.stolen_options(cluster, set)).unwrap_or_else(|| {
                    let present = self.value_of(&object).as_ref().map(fields::values).unwrap_or_default();
                    present.into_keys().chain(["audit-log", "encrypt-secrets"].map(str::to_owned)).collect()
                });
            held.extend(changed.into_iter().filter(|name| !origins.changed.contains_key(name)));
        }
        held.into_iter().collect()
    }

    /// The options that compromised keys changed with the whole set `last` and the sets directly before it. None if the
    /// audit records do not show that.
    fn stolen_options(&self, cluster: &Name, last: Citation) -> Option<Vec<String>> {
        let (object, created) = (ObjectId::options(cluster), self.clusters.get(cluster)?.created);
        let (mut newer, mut changed) = (action_in(&self.intents.get(&last.digest)?.envelope)?, Vec::new());
        for record in self.audit().iter().rev().skip_while(|record| record.index >= last.index) {
            if !matches!(record.kind, AuditKind::Intent | AuditKind::Approval)
                || !matches!(record.outcome, Some(Outcome::Accepted { .. }))
            {
                continue;
            }
            if record.digest == created.digest {
                changed.extend(fields::changed(None, &newer));
                return Some(changed);
            }
            let older = action_in(&record.body)?;
            let is_options = ObjectId::of(&older).as_ref() == Some(&object);
            if matches!(older, Action::SiteRestore { .. }) || (is_options && !older.named_fields().is_empty())
            {
                return None;
            }
            if is_options {
                changed.extend(fields::changed(Some(&older), &newer));
                let envelope = Envelope::parse(&record.body).ok()?;
                let mut keys = envelope.key_ids();
                if !keys.any(|id| self.trust.is_compromised(&id.key)) {
                    return Some(changed);
                }
                newer = older;
            }
        }
        None
    }

    /// A value with the restrictions for its held fields; none if no field is on hold.
    pub(super) fn restricted(&self, value: &Action) -> Option<Action> {
        let held = self.held_fields(&ObjectId::of(value)?);
        (!held.is_empty()).then(|| fields::while_held(value, &held))
    }

    /// Whether the site's window for maintenance stays closed, because a compromised key may have chosen it.
    pub fn is_window_held(&self) -> bool {
        self.held_fields(&ObjectId::maintenance_policy())
            .iter()
            .any(|field| field == "window" || field == WHOLE)
    }

    /// All that is on hold, by object. A revocation below feature level 3 holds no add-ons, labels or removals.
    pub fn held_settings(&self) -> Vec<HeldSetting> {
        let stored =
            self.standing_objects().filter(|(_, cites)| self.is_on_hold(cites)).map(|(one, _)| one.id());
        let recorded =
            self.cited_origins().filter(|(_, all)| all.citations().any(|cites| self.is_on_hold(&cites)));
        let objects: BTreeSet<ObjectId> = stored.chain(recorded.map(|(object, _)| object.clone())).collect();
        objects.iter().flat_map(|object| self.held_in(object)).collect()
    }

    /// The compromised keys whose review no owner has closed. A review that a compromised key signed does not count.
    pub fn unreviewed_keys(&self) -> Vec<PublicKey> {
        let is_reviewed = |key: &PublicKey| self.trusted().any(|s| s.what == Standing::KeyReviewed(*key));
        self.trust.compromised_keys().copied().filter(|key| !is_reviewed(key)).collect()
    }

    fn held_in(&self, object: &ObjectId) -> Vec<HeldSetting> {
        let changes = self.held_changes(object);
        let in_force = match object {
            ObjectId::Setting(key) => self.standing.get(key).is_none_or(|stored| survives_hold(&stored.what)),
            _ => true,
        };
        let setting = |cites: Citation| {
            let fields =
                changes.iter().filter(|(_, by)| *by == cites).map(|(field, _)| field.clone()).collect();
            let by = self.intents.get(&cites.digest)?.by.clone();
            Some(HeldSetting { object: object.clone(), fields, cites, by, in_force })
        };
        in_order(changes.iter().map(|(_, cites)| *cites)).into_iter().filter_map(setting).collect()
    }
}
