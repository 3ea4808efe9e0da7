//! Copies of a site's audit records, signed state and bundle manifests.
//!
//! They are rows of `views` with the time 0, which [`Store::views`] never loads into memory. A relay of release 0.2.0 can
//! therefore share or reopen the database.

use qb_model::{Digest, SiteId};
use qb_portal::limits::AUDIT_LINK_BYTES;
use qb_portal::view::{AuditView, ManifestView};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::sql::{Db, Row, damaged, values};
use super::{Store, StoreError};

const MANIFESTS: &str = "manifests";
const STATE: &str = "signed-state";
const STATE_LABEL: &str = "signed-state-label";
const PUT: &str = "INSERT INTO views (site, part, json, at_ms) VALUES (?1, ?2, ?3, 0)
                   ON CONFLICT (site, part) DO UPDATE SET json = ?3";
/// The rows of a site's records in a range of numbers.
const RECORDS: &str = "FROM views WHERE site = ?1 AND part BETWEEN ?2 AND ?3";

/// The name of a record's row. The fixed width sorts rows by number.
pub(super) fn part(number: u64) -> String {
    format!("audit{number:020}")
}

fn decode<T: DeserializeOwned>(row: &Row) -> Result<T, StoreError> {
    serde_json::from_slice(&row.bytes(0)?).map_err(|_| damaged(0, "JSON document"))
}

/// An audit record that came with its receipt.
pub(crate) struct NewRecord {
    pub(crate) number: u64,
    /// The head of the chain before it.
    pub(crate) previous: Digest,
    /// A valid [`AuditView`].
    pub(crate) json: Vec<u8>,
}

/// What is known of the copy of a signed state without reading it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateLabel {
    /// When it was copied, in milliseconds since 1970.
    pub(crate) at: u64,
    /// The digest of the set of voters that signed it.
    pub(crate) voters: Digest,
}

/// The place of a record in the chain.
#[derive(Deserialize)]
struct Place {
    number: u64,
    head: Digest,
}

/// Stores a record if it follows the last of the copy, and returns its size in bytes; otherwise 0.
pub(super) fn append(db: &mut Db<'_>, site: SiteId, record: &NewRecord) -> Result<usize, StoreError> {
    let sql = format!("SELECT json {RECORDS} ORDER BY part DESC LIMIT 1");
    // A damaged copy must not keep the receipt out.
    let last =
        db.first(&sql, values![site, part(0), part(u64::MAX)])?.and_then(|row| decode::<Place>(&row).ok());
    if last.map(|last| (last.number.checked_add(1), last.head))
        != Some((Some(record.number), record.previous))
    {
        return Ok(0);
    }
    db.execute(PUT, values![site, part(record.number), &record.json]).map(|_| record.json.len())
}

impl Store {
    /// Up to `limit` records from number `from` on. The page ends with the record that reaches [`AUDIT_LINK_BYTES`].
    pub(crate) async fn audit_page(
        &self,
        site: SiteId,
        from: u64,
        limit: u32,
    ) -> Result<Vec<AuditView>, StoreError> {
        let sql = format!(
            "SELECT json {RECORDS} AND part IN (SELECT part FROM (
                 SELECT part, sum(size) OVER (ORDER BY part) - size AS earlier
                 FROM (SELECT part, length(json) AS size {RECORDS} ORDER BY part LIMIT ?4) AS sizes
             ) AS sums WHERE earlier < ?5) ORDER BY part"
        );
        self.read(move |db| {
            db.all(
                &sql,
                values![site, part(from), part(u64::MAX), u64::from(limit), AUDIT_LINK_BYTES],
                decode::<AuditView>,
            )
        })
        .await
    }

    /// The newest record whose number is at most `up_to`.
    pub(crate) async fn last_audit_record(
        &self,
        site: SiteId,
        up_to: u64,
    ) -> Result<Option<AuditView>, StoreError> {
        let sql = format!("SELECT json {RECORDS} ORDER BY part DESC LIMIT 1");
        self.read(move |db| Ok(db.all(&sql, values![site, part(0), part(up_to)], decode::<AuditView>)?.pop()))
            .await
    }

    /// Stores records, and returns their size in bytes.
    pub(crate) async fn put_audit(&self, site: SiteId, records: Vec<AuditView>) -> Result<usize, StoreError> {
        self.write(move |db| {
            let mut bytes = 0;
            for record in &records {
                // Views can always be serialized.
                let json = serde_json::to_vec(record).unwrap_or_default();
                db.execute(PUT, values![site, part(record.number), &json])?;
                bytes += json.len();
            }
            Ok(bytes)
        })
        .await
    }

    /// Deletes the oldest records until at most `bytes` are left.
    pub(crate) async fn trim_audit(&self, site: SiteId, bytes: usize) -> Result<(), StoreError> {
        let sql = format!(
            "DELETE {RECORDS} AND part IN (SELECT part FROM (
                 SELECT part, sum(length(json)) OVER (ORDER BY part DESC) AS total {RECORDS}
             ) AS sums WHERE total > ?4)"
        );
        let trim =
            move |db: &mut Db<'_>| db.execute(&sql, values![site, part(0), part(u64::MAX), bytes]).map(drop);
        self.write_and_note(trim, move |recent, _| recent.forget_record(site)).await
    }

    /// The copy of the signed state.
    pub(crate) async fn signed_state(&self, site: SiteId) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT json FROM views WHERE site = ?1 AND part = ?2";
        self.read(move |db| Ok(db.all(sql, values![site, STATE], |row| row.bytes(0))?.pop())).await
    }

    /// Its label.
    pub(crate) async fn state_label(&self, site: SiteId) -> Result<Option<StateLabel>, StoreError> {
        let sql = "SELECT json FROM views WHERE site = ?1 AND part = ?2";
        self.read(move |db| Ok(db.all(sql, values![site, STATE_LABEL], decode::<StateLabel>)?.pop())).await
    }

    /// Replaces the signed state, and deletes the audit records before number `kept` in the same transaction.
    pub(crate) async fn put_signed_state(
        &self,
        site: SiteId,
        (state, label): (Vec<u8>, StateLabel),
        kept: u64,
    ) -> Result<(), StoreError> {
        let label = serde_json::to_vec(&label).unwrap_or_default();
        let put = move |db: &mut Db<'_>| {
            db.execute(PUT, values![site, STATE, &state])?;
            db.execute(PUT, values![site, STATE_LABEL, &label])?;
            db.execute(&format!("DELETE {RECORDS}"), values![site, part(0), part(kept.saturating_sub(1))])
                .map(drop)
        };
        self.write_and_note(put, move |recent, _| recent.forget_record(site)).await
    }

    /// The manifests as last read; none if they never were.
    pub(crate) async fn manifests(&self, site: SiteId) -> Result<Option<Vec<ManifestView>>, StoreError> {
        let sql = "SELECT json FROM views WHERE site = ?1 AND part = ?2";
        self.read(move |db| Ok(db.all(sql, values![site, MANIFESTS], decode::<Vec<ManifestView>>)?.pop()))
            .await
    }

    /// Replaces the manifests.
    pub(crate) async fn put_manifests(&self, site: SiteId, all: &[ManifestView]) -> Result<(), StoreError> {
        let json = serde_json::to_vec(all).unwrap_or_default();
        self.write(move |db| db.execute(PUT, values![site, MANIFESTS, &json]).map(drop)).await
    }
}
