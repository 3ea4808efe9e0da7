//! The alert `intent-undelivered`. It is read from the database, so it survives a restart and is the same at all instances.

use qb_model::Millis;
use qb_model::action::{Action, Role};
use qb_model::intent::Intent;
use qb_model::outcome::{Outcome, Reason};
use qb_model::statement::Receipt;
use qb_model::trust::revocation;
use qb_portal::view::AlertView;

use super::view::{describe, parse};
use crate::outbox::receipt::read_receipt;
use crate::site::{LiveSite, alerts};
use crate::store::{Item, Store, StoreError};

/// The most intents of a site that are read for alerts.
const MAX_ALERTS: usize = 64;
/// Milliseconds for which `qb` waits for an outcome. A later rejection is seen by nobody.
const WATCHED_MS: u64 = 60_000;

/// The intents that have expired and were not applied.
async fn overdue(store: &Store, site: &LiveSite, now: u64) -> Result<Vec<(Item, Intent)>, StoreError> {
    let items = store.overdue(&site.scope(), now, MAX_ALERTS).await?;
    let verified = site.verified();
    let open = items.into_iter().filter(|item| verified.trust.applied_at(&item.digest).is_none());
    let parsed = open.filter_map(|item| parse(&item.envelope).map(|intent| (item, intent)));
    Ok(parsed.filter(|(item, intent)| item.expires.min(intent.expires_ms.0) <= now).collect())
}

/// One alert for each intent that has expired and was not applied.
pub(crate) async fn alerts(store: &Store, site: &LiveSite, now: u64) -> Result<Vec<AlertView>, StoreError> {
    let alert = |(item, intent): (Item, Intent)| {
        let is_waiting = now < item.expires;
        let cause = match read_receipt(item.receipt.as_deref()).map(|receipt| receipt.outcome) {
            Some(Outcome::Rejected(reason)) => {
                format!("was rejected after it had waited ({})", reason.code())
            }
            _ if is_waiting => "is overdue and still waits at the relay".to_owned(),
            _ if item.handed.is_some() => {
                "expired at the relay without a confirmation by the site".to_owned()
            }
            _ => "expired at the relay before the site accepted it".to_owned(),
        };
        let is_critical = revocation::takes_rights(&intent.action, &site.verified().trust);
        AlertView {
            rule: "intent-undelivered".to_owned(),
            severity: if is_critical { "critical" } else { "warning" }.to_owned(),
            layer: alerts::LAYER.to_owned(),
            subject: intent.id.to_string(),
            text: format!("by {} {cause}: {:.300}", intent.by, describe(&intent)),
            since: Millis(item.expires.min(intent.expires_ms.0)),
            resolved: None,
            remedy: Some(if is_waiting {
                format!("qb intent show {}", item.digest)
            } else {
                format!("repeat the command, or end this alert: qb intent withdraw {}", item.digest)
            }),
            acknowledged_by: None,
            silenced: None,
        }
    };
    Ok(overdue(store, site, now).await?.into_iter().map(alert).collect())
}

/// Ends the alerts of the intents that a new one repeats or withdraws. Only their author or an owner can do that, and not
/// the admin that a revocation is about.
pub(crate) async fn supersede(
    store: &Store,
    site: &LiveSite,
    new: &Intent,
    now: u64,
) -> Result<(), StoreError> {
    let is_owner = site.verified().trust.admins().get(&new.by).is_some_and(|admin| admin.role == Role::Owner);
    for (item, old) in overdue(store, site, now).await? {
        let may_end = (is_owner || old.by == new.by) && revocation::subject(&old.action) != Some(&new.by);
        let replaces = new.action == old.action || new.action == Action::IntentCancel { intent: item.digest };
        // A revocation that still waits is ended only by the site.
        if may_end && replaces && item.expires <= now {
            store.close(&site.scope(), item.digest).await?;
        }
    }
    Ok(())
}

/// Raises the alert for an intent that reached the site too late, and for a revocation that the site rejected when its
/// signer had stopped waiting.
pub(crate) async fn note_rejection(
    store: &Store,
    site: &LiveSite,
    receipt: &Receipt,
    now: u64,
) -> Result<(), StoreError> {
    let Outcome::Rejected(reason) = &receipt.outcome else { return Ok(()) };
    let Some(item) = store.item(&site.scope(), receipt.intent).await? else { return Ok(()) };
    let is_revocation = parse(&item.envelope).is_some_and(|intent| {
        !matches!(intent.action, Action::IntentCancel { .. })
            && revocation::takes_rights(&intent.action, &site.verified().trust)
    });
    let is_lost = match reason {
        Reason::Expired { .. } => true,
        // It was withdrawn, or what it revokes is gone already.
        Reason::Cancelled { .. } => false,
        _ if reason.code().starts_with("unknown_") || reason.code() == "not_set" => false,
        _ => is_revocation && now.saturating_sub(item.queued) > WATCHED_MS,
    };
    if is_lost { store.expire(&site.scope(), item.digest, now).await } else { Ok(()) }
}
