//! Stores the checkpoints of a fleet's log, and hands a new reader the newest that suits their key.

use qb_model::fleet::checkpoint::SignedCheckpoint;
use qb_model::fleet::entry::FleetError;
use qb_model::{Millis, PublicKey};
use qb_portal::Answer;
use qb_portal::error::code;
use qb_portal::view::{FleetCheckpointView, Problem};

use super::fleet_entries::{refusal, text};
use crate::clock::now;
use crate::fleet::LiveFleet;
use crate::limits::FLEET_PAGE_BYTES;
use crate::relay::Relay;
use crate::store::{LiveEntries, NewCheckpoint};

/// How many entries of a checkpoint are read at a time.
const BATCH: usize = 64;

/// The response to a checkpoint that does not verify.
pub(super) fn refused_checkpoint(why: &FleetError) -> Problem {
    Problem::refused(code::FLEET_ENTRY, format!("The relay refuses the checkpoint: {why}."), "qb fleet audit")
}

/// Stores a checkpoint if it names exactly the entries that the relay holds, so a stolen key alone can hide none.
pub(super) async fn add(relay: &Relay, fleet: &LiveFleet, envelope: String) -> Answer<()> {
    let (log, now) = (fleet.log(), Millis(now()));
    let signed = SignedCheckpoint::parse(envelope.as_bytes()).map_err(|why| refused_checkpoint(&why))?;
    if signed.head() != log.head() {
        return Err(refusal(&FleetError::Conflict { head: log.head().seq }));
    }
    let checked = signed.check_signer(log.people(), None, now).and_then(|_| signed.check_entries(&log));
    checked.map_err(|why| refused_checkpoint(&why))?;
    let keys = relay.store.checkpoints(fleet.id).await?.into_iter().map(|(key, _)| key);
    let void = keys.filter(|key| log.people().signatory(key, now).is_none()).collect();
    let new =
        NewCheckpoint { key: signed.signer(), envelope: envelope.into_bytes(), live: LiveEntries::of(&log) };
    relay.store.add_checkpoint(new, void).await?;
    fleet.note_checkpoint().await;
    Ok(())
}

/// The newest checkpoint that suits the key `by`, with a page of its entries from number `from` on.
pub(super) async fn newest(
    relay: &Relay,
    fleet: &LiveFleet,
    by: PublicKey,
    from: u64,
) -> Answer<FleetCheckpointView> {
    let mut view = FleetCheckpointView { v: 1, checkpoint: None, entries: Vec::new(), more: false };
    let (stored, log) = (relay.store.checkpoints(fleet.id).await?, fleet.log());
    let suits = |envelope: &[u8]| {
        SignedCheckpoint::parse(envelope)
            .is_ok_and(|it| it.check_signer(log.people(), Some(&by), Millis(now())).is_ok())
    };
    let Some((key, _)) = stored.iter().find(|(_, envelope)| suits(envelope)) else { return Ok(view) };
    let Some((envelope, mut numbers)) = relay.store.checkpoint(fleet.id, *key).await? else {
        return Ok(view);
    };
    view.checkpoint = Some(text(&envelope));
    numbers.retain(|seq| *seq >= from);
    let mut bytes = 0;
    for batch in numbers.chunks(BATCH) {
        for entry in relay.store.fleet_entries_at(fleet.id, batch.to_vec()).await? {
            if bytes >= FLEET_PAGE_BYTES {
                return Ok(FleetCheckpointView { more: true, ..view });
            }
            bytes += entry.len();
            view.entries.push(text(&entry));
        }
    }
    Ok(view)
}
