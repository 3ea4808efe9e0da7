//! The relay's database: SQLite in its directory, or PostgreSQL, which several instances share. Work is done on threads of
//! its own, and writes are durable before they are confirmed.
//!
//! | file | holds |
//! |---|---|
//! | `sql` `sqlite` `postgres` | what both databases have in common, and each of them |
//! | `hosts` `primary` | connections to PostgreSQL's hosts; which of them accepts writes |
//! | `orgs` `sites` `trust` `outbox` `sessions` `channels` `signed_copies` `fleets` `reports` `bundles` | the queries |
//! | `site_rows` | a site's revision and views, shared by several files of queries |
//! | `snapshots` | what was verified of each site, so that a start need not verify it again |
//! | `pool` | what sites have in common, held once in memory |
//! | `recent` | what is known of each outbox without a query |
//! | `instances` | the queries that only PostgreSQL gets |
//! | `transfer` | export and import |

pub(crate) mod bundles;
mod channels;
mod fleet_archive;
mod fleets;
mod hosts;
mod instances;
mod orgs;
mod outbox;
mod pool;
mod postgres;
mod primary;
mod recent;
mod reports;
mod sessions;
mod signed_copies;
mod site_rows;
mod sites;
mod snapshots;
mod sql;
pub(crate) mod sqlite;
pub(crate) mod transfer;
mod trust;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use qb_portal::view::Problem;
use tokio::sync::{mpsc, oneshot, watch};

use crate::limits::{DATABASE_CONNECTIONS, DATABASE_QUEUE};

pub(crate) use channels::ChannelRow;
pub(crate) use fleet_archive::{LiveEntries, NewCheckpoint, RESTORING};
pub(crate) use fleets::{FleetRevision, NewEntry, NewFleet};
pub(crate) use orgs::{KeyChange, OrgRow};
pub(crate) use outbox::{NewItem, NewReceipt, PutReceipt};
pub(crate) use postgres::Server;
use recent::Recent;
pub(crate) use recent::{Due, Item};
pub(crate) use reports::NewReport;
pub(crate) use sessions::{OrgSeniority, SessionRow};
pub(crate) use signed_copies::{NewRecord, StateLabel};
pub(crate) use site_rows::{Revision, ViewRow};
pub(crate) use sites::{CLAIMED, NewSite, SiteRow};
pub(crate) use snapshots::{SharedPeople, Snapshot, SnapshotRow, Source};
use sql::Db;
pub(crate) use trust::SharedEntries;

/// The database's file in the state directory.
pub(crate) const FILE: &str = "relay.sqlite";

/// Why the store fails.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The database refuses or fails.
    #[error("database: {0}")]
    Failed(String),
    /// The database's server cannot be reached, or has ended the connection.
    #[error("database: no connection: {0}")]
    Away(String),
    /// Only standbys or read-only servers can be reached.
    #[error(
        "database: no server accepts writes ({0}): promote a standby or make the primary writable, and check that the \
         option database leads to it"
    )]
    ReadOnly(String),
    /// The database is newer than this program.
    #[error("database: its schema version is {have}, but this relay supports {know}: install a newer relay")]
    Newer {
        /// Its version.
        have: usize,
        /// The newest version known.
        know: usize,
    },
    /// A thread that worked on it is gone.
    #[error("database: the operation was interrupted")]
    Lost,
    /// A check found damage.
    #[error("database: it is damaged ({0}): restore it from a backup")]
    Damaged(String),
}

impl StoreError {
    /// The text without its introduction and general remedy, to be a part of another.
    fn cause(&self) -> String {
        match self {
            Self::Failed(cause) | Self::Away(cause) | Self::ReadOnly(cause) => cause.clone(),
            other => other.to_string(),
        }
    }
}

impl From<rusqlite::Error> for StoreError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Logs the error, which the client is not told.
impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        tracing::error!(%error, "the database failed");
        let why = match error {
            StoreError::Away(_) => Some("it does not answer"),
            StoreError::ReadOnly(_) => Some("it is read-only"),
            _ => None,
        };
        if let Some(why) = why {
            return Self::unavailable("The relay's database", why, "try again in a few seconds");
        }
        let mut problem = Self::internal("The relay's database");
        problem.remedy =
            Some("the relay's operator finds the reason with: journalctl -u qb-relay".to_owned());
        problem
    }
}

/// Work for a connection's thread.
trait Job: Send {
    /// Whether it needs a transaction.
    fn writes(&self) -> bool;
    /// Whether it only reads, and nobody waits for it any more.
    fn is_abandoned(&self) -> bool;
    fn run(&mut self, db: &mut Db<'_>) -> Result<(), StoreError>;
    /// Answers, after the commit.
    fn finish(self: Box<Self>, result: Result<(), StoreError>);
}

/// Gets the value of a write after its commit, or none if it failed.
type Note<T> = Box<dyn FnOnce(Option<&T>) + Send>;

struct Work<T, F> {
    work: F,
    writes: bool,
    note: Option<Note<T>>,
    value: Option<T>,
    answer: oneshot::Sender<Result<T, StoreError>>,
}

impl<T: Send, F: Fn(&mut Db<'_>) -> Result<T, StoreError> + Send> Job for Work<T, F> {
    fn writes(&self) -> bool {
        self.writes
    }

    fn is_abandoned(&self) -> bool {
        !self.writes && self.answer.is_closed()
    }

    fn run(&mut self, db: &mut Db<'_>) -> Result<(), StoreError> {
        (self.work)(db).map(|value| self.value = Some(value))
    }

    fn finish(self: Box<Self>, result: Result<(), StoreError>) {
        let result = result.and(self.value.ok_or(StoreError::Lost));
        if let Some(note) = self.note {
            note(result.as_ref().ok());
        }
        // Whoever asked may be gone.
        let _ = self.answer.send(result);
    }
}

/// The threads. They are waited for, so that SQLite's files are whole when the process ends.
struct Threads(Vec<JoinHandle<()>>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.drain(..).for_each(|thread| drop(thread.join()));
    }
}

