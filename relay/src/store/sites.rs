//! Sites, and what is verified of them.

use qb_link::RosterEntry;
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Millis, Name, PublicKey, SiteId};
use qb_portal::view::OrgRole;

use super::orgs::{self, put_org};
use super::site_rows::{ROSTER_LAST, Revision, ViewRow, read_views, revise};
use super::sql::{Db, values};
use super::{Snapshot, Store, StoreError, snapshots, trust};

/// What is stored in place of a signed registration for a site that a claim for its fleet has registered, until that fleet
/// turns out to list it.
pub(crate) const CLAIMED: &[u8] = b"claimed";

/// A site as it is stored.
pub(crate) struct SiteRow {
    pub(crate) org: Name,
    pub(crate) revision: Revision,
    pub(crate) charter: Vec<u8>,
    pub(crate) trust: Vec<TrustEntry>,
    pub(crate) roster: Vec<RosterEntry>,
    /// Whether the database has less of trust log or roster than the caller, because it has lost commits.
    pub(crate) is_behind: bool,
}

/// A site that registers.
pub(crate) struct NewSite {
    pub(crate) id: SiteId,
    pub(crate) org: Name,
    pub(crate) charter: Vec<u8>,
    pub(crate) registration: Vec<u8>,
    pub(crate) trust: Vec<TrustEntry>,
    /// What follows from charter and trust log; none if the site is stored already.
    pub(crate) snapshot: Option<Snapshot>,
    /// Keys of the owners who signed; they found the org if there is none. Empty if a fleet of the org admits the site.
    pub(crate) signers: Vec<PublicKey>,
    pub(crate) now: u64,
}

/// Deletes a site with all its rows, and the shared entries and people that only it had.
pub(super) fn delete_site(db: &mut Db<'_>, site: SiteId) -> Result<(), StoreError> {
    // Two removals at once would each leave the shared entries to the other's site.
    db.exclusive()?;
    revise(db, site)?;
    let newest = trust::newest_shared(db, site)?;
    db.execute("DELETE FROM sites WHERE id = ?1", values![site])?;
    trust::release(db, newest)?;
    snapshots::release(db)
}

impl Store {
    /// All sites.
    pub(crate) async fn revisions(&self) -> Result<Vec<(SiteId, Revision)>, StoreError> {
        self.read(|db| {
            db.all("SELECT id, made_ms, revision FROM sites", &[], |row| {
                Ok((row.site(0)?, Revision { made: row.number(1)?, changes: row.number(2)? }))
            })
        })
        .await
    }

    /// Whether a site has [`CLAIMED`] as its registration.
    pub(crate) async fn is_claimed(&self, site: SiteId) -> Result<bool, StoreError> {
        let sql = "SELECT count(*) FROM sites WHERE id = ?1 AND registration = ?2";
        self.read(move |db| Ok(db.count(sql, values![site, &CLAIMED.to_vec()])? > 0)).await
    }

    /// Makes a claimed site one that its fleet's list has registered.
    pub(crate) async fn confirm_claimed(&self, site: SiteId) -> Result<(), StoreError> {
        let sql = "UPDATE sites SET registration = ?3 WHERE id = ?1 AND registration = ?2";
        self.write(move |db| db.execute(sql, values![site, &CLAIMED.to_vec(), &Vec::<u8>::new()]).map(drop))
            .await
    }

    /// A site with the entries of its trust log from number `trust` on, and those of its roster after record `roster`.
    pub(crate) async fn site(
        &self,
        id: SiteId,
        (trust, roster): (usize, u64),
    ) -> Result<Option<SiteRow>, StoreError> {
        self.read(move |db| read_site(db, id, (trust, roster))).await
    }

    /// Whole sites with their views. Those that are gone are left out.
    pub(crate) async fn whole_sites(
        &self,
        ids: Vec<SiteId>,
    ) -> Result<Vec<(SiteId, SiteRow, Vec<ViewRow>)>, StoreError> {
        self.read(move |db| {
            let mut all = Vec::new();
            for id in &ids {
                if let Some(row) = read_site(db, *id, (0, 0))? {
                    all.push((*id, row, read_views(db, *id, 0)?));
                }
            }
            Ok(all)
        })
        .await
    }

