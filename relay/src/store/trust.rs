//! The trust logs of sites.
//!
//! A site's own entries are rows of `trust`. A fleet's changes of people are in the log of each of its sites, so they are
//! stored once, in `trust_shared`. Each of those rows names the one before it. A site then needs one row of `trust_places`,
//! with the newest of them and a few bytes for each. Parents are not stored: they follow from the entries before.
//!
//! Any entry may also be a row of `trust`, as releases up to 0.3 wrote it. Such a log is converted when it next grows.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::trust::{TrustEntry, has_head};
use qb_model::{Digest, SiteId};

use super::StoreError;
use super::site_rows::revise;
use super::sql::{Db, Row, damaged, values};

mod shared;
#[cfg(test)]
mod tests;

pub(crate) use shared::SharedEntries;
use shared::{Numbered, Place, SEQUENCES, Sequence, is_of_fleet, link, partition, sequence};

/// The length of the trust log of the site `?1`.
pub(super) const LENGTH: &str =
    "SELECT coalesce(max(n), 0) FROM (SELECT max(seq) + 1 AS n FROM trust WHERE site = ?1
                                 UNION ALL SELECT next_seq FROM trust_places WHERE site = ?1) AS ends";

/// A log with fewer entries of a fleet keeps them as rows of its own, which are cheaper to append to.
const SHARED_FROM: usize = 16;
/// The most bytes of an encoded [`Place`].
const PLACE_BYTES: usize = 30;

/// The stored entries from number `from` of the history on. A placeholder has the number of the first entry that it stands for.
///
/// # Errors
/// The database fails or is damaged, or the site is removed meanwhile.
pub(super) fn read(db: &mut Db<'_>, site: SiteId, from: usize) -> Result<Vec<TrustEntry>, StoreError> {
    // One query, since another instance may move entries from one table to the other.
    let sql = "SELECT seq, entry, NULL FROM trust WHERE site = ?1 AND (seq >= ?2
                   OR EXISTS (SELECT 1 FROM trust_places WHERE site = ?1 AND next_seq > ?2))
               UNION ALL SELECT entries, places, newest FROM trust_places WHERE site = ?1 AND next_seq > ?2";
    // By number, each with whether it is shared.
    let mut all = BTreeMap::<u64, (TrustEntry, bool)>::new();
    for row in db.query(sql, values![site, from])? {
        if row.optional(2, Row::id)?.is_some() {
            for (seq, entry) in read_shared(db, &row)?.numbered() {
                all.entry(seq).or_insert((entry, true));
            }
        } else {
            all.insert(row.number(0)?, (decode_entry(&row)?, false));
        }
    }
    let earlier = all.range(..from as u64).count();
    Ok(link(site, all.into_values()).split_off(earlier))
}

/// The whole stored log as [`SharedEntries::split`] divides it, without a copy of the fleet's entries. If another instance
/// writes meanwhile, the two parts may not belong together.
///
/// # Errors
/// As [`read`].
pub(super) fn read_split(
    db: &mut Db<'_>,
    site: SiteId,
) -> Result<(Vec<TrustEntry>, SharedEntries), StoreError> {
    let own =
        db.all("SELECT seq, entry FROM trust WHERE site = ?1 ORDER BY seq", values![site], decode_entry)?;
    if own.iter().any(is_of_fleet) {
        return Ok(SharedEntries::split(&read(db, site, 0)?));
    }
    match db.first("SELECT entries, places, newest FROM trust_places WHERE site = ?1", values![site])? {
        Some(row) => Ok((own, read_shared(db, &row)?)),
        None => Ok((own, SharedEntries::of(&[]))),
    }
}

/// The entry in a row that begins with its number and its bytes.
fn decode_entry(row: &Row) -> Result<TrustEntry, StoreError> {
    postcard::from_bytes(&row.bytes(1)?).map_err(|_| damaged(1, "entry of a trust log"))
}

/// The places in a row that begins with their number and their bytes.
fn decode_places(row: &Row) -> Result<Vec<Place>, StoreError> {
    let most = (row.number(0)? as usize).saturating_add(1).saturating_mul(PLACE_BYTES);
    let plain = zstd::bulk::decompress(&row.bytes(1)?, most).ok();
    plain
        .and_then(|plain| postcard::from_bytes(&plain).ok())
        .ok_or_else(|| damaged(1, "places in a trust log"))
}

/// The shared entries of a row that has the columns `entries`, `places` and `newest`. They are read only if no site has
/// them in memory.
fn read_shared(db: &mut Db<'_>, row: &Row) -> Result<SharedEntries, StoreError> {
    let (places, newest) = (decode_places(row)?, row.id(2)?);
    let entries = SEQUENCES.get(&newest).map_or_else(|| read_sequence(db, newest), Ok)?;
    if entries.len() != places.len() || entries.last().is_none_or(|last| last.id != newest) {
        return Err(StoreError::Failed("it lacks a fleet's entries of this site's trust log".to_owned()));
    }
    Ok(SharedEntries::new(entries, &places))
}

