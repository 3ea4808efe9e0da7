//! Fleets: their logs, parts, pending entries and results.

use qb_model::{Digest, Name, PublicKey, SiteId};
use qb_portal::view::OrgRole;

use super::fleet_archive::{NewCheckpoint, RESTORING, put_checkpoint, put_live};
use super::orgs::{self, put_org};
use super::sql::{Db, Row, values};
use super::{Store, StoreError};

/// How much is stored of a fleet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FleetRevision {
    /// When it was created, or its restore ended; [`RESTORING`] until then. That changes if it is removed and created again.
    pub(crate) made: u64,
    pub(crate) entries: u64,
    pub(crate) results: u64,
}

/// What is stored of a fleet beyond an earlier revision.
pub(crate) struct FleetRow {
    pub(crate) org: Name,
    pub(crate) revision: FleetRevision,
    pub(crate) entries: Vec<Vec<u8>>,
    pub(crate) results: Vec<Vec<u8>>,
}

/// A fleet to create.
pub(crate) struct NewFleet {
    pub(crate) id: Digest,
    pub(crate) org: Name,
    pub(crate) entry: Vec<u8>,
    /// The founders' keys. They found the org if there is none.
    pub(crate) founders: Vec<PublicKey>,
    pub(crate) now: u64,
    /// Whether more of its log follows.
    pub(crate) is_restoring: bool,
}

/// A verified entry.
pub(crate) struct NewEntry {
    pub(crate) fleet: Digest,
    /// The id under which it waits or waited for approvals.
    pub(crate) proposal: Digest,
    pub(crate) envelope: Vec<u8>,
    /// Parts that came with it, and their root.
    pub(crate) parts: Option<(Digest, Vec<u8>)>,
}

const DISCARD: &str = "DELETE FROM fleet_pending WHERE fleet = ?1 AND digest = ?2";

fn revision(row: &Row) -> Result<FleetRevision, StoreError> {
    Ok(FleetRevision { made: row.number(1)?, entries: row.number(2)?, results: row.number(3)? })
}

fn put_parts(db: &mut Db<'_>, new: &NewEntry, is_archived: bool) -> Result<(), StoreError> {
    let sql = "INSERT INTO fleet_parts (fleet, root, parts) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
    if let Some((root, parts)) = &new.parts
        && db.execute(sql, values![new.fleet, *root, parts])? > 0
    {
        let sql = "UPDATE fleets SET bytes = bytes + ?2, archived = archived + ?3 WHERE id = ?1";
        db.execute(sql, values![new.fleet, parts.len(), if is_archived { parts.len() } else { 0 }])?;
    }
    Ok(())
}

/// Appends entry `seq` if the log has exactly this `length`. The update locks the fleet's row, so instances take turns.
fn put_entry(
    db: &mut Db<'_>,
    fleet: Digest,
    length: u64,
    seq: u64,
    envelope: &[u8],
) -> Result<bool, StoreError> {
    let sql = "UPDATE fleets SET entries = ?4, bytes = bytes + ?3 WHERE id = ?1 AND entries = ?2";
    if db.execute(sql, values![fleet, length, envelope.len(), seq.saturating_add(1)])? == 0 {
        return Ok(false);
    }
    let sql = "INSERT INTO fleet_entries (fleet, seq, envelope) VALUES (?1, ?2, ?3)";
    db.execute(sql, values![fleet, seq, &envelope.to_vec()]).map(|_| true)
}

impl Store {
    /// All fleets.
    pub(crate) async fn fleet_revisions(&self) -> Result<Vec<(Digest, FleetRevision)>, StoreError> {
        let sql = "SELECT id, made_ms, entries, results FROM fleets";
        self.read(move |db| db.all(sql, &[], |row| Ok((Digest(row.id(0)?), revision(row)?)))).await
    }