struct Workers {
    /// It is dropped first, which ends the threads.
    jobs: mpsc::Sender<Box<dyn Job>>,
    errors: AtomicU64,
    generation: watch::Receiver<u64>,
    /// None with PostgreSQL, where others write, too.
    recent: Option<Arc<Mutex<Recent>>>,
    _threads: Threads,
}

/// The database.
#[derive(Clone)]
pub(crate) struct Store(Arc<Workers>);

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, StoreError> {
    let thread = std::thread::Builder::new().name("database".to_owned()).spawn(work);
    thread.map_err(|error| StoreError::Failed(error.to_string()))
}

impl Store {
    /// Opens the database of a directory and brings it up to date.
    pub(crate) fn open(state: &Path) -> Result<Self, StoreError> {
        let (mut connection, (jobs, queue)) =
            (sqlite::Sqlite::open(&state.join(FILE))?, mpsc::channel(DATABASE_QUEUE));
        let recent = Some(Arc::new(Mutex::new(Recent::new(outbox::open_sites(&mut connection)?))));
        let threads = Threads(vec![spawn(move || connection.serve(queue))?]);
        let generation = watch::channel(0).1;
        Ok(Self(Arc::new(Workers { jobs, errors: AtomicU64::new(0), generation, recent, _threads: threads })))
    }

    /// Connects to PostgreSQL and brings the database up to date.
    pub(crate) async fn connect(server: &Server) -> Result<Self, StoreError> {
        let first = server.clone();
        let migrated = tokio::task::spawn_blocking(move || {
            // One more listens.
            first.check_sessions(DATABASE_CONNECTIONS + 1)?;
            postgres::Postgres::open(&first).map(drop)
        });
        migrated.await.unwrap_or(Err(StoreError::Lost))?;
        let (jobs, queue) = mpsc::channel(DATABASE_QUEUE);
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..DATABASE_CONNECTIONS {
            let (server, queue) = (server.clone(), Arc::clone(&queue));
            // Nobody waits for these: the server undoes what they leave unfinished.
            spawn(move || server.serve(&queue))?;
        }
        let (errors, generation) = (AtomicU64::new(0), server.generation());
        Ok(Self(Arc::new(Workers { jobs, errors, generation, recent: None, _threads: Threads(Vec::new()) })))
    }

    /// A number that changes when PostgreSQL has a new primary, which may lack the last commits. Whoever remembers what it
    /// has stored must forget that then.
    pub(crate) fn generation(&self) -> u64 {
        *self.0.generation.borrow()
    }

    /// How often work on the database failed since it was opened.
    pub(crate) fn errors(&self) -> u64 {
        self.0.errors.load(Ordering::Relaxed)
    }

    /// Checks that the database answers, and is not a read-only server.
    pub(crate) async fn ping(&self) -> Result<(), StoreError> {
        self.read(|db| db.ping()).await
    }

    /// Runs queries. Others may write between two of them.
    async fn read<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.send(false, work, None).await
    }

    /// Runs a transaction. It is finished even if nobody waits for it, and may run twice: if a connection is lost, or another
    /// job of its batch fails.
    async fn write<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.send(true, work, None).await
    }

    /// The same for a write that changes what [`Recent`] knows. `note` gets the value, or none if the write failed.
    async fn write_and_note<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
        note: impl FnOnce(&mut Recent, Option<&T>) + Send + 'static,
    ) -> Result<T, StoreError> {
        let bind = |recent: Arc<Mutex<Recent>>| -> Note<T> {
            Box::new(move |value| note(&mut recent.lock(), value))
        };
        self.send(true, work, self.0.recent.clone().map(bind)).await
    }

    /// What is known without a query.
    fn recall<T>(&self, find: impl FnOnce(&Recent) -> Option<T>) -> Option<T> {
        find(&self.0.recent.as_ref()?.lock())
    }

    async fn send<T: Send + 'static>(
        &self,
        writes: bool,
        work: impl Fn(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
        note: Option<Note<T>>,
    ) -> Result<T, StoreError> {
        let (answer, answered) = oneshot::channel();
        // Without threads the job is dropped, and with it its answer.
        let _ = self.0.jobs.send(Box::new(Work { work, writes, note, value: None, answer })).await;
        let result = answered.await.unwrap_or(Err(StoreError::Lost));
        self.0.errors.fetch_add(u64::from(result.is_err()), Ordering::Relaxed);
        result
    }
}
