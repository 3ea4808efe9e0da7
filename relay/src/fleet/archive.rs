//! Memory holds only the entries of a fleet's log that are in force. This reads a fleet without the others, and reads those
//! when a person or a site that was offline asks for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use qb_model::Digest;
use qb_model::action::FleetHead;
use qb_model::fleet::entry::SignedEntry;
use qb_model::fleet::log::{FleetLog, Retention};
use qb_model::fleet::queue::MAX_OPEN;
use qb_model::fleet::sync::Want;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;

use super::{LiveFleet, damaged};
use crate::clock::now;
use crate::limits::{ARCHIVE_READS, FLEET_PAGE_BYTES};
use crate::store::{FleetRevision, LiveEntries, RESTORING, Store, StoreError};

/// How many entries are read from the archive at a time. Each has at most 64 KiB.
const BATCH: u64 = 64;

/// Verifies and appends stored entries. Returns whether that has archived others. Blocks.
pub(super) fn append_stored(
    log: &mut FleetLog,
    entries: &[Vec<u8>],
    is_restoring: bool,
) -> Result<bool, StoreError> {
    let (id, mut has_archived) = (log.id(), false);
    for entry in entries {
        // The checkpoint at the end of a restore decides whether entries may be missing.
        let appended = match is_restoring {
            true => log.append_kept(entry).map(|_| Vec::new()),
            false => log.append_and_compact(entry, Retention::USUAL),
        };
        has_archived |= !appended.map_err(|why| damaged(id, why))?.is_empty();
    }
    Ok(has_archived)
}

/// When an order expires, in milliseconds since 1970, if it is a rollout that sites may still start.
fn open_rollout(signed: &SignedEntry) -> Option<u64> {
    signed
        .order()
        .filter(|order| order.rollout.is_some())
        .map(|order| order.expires_ms.0)
        .filter(|at| *at >= now())
}

impl LiveFleet {
    /// Reads and verifies a stored fleet; none if there is none. Only a log that was never compacted is read whole.
    pub(super) async fn open(store: &Store, id: Digest) -> Result<Option<Arc<Self>>, StoreError> {
        let live = store.live_entries(id).await?;
        let nothing = FleetRevision { made: 0, entries: u64::MAX, results: u64::MAX };
        let Some(row) = store.fleet(id, nothing).await? else { return Ok(None) };
        let live = store.fleet_entries_at(id, live).await?;
        let resumed =
            spawn_blocking(move || FleetLog::resume(id, live)).await.map_err(|_| StoreError::Lost)?;
        let (mut log, mut has_archived) = (resumed.map_err(|why| damaged(id, why))?, false);
        while log.head().seq + 1 < row.revision.entries {
            let next = log.head().seq + 1;
            let batch = store.fleet_entries(id, next..row.revision.entries, 4 * BATCH).await?;
            if batch.is_empty() {
                return Err(damaged(id, format_args!("it lacks entry {next}")));
            }
            let entries = Vec::from_iter(batch.into_iter().map(|(_, envelope)| envelope));
            let is_restoring = row.revision.made == RESTORING;
            let verify =
                move || append_stored(&mut log, &entries, is_restoring).map(|archived| (log, archived));
            let (longer, archived) = spawn_blocking(verify).await.map_err(|_| StoreError::Lost)??;
            (log, has_archived) = (longer, has_archived || archived);
        }
        let mut results = Vec::new();
        for expires in BTreeSet::from_iter(log.entries().iter().filter_map(|signed| open_rollout(signed))) {
            results.extend(store.results_expiring(id, expires).await?);
        }
        let fleet = Arc::new(Self {
            id,
            name: log.name().clone(),
            org: row.org,
            log: watch::Sender::new(Arc::new(log)),
            results: watch::Sender::default(),
            revision: Mutex::new(row.revision),
            parts: tokio::sync::Mutex::default(),
            copies: super::copies::Copies::default(),
            archive_reads: Arc::new(Semaphore::new(ARCHIVE_READS)),
            without_archive: Mutex::default(),
        });
        let shared = Arc::clone(&fleet);
        spawn_blocking(move || shared.add_results(&results)).await.map_err(|_| StoreError::Lost)?;
        if has_archived {
            fleet.record_live_entries(store).await;
        }
        Ok(Some(fleet))
    }