    /// A fleet with the entries and results that came after `held`.
    pub(crate) async fn fleet(
        &self,
        id: Digest,
        held: FleetRevision,
    ) -> Result<Option<FleetRow>, StoreError> {
        self.read(move |db| {
            let sql = "SELECT org, made_ms, entries, results FROM fleets WHERE id = ?1";
            let Some(head) = db.first(sql, values![id])? else { return Ok(None) };
            let revision = revision(&head)?;
            let sql =
                "SELECT envelope FROM fleet_entries WHERE fleet = ?1 AND seq >= ?2 AND seq < ?3 ORDER BY seq";
            let entries = db.all(sql, values![id, held.entries, revision.entries], |row| row.bytes(0))?;
            let sql = "SELECT result FROM fleet_results WHERE fleet = ?1 AND number > ?2 AND number <= ?3";
            let results = db.all(sql, values![id, held.results, revision.results], |row| row.bytes(0))?;
            Ok(Some(FleetRow { org: head.text(0)?, revision, entries, results }))
        })
        .await
    }

    /// Creates a fleet unless it exists. False if the org exists without any of the founders.
    pub(crate) async fn create_fleet(&self, new: NewFleet) -> Result<bool, StoreError> {
        self.write(move |db| {
            db.exclusive()?;
            match orgs::find(db, &new.org)? {
                Some(org) if new.founders.iter().all(|key| org.role_of(key).is_none()) => return Ok(false),
                Some(_) => {}
                None => put_org(db, &new.org, &new.founders, OrgRole::Owner, new.now)?,
            }
            let sql =
                "INSERT INTO fleets (id, org, made_ms, entries, results, bytes) VALUES (?1, ?2, ?3, 0, 0, 0)
                       ON CONFLICT DO NOTHING";
            db.execute(sql, values![new.id, &new.org, if new.is_restoring { RESTORING } else { new.now }])?;
            put_entry(db, new.id, 0, 0, &new.entry).map(|_| true)
        })
        .await
    }

