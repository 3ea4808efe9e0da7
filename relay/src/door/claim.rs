//! Takes an owner's [claim](crate::claims). It brings its own signature, since a key cannot log in before a site knows it.

use axum::extract::Request;
use qb_portal::Answer;
use qb_portal::fleet_move::claim_nonce;
use qb_portal::view::{OrgSiteView, SiteClaim};

use super::fleet_entries::read_json;
use super::fleet_restore::signer;
use super::org_keys::check_org_key;
use super::quota;
use super::register::refused;
use crate::claims::Claim;
use crate::clock::{millis, now};
use crate::limits::{CLAIM_BYTES, CLAIM_PROOF_AGE};
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::this_instance::Note;

/// Adds or renews the claim of a request, and returns the sites that its key has in the org.
pub(super) async fn claim(relay: &Relay, request: Request) -> Answer<Vec<OrgSiteView>> {
    let SiteClaim { org, fleet, proof } = read_json(request, CLAIM_BYTES).await?;
    let signed = signer(relay, proof.as_bytes(), claim_nonce(&org, fleet));
    let (key, _) =
        signed.filter(|(_, at)| at.0.abs_diff(now()) <= millis(CLAIM_PROOF_AGE)).ok_or_else(|| {
            refused(
                "The proof is not signed for this relay, org and fleet, or not in the last 15 minutes.",
                "check the clocks of this computer and the relay",
            )
        })?;
    // The same words whether the org exists or not.
    let row = relay.store.org(&org).await?.filter(|row| row.role_of(&key).is_some()).ok_or_else(|| {
        refused(
            format!("Your key does not belong to the org {org} at this relay."),
            "ask the relay's operator for an invitation, and accept it with that key: qb relay org join",
        )
    })?;
    check_org_key(relay, &row, &key)?;
    quota::org_request(relay, &org)?;
    let sites = relay.sites_of(&key);
    let sites = sites.iter().filter(|site| *site.scope().org() == org).map(|site| site_view(site)).collect();
    let claim = Claim { org, key, fleet };
    relay.instance.iter().for_each(|instance| instance.tell(Note::Claim(claim.clone())));
    relay.claims.add(claim);
    Ok(sites)
}

pub(super) fn site_view(site: &LiveSite) -> OrgSiteView {
    OrgSiteView { id: site.id(), name: site.name.clone(), connected: site.links.gateway().is_some() }
}
