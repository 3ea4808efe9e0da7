//! How a site comes to an org: an owner of the site signs `relay.register{org, key}`. It is
//! presented with the charter and the trust log, from which the relay derives who owns the site.
//! If the relay has verified a newer trust log, that one decides. Knowing a site's id registers nothing.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::Request;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Expect;
use qb_model::judge::{Verified, verify_logged};
use qb_model::trust::TrustEntry;
use qb_model::{Millis, Name, PublicKey, SiteId};
use qb_portal::Answer;
use qb_portal::view::{Problem, RegisteredView, Registration};

use super::observe;
use super::org_keys::check_org_key;
use crate::clock::now;
use crate::counters::Limit;
use crate::limiter::{Full, Rate, limited_address, over_quota, too_many};
use crate::limits::{REGISTER_BYTES, REGISTER_DEADLINE, REGISTRATIONS, REGISTRATIONS_ADDRESS, SITES};
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::LiveSite;
use crate::site::packed::PackedSite;
use crate::site::trust::{VerifiedSite, VerifyError};
use crate::store::{NewSite, OrgRow};

pub(super) fn refused(detail: impl Into<String>, remedy: &str) -> Problem {
    Problem::refused("registration", detail, remedy)
}

/// Reads a body of at most `limit` bytes. `what` names it in errors.
pub(super) async fn read_body(request: Request, what: &str, limit: usize) -> Answer<Bytes> {
    let slow = |_| Problem::slow_body(what, REGISTER_DEADLINE.as_secs());
    let body = Limited::new(request.into_body(), limit).collect();
    let body = tokio::time::timeout(REGISTER_DEADLINE, body).await.map_err(slow)?;
    Ok(body.map_err(|_| Problem::too_large(what, limit as u64))?.to_bytes())
}

/// Whether one of `keys` may register to an org, or found it. `known` is the org if it exists.
pub(super) async fn may_register(
    relay: &Relay,
    org: &Name,
    known: Option<&OrgRow>,
    keys: &[PublicKey],
) -> Answer<bool> {
    Ok(match known {
        Some(org) => keys.iter().any(|key| org.role_of(key).is_some()),
        // A name that somebody is invited to is taken.
        None if relay.settings().config.open => {
            relay.store.invitations(now()).await?.iter().all(|(invited, _)| invited != org)
        }
        None => false,
    })
}

/// Whether the log of one of an org's fleets lists a site. That takes the place of an invitation.
async fn is_listed(relay: &Relay, org: &Name, site: SiteId) -> Answer<bool> {
    if relay.instance.is_some() {
        relay.fleets.load_changed(&relay.store).await?;
    }
    Ok(!relay
        .fleets
        .matching(|fleet| fleet.org == *org && fleet.log().sites().contains_key(&site))
        .is_empty())
}

/// Verifies and keeps the registration of a request.
pub(super) async fn register(relay: &Arc<Relay>, request: Request) -> Answer<RegisteredView> {
    let from = limited_address(observe::client(&request));
    let own = from.map_or(REGISTRATIONS, |_| REGISTRATIONS_ADDRESS);
    let _room =
        relay.limiters.registrations.reserve(from, own, REGISTRATIONS).map_err(|full| match full {
            Full::Total => Problem::busy("registrations", REGISTRATIONS),
            Full::Key => Problem::busy("registrations of this address", own),
        })?;
    let body = read_body(request, "The registration", REGISTER_BYTES).await?;
    let _turn =
        relay.registering.acquire().await.map_err(|_| Problem::internal("Verifying the registration"))?;
    let remedy = "send what `qb relay register` sends";
    let form: Registration =
        serde_json::from_slice(&body).map_err(|e| Problem::malformed("The registration", e, remedy))?;
    let (key, at) = (relay.public, now());
    let checked = tokio::task::spawn_blocking(move || check(form, key, at)).await;
    let checked = checked.map_err(|_| Problem::internal("Verifying the registration"))??;
    keep(relay, checked, from).await
}

/// A registration whose signatures hold.
struct Checked {
    known_site: VerifiedSite,
    org: Name,
    intent: Vec<u8>,
    /// Keys of owners who signed it.
    owners: Vec<PublicKey>,
}

