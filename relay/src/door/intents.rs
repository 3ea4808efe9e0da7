//! Submits intents at the relay, and shows their state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use qb_model::Millis;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judge::{LoggedError, Refusal, kept_signatures, signers_of, verify_author, verify_logged};
use qb_model::outcome::Reason;
use qb_model::sso::{Credential, LoginError, person_id};
use qb_model::trust::revocation;
use qb_portal::view::{IntentState, IntentView, Problem};
use qb_portal::{Answer, IntentKey, paths};

use super::{not_available, reads, sso_refresh};
use crate::clock::now;
use crate::counters::Limit;
use crate::limits::{ASK, CLOSING_WAIT, LIST};
use crate::link::request::{self, LinkRequest, SiteAnswer};
use crate::outbox::receipt::read_receipt;
use crate::outbox::{undelivered, view};
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::site::views::ViewKind;
use crate::store::{Item, NewItem, StoreError};

/// Revocations of one key, or of one person who logs in by single sign-on, that may wait beyond the quota of the outbox.
const RESERVED_PER_KEY: usize = 16;

/// Accepts an intent into the outbox, which is durable before the response, and waits for its outcome.
pub(super) async fn submit(
    relay: &Arc<Relay>,
    site: &Arc<LiveSite>,
    envelope: Bytes,
    wait: Duration,
) -> Answer<IntentView> {
    let (intent, parsed) = match check_signatures(site, &envelope) {
        Err(problem) if problem.code == LoginError::UnknownKey.code() => {
            sso_refresh::for_order(relay, site, &envelope).await;
            check_signatures(site, &envelope)?
        }
        checked => checked?,
    };
    let digest = parsed.digest();
    let new = NewItem {
        digest,
        label: intent.id.clone(),
        envelope: envelope.to_vec(),
        queued: now(),
        expires: deadline(site, &intent, &parsed).0,
    };
    let scope = site.scope();
    let quota = relay.settings().quota(scope.org()).waiting_intents;
    let room = quota.saturating_add(reserve(relay, site, (&intent, &envelope), quota).await?);
    let Some(mut new) = relay.store.queue(&scope, new, room).await? else {
        relay.counters.refused(Limit::WaitingIntents);
        return Err(Problem::busy("intents in the outbox of this site", quota));
    };
    if new {
        relay.counters.lock().intents += 1;
        tracing::info!(site = %site.name, intent = %digest, "an intent entered the outbox");
    } else {
        new = add_signatures(relay, site, digest, &envelope).await?;
    }
    site.outbox_changed();
    if new {
        undelivered::supersede(&relay.store, site, &intent, now()).await?;
    }
    let mut view = wait_for_receipt(relay, site, &IntentKey::Digest(digest), Some(intent), wait)
        .await?
        .ok_or_else(|| Problem::internal("The relay's outbox"))?;
    view.duplicate = !new;
    Ok(view)
}

/// The last time at which the site accepts an intent. One that is signed by single sign-on ends with its login.
fn deadline(site: &LiveSite, intent: &Intent, envelope: &Envelope) -> Millis {
    let credential = Credential::of(envelope);
    let author = credential.and_then(|one| site.sso_person(&one).ok()).filter(|who| who.admin == intent.by);
    let signed = revocation::deadline(intent, &site.verified().trust);
    author.map_or(signed, |person| signed.min(person.expires))
}

/// How far an intent may exceed the quota. Each key has its own room for revocations, so that nobody can keep their
/// removal out by filling the outbox.
async fn reserve(
    relay: &Relay,
    site: &LiveSite,
    (intent, envelope): (&Intent, &[u8]),
    quota: usize,
) -> Result<usize, StoreError> {
    let verified = site.verified();
    if !revocation::takes_rights(&intent.action, &verified.trust) {
        return Ok(0);
    }
    let beyond = relay.store.beyond_quota(&site.scope(), now(), quota).await?;
    let key_of =
        |bytes: &[u8]| verify_author(&verified.trust, bytes, Millis(now())).ok().map(|record| record.key);
    let key = key_of(envelope);
    // A person can make any number of keys.
    let person = person_id(&intent.by).filter(|_| verified.trust.is_sso_name(&intent.by));
    let is_own = |other: &[u8]| match person {
        Some(_) => view::parse(other).is_some_and(|other| person_id(&other.by) == person),
        None => key_of(other) == key,
    };
    let used = beyond.iter().filter(|other| is_own(other)).count();
    Ok(if used < RESERVED_PER_KEY { beyond.len() + RESERVED_PER_KEY - used } else { 0 })
}

