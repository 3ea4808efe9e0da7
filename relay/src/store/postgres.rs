//! PostgreSQL, which several instances share. Each connection has a thread and a runtime of its own, so that queries block
//! as SQLite's do.

use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::BytesMut;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::Receiver;
use tokio::sync::watch;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Config, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::hosts::{Hosts, Session, ask, within};
use super::primary::{Primary, Purpose};
use super::sql::{Connection, Db, Row, Value, damaged};
use super::{Job, StoreError};
use crate::config::DatabaseConfig;
use crate::limits::{DATABASE_CHECK, DATABASE_DEADLINE, INSTANCE_CHECK};

/// The migrations of the database, in order. Never change a released one; add another instead.
const MIGRATIONS: [&str; 6] = [
    include_str!("postgres-1.sql"),
    include_str!("postgres-2.sql"),
    include_str!("postgres-3.sql"),
    include_str!("postgres-4.sql"),
    include_str!("postgres-5.sql"),
    include_str!("postgres-6.sql"),
];

/// The channel of notifications.
pub(super) const CHANNEL: &str = "qb_relay";

/// How to connect. It holds the password, and is not printed.
#[derive(Clone)]
pub(crate) struct Server {
    primary: Arc<Primary>,
    purpose: Purpose,
}

impl Server {
    /// Reads the address and the files that belong to it. TLS is verified and required, except on this machine or with
    /// `sslmode=disable`.
    pub(crate) fn new(options: &DatabaseConfig) -> anyhow::Result<Self> {
        let url = options.url.expose().replace("sslmode=verify-full", "sslmode=require");
        let url = url.replace("target_session_attrs=primary", "target_session_attrs=read-write");
        // The parser's errors may repeat a part of the password.
        let mut config: Config = url.replace("sslmode=verify-ca", "sslmode=require").parse().ok().context(
            "database cannot be read: write postgres://USER@HOST:5432/NAME, and put the password into database_password_file",
        )?;
        ensure!(
            !config.get_hosts().is_empty(),
            "database names no host: write postgres://USER@HOST:5432/NAME"
        );
        if let Some(file) = &options.password_file {
            config.password(crate::config::read_text(file)?.trim_end_matches('\n'));
        }
        let is_local = |host: &Host| match host {
            Host::Tcp(name) => name == "localhost" || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()),
            Host::Unix(_) => true,
        };
        if config.get_ssl_mode() == SslMode::Prefer {
            let is_plain = config.get_hosts().iter().all(is_local) && options.ca.is_none();
            config.ssl_mode(if is_plain { SslMode::Disable } else { SslMode::Require });
        }
        config.application_name("qb-relay");
        let mut roots = rustls::RootCertStore::empty();
        if let Some(file) = &options.ca {
            let pem = crate::config::read_pem(file)?;
            let pem = pem.as_bytes();
            let (added, _) = roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).flatten());
            ensure!(added > 0, "database_ca: {} holds no certificate in PEM form", file.display());
        } else if config.get_ssl_mode() != SslMode::Disable {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        let tls = rustls::ClientConfig::builder_with_provider(qb_link::certificate::provider());
        let tls =
            tls.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        let hosts = Hosts::new(config, MakeRustlsConnect::new(tls))?;
        Ok(Self { primary: Arc::new(Primary::new(hosts)), purpose: Purpose::Write })
    }

    /// The same for a backup, which is taken from a standby or a read-only server if no other answers.
    pub(crate) fn for_backup(options: &DatabaseConfig) -> anyhow::Result<Self> {
        Ok(Self { purpose: Purpose::Read, ..Self::new(options)? })
    }

    /// The number of primaries so far, and its changes.
    pub(crate) fn generation(&self) -> watch::Receiver<u64> {
        self.primary.generation()
    }

    /// The address that was last connected to; none for a unix socket.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.primary.address()
    }

    /// Checks that `count` connections can be open at once, each with a session of its own: notifications, prepared
    /// statements and settings need that. Blocks.
    ///
    /// # Errors
    /// The server or a pooler allows fewer, or a pooler shares sessions among its clients.
    pub(super) fn check_sessions(&self, count: usize) -> Result<(), StoreError> {
        if self.purpose == Purpose::Read {
            return Ok(());
        }
        let mut all = vec![Postgres::connect(self)?];
        while all.len() < count {
            let next = Postgres::connect(self).map_err(|error| {
                StoreError::Failed(format!(
                    "only {} of {count} connections could be opened ({}): raise the pooler's pool size or the server's \
                     limit on connections",
                    all.len(),
                    error.cause()
                ))
            })?;
            all.push(next);
        }
        // A pooler that shares sessions gives several clients the same process, or one client several.
        let mut processes = BTreeSet::new();
        for connection in &mut all {
            let (first, second) = (connection.process()?, connection.process()?);
            if first != second || !processes.insert(first) {
                return Err(StoreError::Failed(
                    "a pooler shares its sessions among clients, so instances cannot notify each other: set \
                     pool_mode = session for this database, or connect without the pooler"
                        .to_owned(),
                ));
            }
        }
        Ok(())
    }

    /// Passes on the text of each notification until the connection fails. This connection also watches the primary, with
    /// less patience than those that work: when it finds a new one, they all leave the old one at once.
    pub(crate) async fn listen(&self, mut heard: impl FnMut(&str) + Send) -> StoreError {
        let (mut session, generation) = match self.primary.connect(Purpose::Write, DATABASE_CHECK).await {
            Ok(found) => found,
            Err(error) => return error,
        };
        let (client, notes) = (&session.client, &mut session.notes);
        let watch = async {
            let listen = async { Ok(client.batch_execute(&format!("LISTEN {CHANNEL}")).await?) };
            let mut result = within(DATABASE_CHECK, listen).await;
            loop {
                if let Err(error) = result {
                    return error;
                }
                tokio::time::sleep(INSTANCE_CHECK).await;
                result = within(DATABASE_CHECK, self.primary.examine(client, generation)).await.map(drop);
            }
        };
        let receive = async {
            while let Some(text) = notes.recv().await {
                heard(&text);
            }
        };
        tokio::select! {
            error = watch => error,
            error = self.primary.replaced(generation) => error,
            () = receive => StoreError::Away("the connection was closed".to_owned()),
        }
    }

    /// Does jobs until nobody can send any. A job that finds its connection dead is tried once more on a new one: each is
    /// written so that doing it twice does no harm.
    pub(super) fn serve(&self, jobs: &Mutex<Receiver<Box<dyn Job>>>) {
        let mut connection = None;
        let next = || jobs.lock().blocking_recv();
        while let Some(mut job) = next() {
            let was_connected = connection.is_some();
            let mut result = self.attempt(&mut connection, &mut *job);
            if was_connected && connection.is_none() {
                result = self.attempt(&mut connection, &mut *job);
            }
            job.finish(result);
        }
    }

    fn attempt(&self, connection: &mut Option<Postgres>, job: &mut dyn Job) -> Result<(), StoreError> {
        if job.is_abandoned() {
            return Ok(());
        }
        let mut open = connection.take().map_or_else(|| Postgres::connect(self), Ok)?;
        let db: &mut Db<'_> = &mut open;
        let result = if job.writes() { db.transaction("BEGIN", |db| job.run(db)) } else { job.run(db) };
        *connection = (!open.is_dead).then_some(open);
        result
    }
}

