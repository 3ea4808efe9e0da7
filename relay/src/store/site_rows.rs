//! What the queries of several files need of a site: its revision, the end of its roster, and its views.

use qb_model::SiteId;

use super::StoreError;
use super::signed_copies::part;
use super::sql::{Db, values};

/// Tells one stored state of a site from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Revision {
    /// When it was registered first. That changes if it is removed and registered again.
    pub(crate) made: u64,
    pub(super) changes: u64,
}

/// Counts a change of a site, and locks its row. False if there is no such site.
pub(super) fn revise(db: &mut Db<'_>, site: SiteId) -> Result<bool, StoreError> {
    Ok(db.execute("UPDATE sites SET revision = revision + 1 WHERE id = ?1", values![site])? > 0)
}

/// The number of the last entry of the roster of the site `?1`.
pub(super) const ROSTER_LAST: &str = "SELECT coalesce(max(number), 0) FROM roster WHERE site = ?1";

/// Name, JSON and time of a view.
pub(crate) type ViewRow = (String, Vec<u8>, u64);

pub(super) fn read_views(db: &mut Db<'_>, site: SiteId, after: u64) -> Result<Vec<ViewRow>, StoreError> {
    // Audit records and the attestation are left out by their names, which the index has, so that their rows are not read.
    let sql = "SELECT part, json, at_ms FROM views
               WHERE site = ?1 AND part NOT BETWEEN ?3 AND ?4 AND part <> 'attestation' AND at_ms > ?2";
    db.all(sql, values![site, after, part(0), part(u64::MAX)], |row| {
        Ok((row.text(0)?, row.bytes(1)?, row.number(2)?))
    })
}