    /// Deletes a site with all that is stored of it, and notes its removal at the fleets that list it.
    pub(crate) async fn remove_site(&self, site: SiteId, fleets: Vec<Digest>) -> Result<(), StoreError> {
        let delete = move |db: &mut Db<'_>| {
            // Before any row is locked, as in a registration.
            db.exclusive()?;
            let note =
                "INSERT INTO fleet_removals (fleet, site) SELECT fleets.id, sites.id FROM fleets, sites
                        WHERE fleets.id = ?1 AND sites.id = ?2 ON CONFLICT DO NOTHING";
            fleets.iter().try_for_each(|fleet| db.execute(note, values![*fleet, site]).map(drop))?;
            delete_site(db, site)
        };
        self.write_and_note(delete, move |recent, deleted| match deleted {
            Some(()) => recent.remove(site),
            None => recent.forget(site),
        })
        .await
    }

    /// Registers a site, or moves it, with all that was verified of it. False if the org exists without any of the signers:
    /// somebody else has just founded it.
    pub(crate) async fn register(&self, site: NewSite) -> Result<bool, StoreError> {
        let id = site.id;
        let register = move |db: &mut Db<'_>| {
            db.exclusive()?;
            let role = match orgs::find(db, &site.org)? {
                Some(_) if site.signers.is_empty() => OrgRole::Member,
                Some(org) if site.signers.iter().all(|key| org.role_of(key).is_none()) => return Ok(false),
                Some(_) => OrgRole::Member,
                None => OrgRole::Owner,
            };
            // Otherwise a signer who was removed from the org could return by sending the registration again.
            if db
                .first("SELECT 1 FROM sites WHERE id = ?1 AND org = ?2", values![site.id, &site.org])?
                .is_none()
            {
                put_org(db, &site.org, &site.signers, role, site.now)?;
            }
            db.execute(
                "INSERT INTO sites (id, org, charter, registration, made_ms) VALUES (?1, ?2, ?3, ?4, ?5)
                 ON CONFLICT (id) DO UPDATE SET org = excluded.org, registration = excluded.registration",
                values![site.id, &site.org, &site.charter, &site.registration, site.now],
            )?;
            db.execute("UPDATE outbox SET org = ?2 WHERE site = ?1", values![site.id, &site.org])?;
            db.execute("DELETE FROM fleet_removals WHERE site = ?1", values![site.id])?;
            trust::put(db, site.id, 0, &site.trust)?;
            site.snapshot.iter().try_for_each(|snapshot| snapshots::put(db, snapshot)).map(|()| true)
        };
        self.write_and_note(register, move |recent, _| recent.forget_latest(id)).await
    }

    /// Stores the entries of a whole trust log from number `from` on, and earlier ones that the database has lost. Fails if
    /// another instance has stored different ones there. `snapshot` is what follows from that log.
    pub(crate) async fn add_trust(
        &self,
        site: SiteId,
        from: usize,
        log: Vec<TrustEntry>,
        snapshot: Snapshot,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            trust::put(db, site, from, &log)?;
            snapshots::put(db, &snapshot)
        })
        .await
    }

    /// Adds the entries of a roster that follow record `after`. Fails if the database has lost that one: nothing would
    /// show the gap later. `snapshot` is the site with these entries.
    pub(crate) async fn add_roster(
        &self,
        site: SiteId,
        after: u64,
        entries: Vec<RosterEntry>,
        snapshot: Snapshot,
    ) -> Result<(), StoreError> {
        let sql = "INSERT INTO roster (site, number, log_time, envelope) VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
        self.write(move |db| {
            revise(db, site)?;
            if db.count(ROSTER_LAST, values![site])? < after {
                return Err(StoreError::Failed("it has lost entries of this site's roster".to_owned()));
            }
            entries.iter().try_for_each(|new| {
                db.execute(sql, values![site, new.index, new.log_time.0, &new.envelope]).map(drop)
            })?;
            snapshots::put(db, &snapshot)
        })
        .await
    }

    /// The envelope of an entry of the roster.
    pub(crate) async fn roster_entry(&self, site: SiteId, index: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT envelope FROM roster WHERE site = ?1 AND number = ?2";
        self.read(move |db| Ok(db.all(sql, values![site, index], |row| row.bytes(0))?.pop())).await
    }

    /// The views of a site that were read after a time, without its attestation.
    pub(crate) async fn views(&self, site: SiteId, after: u64) -> Result<Vec<ViewRow>, StoreError> {
        self.read(move |db| read_views(db, site, after)).await
    }

    /// The JSON of a site's last attestation, if it was read after a time.
    pub(crate) async fn attestation(&self, site: SiteId, after: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT json FROM views WHERE site = ?1 AND part = 'attestation' AND at_ms > ?2";
        self.read(move |db| Ok(db.all(sql, values![site, after], |row| row.bytes(0))?.pop())).await
    }

    /// Stores the last views of a site.
    pub(crate) async fn put_views(
        &self,
        site: SiteId,
        views: Vec<(&'static str, Vec<u8>, u64)>,
    ) -> Result<(), StoreError> {
        let sql = "INSERT INTO views (site, part, json, at_ms) VALUES (?1, ?2, ?3, ?4)
                   ON CONFLICT (site, part) DO UPDATE SET json = ?3, at_ms = ?4";
        self.write(move |db| {
            views
                .iter()
                .try_for_each(|(part, json, at)| db.execute(sql, values![site, *part, json, *at]).map(drop))
        })
        .await
    }
}

fn read_site(
    db: &mut Db<'_>,
    id: SiteId,
    (trust, roster): (usize, u64),
) -> Result<Option<SiteRow>, StoreError> {
    // In this order, whatever is written meanwhile: the trust log covers the roster, and both cover the revision.
    let sql = format!(
        "SELECT org, made_ms, revision, charter, ({}), ({ROSTER_LAST}) FROM sites WHERE id = ?1",
        trust::LENGTH
    );
    let Some(head) = db.first(&sql, values![id])? else { return Ok(None) };
    let is_behind = head.number(4)? < trust as u64 || head.number(5)? < roster;
    let sql = "SELECT number, log_time, envelope FROM roster WHERE site = ?1 AND number > ?2 ORDER BY number";
    let roster = db.all(sql, values![id, roster], |row| {
        Ok(RosterEntry { index: row.number(0)?, log_time: Millis(row.number(1)?), envelope: row.bytes(2)? })
    })?;
    let mut log = trust::read(db, id, trust)?;
    // The newer entries may have replaced older ones, so they can be verified only as part of the whole.
    if trust > 0 && !log.is_empty() {
        let whole = trust::read(db, id, 0)?;
        if whole.iter().any(TrustEntry::is_placeholder) {
            log = whole;
        }
    }
    let revision = Revision { made: head.number(1)?, changes: head.number(2)? };
    Ok(Some(SiteRow { org: head.text(0)?, revision, charter: head.bytes(3)?, trust: log, roster, is_behind }))
}