impl From<tokio_postgres::Error> for StoreError {
    fn from(error: tokio_postgres::Error) -> Self {
        // The server's details are left out, since they repeat values of rows.
        match error.as_db_error() {
            Some(server_error) if *server_error.code() == SqlState::READ_ONLY_SQL_TRANSACTION => {
                Self::ReadOnly(server_error.message().to_owned())
            }
            // PgBouncer has one code for all of its errors.
            Some(server_error) if server_error.message().starts_with("unsupported startup parameter") => {
                Self::Away(format!(
                    "{}: remove options from database, and set them with ALTER ROLE instead",
                    server_error.message()
                ))
            }
            Some(server_error) if server_error.parsed_severity() == Some(Severity::Error) => {
                Self::Failed(server_error.message().to_owned())
            }
            Some(server_error) => Self::Away(server_error.message().to_owned()),
            None => {
                Self::Away(error.source().map_or_else(|| error.to_string(), |why| format!("{error}: {why}")))
            }
        }
    }
}

impl ToSql for Value {
    fn to_sql(&self, kind: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        match self {
            Self::Null => Ok(IsNull::Yes),
            Self::Int(number) => number.to_sql_checked(kind, out),
            Self::Text(text) => text.to_sql_checked(kind, out),
            Self::Blob(bytes) => bytes.to_sql_checked(kind, out),
        }
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// A connection. It must not be used or dropped inside a runtime.
pub(super) struct Postgres {
    session: Session,
    primary: Arc<Primary>,
    /// That of the primary to which it leads.
    generation: u64,
    statements: HashMap<String, Statement>,
    is_dead: bool,
    runtime: Runtime,
}

impl Postgres {
    /// Connects, and changes nothing.
    pub(super) fn connect(server: &Server) -> Result<Self, StoreError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| StoreError::Failed(error.to_string()))?;
        let primary = Arc::clone(&server.primary);
        let (session, generation) = runtime.block_on(async {
            if *primary.generation().borrow() == 0 {
                primary.survey().await;
            }
            match primary.connect(Purpose::Write, DATABASE_DEADLINE).await {
                Err(_) if server.purpose == Purpose::Read => {
                    primary.connect(Purpose::Read, DATABASE_DEADLINE).await
                }
                found => found,
            }
        })?;
        let mut db =
            Self { session, primary, generation, statements: HashMap::new(), is_dead: false, runtime };
        // An instance that is frozen must not keep its locks.
        db.script(&format!("SET idle_in_transaction_session_timeout = {}", DATABASE_DEADLINE.as_millis()))?;
        Ok(db)
    }

