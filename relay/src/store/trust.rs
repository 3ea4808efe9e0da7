//! The trust logs of sites.
//!
//! A site's own entries are rows of `trust`. A fleet's changes of people are in the log of each of its sites, so they are
//! stored once, in `trust_shared`. Each of those rows names the one before it. A site then needs one row of `trust_places`,
//! with the newest of them and a few bytes for each. Parents are not stored: they follow from the entries before.
//!
//! Any entry may also be a row of `trust`, as releases up to 0.3 wrote it. Such a log is converted when it next grows.

use std::collections::BTreeMap;

use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::trust::{TrustEntry, has_head, next_trust_head};
use qb_model::{Digest, Millis, SiteId};
use sha2::{Digest as _, Sha256};

use super::StoreError;
use super::sites::revise;
use super::sql::{Db, Row, damaged, values};

#[cfg(test)]
mod tests;

/// The length of the trust log of the site `?1`.
pub(super) const LENGTH: &str =
    "SELECT coalesce(max(n), 0) FROM (SELECT max(seq) + 1 AS n FROM trust WHERE site = ?1
                                 UNION ALL SELECT next_seq FROM trust_places WHERE site = ?1) AS ends";

/// A log with fewer entries of a fleet keeps them as rows of its own, which are cheaper to append to.
const SHARED_FROM: usize = 16;
/// The most bytes of an encoded [`Place`].
const PLACE_BYTES: usize = 30;

/// An entry's number in the history, its audit index and its log time in milliseconds. Each is stored as the difference to
/// the shared entry before it; that wraps, since a site's time can be set back.
type Place = [u64; 3];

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
        if let Some(newest) = row.optional(2, Row::id)? {
            for (seq, entry) in read_shared(db, newest, &decode_places(&row)?)? {
                all.entry(seq).or_insert((entry, true));
            }
        } else {
            let entry =
                postcard::from_bytes(&row.bytes(1)?).map_err(|_| damaged(1, "entry of a trust log"))?;
            all.insert(row.number(0)?, (entry, false));
        }
    }
    let earlier = all.range(..from as u64).count();
    let (mut log, mut follows_shared) = (Vec::<TrustEntry>::new(), false);
    for (mut entry, is_shared) in all.into_values() {
        if is_shared {
            entry.parent = match log.last() {
                // The same as its `head`, without parsing its envelope.
                Some(last) if follows_shared => {
                    next_trust_head(&last.parent, &last.digest, last.index, last.log_time)
                }
                Some(last) => last.head(),
                None => site.0,
            };
        }
        follows_shared = is_shared;
        log.push(entry);
    }
    Ok(log.split_off(earlier))
}

/// The places in a row that begins with their number and their bytes.
fn decode_places(row: &Row) -> Result<Vec<Place>, StoreError> {
    let most = (row.number(0)? as usize).saturating_add(1).saturating_mul(PLACE_BYTES);
    let plain = zstd::bulk::decompress(&row.bytes(1)?, most).ok();
    plain
        .and_then(|plain| postcard::from_bytes(&plain).ok())
        .ok_or_else(|| damaged(1, "places in a trust log"))
}

/// The shared entries up to `newest` with their numbers, at these places. Their parents are zeros.
fn read_shared(
    db: &mut Db<'_>,
    newest: [u8; 32],
    places: &[Place],
) -> Result<Vec<(u64, TrustEntry)>, StoreError> {
    let sql = "WITH RECURSIVE chain AS (
                   SELECT previous, number, digest, envelope FROM trust_shared WHERE id = ?1
                   UNION ALL SELECT s.previous, s.number, s.digest, s.envelope
                   FROM chain c JOIN trust_shared s ON s.id = c.previous WHERE s.number < c.number
               ) SELECT digest, envelope FROM chain ORDER BY number";
    let rows = db.query(sql, values![newest])?;
    if rows.len() != places.len() {
        return Err(StoreError::Failed("it lacks a fleet's entries of this site's trust log".to_owned()));
    }
    let (mut at, mut entries) = ([0_u64; 3], Vec::new());
    for (row, place) in rows.iter().zip(places) {
        at = std::array::from_fn(|part| at[part].wrapping_add(place[part]));
        let [seq, index, time] = at;
        let (digest, envelope) = (Digest(row.id(0)?), row.bytes(1)?);
        entries.push((
            seq,
            TrustEntry { parent: Digest([0; 32]), digest, index, log_time: Millis(time), envelope },
        ));
    }
    Ok(entries)
}

fn other_log() -> StoreError {
    StoreError::Failed("it holds another trust log of this site".to_owned())
}

fn is_of_fleet(entry: &TrustEntry) -> bool {
    Envelope::parse(&entry.envelope).is_ok_and(|envelope| envelope.purpose() == Purpose::FleetEntry)
}

/// Stores the entries of a whole, verified log from number `from` on, and earlier ones that the database has lost.
///
/// # Errors
/// The database fails, or has different entries there.
pub(super) fn put(db: &mut Db<'_>, site: SiteId, from: usize, log: &[TrustEntry]) -> Result<(), StoreError> {
    revise(db, site)?;
    let numbers =
        log.iter().scan(0, |next: &mut u64, entry| Some(std::mem::replace(next, *next + entry.span())));
    let (mut shared, mut own): (Vec<_>, Vec<_>) = numbers.zip(log).partition(|(_, entry)| is_of_fleet(entry));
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
        let bytes = postcard::to_stdvec(entry).unwrap_or_default();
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
fn put_shared(db: &mut Db<'_>, site: SiteId, entries: &[(u64, &TrustEntry)]) -> Result<(), StoreError> {
    let (mut ids, mut places, mut last) = (Vec::<[u8; 32]>::new(), Vec::<Place>::new(), [0_u64; 3]);
    for (seq, entry) in entries {
        let hash = Sha256::new().chain_update(ids.last().copied().unwrap_or_default());
        ids.push(hash.chain_update(entry.digest.0).chain_update(&entry.envelope).finalize().into());
        let at = [*seq, entry.index, entry.log_time.0];
        places.push(std::array::from_fn(|part| at[part].wrapping_sub(last[part])));
        last = at;
    }
    let Some(newest) = ids.last().copied() else { return Ok(()) };
    // A stored entry has all that precede it.
    let mut known = ids.len();
    while known > 0
        && db.first("SELECT 1 FROM trust_shared WHERE id = ?1", values![ids[known - 1]])?.is_none()
    {
        known -= 1;
    }
    for (number, (_, entry)) in entries.iter().enumerate().skip(known) {
        let sql =
            "INSERT INTO trust_shared (id, previous, number, digest, envelope) VALUES (?1, ?2, ?3, ?4, ?5)
                   ON CONFLICT DO NOTHING";
        let previous = ids[..number].last().copied();
        db.execute(sql, values![ids[number], previous, number, entry.digest, &entry.envelope])?;
    }
    let places = zstd::bulk::compress(&postcard::to_stdvec(&places).unwrap_or_default(), 0)
        .map_err(|error| StoreError::Failed(error.to_string()))?;
    let sql =
        "INSERT INTO trust_places (site, newest, entries, next_seq, places) VALUES (?1, ?2, ?3, ?4, ?5)";
    db.execute(sql, values![site, newest, entries.len(), last[0] + 1, &places]).map(drop)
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
