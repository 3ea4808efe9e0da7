//! The reports of a fleet's sites, and what the relay has sent about their alerts.

use std::collections::BTreeMap;

use qb_model::{Digest, Name, SiteId};
use qb_portal::limits::FLEET_PROOFS_BYTES;

use super::sql::{Row, Value, values};
use super::{Store, StoreError};
use crate::clock::now;

/// Sites in one query for proofs. Each query is a round trip to PostgreSQL.
const PROOFS_PER_QUERY: usize = 50;

/// A verified report. All documents are JSON.
pub(crate) struct NewReport {
    pub(crate) site: SiteId,
    pub(crate) fleet: Digest,
    pub(crate) report: String,
    /// None if no alert fires.
    pub(crate) alerts: Option<Vec<u8>>,
    /// The proof and its digest; none if the stored one is still current.
    pub(crate) proof: Option<(String, Digest)>,
}

impl Store {
    /// Replaces the report of a site. False if it came without a proof and none is stored.
    pub(crate) async fn put_report(&self, new: NewReport) -> Result<bool, StoreError> {
        let insert = "INSERT INTO fleet_reports (site, fleet, at_ms, alerts, report, proof, proof_digest)
                      VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT (site) DO UPDATE
                      SET fleet = ?2, at_ms = ?3, alerts = ?4, report = ?5, proof = ?6, proof_digest = ?7";
        let update =
            "UPDATE fleet_reports SET fleet = ?2, at_ms = ?3, alerts = ?4, report = ?5 WHERE site = ?1";
        self.write(move |db| {
            let (site, fleet, alerts, report) =
                (new.site, new.fleet, new.alerts.as_ref(), new.report.as_str());
            let rows = match &new.proof {
                Some((proof, digest)) => {
                    db.execute(insert, values![site, fleet, now(), alerts, report, proof.as_str(), *digest])?
                }
                None => db.execute(update, values![site, fleet, now(), alerts, report])?,
            };
            Ok(rows > 0)
        })
        .await
    }

    /// Records whether the gateways of a site that has reported reach no voter. The time of the first such call is kept.
    pub(crate) async fn set_no_voter(&self, site: SiteId, no_voter: bool) -> Result<(), StoreError> {
        let sql = if no_voter {
            "UPDATE fleet_reports SET no_voter_ms = ?2, at_ms = ?2 WHERE site = ?1 AND no_voter_ms IS NULL"
        } else {
            "UPDATE fleet_reports SET no_voter_ms = NULL, at_ms = ?2 WHERE site = ?1 AND no_voter_ms IS NOT NULL"
        };
        self.write(move |db| db.execute(sql, values![site, now()]).map(drop)).await
    }

    /// The sites of a fleet whose gateways reach no voter, and since when.
    pub(crate) async fn without_voter(&self, fleet: Digest) -> Result<BTreeMap<SiteId, u64>, StoreError> {
        let sql = "SELECT site, no_voter_ms FROM fleet_reports WHERE fleet = ?1 AND no_voter_ms IS NOT NULL";
        let read = |row: &Row| Ok((row.site(0)?, row.number(1)?));
        self.read(move |db| db.all(sql, values![fleet], read).map(BTreeMap::from_iter)).await
    }

    /// The report of a site, and its proof.
    pub(crate) async fn report(&self, site: SiteId) -> Result<Option<(String, String)>, StoreError> {
        let sql = "SELECT report, proof FROM fleet_reports WHERE site = ?1";
        let read = |row: &Row| Ok((row.text(0)?, row.text(1)?));
        self.read(move |db| Ok(db.all(sql, values![site], read)?.pop())).await
    }

    /// The reports that were stored at or after a time, with the digests of their proofs.
    pub(crate) async fn reports(
        &self,
        fleet: Digest,
        since: u64,
    ) -> Result<BTreeMap<SiteId, (String, Digest)>, StoreError> {
        let sql = "SELECT site, report, proof_digest FROM fleet_reports WHERE fleet = ?1 AND at_ms >= ?2";
        let read = |row: &Row| Ok((row.site(0)?, (row.text(1)?, Digest(row.id(2)?))));
        self.read(move |db| db.all(sql, values![fleet, since], read).map(BTreeMap::from_iter)).await
    }