/// Verifies everything that needs no table. `relay` is this relay's key.
fn check(form: Registration, relay: PublicKey, now: u64) -> Answer<Checked> {
    let not_believed =
        |e: VerifyError| refused(e.to_string(), "take charter and trust log from a node of the site");
    let known_site = VerifiedSite::verify(form.charter.as_bytes(), &form.trust).map_err(not_believed)?;
    let (org, owners) = authorize(&known_site, form.intent.as_bytes(), relay, now)?;
    Ok(Checked { org, owners, intent: form.intent.into_bytes(), known_site })
}

/// Checks a registration under a trust log. Returns the org, and the keys of the owners who signed.
fn authorize(
    known_site: &VerifiedSite,
    intent: &[u8],
    relay: PublicKey,
    now: u64,
) -> Answer<(Name, Vec<PublicKey>)> {
    let verified = signed(known_site, intent, now)?;
    let Action::RelayRegister { org, key } = &verified.intent().action else {
        return Err(refused("The intent is not relay.register.", "sign one: qb relay register"));
    };
    if *key != relay {
        let detail = format!("The intent is for the relay {key}; this one is {relay}.");
        return Err(refused(detail, "sign one for this relay's key"));
    }
    let Some(trusted) = known_site.trust.relays().get(&relay) else {
        let detail =
            format!("The site does not trust this relay: {relay} is in neither charter nor trust log.");
        return Err(refused(detail, "an owner adds it first: qb relay add"));
    };
    // Every reader of the site can copy its earlier registrations from the trust log.
    let is_newest = verified.intent().expect.contains(&Expect::Trust { hash: known_site.trust.head() });
    #[cfg(mutant)]
    let is_newest = is_newest || qb_model::mutant::planted("registrations-repeat");
    if !is_newest && trusted.org.as_ref().is_some_and(|current| current != org) {
        return Err(refused(
            "A later registration has replaced this one.",
            "sign a new one: qb relay register",
        ));
    }
    let owners = verified.signers().iter().filter(|s| s.is_full_owner());
    Ok((org.clone(), owners.map(|s| s.key).collect()))
}

/// The intent as an owner signed it: one that the log already holds, or one that could enter it now.
fn signed(known_site: &VerifiedSite, intent: &[u8], now: u64) -> Answer<Verified> {
    let at = Millis(now).max(known_site.log_time());
    let verified = match verify_logged(&known_site.trust, intent, at) {
        Ok(verified) => Ok(verified),
        Err(why) => {
            let digest = Envelope::parse(intent).map(|e| e.digest()).ok();
            let held = known_site.trust.log().iter().find(|entry| Some(entry.digest) == digest);
            // It was accepted at its time; who signed it must be an admin still.
            held.map_or(Err(why), |entry| verify_logged(&known_site.trust, &entry.envelope, entry.log_time))
        }
    };
    verified
        .map_err(|e| refused(format!("The intent is not valid: {e}."), "sign it again: qb relay register"))
}

