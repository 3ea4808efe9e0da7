//! Copies all that a relay has stored from one database into an empty one. These functions block, and must not be called
//! inside a runtime.

use std::path::Path;

use super::StoreError;
use super::instances::{put_seed, seed};
use super::postgres::{Postgres, Server, version};
use super::sql::{Db, Value};
use super::sqlite::Sqlite;

/// Tables and their columns, those first that others refer to. Sessions, bundles, snapshots and what running instances hold
/// are not copied.
const TABLES: [(&str, &str); 6] = [
    ("orgs", "name, made_ms"),
    ("org_keys", "org, key, from_file, role"),
    ("invitations", "hash, org, expires_ms, role"),
    ("metrics_tokens", "org, hash, key"),
    ("sso_clients", "org, client, since_ms"),
    ("trust_shared", "id, previous, number, digest, envelope"),
];

/// The same for tables that are copied fleet by fleet. The first column names the fleet.
const OF_FLEETS: [(&str, &str); 8] = [
    ("fleets", "id, org, made_ms, entries, results, bytes, alerts, live, live_seq, archived"),
    ("fleet_checkpoints", "fleet, key, seq, envelope, live"),
    ("fleet_entries", "fleet, seq, envelope"),
    ("fleet_parts", "fleet, root, parts"),
    ("fleet_pending", "fleet, digest, envelope"),
    ("fleet_results", "fleet, number, result, expires_ms"),
    ("fleet_ledgers", "fleet, name, ledger"),
    ("fleet_removals", "fleet, site"),
];

/// The same for tables that are copied site by site, to bound the memory. The first column names the site.
const OF_SITES: [(&str, &str); 9] = [
    ("sites", "id, org, charter, registration, made_ms"),
    ("trust", "site, seq, entry"),
    ("trust_places", "site, newest, entries, next_seq, places"),
    ("roster", "site, number, log_time, envelope"),
    ("views", "site, part, json, at_ms"),
    (
        "outbox",
        "site, org, digest, label, envelope, queued_ms, expires_ms, gateway, handed_ms, said, is_done",
    ),
    ("receipts", "site, digest, receipt, at_ms, is_final"),
    ("channels", "site, name, channel, ledger, is_open"),
    ("fleet_reports", "site, fleet, at_ms, alerts, no_voter_ms, proof_digest, report, proof"),
];

/// Returns the number of sites.
fn copy(from: &mut Db<'_>, to: &mut Db<'_>) -> Result<u64, StoreError> {
    if to.count("SELECT count(*) FROM orgs", &[])? > 0 {
        return Err(StoreError::Failed(
            "it already contains relay data: import into an empty one".to_owned(),
        ));
    }
    let sites = from.query("SELECT id FROM sites", &[])?;
    let fleets = from.query("SELECT id FROM fleets", &[])?;
    let mut rows = |(table, columns): (&str, &str), site: &[Value]| {
        let first = columns.split(',').next().unwrap_or_default();
        let filter = if site.is_empty() { String::new() } else { format!(" WHERE {first} = ?1") };
        let places: Vec<String> = (1..=columns.split(',').count()).map(|at| format!("?{at}")).collect();
        let insert = format!("INSERT INTO {table} ({columns}) VALUES ({})", places.join(", "));
        let found = from.query(&format!("SELECT {columns} FROM {table}{filter}"), site)?;
        found.iter().try_for_each(|row| to.execute(&insert, &row.0).map(drop))
    };
    TABLES.into_iter().try_for_each(|table| rows(table, &[]))?;
    for fleet in &fleets {
        OF_FLEETS.into_iter().try_for_each(|table| rows(table, &fleet.0))?;
    }
    for site in &sites {
        OF_SITES.into_iter().try_for_each(|table| rows(table, &site.0))?;
    }
    Ok(sites.len() as u64)
}

/// The relay's key and its number of sites; none while no relay has started with this database. Changes nothing.
pub(crate) fn inspect(server: &Server) -> Result<Option<([u8; 32], u64)>, StoreError> {
    server.check_sessions(2)?;
    let db: &mut Db<'_> = &mut Postgres::connect(server)?;
    if version(db)? == 0 {
        return Ok(None);
    }
    seed(db)?.map(|seed| Ok((seed, db.count("SELECT count(*) FROM sites", &[])?))).transpose()
}

/// Writes PostgreSQL's content as it is at one moment into a new SQLite file. Writers are not held up.
pub(crate) fn export(server: &Server, file: &Path) -> Result<u64, StoreError> {
    Db::transaction(&mut Sqlite::open(file)?, "BEGIN", |to| {
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
        Db::transaction(&mut Postgres::connect(server)?, begin, |from| copy(from, to))
    })
}

/// Writes an SQLite file, which is migrated for it, and the relay's key into PostgreSQL: all or nothing.
pub(crate) fn import(file: &Path, key: [u8; 32], server: &Server) -> Result<u64, StoreError> {
    let mut from = Sqlite::open(file)?;
    server.check_sessions(2)?;
    Db::transaction(&mut Postgres::open(server)?, "BEGIN", |to| {
        to.exclusive()?;
        if to.count("SELECT count(*) FROM instances WHERE seen > now() - interval '10 s'", &[])? > 0 {
            return Err(StoreError::Failed("a relay is using it: stop all instances first".to_owned()));
        }
        let sites = copy(&mut from, to)?;
        to.execute("DELETE FROM relay_key", &[])?;
        put_seed(to, key).map(|_| sites)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stored_column_is_copied() {
        let dir = tempfile::tempdir().unwrap();
        let db: &mut Db<'_> = &mut Sqlite::open(&dir.path().join("db")).unwrap();
        let sql = "SELECT t.name || '.' || c.name FROM sqlite_schema t, pragma_table_info(t.name) c
                   WHERE t.type = 'table' AND t.name NOT IN ('sessions', 'used_nonces', 'bundles', 'bundle_pieces',
                                                             'snapshots', 'snapshot_people')";
        let mut left = db.all(sql, &[], |row| row.text::<String>(0)).unwrap();
        for (table, columns) in TABLES.into_iter().chain(OF_FLEETS).chain(OF_SITES) {
            left.retain(|name| columns.split(", ").all(|column| *name != format!("{table}.{column}")));
        }
        assert_eq!(left, ["sites.revision"]);
    }
}