/// The shared entries up to `newest`. Their ids are computed, so damage changes the last one.
fn read_sequence(db: &mut Db<'_>, newest: [u8; 32]) -> Result<Arc<Sequence>, StoreError> {
    let sql = "WITH RECURSIVE chain AS (
                   SELECT previous, number, digest, envelope FROM trust_shared WHERE id = ?1
                   UNION ALL SELECT s.previous, s.number, s.digest, s.envelope
                   FROM chain c JOIN trust_shared s ON s.id = c.previous WHERE s.number < c.number
               ) SELECT digest, envelope FROM chain ORDER BY number";
    let rows = db.all(sql, values![newest], |row| Ok((Digest(row.id(0)?), row.bytes(1)?)))?;
    Ok(sequence(rows.iter().map(|(digest, envelope)| (*digest, envelope.as_slice()))))
}

fn other_log() -> StoreError {
    StoreError::Failed("it holds another trust log of this site".to_owned())
}

/// Stores the entries of a whole, verified log from number `from` on, and earlier ones that the database has lost.
///
/// # Errors
/// The database fails, or has different entries there.
pub(super) fn put(db: &mut Db<'_>, site: SiteId, from: usize, log: &[TrustEntry]) -> Result<(), StoreError> {
    revise(db, site)?;
    let (mut shared, mut own) = partition(log);
    if shared.len() < SHARED_FROM || db.has_older_instances()? {
        own.append(&mut shared);
    }
    let before = newest_shared(db, site)?;
    let mut from = (from as u64).min(db.count(LENGTH, values![site])?);
    if before.is_some() || !shared.is_empty() || log.iter().any(TrustEntry::is_placeholder) {
        // Entries are dropped or shared, so this log replaces the stored one, unless another instance has stored a newer one.
        let stored = read(db, site, 0)?;
        let continues = |new: &[TrustEntry], old: &[TrustEntry]| {
            old.last().is_none_or(|last| has_head(new, &last.head()))
        };
        if !continues(log, &stored) {
            return if continues(&stored, log) { Ok(()) } else { Err(other_log()) };
        }
        db.execute("DELETE FROM trust WHERE site = ?1", values![site])?;
        db.execute("DELETE FROM trust_places WHERE site = ?1", values![site])?;
        put_shared(db, site, &shared)?;
        release(db, before)?;
        from = 0;
    }
    for (at, entry) in own.into_iter().filter(|(at, _)| *at >= from) {
        // Serializing into memory fails for no type of the model.
        let bytes = postcard::to_vec(entry).unwrap_or_default();
        let sql = "INSERT INTO trust (site, seq, entry) VALUES (?1, ?2, ?3)
                   ON CONFLICT (site, seq) DO UPDATE SET entry = ?3 WHERE trust.entry = ?3";
        if db.execute(sql, values![site, at, &bytes])? == 0 {
            return Err(other_log());
        }
    }
    Ok(())
}

/// Stores a site's places of these entries, and the entries that no other site has brought. If another instance releases
/// one of them meanwhile, a foreign key fails one of the two transactions.
fn put_shared(db: &mut Db<'_>, site: SiteId, entries: &[Numbered<'_>]) -> Result<(), StoreError> {
    let shared = SharedEntries::of(entries);
    let ids = Vec::from_iter(shared.sequence.iter().map(|entry| entry.id));
    let Some((&newest, &(last, _))) = ids.last().zip(entries.last()) else { return Ok(()) };
    // A stored entry has all that precede it.
    let mut known = ids.len();
    while known > 0
        && db.first("SELECT 1 FROM trust_shared WHERE id = ?1", values![ids[known - 1]])?.is_none()
    {
        known -= 1;
    }
    for (number, entry) in shared.sequence.iter().enumerate().skip(known) {
        let sql =
            "INSERT INTO trust_shared (id, previous, number, digest, envelope) VALUES (?1, ?2, ?3, ?4, ?5)
                   ON CONFLICT DO NOTHING";
        let previous = ids[..number].last().copied();
        db.execute(sql, values![entry.id, previous, number, entry.digest, &entry.envelope])?;
    }
    let places =
        zstd::bulk::compress(&shared.places, 0).map_err(|error| StoreError::Failed(error.to_string()))?;
    let sql =
        "INSERT INTO trust_places (site, newest, entries, next_seq, places) VALUES (?1, ?2, ?3, ?4, ?5)";
    db.execute(sql, values![site, newest, entries.len(), last + 1, &places]).map(drop)
}

/// The id of a site's newest shared entry; none if it shares none.
pub(super) fn newest_shared(db: &mut Db<'_>, site: SiteId) -> Result<Option<[u8; 32]>, StoreError> {
    Ok(db.all("SELECT newest FROM trust_places WHERE site = ?1", values![site], |row| row.id(0))?.pop())
}

/// Deletes the shared entries from `newest` backwards that no site has any more.
pub(super) fn release(db: &mut Db<'_>, mut newest: Option<[u8; 32]>) -> Result<(), StoreError> {
    let sql = "DELETE FROM trust_shared WHERE id = ?1
               AND NOT EXISTS (SELECT 1 FROM trust_shared later WHERE later.previous = ?1)
               AND NOT EXISTS (SELECT 1 FROM trust_places WHERE newest = ?1) RETURNING previous";
    while let Some(id) = newest {
        newest = db.all(sql, values![id], |row| row.optional(0, Row::id))?.pop().flatten();
    }
    Ok(())
}