/// Checks what only the tables know, and keeps the site. `from` is the address under which the client is limited.
async fn keep(relay: &Arc<Relay>, checked: Checked, from: Option<IpAddr>) -> Answer<RegisteredView> {
    let Checked { known_site, org, intent, mut owners } = checked;
    let (site, trust) = (known_site.trust.site(), known_site.trust.log().to_vec());
    // Another instance may have stored a newer trust log.
    if relay.instance.is_some()
        && let Err(error) = relay.load_site(site).await
    {
        tracing::error!(%site, "cannot load a site that registers: {error:#}");
        return Err(Problem::unavailable(
            "Cannot register the site",
            "the relay cannot read its database",
            "try again in a few seconds",
        ));
    }
    // One at a time, so that two sites cannot both found an org.
    let _turn = relay.registry.lock().await;
    let held = relay.site(&site);
    // A log that ends before an owner's removal still has valid signatures.
    let newer = held
        .as_ref()
        .map(|live| live.verified().unpack())
        .filter(|own| !known_site.trust.extends(&own.trust));
    #[cfg(mutant)]
    let newer = newer.filter(|_| !qb_model::mutant::planted("registration-brings-its-log"));
    if let Some(newer) = newer {
        owners = authorize(&newer, &intent, relay.public, now())?.1;
    }
    let known = relay.store.org(&org).await?;
    owners.retain(|key| known.as_ref().is_none_or(|row| check_org_key(relay, row, key).is_ok()));
    let is_member = may_register(relay, &org, known.as_ref(), &owners).await?;
    // The same words whether the org exists or not.
    let no_member = || {
        let detail = format!("No key that signed may register sites to the org {org} at this relay.");
        refused(detail, "ask an owner of the org or the relay's operator for an invitation")
    };
    if owners.is_empty() || !(is_member || is_listed(relay, &org, site).await?) {
        return Err(no_member());
    }
    check_room(relay, &org, held.as_deref())?;
    if known.is_none() {
        count_signup(relay, from)?;
    }
    let scope = Scope::new(org.clone(), site);
    if let Some(live) = &held {
        // An owner whose removal waits in the outbox could move the site, or extend the log with entries that it never saw.
        let held_trust = live.verified().unpack();
        let mut keys =
            signers_of(&trust[trust.partition_point(|entry| held_trust.trust.contains(&entry.head()))..]);
        keys.extend(&owners);
        keys.retain(|key| live.signatory(key).is_some());
        for key in keys {
            crate::outbox::refuse_if_revoked(relay, live, key).await?;
        }
        let not_believed = |e: crate::site::ExtendError| {
            refused(e.to_string(), "take the trust log from a node of the site")
        };
        live.extend_trust(&relay.store, trust.clone()).await.map_err(not_believed)?;
    }
    let charter = known_site.charter.envelope().to_vec();
    let (known_site, snapshot) = PackedSite::with_snapshot(known_site);
    let (trust, snapshot) = if held.is_some() { (Vec::new(), None) } else { (trust, Some(snapshot)) };
    let new = NewSite {
        id: site,
        org: org.clone(),
        charter,
        registration: intent,
        trust,
        snapshot,
        // The owners of a listed site do not become keys of the org.
        signers: if is_member { owners } else { Vec::new() },
        now: now(),
    };
    if !relay.store.register(new).await? {
        return Err(no_member());
    }
    let live = held.unwrap_or_else(|| relay.start_site(scope.clone(), known_site, Default::default()));
    live.set_scope(scope);
    relay.index(&live);
    live.tell(crate::this_instance::Note::Site);
    relay.note_sso_clients(&live).await?;
    tracing::info!(%site, %org, "a site is registered");
    Ok(RegisteredView { v: 1, site, org })
}

/// The keys that the signatures of these entries name.
fn signers_of(entries: &[TrustEntry]) -> BTreeSet<PublicKey> {
    let mut keys = BTreeSet::new();
    for envelope in entries.iter().filter_map(|entry| Envelope::parse(&entry.envelope).ok()) {
        keys.extend(envelope.key_ids().map(|id| id.key));
    }
    keys
}

/// How many more sites an org may register.
pub(super) fn room(relay: &Relay, org: &Name) -> usize {
    let by_quota = relay.settings().quota(org).sites.saturating_sub(relay.count(Some(org)));
    by_quota.min(SITES.saturating_sub(relay.count(None)))
}

/// Refuses a site that is new to a full relay, or new to an org that has used up its quota. `held` is the site if the relay
/// has it already.
pub(crate) fn check_room(relay: &Relay, org: &Name, held: Option<&LiveSite>) -> Answer<()> {
    if held.is_none() && relay.count(None) >= SITES {
        return Err(Problem::busy("sites", SITES));
    }
    let quota = relay.settings().quota(org).sites;
    if held.is_none_or(|site| site.scope().org() != org) && relay.count(Some(org)) >= quota {
        relay.counters.refused(Limit::OrgSites);
        return Err(over_quota(org, "sites", quota));
    }
    Ok(())
}

/// Counts a new org against the address that creates it. Without this, new orgs would be a way around every quota.
pub(super) fn count_signup(relay: &Relay, from: Option<IpAddr>) -> Answer<()> {
    let Some(from) = from else { return Ok(()) };
    let limit = relay.settings().service.per_address.signups_per_hour;
    relay.limiters.signups.admit(&from, Rate::per_hour(limit), Instant::now()).map_err(|wait| {
        relay.counters.refused(Limit::AddressSignups);
        too_many(format!("This address may create no more than {limit} orgs in an hour."), wait)
    })
}
