//! What the relay has verified of each site, so that a start need not replay its logs.
//!
//! A snapshot is written in the transaction that extends trust log or roster, but nothing relies on that: its checksum covers
//! what it follows from, and it is used only if the database holds exactly that. The checksum finds accidents, not attacks.

use std::sync::Arc;

use qb_model::limits::FEATURE_LEVEL;
use qb_model::trust::{People, TrustEntry};
use qb_model::{Digest, Name, SiteId, wire};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};

use super::pool::Pool;
use super::site_rows::{ROSTER_LAST, read_views};
use super::sql::{Db, Row, values};
use super::{Revision, SharedEntries, Store, StoreError, ViewRow, trust};

/// Begins every checksum. It names the release, since another one may encode the state differently or verify more.
const DOMAIN: &str = concat!("qb/relay-snapshot/", env!("CARGO_PKG_VERSION"), "\0");

static PEOPLE: Pool<SharedPeople> = Pool::new();

/// A fleet's people, for all sites that have the same.
pub(crate) struct SharedPeople {
    /// The SHA-256 of `encoded`.
    id: [u8; 32],
    encoded: Vec<u8>,
    people: People,
}

impl SharedPeople {
    pub(crate) fn of(people: &People) -> Arc<Self> {
        // Serializing into memory fails for no type of the model.
        let encoded = wire::plain(FEATURE_LEVEL, people, Vec::new()).unwrap_or_default();
        let id: [u8; 32] = Sha256::digest(&encoded).into();
        PEOPLE.share(id, || Self { id, encoded, people: people.clone() })
    }

    /// A copy that shares its contents with all others.
    pub(crate) fn copy(&self) -> People {
        self.people.clone()
    }
}

/// What a snapshot follows from.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct Source {
    pub(crate) site: SiteId,
    /// The [`SharedEntries::log_digest`] of its trust log.
    pub(crate) log: Digest,
    /// The number of the last entry of its roster.
    pub(crate) roster: u64,
}

fn checksum(source: Source, level: u32, people: Option<[u8; 32]>, state: &[u8]) -> [u8; 32] {
    let header = postcard::to_vec(&(source, level, people)).unwrap_or_default();
    Sha256::new().chain_update(DOMAIN).chain_update(header).chain_update(state).finalize().into()
}

/// A snapshot to be stored.
pub(crate) struct Snapshot {
    site: SiteId,
    people: Option<Arc<SharedPeople>>,
    checksum: [u8; 32],
    state: Vec<u8>,
}

impl Snapshot {
    /// `state` is all that was verified, apart from the entries and the people.
    pub(crate) fn new(source: Source, state: &impl Serialize, people: Option<Arc<SharedPeople>>) -> Self {
        // Serializing into memory fails for no type of the model.
        let state = wire::plain(FEATURE_LEVEL, state, Vec::new()).unwrap_or_default();
        let checksum = checksum(source, FEATURE_LEVEL, people.as_ref().map(|people| people.id), &state);
        Self { site: source.site, people, checksum, state }
    }
}

/// A site with a valid snapshot, whose state is a `T`.
pub(crate) struct SnapshotRow<T> {
    pub(crate) org: Name,
    pub(crate) revision: Revision,
    pub(crate) charter: Vec<u8>,
    pub(crate) state: T,
    /// Its own entries, and its fleet's.
    pub(crate) log: (Vec<TrustEntry>, SharedEntries),
    pub(crate) people: Option<Arc<SharedPeople>>,
    pub(crate) views: Vec<ViewRow>,
}

impl Store {
    /// Those of these sites whose snapshot is neither missing, damaged, outdated, nor of a higher feature level.
    pub(crate) async fn snapshots<T: DeserializeOwned + Send + 'static>(
        &self,
        ids: Vec<SiteId>,
    ) -> Result<Vec<SnapshotRow<T>>, StoreError> {
        self.read(move |db| {
            let mut all = Vec::new();
            for id in &ids {
                all.extend(read::<T>(db, *id)?);
            }
            Ok(all)
        })
        .await
    }

    /// Stores the snapshot of a site that was read at `revision`, unless the site has changed or gone since.
    pub(crate) async fn put_snapshot(
        &self,
        snapshot: Snapshot,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let sql = "SELECT 1 FROM sites WHERE id = ?1 AND revision = ?2";
        self.write(move |db| {
            let is_current = db.first(sql, values![snapshot.site, revision.changes])?.is_some();
            if is_current { put(db, &snapshot) } else { Ok(()) }
        })
        .await
    }
}

