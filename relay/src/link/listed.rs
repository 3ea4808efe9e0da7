//! Registers a site when its agent connects, if a fleet lists it. So sites return by themselves to a relay that has lost them,
//! and follow their fleet to another one.
//!
//! Both sides must have signed: the fleet's log lists the site, and the site's trust log names that fleet and this relay. The
//! relay reads that log by a request which agents of every release with fleets answer. While an owner [claims](crate::claims)
//! sites, it also reads the logs of those that no fleet lists.

use std::net::IpAddr;
use std::sync::Arc;

use qb_model::attest::Attestation;
use qb_model::{Millis, Name, PublicKey, SiteId};
use qb_portal::view::Problem;

use super::end::{LinkEnd, link_end};
use super::request::{self, LinkRequest};
use crate::clock::now;
use crate::door::org_keys::is_key_of_site;
use crate::door::register::check_room;
use crate::fleet::LiveFleet;
use crate::limiter::Slot;
use crate::limits::{REGISTER_BY_LINK, REGISTRATIONS, REGISTRATIONS_ADDRESS, REGISTRATIONS_CLAIMED};
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::packed::PackedSite;
use crate::site::trust::VerifiedSite;
use crate::site::views::{StoredViews, ViewKind};
use crate::site::{Link, LiveSite};
use crate::store::{CLAIMED, NewSite};
use crate::this_instance::Note;

/// The end of a link whose site an owner must register.
pub(super) fn unknown_site() -> LinkEnd {
    link_end(
        "unknown_site",
        "this site is not registered at this relay; an owner registers it: qb relay register",
    )
}

fn failed(error: impl std::fmt::Display) -> LinkEnd {
    link_end("relay_failed", error.to_string())
}

/// A site that is not registered, and that fleets list or that somebody may have claimed.
pub(super) struct Listed {
    id: SiteId,
    /// Without any, only a claim registers it.
    fleets: Vec<Arc<LiveFleet>>,
    /// Its place among the registrations that are being received.
    _slot: Slot<Option<IpAddr>>,
}

impl Listed {
    /// Finds the fleets that may register a site. `from` is the address under which its agent is limited.
    pub(super) async fn find(relay: &Relay, id: SiteId, from: Option<IpAddr>) -> Result<Self, LinkEnd> {
        let mut fleets = Vec::new();
        for fleet in relay.fleets.matching(|fleet| fleet.log().sites().contains_key(&id)) {
            if !relay.store.is_removed(fleet.id, id).await.map_err(failed)? {
                fleets.push(fleet);
            }
        }
        if fleets.is_empty() && relay.claims.open().is_empty() {
            return Err(unknown_site());
        }
        let all = if fleets.is_empty() { REGISTRATIONS_CLAIMED } else { REGISTRATIONS };
        let slot =
            relay.limiters.registrations.reserve(from, from.map_or(all, |_| REGISTRATIONS_ADDRESS), all);
        let _slot = slot.map_err(|_| link_end("full", "too many sites are being registered: try again"))?;
        Ok(Self { id, fleets, _slot })
    }

    /// Reads the site's charter and trust log over a link, verifies them, and registers the site.
    pub(super) async fn register(self, relay: Arc<Relay>, link: Arc<Link>) -> Result<Arc<LiveSite>, LinkEnd> {
        let question = LinkRequest::get(ViewKind::Attestation.path(self.id));
        let response = request::send(&link, question, REGISTER_BY_LINK).await;
        let response =
            response.map_err(|error| link_end("silent", format!("no trust log arrived: {error}")))?;
        let turn = relay.registering.acquire().await.map_err(failed)?;
        let verified = tokio::task::spawn_blocking(move || verify(&response)).await.map_err(failed)?;
        let verified = verified.map_err(|why| link_end("not_believed", why))?;
        drop(turn);
        if verified.trust.site() != self.id {
            return Err(unknown_site());
        }

        let _registry = relay.registry.lock().await;
        // The site's other link may have been faster.
        if let Some(site) = relay.site(&self.id) {
            return Some(site).filter(|site| site.is_served()).ok_or_else(unknown_site);
        }
        let trust = verified.trust.log().to_vec();
        let (verified, snapshot) = PackedSite::with_snapshot(verified);
        let (org, registration) = self.org(&relay, &verified).await?;
        let over_quota = |problem: Problem| link_end("full", problem.detail);
        check_room(&relay, &org, None).map_err(over_quota)?;
        let new = NewSite {
            id: self.id,
            org: org.clone(),
            charter: verified.charter.envelope().to_vec(),
            registration,
            trust,
            snapshot: Some(snapshot),
            signers: Vec::new(),
            now: now(),
        };
        relay.store.register(new).await.map_err(failed)?;
        let site = relay.start_site(Scope::new(org.clone(), self.id), verified, StoredViews::default());
        site.tell(Note::Site);
        relay.note_sso_clients(&site).await.map_err(failed)?;
        tracing::info!(site = %self.id, %org, "a site is registered");
        Ok(site)
    }

