//! The embedded database: one connection on one thread. Writes that wait at the same time share a transaction, and so
//! one sync of the disk.

use std::path::Path;

use rusqlite::types::{Assign, ValueRef};
use rusqlite::{OpenFlags, ToSql, params_from_iter};
use tokio::sync::mpsc::Receiver;

use super::sql::{Connection, Db, Row, Value, damaged, values};
use super::{FILE, Job, StoreError};
use crate::limits::{DATABASE_BATCH, DATABASE_CACHE_KIB, DATABASE_LOG_PAGES};

/// The migrations of the database, in order. Never change a released one; add another instead.
const MIGRATIONS: [&str; 10] = [
    include_str!("schema-1.sql"),
    include_str!("schema-2.sql"),
    include_str!("schema-3.sql"),
    include_str!("schema-4.sql"),
    include_str!("schema-5.sql"),
    include_str!("schema-6.sql"),
    include_str!("schema-7.sql"),
    include_str!("schema-8.sql"),
    include_str!("schema-9.sql"),
    include_str!("schema-10.sql"),
];

pub(super) struct Sqlite(rusqlite::Connection);

impl ToSql for Value {
    fn to_sql(&self, to: Assign) -> rusqlite::Result<()> {
        let value = match self {
            Self::Null => ValueRef::Null,
            Self::Int(number) => ValueRef::Integer(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::Blob(bytes) => ValueRef::Blob(bytes),
        };
        value.to_sql(to)
    }
}

impl Connection for Sqlite {
    fn execute(&mut self, sql: &str, values: &[Value]) -> Result<u64, StoreError> {
        Ok(self.0.prepare_cached(sql)?.execute(params_from_iter(values))? as u64)
    }

    fn query(&mut self, sql: &str, values: &[Value]) -> Result<Vec<Row>, StoreError> {
        let mut statement = self.0.prepare_cached(sql)?;
        let columns = statement.column_count();
        let (mut found, mut rows) = (statement.query(params_from_iter(values))?, Vec::new());
        while let Some(row) = found.next()? {
            let value = |at| match row.get_ref(at)? {
                ValueRef::Null => Ok(Value::Null),
                ValueRef::Integer(number) => Ok(Value::Int(number)),
                ValueRef::Text(text) => Ok(Value::Text(String::from_utf8_lossy(text).into_owned())),
                ValueRef::Blob(bytes) => Ok(Value::Blob(bytes.to_vec())),
                ValueRef::Real(_) => Err(damaged(at, "whole number")),
            };
            rows.push(Row((0..columns).map(value).collect::<Result<_, _>>()?));
        }
        Ok(rows)
    }

    fn script(&mut self, sql: &str) -> Result<(), StoreError> {
        Ok(self.0.execute_batch(sql)?)
    }

    fn exclusive(&mut self) -> Result<(), StoreError> {
        Ok(())
    }
}

impl Sqlite {
    /// Opens or creates a database, and brings it up to date.
    pub(super) fn open(file: &Path) -> Result<Self, StoreError> {
        let connection = rusqlite::Connection::open(file)?;
        connection.pragma_update(None, "journal_mode", "WAL")?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "foreign_keys", true)?;
        // Each site that gets intents has a page of every index that is written again and again.
        connection.pragma_update(None, "cache_size", -DATABASE_CACHE_KIB)?;
        connection.pragma_update(None, "wal_autocheckpoint", DATABASE_LOG_PAGES)?;
        connection.set_prepared_statement_cache_capacity(128);
        let mut db = Self(connection);
        for (at, step) in MIGRATIONS.iter().enumerate().skip(db.version()?) {
            let script = format!("{step}\nPRAGMA user_version = {};", at + 1);
            Db::transaction(&mut db, "BEGIN IMMEDIATE", |db| db.script(&script))?;
        }
        Ok(db)
    }

