//! The archive of a fleet's log: reading entries from it, which of them are in force, and the checkpoints that say so.

use std::collections::BTreeSet;
use std::ops::Range;

use qb_model::fleet::entry::SignedEntry;
use qb_model::fleet::log::FleetLog;
use qb_model::{Digest, PublicKey};

use super::sql::{Db, Row, damaged, values};
use super::{Store, StoreError};

/// The time of creation of a fleet whose log has not arrived in full.
pub(crate) const RESTORING: u64 = 0;

/// The entries that a compacted log holds.
pub(crate) struct LiveEntries {
    fleet: Digest,
    head: (u64, Digest),
    /// Their sequence numbers, encoded.
    numbers: Vec<u8>,
    bytes: u64,
    /// The roots of their parts.
    roots: BTreeSet<Digest>,
}

/// A verified checkpoint.
pub(crate) struct NewCheckpoint {
    pub(crate) key: PublicKey,
    pub(crate) envelope: Vec<u8>,
    pub(crate) live: LiveEntries,
}

impl LiveEntries {
    pub(crate) fn of(log: &FleetLog) -> Self {
        let numbers = Vec::from_iter(log.entries().iter().map(|signed| signed.entry().seq));
        Self {
            fleet: log.id(),
            head: (log.head().seq, log.head().digest),
            numbers: postcard::to_vec(&numbers).unwrap_or_default(),
            bytes: log.entries().iter().map(|signed| signed.to_bytes().len() as u64).sum(),
            roots: log.entries().iter().filter_map(|signed| signed.order()?.parts).collect(),
        }
    }

    /// Whether the database has the head. It may have lost commits, and got others with the same numbers since.
    fn is_stored(&self, db: &mut Db<'_>) -> Result<bool, StoreError> {
        let stored = entry(db, self.fleet, self.head.0)?.and_then(|bytes| SignedEntry::parse(&bytes).ok());
        Ok(stored.is_some_and(|signed| signed.digest() == self.head.1))
    }
}

fn numbers(row: &Row, at: usize) -> Result<Vec<u64>, StoreError> {
    postcard::from_bytes(&row.bytes(at)?).map_err(|_| damaged(at, "a list of entries"))
}

fn entry(db: &mut Db<'_>, fleet: Digest, seq: u64) -> Result<Option<Vec<u8>>, StoreError> {
    let sql = "SELECT envelope FROM fleet_entries WHERE fleet = ?1 AND seq = ?2";
    Ok(db.all(sql, values![fleet, seq], |row| row.bytes(0))?.pop())
}

pub(super) fn put_live(db: &mut Db<'_>, live: &LiveEntries) -> Result<(), StoreError> {
    if !live.is_stored(db)? {
        return Ok(());
    }
    let mut bytes = live.bytes;
    for root in &live.roots {
        let sql = "SELECT coalesce(max(CAST(length(parts) AS BIGINT)), 0) FROM fleet_parts WHERE fleet = ?1 AND root = ?2";
        bytes += db.count(sql, values![live.fleet, *root])?;
    }
    let total = db.count("SELECT coalesce(max(bytes), 0) FROM fleets WHERE id = ?1", values![live.fleet])?;
    let sql = "UPDATE fleets SET live = ?2, live_seq = ?3, archived = ?4 WHERE id = ?1 AND live_seq < ?3";
    db.execute(sql, values![live.fleet, &live.numbers, live.head.0, total.saturating_sub(bytes)]).map(drop)
}

pub(super) fn put_checkpoint(db: &mut Db<'_>, new: &NewCheckpoint) -> Result<(), StoreError> {
    let sql = "INSERT INTO fleet_checkpoints (fleet, key, seq, envelope, live) VALUES (?1, ?2, ?3, ?4, ?5)
               ON CONFLICT (fleet, key) DO UPDATE SET seq = ?3, envelope = ?4, live = ?5 WHERE fleet_checkpoints.seq <= ?3";
    if new.live.is_stored(db)? {
        db.execute(sql, values![new.live.fleet, new.key, new.live.head.0, &new.envelope, &new.live.numbers])?;
    }
    Ok(())
}