    /// Connects, and brings the database up to date. Instances that start together take turns.
    pub(super) fn open(server: &Server) -> Result<Self, StoreError> {
        let mut connection = Self::connect(server)?;
        Db::transaction(&mut connection, "BEGIN", |db| {
            db.exclusive()?;
            db.script("CREATE TABLE IF NOT EXISTS migrations (number BIGINT PRIMARY KEY)")?;
            for (at, step) in MIGRATIONS.iter().enumerate().skip(version(db)?) {
                db.script(&format!("{step}\nINSERT INTO migrations VALUES ({});", at + 1))?;
            }
            Ok(())
        })?;
        Ok(connection)
    }

    /// Runs `work`. The connection is given up if its server does not answer, is read-only, or was replaced.
    fn call<T, E: Into<StoreError>>(
        &mut self,
        work: impl AsyncFnOnce(&Client) -> Result<T, E>,
    ) -> Result<T, StoreError> {
        if self.is_dead {
            return Err(StoreError::Away("the connection was lost".to_owned()));
        }
        let result = self.runtime.block_on(async {
            let work = async { work(&self.session.client).await.map_err(Into::into) };
            tokio::select! {
                biased;
                error = self.primary.replaced(self.generation) => Err(error),
                result = within(DATABASE_DEADLINE, work) => result,
            }
        });
        self.is_dead = matches!(result, Err(StoreError::Away(_) | StoreError::ReadOnly(_)));
        result
    }

    /// The id of the server's process that answers.
    fn process(&mut self) -> Result<[String; 1], StoreError> {
        self.call(async |client| ask(client, "SELECT pg_backend_pid()").await)
    }

    fn prepared(&mut self, sql: &str) -> Result<Statement, StoreError> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.call(async |client| client.prepare(&sql.replace('?', "$")).await)?;
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}

/// The number of migrations that a database has had; 0 for an empty one. Fails if this program does not know all of them.
pub(super) fn version(db: &mut Db<'_>) -> Result<usize, StoreError> {
    if db.count("SELECT count(to_regclass('migrations'))", &[])? == 0 {
        return Ok(0);
    }
    match db.count("SELECT count(*) FROM migrations", &[])? as usize {
        have if have > MIGRATIONS.len() => Err(StoreError::Newer { have, know: MIGRATIONS.len() }),
        have => Ok(have),
    }
}

fn row(found: &tokio_postgres::Row) -> Result<Row, StoreError> {
    let value = |(at, column): (usize, &tokio_postgres::Column)| {
        let value = match *column.type_() {
            Type::INT8 => found.try_get::<_, Option<i64>>(at)?.map(Value::Int),
            Type::INT4 => found.try_get::<_, Option<i32>>(at)?.map(|number| Value::Int(number.into())),
            Type::BOOL => found.try_get::<_, Option<bool>>(at)?.map(Value::from),
            Type::TEXT => found.try_get::<_, Option<String>>(at)?.map(Value::Text),
            Type::BYTEA => found.try_get::<_, Option<Vec<u8>>>(at)?.map(Value::Blob),
            _ => return Err(damaged(at, "number, text or string of bytes")),
        };
        Ok(value.unwrap_or(Value::Null))
    };
    found.columns().iter().enumerate().map(value).collect::<Result<_, _>>().map(Row)
}

fn parameters(values: &[Value]) -> Vec<&(dyn ToSql + Sync)> {
    values.iter().map(|value| value as _).collect()
}

impl Connection for Postgres {
    fn execute(&mut self, sql: &str, values: &[Value]) -> Result<u64, StoreError> {
        let statement = self.prepared(sql)?;
        self.call(async |client| client.execute(&statement, &parameters(values)).await)
    }

    fn query(&mut self, sql: &str, values: &[Value]) -> Result<Vec<Row>, StoreError> {
        let statement = self.prepared(sql)?;
        self.call(async |client| client.query(&statement, &parameters(values)).await)?
            .iter()
            .map(row)
            .collect()
    }

    fn script(&mut self, sql: &str) -> Result<(), StoreError> {
        self.call(async |client| client.batch_execute(sql).await)
    }

    fn exclusive(&mut self) -> Result<(), StoreError> {
        // Any number that all instances agree on: "qb" in ASCII.
        self.script("SELECT pg_advisory_xact_lock(29026)")
    }

    fn has_older_instances(&mut self) -> Result<bool, StoreError> {
        Ok(!self.query("SELECT 1 FROM instances WHERE reads_shared = 0", &[])?.is_empty())
    }

    fn ping(&mut self) -> Result<(), StoreError> {
        let (primary, generation) = (Arc::clone(&self.primary), self.generation);
        self.call(async |client| primary.examine(client, generation).await).map(drop)
    }
}