    /// Appends verified entries to a fleet that is being restored or has only entry 0, and sets its time of creation to
    /// `made`. Does nothing unless the log still has the length `from`. A log that lacks entries ends with a `checkpoint`.
    pub(crate) async fn restore_entries(
        &self,
        fleet: Digest,
        (from, entries): (u64, Vec<(u64, Vec<u8>)>),
        made: u64,
        checkpoint: Option<NewCheckpoint>,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            let sql = "UPDATE fleets SET made_ms = ?3 WHERE id = ?1 AND entries = ?2 AND (made_ms = ?4 OR entries = 1)";
            if db.execute(sql, values![fleet, from, made, RESTORING])? == 0 {
                return Ok(());
            }
            let mut length = from;
            for (seq, entry) in &entries {
                put_entry(db, fleet, length, *seq, entry)?;
                length = seq.saturating_add(1);
            }
            checkpoint.iter().try_for_each(|new| put_live(db, &new.live).and_then(|()| put_checkpoint(db, new)))
        })
        .await
    }

    /// Whether a site was removed from the relay while this fleet listed it, and was not registered since.
    pub(crate) async fn is_removed(&self, fleet: Digest, site: SiteId) -> Result<bool, StoreError> {
        let sql = "SELECT 1 FROM fleet_removals WHERE fleet = ?1 AND site = ?2";
        self.read(move |db| Ok(db.first(sql, values![fleet, site])?.is_some())).await
    }

    /// Forgets that, when the fleet no longer lists the site.
    pub(crate) async fn forget_removal(&self, fleet: Digest, site: SiteId) -> Result<(), StoreError> {
        let sql = "DELETE FROM fleet_removals WHERE fleet = ?1 AND site = ?2";
        self.write(move |db| db.execute(sql, values![fleet, site]).map(drop)).await
    }

    /// Deletes a fleet with its log, reports and bundles. Its sites stay.
    pub(crate) async fn remove_fleet(&self, id: Digest) -> Result<(), StoreError> {
        self.write(move |db| {
            db.execute("DELETE FROM bundles WHERE fleet = ?1", values![id])?;
            db.execute("DELETE FROM fleets WHERE id = ?1", values![id]).map(drop)
        })
        .await
    }

    /// Appends an entry with its parts, unless its sequence number is taken. The caller reads the log to find out.
    pub(crate) async fn append_entry(&self, seq: u64, new: NewEntry) -> Result<(), StoreError> {
        self.write(move |db| {
            if put_entry(db, new.fleet, seq, seq, &new.envelope)? {
                put_parts(db, &new, false)?;
                db.execute(DISCARD, values![new.fleet, new.proposal])?;
            }
            Ok(())
        })
        .await
    }

    /// Stores the parts of an entry that is in the log already.
    pub(crate) async fn add_parts(&self, new: NewEntry, is_archived: bool) -> Result<(), StoreError> {
        self.write(move |db| put_parts(db, &new, is_archived)).await
    }

    /// The bytes of a fleet's entries and parts, with the archived ones.
    pub(crate) async fn fleet_bytes(&self, id: Digest) -> Result<u64, StoreError> {
        self.read(move |db| db.count("SELECT coalesce(max(bytes), 0) FROM fleets WHERE id = ?1", values![id]))
            .await
    }

    /// The parts with a root.
    pub(crate) async fn parts(&self, fleet: Digest, root: Digest) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT parts FROM fleet_parts WHERE fleet = ?1 AND root = ?2";
        self.read(move |db| Ok(db.all(sql, values![fleet, root], |row| row.bytes(0))?.pop())).await
    }

    /// Whether the parts with a root are stored.
    pub(crate) async fn has_parts(&self, fleet: Digest, root: Digest) -> Result<bool, StoreError> {
        let sql = "SELECT count(*) FROM fleet_parts WHERE fleet = ?1 AND root = ?2";
        self.read(move |db| Ok(db.count(sql, values![fleet, root])? > 0)).await
    }

    /// Ids and envelopes of the entries that wait for approvals.
    pub(crate) async fn pending_entries(&self, fleet: Digest) -> Result<Vec<(Digest, Vec<u8>)>, StoreError> {
        let sql = "SELECT digest, envelope FROM fleet_pending WHERE fleet = ?1 ORDER BY digest";
        self.read(move |db| db.all(sql, values![fleet], |row| Ok((Digest(row.id(0)?), row.bytes(1)?)))).await
    }

    /// Stores a pending entry in place of the envelope `previous`. False if somebody has stored another one meanwhile.
    pub(crate) async fn put_pending(&self, new: NewEntry, previous: Vec<u8>) -> Result<bool, StoreError> {
        let sql = "INSERT INTO fleet_pending (fleet, digest, envelope) VALUES (?1, ?2, ?3)
                   ON CONFLICT (fleet, digest) DO UPDATE SET envelope = ?3 WHERE fleet_pending.envelope = ?4";
        self.write(move |db| {
            put_parts(db, &new, false)?;
            Ok(db.execute(sql, values![new.fleet, new.proposal, &new.envelope, &previous])? > 0)
        })
        .await
    }

    /// Deletes a pending entry.
    pub(crate) async fn discard_pending(&self, fleet: Digest, id: Digest) -> Result<(), StoreError> {
        self.write(move |db| db.execute(DISCARD, values![fleet, id]).map(drop)).await
    }

    /// Stores a result until `expires`, in milliseconds since 1970. Readers skip one that is stored twice.
    pub(crate) async fn add_result(
        &self,
        fleet: Digest,
        result: Vec<u8>,
        expires: u64,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            let sql = "UPDATE fleets SET results = results + 1 WHERE id = ?1 RETURNING results";
            let Some(row) = db.first(sql, values![fleet])? else { return Ok(()) };
            let sql = "INSERT INTO fleet_results (fleet, number, result, expires_ms) VALUES (?1, ?2, ?3, ?4)";
            db.execute(sql, values![fleet, row.number(0)?, &result, expires]).map(drop)
        })
        .await
    }

    /// Deletes the results of orders that expired before a time.
    pub(crate) async fn forget_results(&self, before: u64) -> Result<(), StoreError> {
        let sql = "DELETE FROM fleet_results WHERE expires_ms < ?1";
        self.write(move |db| db.execute(sql, values![before]).map(drop)).await
    }
}
