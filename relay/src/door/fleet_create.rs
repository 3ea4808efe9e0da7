//! Creates a fleet in an org, for a new log or for one that is restored.

use std::net::IpAddr;
use std::sync::Arc;

use qb_model::Name;
use qb_portal::Answer;
use qb_portal::view::Problem;

use super::org_keys::check_org_key;
use super::register::{count_signup, may_register, refused};
use crate::fleet::LiveFleet;
use crate::limits::FLEETS_ORG;
use crate::relay::Relay;
use crate::store::NewFleet;

/// The error for keys that may not create a fleet. It has the same words whether the org exists or not.
pub(super) fn no_member(org: &Name) -> Problem {
    let detail = format!("No key that signed may create a fleet in the org {org} at this relay.");
    refused(detail, "ask an owner of the org or the relay's operator for an invitation")
}

/// The stored fleet with this id, which is created if one of its `founders` may do that. `from` is the address under which the
/// client is limited.
pub(super) async fn find_or_create(
    relay: &Relay,
    mut new: NewFleet,
    from: Option<IpAddr>,
) -> Answer<Arc<LiveFleet>> {
    let (id, org) = (new.id, new.org.clone());
    let _turn = relay.registry.lock().await;
    relay.fleets.load(&relay.store, id).await?;
    if relay.fleets.stored(id).is_none() {
        let known = relay.store.org(&org).await?;
        new.founders.retain(|key| known.as_ref().is_none_or(|row| check_org_key(relay, row, key).is_ok()));
        if new.founders.is_empty() || !may_register(relay, &org, known.as_ref(), &new.founders).await? {
            return Err(no_member(&org));
        }
        if relay.fleets.all_stored().iter().filter(|fleet| fleet.org == org).count() >= FLEETS_ORG {
            let detail = format!("The org {org} already has {FLEETS_ORG} fleets.");
            return Err(refused(detail, "ask the relay's operator to remove one"));
        }
        if known.is_none() {
            count_signup(relay, from)?;
        }
        if !relay.store.create_fleet(new).await? {
            return Err(no_member(&org));
        }
        relay.fleet_changed(id).await?;
        tracing::info!(fleet = %id, %org, "a fleet is registered");
    }
    let fleet = relay.fleets.stored(id).map_or_else(|| relay.fleets.require(id), Ok)?;
    if fleet.org != org {
        return Err(refused("This fleet belongs to another org at this relay.", "name that org with --org"));
    }
    Ok(fleet)
}
