//! Registers fleets, and the sites that a fleet lists before they are founded.

use std::sync::Arc;

use axum::extract::Request;
use qb_model::fleet::bootstrap;
use qb_model::fleet::log::FleetLog;
use qb_model::{Millis, PublicKey, SiteId};
use qb_portal::Answer;
use qb_portal::limits::FLEET_BATCH;
use qb_portal::view::{FleetCharters, FleetRegistration, FleetView, Problem, RegisteredView};

use super::fleet_create::find_or_create;
use super::fleet_entries::{read_json, read_upload, refusal};
use super::observe;
use super::register::{check_room, refused};
use crate::clock::now;
use crate::fleet::LiveFleet;
use crate::limiter::limited_address;
use crate::limits::FLEET_SMALL_BYTES;
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::packed::PackedSite;
use crate::site::trust::VerifiedSite;
use crate::site::views::StoredViews;
use crate::store::{NewFleet, NewSite};
use crate::this_instance::Note;

/// Creates the fleet of a request. One that exists in this org is left as it is.
pub(super) async fn create(relay: &Relay, request: Request) -> Answer<FleetView> {
    let from = limited_address(observe::client(&request));
    let FleetRegistration { org, entry, restore } = read_json(request, FLEET_SMALL_BYTES).await?;
    let log = FleetLog::new(entry.as_bytes()).map_err(|why| refusal(&why))?;
    let (id, entry, now) = (log.id(), entry.into_bytes(), now());
    if let Some(piece) = restore {
        let new = NewFleet { id, org, entry, founders: Vec::new(), now, is_restoring: true };
        return super::fleet_restore::restore(relay, new, piece, from).await;
    }
    // Every key in entry 0 has signed it.
    let keys = log.people().admins().values().flat_map(|admin| admin.keys.keys().copied());
    let is_full =
        |key: &PublicKey| log.people().signatory(key, Millis(now)).is_some_and(|who| who.class.is_full());
    let founders = Vec::from_iter(keys.filter(is_full));
    let new = NewFleet { id, org, entry, founders, now, is_restoring: false };
    Ok(find_or_create(relay, new, from).await?.view())
}

/// Registers the sites of a request. After an error, those before it stay registered, and the request can be repeated.
pub(super) async fn register_charters(
    relay: &Arc<Relay>,
    fleet: &Arc<LiveFleet>,
    request: Request,
) -> Answer<Vec<RegisteredView>> {
    let (FleetCharters { charters }, _slot) = read_upload(relay, fleet, request).await?;
    if charters.len() > FLEET_BATCH {
        let rule = format!("at most {FLEET_BATCH} charters");
        return Err(Problem::bad_field(
            "charters",
            &charters.len().to_string(),
            rule,
            "send several requests",
        ));
    }
    let (shared, fleet) = (Arc::clone(relay), Arc::clone(fleet));
    let work = async move {
        let mut registered = Vec::new();
        for charter in charters {
            let site = register_charter(&shared, &fleet, charter.into_bytes()).await?;
            registered.push(RegisteredView { v: 1, site, org: fleet.org.clone() });
        }
        Ok(registered)
    };
    // In a task of its own, so that database and memory agree even if the client goes away meanwhile.
    relay.tasks.spawn(work).await.map_err(|_| Problem::internal("Registering the sites"))?
}

async fn register_charter(relay: &Arc<Relay>, fleet: &LiveFleet, charter: Vec<u8>) -> Answer<SiteId> {
    let verified = VerifiedSite::verify(&charter, &[])
        .map_err(|why| refused(why.to_string(), "send what `qb apply` sends"))?;
    let (id, name) = (verified.trust.site(), &verified.charter.body().name);
    if !fleet.log().sites().contains_key(&id) {
        return Err(refused(format!("The fleet log does not list the site {name}."), "run `qb apply` again"));
    }
    // A charter is public. Where people founded the site, they must sign its registration.
    let is_new = verified.charter.body().founders.iter().all(|founder| bootstrap::is_founder(&founder.name));
    if !is_new || !verified.trust.relays().contains_key(&relay.public) {
        return Err(refused(
            format!("The site {name} was not made from a template for this relay."),
            "qb fleet join",
        ));
    }
    let _turn = relay.registry.lock().await;
    match relay.store.site(id, (usize::MAX, u64::MAX)).await? {
        Some(row) if row.org == fleet.org => return Ok(id),
        Some(_) => {
            return Err(refused(format!("The site {name} belongs to another org."), "qb relay register"));
        }
        None => check_room(relay, &fleet.org, None)?,
    }
    let (verified, snapshot) = PackedSite::with_snapshot(verified);
    let new = NewSite {
        id,
        org: fleet.org.clone(),
        charter,
        registration: Vec::new(),
        trust: Vec::new(),
        snapshot: Some(snapshot),
        signers: Vec::new(),
        now: now(),
    };
    relay.store.register(new).await?;
    if relay.site(&id).is_none() {
        relay
            .start_site(Scope::new(fleet.org.clone(), id), verified, StoredViews::default())
            .tell(Note::Site);
    }
    tracing::info!(site = %id, org = %fleet.org, "a site is registered");
    Ok(id)
}