/// Adds signatures to an intent that needs more of them. False if there is nothing to add.
async fn add_signatures(
    relay: &Relay,
    site: &LiveSite,
    digest: qb_model::Digest,
    envelope: &[u8],
) -> Result<bool, StoreError> {
    let Some(item) = relay.store.item(&site.scope(), digest).await? else { return Ok(false) };
    let waits = read_receipt(item.receipt.as_deref()).is_none_or(|receipt| !receipt.outcome.is_final());
    // Only signatures that count are kept, so that others cannot displace them.
    let verified = site.verified();
    let counted = |bytes: &[u8]| {
        let envelope = Envelope::parse(bytes).ok()?;
        let intent = Intent::parse(envelope.payload()).ok()?;
        Some(
            kept_signatures(signers_of(&envelope, &verified.trust, Millis(now())), &intent, &verified.trust)
                .1,
        )
    };
    let (Some(mut whole), Some(held)) = (counted(envelope), counted(&item.envelope)) else {
        return Ok(false);
    };
    let more = whole.signatures().iter().any(|line| !held.signatures().contains(line));
    if !waits || !more || whole.merge(&held).is_err() {
        return Ok(false);
    }
    relay.store.approve(&site.scope(), digest, whole.to_bytes()).await?;
    Ok(true)
}

/// Checks the signatures against the relay's copy of the trust log. This only keeps out intents that nobody signed; the
/// site decides.
fn check_signatures(site: &LiveSite, envelope: &[u8]) -> Answer<(Intent, Envelope)> {
    let no = |code: &str, why: String, remedy: Option<String>| {
        let detail = format!("According to the relay's copy of the trust log: {why}.");
        Problem::refused(code, detail, remedy.unwrap_or_else(|| "send what `qb` signs, unchanged".to_owned()))
    };
    let verified = site.verified();
    let at = Millis(now()).max(verified.log_time());
    let known = match verify_logged(&verified.trust, envelope, at) {
        Ok(signed) => Some(signed.intent().clone()),
        Err(LoggedError::Pending { .. }) => None,
        // The signer may have seen a newer trust log than the relay, or a head among the fleet's entries, which are packed.
        Err(LoggedError::Rejected(Reason::StaleTrust { .. })) => None,
        Err(LoggedError::Rejected(reason)) => {
            return Err(no(reason.code(), reason.to_string(), reason.remedy()));
        }
        Err(LoggedError::Refused(Refusal::Login(error))) => {
            let Problem { code, detail, remedy, .. } = qb_portal::sso::refusal(&error);
            return Err(no(&code, detail, remedy));
        }
        Err(LoggedError::Refused(refusal)) => return Err(no(refusal.code(), refusal.to_string(), None)),
    };
    let parsed = Envelope::parse(envelope).map_err(|e| no("envelope", e.to_string(), None))?;
    if parsed.is_derived() {
        let detail = "This intent is derived from a fleet order, and only the site itself may submit it.";
        return Err(Problem::refused("envelope", detail, "qb fleet order list"));
    }
    let intent = known.map_or_else(|| Intent::parse(parsed.payload()), Ok);
    Ok((intent.map_err(|e| no("malformed", e.to_string(), None))?, parsed))
}

async fn find(relay: &Relay, site: &LiveSite, key: &IntentKey) -> Result<Option<Item>, StoreError> {
    match key {
        IntentKey::Digest(digest) => relay.store.item(&site.scope(), *digest).await,
        IntentKey::Id(id) => relay.store.labelled(&site.scope(), id).await,
    }
}