    /// Opens an existing database without migrating it, while a relay may be using it.
    fn as_it_is(file: &Path) -> Result<Self, StoreError> {
        // A connection that may not write would leave the files of the write-ahead log behind.
        let db = Self(rusqlite::Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_WRITE)?);
        db.version()?;
        Ok(db)
    }

    /// The number of migrations that it has had. Fails if this program does not know all of them.
    fn version(&self) -> Result<usize, StoreError> {
        let have = self.0.pragma_query_value(None, "user_version", |row| row.get::<_, u32>(0))? as usize;
        if have > MIGRATIONS.len() {
            return Err(StoreError::Newer { have, know: MIGRATIONS.len() });
        }
        Ok(have)
    }

    /// Does jobs until nobody can send any.
    pub(super) fn serve(mut self, mut jobs: Receiver<Box<dyn Job>>) {
        let mut batch = Vec::new();
        while jobs.blocking_recv_many(&mut batch, DATABASE_BATCH) > 0 {
            let mut writes = Vec::new();
            for mut job in batch.drain(..) {
                if job.writes() {
                    writes.push(job);
                } else {
                    let result = job.run(&mut self);
                    job.finish(result);
                }
            }
            if !writes.is_empty() {
                self.write(writes);
            }
        }
    }

    /// Runs jobs in one transaction. One that fails is undone alone.
    fn write(&mut self, mut jobs: Vec<Box<dyn Job>>) {
        // A savepoint copies each page that its job changes. Jobs rarely fail, so they get savepoints only at a second attempt.
        let mut has_job_failed = false;
        let together = Db::transaction(self, "BEGIN IMMEDIATE", |db| {
            jobs.iter_mut().try_for_each(|job| job.run(db)).inspect_err(|_| has_job_failed = true)
        });
        if has_job_failed && jobs.len() > 1 {
            self.write_with_savepoints(jobs);
        } else {
            jobs.into_iter().for_each(|job| job.finish(together.clone()));
        }
    }

    fn write_with_savepoints(&mut self, mut jobs: Vec<Box<dyn Job>>) {
        let results = Db::transaction(self, "BEGIN IMMEDIATE", |db| {
            let mut results = Vec::new();
            for job in &mut jobs {
                db.execute("SAVEPOINT job", &[])?;
                let result = job.run(db);
                if result.is_err() && db.execute("ROLLBACK TO job", &[]).is_err() {
                    // SQLite has given up the whole transaction, as it does on a full disk.
                    return result.map(|()| results);
                }
                db.execute("RELEASE job", &[])?;
                results.push(result);
            }
            Ok(results)
        });
        match results {
            Ok(results) => jobs.into_iter().zip(results).for_each(|(job, result)| job.finish(result)),
            Err(error) => jobs.into_iter().for_each(|job| job.finish(Err(error.clone()))),
        }
    }
}

/// Checks the version and all pages of a directory's database, and returns its number of sites.
pub(crate) fn check(state: &Path) -> Result<u64, StoreError> {
    let db: &mut Db<'_> = &mut Sqlite::as_it_is(&state.join(FILE))?;
    match db.all("PRAGMA quick_check(1)", &[], |row| row.text::<String>(0))?.concat() {
        finding if finding == "ok" => db.count("SELECT count(*) FROM sites", &[]),
        finding => Err(StoreError::Damaged(finding)),
    }
}

/// Writes a directory's database as it is at one moment to the file `target`, which must be empty or missing. Writers are
/// not held up. Sessions are left out: a restore must not bring back one that was ended. The caller syncs the file.
pub(crate) fn copy(state: &Path, target: &str) -> Result<(), StoreError> {
    Sqlite::as_it_is(&state.join(FILE))?.execute("VACUUM INTO ?1", values![target])?;
    let mut copy = Sqlite::as_it_is(Path::new(target))?;
    if copy.version()? >= 4 { copy.script("DELETE FROM sessions") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::super::Work;
    use super::*;

    #[test]
    fn a_job_that_fails_is_undone_alone() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut db = Sqlite::open(&dir.path().join(FILE)).expect("a database");
        let (mut jobs, mut answers) = (Vec::<Box<dyn Job>>::new(), Vec::new());
        for names in [["a", "b"], ["c", "a"], ["d", "e"]] {
            let insert = "INSERT INTO orgs (name, made_ms) VALUES (?1, 0)";
            let work = move |db: &mut Db<'_>| {
                names.into_iter().try_for_each(|name| db.execute(insert, values![name]).map(drop))
            };
            let (answer, answered) = oneshot::channel();
            jobs.push(Box::new(Work { work, writes: true, note: None, value: None, answer }));
            answers.push(answered);
        }
        db.write(jobs);
        let succeeded: Vec<bool> =
            answers.into_iter().map(|answer| answer.blocking_recv().expect("an answer").is_ok()).collect();
        assert_eq!(succeeded, [true, false, true]);
        let db: &mut Db<'_> = &mut db;
        let names = db.all("SELECT name FROM orgs ORDER BY name", &[], |row| row.text::<String>(0));
        assert_eq!(names.expect("the names"), ["a", "b", "d", "e"]);
    }
}