fn read<T: DeserializeOwned>(db: &mut Db<'_>, site: SiteId) -> Result<Option<SnapshotRow<T>>, StoreError> {
    // The revision is read first, so that the rest is not older.
    let sql = format!(
        "SELECT org, made_ms, revision, charter, ({ROSTER_LAST}), s.level, s.people, s.checksum, s.state
         FROM sites JOIN snapshots s ON s.site = sites.id WHERE sites.id = ?1"
    );
    let Some(row) = db.first(&sql, values![site])? else { return Ok(None) };
    let level = u32::try_from(row.number(5)?).unwrap_or(u32::MAX);
    let (Ok(people_id), encoded) = (row.optional(6, Row::id), row.bytes(8)?) else { return Ok(None) };
    let (own, shared) = trust::read_split(db, site)?;
    let source = Source { site, log: shared.log_digest(&own), roster: row.number(4)? };
    if level > FEATURE_LEVEL || row.bytes(7)? != checksum(source, level, people_id, &encoded) {
        return Ok(None);
    }
    let Ok(state) = wire::from_plain::<T>(level, &encoded) else { return Ok(None) };
    let people = people_id.map_or(Ok(None), |id| read_people(db, id, level))?;
    if people.is_some() != people_id.is_some() {
        return Ok(None);
    }
    Ok(Some(SnapshotRow {
        org: row.text(0)?,
        revision: Revision { made: row.number(1)?, changes: row.number(2)? },
        charter: row.bytes(3)?,
        state,
        log: (own, shared),
        people,
        views: read_views(db, site, 0)?,
    }))
}

fn encoded_people(db: &mut Db<'_>, id: [u8; 32]) -> Result<Option<Vec<u8>>, StoreError> {
    Ok(db.all("SELECT encoded FROM snapshot_people WHERE id = ?1", values![id], |row| row.bytes(0))?.pop())
}

/// The people with this id, from memory if a site has them. None if their row is missing or damaged.
fn read_people(db: &mut Db<'_>, id: [u8; 32], level: u32) -> Result<Option<Arc<SharedPeople>>, StoreError> {
    if let Some(held) = PEOPLE.get(&id) {
        return Ok(Some(held));
    }
    let Some(encoded) = encoded_people(db, id)? else { return Ok(None) };
    let found: [u8; 32] = Sha256::digest(&encoded).into();
    let people = wire::from_plain::<People>(level, &encoded).ok().filter(|_| found == id);
    Ok(people.map(|people| PEOPLE.share(id, || SharedPeople { id, encoded, people })))
}

/// Replaces a site's snapshot. Call it last in a transaction: it locks rows that sites share.
pub(super) fn put(db: &mut Db<'_>, snapshot: &Snapshot) -> Result<(), StoreError> {
    // The bytes are compared, so that a damaged row is repaired.
    if let Some(people) = &snapshot.people
        && encoded_people(db, people.id)?.as_ref() != Some(&people.encoded)
    {
        let sql = "INSERT INTO snapshot_people (id, encoded) VALUES (?1, ?2)
                   ON CONFLICT (id) DO UPDATE SET encoded = ?2";
        db.execute(sql, values![people.id, &people.encoded])?;
    }
    let sql = "INSERT INTO snapshots (site, level, people, checksum, state) VALUES (?1, ?2, ?3, ?4, ?5)
               ON CONFLICT (site) DO UPDATE SET level = ?2, people = ?3, checksum = ?4, state = ?5";
    let (level, people) = (u64::from(FEATURE_LEVEL), snapshot.people.as_ref().map(|people| people.id));
    db.execute(sql, values![snapshot.site, level, people, snapshot.checksum, &snapshot.state])?;
    release(db)
}

/// Deletes the people that no snapshot has.
pub(super) fn release(db: &mut Db<'_>) -> Result<(), StoreError> {
    let sql = "DELETE FROM snapshot_people
               WHERE NOT EXISTS (SELECT 1 FROM snapshots WHERE snapshots.people = snapshot_people.id)";
    db.execute(sql, &[]).map(drop)
}