/// An intent of the outbox. Waits up to `wait` for its receipt. `known` is the intent, if it is parsed already.
async fn wait_for_receipt(
    relay: &Arc<Relay>,
    site: &Arc<LiveSite>,
    key: &IntentKey,
    known: Option<Intent>,
    wait: Duration,
) -> Answer<Option<IntentView>> {
    let signed = site.wait_for(wait, || async {
        match find(relay, site, key).await {
            Ok(Some(item)) if item.receipt.is_none() => None,
            // There is a receipt, or no such intent.
            found => Some(found),
        }
    });
    let closed = async {
        relay.closing.cancelled().await;
        tokio::time::sleep(CLOSING_WAIT).await;
    };
    let signed = tokio::select! {
        signed = signed => signed,
        () = closed => None,
    };
    let found = match signed {
        Some(found) => found,
        None => find(relay, site, key).await,
    };
    let Some(item) = found? else { return Ok(None) };
    if let Some(record) = read_receipt(item.receipt.as_deref()).map(|receipt| receipt.index) {
        crate::signed_copies::copy_through(&relay.store, site, record).await;
    }
    let Some(intent) = known.or_else(|| view::parse(&item.envelope)) else { return Ok(None) };
    let view = view::from_outbox(site, &item, &intent, now());
    if view.state != IntentState::Doing && !view.queued {
        return Ok(Some(view));
    }
    // The receipt proves that it was accepted or queued. Only the gateway knows what it waits for, or that it is finished.
    let reported = view_of_gateway(site, &view.digest.to_string(), Duration::ZERO).await;
    Ok(Some(
        reported
            .ok()
            .flatten()
            .map_or(view, |reported| view::from_gateway(site, reported, item.receipt.as_deref())),
    ))
}

/// The gateway's view of an intent; none if the site cannot be reached.
async fn view_of_gateway(site: &LiveSite, key: &str, wait: Duration) -> Answer<Option<IntentView>> {
    let path = paths::intent(&site.id().to_string(), key, wait);
    match request::send_to_site(site, &LinkRequest::get(path), ASK + wait).await {
        SiteAnswer::Response(response) => request::decode(&response).map(Some),
        SiteAnswer::Unreachable(_) => Ok(None),
    }
}

/// Shows an intent: one of the outbox, or any other that the site knows.
pub(super) async fn intent(
    relay: &Arc<Relay>,
    site: &Arc<LiveSite>,
    key: IntentKey,
    wait: Duration,
) -> Answer<IntentView> {
    if let Some(view) = wait_for_receipt(relay, site, &key, None, wait).await? {
        return Ok(view);
    }
    let text = match &key {
        IntentKey::Digest(digest) => digest.to_string(),
        IntentKey::Id(id) => id.to_string(),
    };
    let view = match view_of_gateway(site, &text, wait).await? {
        Some(view) => view,
        None => {
            site.load_views().await;
            last_known(site, &key).ok_or_else(|| not_available("This intent", "the site is not connected"))?
        }
    };
    let receipt = relay.store.receipt(site.id(), view.digest).await?;
    Ok(view::from_gateway(site, view, receipt.as_deref()))
}

/// An intent in the stored list.
fn last_known(site: &LiveSite, key: &IntentKey) -> Option<IntentView> {
    let (all, _) = site.views.get::<Vec<IntentView>>(ViewKind::Intents)?;
    all.into_iter().find(|view| match key {
        IntentKey::Digest(digest) => view.digest == *digest,
        IntentKey::Id(id) => view.id == *id,
    })
}

/// The latest intents: first those of the outbox, then the site's.
pub(super) async fn intents(relay: &Arc<Relay>, site: &Arc<LiveSite>) -> Answer<Vec<IntentView>> {
    let items = relay.store.latest(&site.scope(), LIST).await?;
    let words = match reads::view::<Vec<IntentView>>(site, ViewKind::Intents).await {
        Ok(seen) => seen.value,
        Err(_) => Vec::new(),
    };
    let mut views = Vec::new();
    for item in &items {
        let word = words.iter().find(|word| word.digest == item.digest);
        match (word, &item.receipt) {
            (Some(word), Some(receipt)) => views.push(view::from_gateway(site, word.clone(), Some(receipt))),
            _ => views
                .extend(view::parse(&item.envelope).map(|one| view::from_outbox(site, item, &one, now()))),
        }
    }
    for word in words {
        if views.iter().all(|view| view.digest != word.digest) && views.len() < LIST {
            let receipt = relay.store.receipt(site.id(), word.digest).await?;
            views.push(view::from_gateway(site, word, receipt.as_deref()));
        }
    }
    Ok(views)
}
