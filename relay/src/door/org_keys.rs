//! Whether a key may still act for its org, by what the org's own sites and fleets know of it.

use axum::http::StatusCode;
use qb_model::action::{Action, Role};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::log::FleetLog;
use qb_model::intent::Intent;
use qb_model::key::{KeyId, verify_kind};
use qb_model::trust::KeyUse;
use qb_model::{Millis, PublicKey};
use qb_portal::Answer;
use qb_portal::error::code;
use qb_portal::view::{OrgRole, Problem};

use crate::clock::now;
use crate::relay::Relay;
use crate::site::packed::PackedSite;
use crate::store::OrgRow;

/// Whether the key has signed a site's charter or one of its own trust entries, or an owner of the org has added it there.
/// Any member of the org can register a site that merely lists the key.
pub(crate) fn is_key_of_site(site: &PackedSite, org: &OrgRow, key: &PublicKey) -> bool {
    // Every key in a charter has signed it.
    if site.charter.body().founders.iter().flat_map(|founder| &founder.keys).any(|own| own.key == *key) {
        return true;
    }
    let adds_key = |payload: &[u8]| match Intent::parse(payload).map(|intent| intent.action) {
        Ok(Action::AdminAdd { keys, .. }) => keys.iter().any(|new| new.key == *key),
        Ok(Action::KeyAdd { key: new, .. }) => new.key == *key,
        _ => false,
    };
    for envelope in site.trust.log().iter().filter_map(|entry| Envelope::parse(&entry.envelope).ok()) {
        if envelope.is_derived() {
            continue;
        }
        for line in envelope.signatures() {
            let Ok(id) = line.keyid.parse::<KeyId>() else { continue };
            if id.key == *key
                || (org.role_of(&id.key) == Some(OrgRole::Owner) && adds_key(envelope.payload()))
            {
                // An honest site stores only valid signatures, so one check is enough.
                return verify_kind(id.kind, envelope.purpose(), envelope.payload(), &id.key, &line.sig);
            }
        }
    }
    false
}

/// The same for a fleet: whether the key has signed an entry, or an owner of the org has added it.
fn is_key_of_fleet(log: &FleetLog, org: &OrgRow, key: &PublicKey) -> bool {
    let is_founder = log.get(0).is_some_and(|first| match &first.entry().body {
        Body::Found(founding) => {
            founding.founders.iter().flat_map(|one| &one.keys).any(|own| own.key == *key)
        }
        _ => false,
    });
    // Later entries are stored with their valid signatures only.
    is_founder
        || log.entries().iter().skip(1).any(|signed| {
            let adds_key = match &signed.entry().body {
                Body::People(Change::Add { keys, .. }) => keys.iter().any(|new| new.key == *key),
                Body::People(Change::KeyAdd { key: new, .. }) => new.key == *key,
                _ => false,
            };
            let mut signers = signed.envelope().key_ids();
            signers.any(|id| id.key == *key || (adds_key && org.role_of(&id.key) == Some(OrgRole::Owner)))
        })
}

/// Refuses a key of an org that the org's own sites and fleets know only as removed, expired, or a browser's or pipeline's. Only sites
/// that pass [`is_key_of_site`] count against it, because any site can list any key.
pub(super) fn check_org_key(relay: &Relay, row: &OrgRow, key: &PublicKey) -> Answer<()> {
    let org = &row.name;
    let mut known = relay.all_sites();
    known.retain(|site| {
        site.scope().org() == org && site.verified().trust.key_use(key) == Some(KeyUse::Admin)
    });
    let fleets = relay.fleets.matching(|fleet| fleet.org == *org);
    let at_sites = known.iter().filter_map(|site| {
        let verified = site.verified();
        let who = verified.trust.signatory(key, Millis(now()).max(verified.log_time()));
        who.filter(|who| !relay.fleets.has_revoked(site, who, Role::Viewer))
    });
    let mut current = fleets.iter().filter_map(|fleet| fleet.person(key)).chain(at_sites);
    #[cfg(mutant)]
    if qb_model::mutant::planted("org-keys-last") {
        return Ok(());
    }
    let is_own = || {
        fleets.iter().any(|fleet| is_key_of_fleet(&fleet.log(), row, key))
            || known.iter().any(|site| is_key_of_site(&site.verified(), row, key))
    };
    if current.any(|who| who.class.is_full()) || !is_own() {
        return Ok(());
    }
    let detail = format!(
        "This key cannot act for the org {org}: at the org's sites it is removed, expired, or of class browser or automation."
    );
    let remedy = "use another key of the org, or ask the relay's operator to add one";
    Err(Problem::new(code::KEY_CLASS, StatusCode::FORBIDDEN, "Refused", detail, remedy))
}
