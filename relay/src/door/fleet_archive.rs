//! Takes the archived entries that a restored log lacks, from the newest backwards. Each piece must lead to the entries that
//! the relay has, so the fleet is served meanwhile, and any computer that has the entries can add them at any time.

use axum::extract::Request;
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_portal::Answer;
use qb_portal::fleet_move::log_until;
use qb_portal::view::{FleetArchive, FleetArchiveView, Problem};

use super::fleet_entries::{Room, check_quota, read_upload, refusal};
use crate::fleet::LiveFleet;
use crate::relay::Relay;

/// The numbers and envelopes of those `entries` that lead to `oldest` and that `live` does not hold. Blocks.
fn proved(live: &FleetLog, oldest: &[u8], entries: &[String]) -> Result<Vec<(u64, Vec<u8>)>, FleetError> {
    let oldest = SignedEntry::parse(oldest)?;
    let entries: Vec<SignedEntry> =
        entries.iter().map(|entry| SignedEntry::parse(entry.as_bytes())).collect::<Result<_, _>>()?;
    let log = log_until(live, &oldest)?.with_history(&entries)?;
    let is_new = |seq: u64| seq < oldest.entry().seq && live.is_archived(seq);
    let new = log.entries().iter().filter(|signed| is_new(signed.entry().seq));
    Ok(new.map(|signed| (signed.entry().seq, signed.to_bytes())).collect())
}

/// Stores those entries of a request that come just before the ones that the relay has without a gap.
pub(super) async fn add(relay: &Relay, fleet: &LiveFleet, request: Request) -> Answer<FleetArchiveView> {
    let (FleetArchive { entries }, _slot) = read_upload(relay, fleet, request).await?;
    Ok(FleetArchiveView { v: 1, complete_from: add_entries(relay, fleet, entries).await? })
}

/// The same for envelopes from anywhere. Returns the number from which the relay then has every entry.
pub(crate) async fn add_entries(relay: &Relay, fleet: &LiveFleet, entries: Vec<String>) -> Answer<u64> {
    let complete_from = relay.store.complete_from(fleet.id).await?;
    let oldest = relay.store.fleet_entries_at(fleet.id, vec![complete_from]).await?.pop();
    let Some(oldest) = oldest.filter(|_| complete_from > 0 && !entries.is_empty()) else {
        return Ok(complete_from);
    };
    let live = fleet.log();
    let verified = tokio::task::spawn_blocking(move || proved(&live, &oldest, &entries)).await;
    let new =
        verified.map_err(|_| Problem::internal("Verifying the archive"))?.map_err(|why| refusal(&why))?;
    let bytes = new.iter().map(|(_, envelope)| envelope.len()).sum::<usize>();
    check_quota(relay, fleet, (bytes, Room::Archive), relay.settings().quota(&fleet.org).fleet_mib).await?;
    relay.store.add_archived(fleet.id, new).await?;
    fleet.wake_sites();
    Ok(relay.store.complete_from(fleet.id).await?)
}
