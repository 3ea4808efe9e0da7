//! Takes the log of a fleet that this relay has lost or never had.
//!
//! Appending entry by entry would not do. Its sender may not be among the people of the early entries, and for a while the
//! relay would serve people and sites that were removed long ago. So the fleet is not served until the log is complete.
//! Archived entries may be missing, if a checkpoint says that none of those is in force. `fleet_archive` takes them afterwards.

use std::net::IpAddr;

use qb_model::action::FleetHead;
use qb_model::document::{self, Login};
use qb_model::envelope::Envelope;
use qb_model::fleet::checkpoint::SignedCheckpoint;
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::key::KeyId;
use qb_model::limits::ISSUED_AHEAD_MS;
use qb_model::{Millis, Nonce, PublicKey};
use qb_portal::Answer;
use qb_portal::fleet_move::restore_nonce;
use qb_portal::view::{FleetPartialLog, FleetRestore, FleetView, Problem};

use super::fleet_checkpoints::refused_checkpoint;
use super::fleet_create::{find_or_create, no_member};
use super::fleet_entries::{Room, check_quota, refusal};
use super::org_keys::check_org_key;
use super::register::refused;
use crate::relay::Relay;
use crate::store::{LiveEntries, NewCheckpoint, NewFleet, RESTORING};

/// The key that has signed a login for this relay with this nonce, and the time in that login.
pub(super) fn signer(relay: &Relay, proof: &[u8], nonce: Nonce) -> Option<(PublicKey, Millis)> {
    let id: KeyId = Envelope::parse(proof).ok()?.signatures().first()?.keyid.parse().ok()?;
    let (login, _) = document::open::<Login>(proof, id.kind, &id.key).ok()?;
    (login.server_key == relay.public && login.nonce == nonce).then_some((id.key, login.issued_ms))
}

/// Sequence numbers and envelopes.
type Entries = Vec<(u64, Vec<u8>)>;

/// Appends the entries that a log lacks, and returns it with those. Blocks.
fn extend(
    mut log: FleetLog,
    entries: Vec<String>,
    is_partial: bool,
) -> Result<(FleetLog, Entries), FleetError> {
    let mut new = Vec::new();
    for entry in entries.into_iter().map(String::into_bytes) {
        if !log.contains(&SignedEntry::parse(&entry)?.head()) {
            let seq = if is_partial { log.append_kept(&entry) } else { log.append(&entry) }?.entry().seq;
            new.push((seq, entry));
        }
    }
    Ok((log, new))
}

/// Checks that a log with gaps has all entries in force, by the word of somebody with the rights of `key`. Blocks.
fn vouched(
    log: &FleetLog,
    envelope: String,
    live: &[u64],
    key: PublicKey,
    now: Millis,
) -> Result<NewCheckpoint, FleetError> {
    let signed = SignedCheckpoint::parse(envelope.as_bytes())?;
    let live =
        FleetLog::resume(log.id(), live.iter().filter_map(|seq| log.get(*seq)).map(SignedEntry::to_bytes))?;
    if signed.head() != log.head() || live.head() != log.head() {
        return Err(FleetError::Conflict { head: log.head().seq });
    }
    signed.check_entries(&live)?;
    signed.check_signer(live.people(), Some(&key), now)?;
    Ok(NewCheckpoint { key: signed.signer(), envelope: envelope.into_bytes(), live: LiveEntries::of(&live) })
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
    // The age of the proof does not matter, since it allows only one log.
    let (key, _) =
        signer(relay, piece.proof.as_bytes(), restore_nonce(&org, id, piece.head)).ok_or_else(|| {
            refused(
                "The proof is not signed for this relay, org and log.",
                "send what `qb fleet repair` sends",
            )
        })?;
    let first_bytes = new.entry.len();
    let mut fleet = find_or_create(relay, NewFleet { founders: vec![key], ..new }, from).await?;
    let is_served = fleet.served_since().is_some();
    if is_served && (fleet.log().head().seq > 0 || piece.entries.is_empty()) {
        return Ok(fleet.view());
    }
    let row = relay.store.org(&org).await?.filter(|row| row.role_of(&key).is_some());
    let row = row.ok_or_else(|| no_member(&org))?;
    check_org_key(relay, &row, &key)?;
    // What an earlier attempt has left out cannot be filled in.
    let after = piece.partial.as_ref().map(|partial| partial.after);
    if after.map_or_else(|| fleet.log().complete_from() > 0, |after| after == 0) {
        relay.store.restart_restore(id, first_bytes).await?;
        relay.fleet_changed(id).await?;
        fleet = relay.fleets.stored(id).unwrap_or(fleet);
    }
    let stored = fleet.log();
    let length = stored.head().seq + 1;
    if after.is_some_and(|after| after != stored.head().seq) {
        return Err(refused("Somebody else restores this fleet at the same time.", "repeat the command"));
    }
    let verify =
        tokio::task::spawn_blocking(move || extend(FleetLog::clone(&stored), piece.entries, after.is_some()));
    let (log, entries) =
        verify.await.map_err(|_| Problem::internal("Verifying the log"))?.map_err(|why| refusal(&why))?;
    if is_served && entries.is_empty() {
        return Ok(fleet.view());
    }
    // The delay of recovery keys is measured by these times.
    if log.entries().iter().any(|signed| signed.entry().issued_ms.since(Millis(now)) > ISSUED_AHEAD_MS) {
        return Err(refused("An entry of the log is dated in the future.", "check the relay's clock"));
    }
    let is_complete = log.contains(&FleetHead { seq: piece.seq, digest: piece.head })
        && piece
            .partial
            .as_ref()
            .map_or_else(|| log.complete_from() == 0, |partial| partial.checkpoint.is_some());
    let seq = log.head().seq;
    if is_complete && !log.people().is_full_owner(&key, Millis(now)) {
        return Err(refused(
            "Only an owner of all sites may restore a fleet, and not with a browser's or pipeline's key.",
            "ask an owner to run the command",
        ));
    }
    let checkpoint = match piece.partial {
        Some(FleetPartialLog { checkpoint: Some(envelope), live, .. }) if is_complete => {
            let verify =
                tokio::task::spawn_blocking(move || vouched(&log, envelope, &live, key, Millis(now)));
            let verified = verify.await.map_err(|_| Problem::internal("Verifying the checkpoint"))?;
            Some(verified.map_err(|why| refused_checkpoint(&why))?)
        }
        _ => None,
    };
    let bytes = entries.iter().map(|(_, entry)| entry.len()).sum::<usize>();
    check_quota(relay, &fleet, (bytes, Room::InForce), relay.settings().quota(&org).fleet_mib).await?;
    relay
        .store
        .restore_entries(id, (length, entries), if is_complete { now } else { RESTORING }, checkpoint)
        .await?;
    relay.fleet_changed(id).await?;
    if is_complete {
        tracing::info!(fleet = %id, %org, %key, seq, "the log of a fleet is restored");
    }
    Ok(relay.fleets.stored(id).unwrap_or(fleet).view())
}