    /// The org of the site's fleet if the relay has that, and otherwise that of a claim; and what is stored as its registration.
    async fn org(&self, relay: &Relay, site: &PackedSite) -> Result<(Name, Vec<u8>), LinkEnd> {
        let joined = site.trust.fleet().map(|membership| membership.fleet);
        if let Some(fleet) = self.fleets.iter().find(|fleet| Some(fleet.id) == joined) {
            check(fleet, site, &relay.public).map_err(|why| {
                link_end("unknown_site", format!("the fleet cannot register this site: {why}"))
            })?;
            return Ok((fleet.org.clone(), Vec::new()));
        }
        // `qb` of release 0.3 may have sent entry 0 alone.
        if joined.and_then(|fleet| relay.fleets.get(fleet)).is_some_and(|fleet| fleet.log().head().seq > 0) {
            return Err(unknown_site());
        }
        let at = Millis(now()).max(site.log_time());
        for claim in
            relay.claims.open().into_iter().filter(|claim| claim.covers(&site.trust, &relay.public, at))
        {
            let org = relay.store.org(&claim.org).await.map_err(failed)?;
            let org = org.filter(|org| org.role_of(&claim.key).is_some());
            if org.is_some_and(|org| joined.is_some() || is_key_of_site(site, &org, &claim.key)) {
                return Ok((claim.org, joined.map(|_| CLAIMED.to_vec()).unwrap_or_default()));
            }
        }
        Err(unknown_site())
    }
}

/// Verifies the charter and the trust log in an attestation. Blocks.
fn verify(response: &request::LinkResponse) -> Result<VerifiedSite, String> {
    let unreadable = |_| "the agent did not answer with its site's trust log".to_owned();
    let whole: Attestation = request::decode(response).map_err(unreadable)?;
    // A site whose voters cannot be proven still has to be reached.
    let logs =
        Attestation { founding: None, roster: Vec::new(), voters: Vec::new(), checkpoint: None, ..whole };
    let proof = logs.decode().map_err(|why| why.to_string())?;
    VerifiedSite::verify(&proof.charter, &proof.trust).map_err(|why| why.to_string())
}

/// Checks that a member of a fleet belongs into that fleet's org at the relay with this key. The error has a remedy.
fn check(fleet: &LiveFleet, site: &PackedSite, relay: &PublicKey) -> Result<(), &'static str> {
    let (trusted, membership) = (site.trust.relays().get(relay))
        .zip(site.trust.fleet())
        .ok_or("the site does not trust this relay; an owner adds it: qb relay add")?;
    if trusted.org.as_ref().is_some_and(|org| *org != fleet.org) {
        return Err("the site has signed for another org; an owner registers it: qb relay register");
    }
    // A site from a template names no org. A removed owner must not draw it into theirs with a log that ends before the removal.
    let (log, at) = (fleet.log(), Millis(now()).max(site.log_time()));
    let is_removed = |key: &PublicKey| {
        let role = log
            .people()
            .signatory(key, at)
            .and_then(|who| log.people().role_at(&who.admin, &membership.labels));
        role.is_some() && site.trust.signatory(key, at).is_none()
    };
    let mut keys = log.people().admins().values().flat_map(|admin| admin.keys.keys());
    if trusted.org.is_none() && fleet.lacks_people_of(membership) && keys.any(is_removed) {
        return Err(
            "the relay's log lacks the removal of a person; on a computer that has it: qb fleet repair",
        );
    }
    if fleet.has_unchecked_times_for(membership) {
        return Err(
            "the site has missed an entry whose time this relay could not check; an owner registers it: qb relay register",
        );
    }
    Ok(())
}
