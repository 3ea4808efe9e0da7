//! Takes the whole log of a fleet that this relay has lost or never had.
//!
//! Appending entry by entry would not do. Its sender may not be among the people of the early entries, and for a while the
//! relay would serve people and sites that were removed long ago. So the fleet is not served until the log is complete.

use std::net::IpAddr;

use qb_model::action::{FleetHead, Role};
use qb_model::document::{self, Login};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::key::KeyId;
use qb_model::limits::ISSUED_AHEAD_MS;
use qb_model::{Millis, Nonce, PublicKey};
use qb_portal::Answer;
use qb_portal::fleet_move::restore_nonce;
use qb_portal::view::{FleetRestore, FleetView, Problem};

use super::fleet_entries::{check_quota, refusal};
use super::fleet_register::{find_or_create, no_member};
use super::orgs::check_org_key;
use super::register::refused;
use crate::relay::Relay;
use crate::store::{NewFleet, RESTORING};

/// The key that has signed a login for this relay with this nonce. Its age does not matter: it allows only one log.
fn signer(relay: &Relay, proof: &[u8], nonce: Nonce) -> Option<PublicKey> {
    let id: KeyId = Envelope::parse(proof).ok()?.signatures().first()?.keyid.parse().ok()?;
    let (login, _) = document::open::<Login>(proof, id.kind, &id.key).ok()?;
    (login.server_key == relay.public && login.nonce == nonce).then_some(id.key)
}

/// Appends the entries that a log lacks, and returns it with their envelopes. Blocks.
fn extend(mut log: FleetLog, entries: Vec<String>) -> Result<(FleetLog, Vec<Vec<u8>>), FleetError> {
    let mut new = Vec::new();
    for entry in entries.into_iter().map(String::into_bytes) {
        if !log.contains(&SignedEntry::parse(&entry)?.head()) {
            log.append(&entry)?;
            new.push(entry);
        }
    }
    Ok((log, new))
}

/// Stores a piece of the log of `new`. A fleet that is served already is left as it is, unless it has only entry 0: any
/// colleague's `qb` of release 0.3 may have sent that.
pub(super) async fn restore(
    relay: &Relay,
    new: NewFleet,
    piece: FleetRestore,
    from: Option<IpAddr>,
) -> Answer<FleetView> {
    let (id, org, now) = (new.id, new.org.clone(), new.now);
    let key =
        signer(relay, piece.proof.as_bytes(), restore_nonce(&org, id, piece.head)).ok_or_else(|| {
            refused(
                "The proof is not signed for this relay, org and log.",
                "send what `qb fleet repair` sends",
            )
        })?;
    let fleet = find_or_create(relay, NewFleet { founders: vec![key], ..new }, from).await?;
    let (stored, is_served) = (fleet.log(), fleet.served_since().is_some());
    let length = stored.head().seq + 1;
    if is_served && (length > 1 || piece.entries.is_empty()) {
        return Ok(fleet.view());
    }
    let row = relay.store.org(&org).await?.filter(|row| row.role_of(&key).is_some());
    let row = row.ok_or_else(|| no_member(&org))?;
    check_org_key(relay, &row, &key)?;
    let verify = tokio::task::spawn_blocking(move || extend(FleetLog::clone(&stored), piece.entries));
    let (log, entries) =
        verify.await.map_err(|_| Problem::internal("Verifying the log"))?.map_err(|why| refusal(&why))?;
    if is_served && entries.is_empty() {
        return Ok(fleet.view());
    }
    // The delay of recovery keys is measured by these times.
    if log.entries().iter().any(|signed| signed.entry().issued_ms.since(Millis(now)) > ISSUED_AHEAD_MS) {
        return Err(refused("An entry of the log is dated in the future.", "check the relay's clock"));
    }
    let is_complete = log.contains(&FleetHead { seq: piece.seq, digest: piece.head });
    let who = log.people().signatory(&key, Millis(now));
    if is_complete && !who.is_some_and(|who| who.role == Role::Owner && who.class.is_full()) {
        return Err(refused(
            "Only an owner of all sites may restore a fleet, and not with a browser's or pipeline's key.",
            "ask an owner to run the command",
        ));
    }
    let bytes = entries.iter().map(Vec::len).sum::<usize>();
    check_quota(relay, &fleet, bytes, relay.settings().quota(&org).fleet_mib).await?;
    relay.store.restore_entries(id, (length, entries), if is_complete { now } else { RESTORING }).await?;
    relay.fleet_changed(id).await?;
    if is_complete {
        tracing::info!(fleet = %id, %org, %key, seq = log.head().seq, "the log of a fleet is restored");
    }
    Ok(relay.fleets.stored(id).unwrap_or(fleet).view())
}