    /// Stores which entries are in force. A failure only makes the next start read more.
    pub(super) async fn record_live_entries(&self, store: &Store) {
        if let Err(error) = store.set_live_entries(LiveEntries::of(&self.log())).await {
            tracing::warn!(fleet = %self.name, %error, "cannot record which entries of the fleet's log are archived");
        }
    }

    /// The envelopes from a sequence number on, up to the first that makes a page full.
    pub(crate) async fn page(
        &self,
        store: &Store,
        log: &FleetLog,
        mut from: u64,
    ) -> Result<Vec<Vec<u8>>, StoreError> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        let mut has_room_after = |envelope: Vec<u8>| {
            bytes += envelope.len();
            page.push(envelope);
            bytes < FLEET_PAGE_BYTES
        };
        let complete_from = log.complete_from();
        while from < complete_from {
            let batch = store.fleet_entries(self.id, from..complete_from, BATCH).await?;
            from = batch.last().map_or(complete_from, |(seq, _)| seq + 1);
            if !batch.into_iter().all(|(_, envelope)| has_room_after(envelope)) {
                return Ok(page);
            }
        }
        for signed in (from..=log.head().seq).filter_map(|seq| log.get(seq)) {
            if !has_room_after(signed.to_bytes()) {
                break;
            }
        }
        Ok(page)
    }

    pub(super) async fn archived(
        &self,
        store: &Store,
        numbers: Vec<u64>,
    ) -> Result<Vec<SignedEntry>, StoreError> {
        if numbers.is_empty() {
            return Ok(Vec::new());
        }
        let stored = store.fleet_entries_at(self.id, numbers).await?;
        stored.iter().map(|bytes| SignedEntry::parse(bytes).map_err(|why| damaged(self.id, why))).collect()
    }

    /// Whether this is or was the head of `log`, by the archive if need be.
    pub(crate) async fn has_entry(
        &self,
        store: &Store,
        log: &FleetLog,
        head: &FleetHead,
    ) -> Result<bool, StoreError> {
        let archived =
            self.archived(store, Vec::from_iter(log.is_archived(head.seq).then_some(head.seq))).await?;
        Ok(log.contains(head) || archived.iter().any(|signed| signed.head() == *head))
    }

    /// The archived entries that the next offer to a site may need.
    pub(super) async fn archived_for(
        &self,
        store: &Store,
        log: &FleetLog,
        want: &Want,
    ) -> Result<BTreeMap<u64, SignedEntry>, StoreError> {
        let next = (1..=BATCH).map(|ahead| want.head.seq.saturating_add(ahead));
        let numbers =
            next.chain(want.parts.iter().copied().take(MAX_OPEN)).filter(|seq| log.is_archived(*seq));
        let entries = self.archived(store, numbers.collect()).await?;
        Ok(entries.into_iter().map(|signed| (signed.entry().seq, signed)).collect())
    }

    /// Reads the results of those of these orders that are archived rollouts and have not expired. A site that was offline
    /// may wait for them, if what replaces the order has halted.
    pub(super) async fn recall_rollouts(
        &self,
        store: &Store,
        mut orders: Vec<u64>,
    ) -> Result<(), StoreError> {
        let log = self.log();
        orders.retain(|seq| log.is_archived(*seq) && self.results.borrow().entry(&log, *seq).is_none());
        for signed in self.archived(store, orders).await? {
            let Some(expires) = open_rollout(&signed) else { continue };
            // First, so that a result which is stored meanwhile is not skipped.
            self.results.send_modify(|results| results.recall(signed));
            match store.results_expiring(self.id, expires).await {
                Ok(stored) => self.add_results(&stored),
                Err(error) => {
                    self.results.send_modify(|results| results.forget_archived(&log));
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}