    /// The proofs of those sites that report to a fleet.
    pub(crate) async fn proofs(
        &self,
        fleet: Digest,
        sites: Vec<SiteId>,
    ) -> Result<Vec<(SiteId, String)>, StoreError> {
        let list = Vec::from_iter((1..=PROOFS_PER_QUERY).map(|number| format!("?{number}"))).join(", ");
        // With the fleet in the condition, a database may choose its index and read all its sites for each query.
        let sql =
            format!("SELECT site, proof, fleet FROM fleet_reports WHERE site IN ({list}) ORDER BY site");
        let read = move |row: &Row| -> Result<Option<(SiteId, String)>, StoreError> {
            Ok(if row.id(2)? == fleet.0 { Some((row.site(0)?, row.text(1)?)) } else { None })
        };
        self.read(move |db| {
            let (mut proofs, mut bytes) = (Vec::new(), 0);
            for chunk in sites.chunks(PROOFS_PER_QUERY) {
                // Padded, so that there is only one statement to prepare.
                let mut ids = Vec::from_iter(chunk.iter().copied().map(Value::from));
                ids.resize(PROOFS_PER_QUERY, Value::Null);
                for (site, proof) in db.all(&sql, &ids, read)?.into_iter().flatten() {
                    bytes += proof.len();
                    proofs.push((site, proof));
                    if bytes >= FLEET_PROOFS_BYTES {
                        return Ok(proofs);
                    }
                }
            }
            Ok(proofs)
        })
        .await
    }

    /// The alerts of those sites of a fleet that report any.
    pub(crate) async fn reported_alerts(
        &self,
        fleet: Digest,
    ) -> Result<BTreeMap<SiteId, Vec<u8>>, StoreError> {
        let sql = "SELECT site, alerts FROM fleet_reports WHERE fleet = ?1 AND alerts IS NOT NULL";
        let read = |row: &Row| Ok((row.site(0)?, row.bytes(1)?));
        self.read(move |db| db.all(sql, values![fleet], read).map(BTreeMap::from_iter)).await
    }

    /// The groups of a fleet's alerts.
    pub(crate) async fn alert_groups(&self, fleet: Digest) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT alerts FROM fleets WHERE id = ?1 AND alerts IS NOT NULL";
        self.read(move |db| Ok(db.all(sql, values![fleet], |row| row.bytes(0))?.pop())).await
    }

    /// Replaces the groups of a fleet's alerts.
    pub(crate) async fn put_alert_groups(&self, fleet: Digest, groups: Vec<u8>) -> Result<(), StoreError> {
        let sql = "UPDATE fleets SET alerts = ?2 WHERE id = ?1";
        self.write(move |db| db.execute(sql, values![fleet, &groups]).map(drop)).await
    }

    /// The ledger of a fleet's channel.
    pub(crate) async fn fleet_ledger(
        &self,
        fleet: Digest,
        name: &Name,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (name, sql) = (name.clone(), "SELECT ledger FROM fleet_ledgers WHERE fleet = ?1 AND name = ?2");
        self.read(move |db| Ok(db.all(sql, values![fleet, &name], |row| row.bytes(0))?.pop())).await
    }

    /// Replaces the ledger of a fleet's channel.
    pub(crate) async fn put_fleet_ledger(
        &self,
        fleet: Digest,
        name: Name,
        ledger: Vec<u8>,
    ) -> Result<(), StoreError> {
        let sql = "INSERT INTO fleet_ledgers (fleet, name, ledger) VALUES (?1, ?2, ?3)
                   ON CONFLICT (fleet, name) DO UPDATE SET ledger = ?3";
        self.write(move |db| db.execute(sql, values![fleet, &name, &ledger]).map(drop)).await
    }
}