impl Store {
    /// The envelopes of the first `limit` entries in a range of sequence numbers. A restored log may lack some.
    pub(crate) async fn fleet_entries(
        &self,
        fleet: Digest,
        range: Range<u64>,
        limit: u64,
    ) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let sql = "SELECT seq, envelope FROM fleet_entries WHERE fleet = ?1 AND seq >= ?2 AND seq < ?3 ORDER BY seq LIMIT ?4";
        self.read(move |db| {
            db.all(sql, values![fleet, range.start, range.end, limit], |row| {
                Ok((row.number(0)?, row.bytes(1)?))
            })
        })
        .await
    }

    /// The envelopes of those of these entries that are stored.
    pub(crate) async fn fleet_entries_at(
        &self,
        fleet: Digest,
        numbers: Vec<u64>,
    ) -> Result<Vec<Vec<u8>>, StoreError> {
        self.read(move |db| numbers.iter().filter_map(|seq| entry(db, fleet, *seq).transpose()).collect())
            .await
    }

    /// The numbers of the entries that were in force when the log was last compacted; only 0 if it never was.
    pub(crate) async fn live_entries(&self, fleet: Digest) -> Result<Vec<u64>, StoreError> {
        let sql = "SELECT live FROM fleets WHERE id = ?1 AND live IS NOT NULL";
        let found = self.read(move |db| db.all(sql, values![fleet], |row| numbers(row, 0))).await;
        Ok(found?.pop().unwrap_or_else(|| vec![0]))
    }

    /// Records which entries are in force. All others, and their parts, count as archived from then on.
    pub(crate) async fn set_live_entries(&self, live: LiveEntries) -> Result<(), StoreError> {
        self.write(move |db| put_live(db, &live)).await
    }

    /// The number from which every entry of a fleet is stored; 0 if all are.
    pub(crate) async fn complete_from(&self, fleet: Digest) -> Result<u64, StoreError> {
        let sql = "SELECT coalesce(max(e.seq), 0) FROM fleet_entries e WHERE e.fleet = ?1
                   AND NOT EXISTS (SELECT 1 FROM fleet_entries p WHERE p.fleet = e.fleet AND p.seq = e.seq - 1)";
        self.read(move |db| db.count(sql, values![fleet])).await
    }

    /// Stores verified entries that are not in force, by their numbers. Those that are stored already stay as they are.
    pub(crate) async fn add_archived(
        &self,
        fleet: Digest,
        entries: Vec<(u64, Vec<u8>)>,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            let count = "UPDATE fleets SET bytes = bytes + ?2, archived = archived + ?2 WHERE id = ?1";
            // This locks the fleet's row, so that instances take turns.
            db.execute(count, values![fleet, 0_usize])?;
            let sql =
                "INSERT INTO fleet_entries (fleet, seq, envelope) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
            let mut bytes = 0;
            for (seq, envelope) in &entries {
                if db.execute(sql, values![fleet, *seq, envelope])? > 0 {
                    bytes += envelope.len();
                }
            }
            db.execute(count, values![fleet, bytes]).map(drop)
        })
        .await
    }

    /// The bytes of a fleet's archived entries and parts.
    pub(crate) async fn archived_bytes(&self, id: Digest) -> Result<u64, StoreError> {
        let sql = "SELECT coalesce(max(archived), 0) FROM fleets WHERE id = ?1";
        self.read(move |db| db.count(sql, values![id])).await
    }

    /// The results that expire at this time, in milliseconds since 1970.
    pub(crate) async fn results_expiring(&self, fleet: Digest, at: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        let sql = "SELECT result FROM fleet_results WHERE expires_ms = ?2 AND fleet = ?1";
        self.read(move |db| db.all(sql, values![fleet, at], |row| row.bytes(0))).await
    }

    /// The keys and envelopes of a fleet's checkpoints, newest first.
    pub(crate) async fn checkpoints(&self, fleet: Digest) -> Result<Vec<(PublicKey, Vec<u8>)>, StoreError> {
        let sql = "SELECT key, envelope FROM fleet_checkpoints WHERE fleet = ?1 ORDER BY seq DESC, key";
        self.read(move |db| db.all(sql, values![fleet], |row| Ok((PublicKey(row.id(0)?), row.bytes(1)?))))
            .await
    }

    /// The envelope of a key's checkpoint, and the numbers of the entries that it names.
    pub(crate) async fn checkpoint(
        &self,
        fleet: Digest,
        key: PublicKey,
    ) -> Result<Option<(Vec<u8>, Vec<u64>)>, StoreError> {
        let sql = "SELECT envelope, live FROM fleet_checkpoints WHERE fleet = ?1 AND key = ?2";
        self.read(move |db| {
            Ok(db.all(sql, values![fleet, key], |row| Ok((row.bytes(0)?, numbers(row, 1)?)))?.pop())
        })
        .await
    }

    /// Stores a checkpoint in place of its key's earlier one, and deletes those of the keys in `void`.
    pub(crate) async fn add_checkpoint(
        &self,
        new: NewCheckpoint,
        void: Vec<PublicKey>,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            for key in &void {
                db.execute(
                    "DELETE FROM fleet_checkpoints WHERE fleet = ?1 AND key = ?2",
                    values![new.live.fleet, *key],
                )?;
            }
            put_checkpoint(db, &new)
        })
        .await
    }

    /// Deletes what an unfinished restore has stored after entry 0, which has `bytes`.
    pub(crate) async fn restart_restore(&self, fleet: Digest, bytes: usize) -> Result<(), StoreError> {
        self.write(move |db| {
            let sql = "UPDATE fleets SET entries = 1, bytes = ?3 WHERE id = ?1 AND made_ms = ?2";
            if db.execute(sql, values![fleet, RESTORING, bytes])? > 0 {
                db.execute("DELETE FROM fleet_entries WHERE fleet = ?1 AND seq > 0", values![fleet])?;
            }
            Ok(())
        })
        .await
    }
}
