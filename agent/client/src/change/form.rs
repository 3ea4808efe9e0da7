//! The form in which a change is signed: its fields alone, or the whole object for a site with older agents.
//!
//! The audit chain does not show when the feature level rises, so the door chooses between the two. Both have the same
//! effect, and the whole object is built from verified values.

use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::fields::{self, ObjectId};
use qb_model::intent::Intent;
use qb_model::proofs::verified::SignedOrder;
use qb_orders::label_guard;
use qb_portal::view::IntentView;

use super::author::Author;
use super::{Change, is_conflict};
use crate::context::session::Session;
use crate::error::{Error, Exit, sentence};
use crate::proof::verified::{Need, Snapshot};

/// How often a whole object is built again while others change other fields of it.
const REBUILDS: usize = 8;

/// A site runs out of room for the names of an object's fields only far above this number.
const MANY_FIELDS: usize = 128;

/// The orders that changed the object of an action, oldest first.
fn history<'a>(site: &'a Snapshot, action: &Action) -> &'a [SignedOrder] {
    let object = ObjectId::of(action).and_then(|object| site.objects.get(&object));
    object.map(|object| object.history.as_slice()).unwrap_or_default()
}

/// The present values of the fields that an action names.
fn named_values(site: &Snapshot, action: &Action) -> fields::Values {
    let defaults =
        || fields::set(action, &action.named_fields().iter().map(|f| (f.clone(), None)).collect()).ok();
    let mut all =
        site.current(action).cloned().or_else(defaults).as_ref().map(fields::values).unwrap_or_default();
    all.retain(|field, _| action.named_fields().contains(field));
    all
}

impl Session {
    /// Whether a refusal with this code can mean that the site needs the whole object in place of this action.
    fn needs_whole(&self, site: &Snapshot, action: &Action, code: &str) -> bool {
        let names = history(site, action).iter().map(|order| order.action.named_fields().len());
        match code {
            _ if action.named_fields().is_empty() => false,
            "feature_level" => site.level < fields::LEVEL,
            // A relay of 0.2.0 cannot read the action, whatever the level of the site.
            "malformed" => site.level < fields::LEVEL || self.at_relay(),
            "too_many_fields" => names.sum::<usize>() > MANY_FIELDS,
            _ => false,
        }
    }

    /// Sends the signed intent of a confirmed change. If a whole object collides with a change of other fields, it is
    /// built again, since the difference that the user confirmed is still the same.
    pub(super) async fn send_change(
        &mut self,
        (mut intent, envelope): (Intent, &Envelope),
        change: &Change,
        author: &Author,
        site: &Snapshot,
    ) -> Result<IntentView, Error> {
        let mut sent = self.send_new(&intent, envelope).await;
        if sent.as_ref().is_err_and(|error| self.needs_whole(site, &intent.action, error.code())) {
            intent = self.whole_intent(change, author, site)?;
            sent = self.sign_and_send(&intent).await;
        }
        let may_rebuild = intent.action != change.action && !change.is_plan_fixed;
        for _ in 0..REBUILDS {
            if !may_rebuild || !sent.as_ref().is_err_and(is_conflict) {
                break;
            }
            let newer = self.source().load(Need::Record(intent.anchor.index + 1)).await?;
            if newer.incomplete.is_some()
                || named_values(&newer, &change.action) != named_values(site, &change.action)
            {
                break;
            }
            intent = self.whole_intent(change, author, &newer)?;
            sent = self.sign_and_send(&intent).await;
        }
        sent
    }

    /// The intent of a change in a form that the site can read.
    pub(super) async fn intent_for(
        &self,
        change: &Change,
        author: &Author,
        site: &Snapshot,
    ) -> Result<Intent, Error> {
        let intent = change.queueable(self.anchored(&change.action, &change.expect, author, site)?);
        if change.action.named_fields().is_empty() || site.level >= fields::LEVEL {
            return Ok(intent);
        }
        // Labels exist since the first release, so they must not raise the site's feature level.
        if matches!(change.action.inner(), Action::NodeLabel { .. } | Action::ClusterLabel { .. }) {
            return self.whole_intent(change, author, site);
        }
        // Ask before signing: a relay keeps an intent that the site cannot read until it expires.
        let is_readable = match self.plan(&intent).await {
            Ok(plan) => !plan.rejected.is_some_and(|no| self.needs_whole(site, &intent.action, &no.code)),
            // The whole object could undo a missing record, so only the fields can be signed.
            Err(error) if error.exit == Exit::Unreachable && site.incomplete.is_some() => true,
            Err(error) => !self.at_relay() && !matches!(error.exit, Exit::Usage | Exit::Refused),
        };
        if is_readable { Ok(intent) } else { self.whole_intent(change, author, site) }
    }

    /// The intent that sets the whole object: the verified values with the changed fields.
    fn whole_intent(&self, change: &Change, author: &Author, site: &Snapshot) -> Result<Intent, Error> {
        let held = site.held_fields_besides(&change.action);
        if !held.is_empty() {
            let held = crate::text::clean(&held.join(", "));
            let text =
                format!("This would also sign {held}, which a compromised key set. Nothing was changed.");
            return Err(Error::refused(text).remedy("name these in the same command, or: qb admin review"));
        }
        let action = fields::whole(site.current(&change.action), &change.action)
            .map_err(|e| Error::usage(sentence(&e.to_string())))?;
        site.check_complete_for(&action)?;
        self.anchored(&action, label_guard(&action).as_slice(), author, site).map(|it| change.queueable(it))
    }
}
