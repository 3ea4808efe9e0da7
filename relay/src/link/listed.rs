//! Registers a site when its agent connects, if a fleet lists it. So sites return by themselves to a relay that has lost them,
//! and follow their fleet to another one.
//!
//! Both sides must have signed: the fleet's log lists the site, and the site's trust log names that fleet and this relay. The
//! relay reads that log by a request which agents of every release with fleets answer.

use std::net::IpAddr;
use std::sync::Arc;

use qb_model::attest::Attestation;
use qb_model::{Millis, PublicKey, SiteId};
use qb_portal::view::Problem;

use super::end::{LinkEnd, link_end};
use super::request::{self, LinkRequest};
use crate::clock::now;
use crate::door::register::check_room;
use crate::fleet::LiveFleet;
use crate::limiter::Slot;
use crate::limits::{REGISTER_BY_LINK, REGISTRATIONS, REGISTRATIONS_ADDRESS};
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::packed::PackedSite;
use crate::site::trust::VerifiedSite;
use crate::site::views::{StoredViews, ViewKind};
use crate::site::{Link, LiveSite};
use crate::store::NewSite;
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

/// A site that is not registered, and that fleets list.
pub(super) struct Listed {
    id: SiteId,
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
        if fleets.is_empty() {
            return Err(unknown_site());
        }
        let own = from.map_or(REGISTRATIONS, |_| REGISTRATIONS_ADDRESS);
        let slot = relay.limiters.registrations.reserve(from, own, REGISTRATIONS);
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
        let joined = verified.trust.fleet().filter(|_| verified.trust.site() == self.id).map(|it| it.fleet);
        let fleet = self.fleets.iter().find(|fleet| Some(fleet.id) == joined).ok_or_else(unknown_site)?;
        check(fleet, &verified, &relay.public)
            .map_err(|why| link_end("unknown_site", format!("the fleet cannot register this site: {why}")))?;

        let _registry = relay.registry.lock().await;
        // The site's other link may have been faster.
        if let Some(site) = relay.site(&self.id) {
            return Some(site).filter(|site| site.is_served()).ok_or_else(unknown_site);
        }
        let over_quota = |problem: Problem| link_end("full", problem.detail);
        check_room(&relay, &fleet.org, None).map_err(over_quota)?;
        let trust = verified.trust.log().to_vec();
        let (verified, snapshot) = PackedSite::with_snapshot(verified);
        let new = NewSite {
            id: self.id,
            org: fleet.org.clone(),
            charter: verified.charter.envelope().to_vec(),
            registration: Vec::new(),
            trust,
            snapshot: Some(snapshot),
            signers: Vec::new(),
            now: now(),
        };
        relay.store.register(new).await.map_err(failed)?;
        let site = relay.start_site(Scope::new(fleet.org.clone(), self.id), verified, StoredViews::default());
        site.tell(Note::Site);
        relay.note_sso_clients(&site).await.map_err(failed)?;
        tracing::info!(site = %self.id, org = %fleet.org, fleet = %fleet.id, "a site is registered");
        Ok(site)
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
fn check(fleet: &LiveFleet, site: &VerifiedSite, relay: &PublicKey) -> Result<(), &'static str> {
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
