//! Options of a relay whose instances share PostgreSQL.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use serde::Deserialize;

/// An address that may hold a password, and is therefore never printed.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct DatabaseUrl(String);

impl std::fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DatabaseUrl")
    }
}

impl DatabaseUrl {
    pub(crate) fn expose(&self) -> &str {
        self.0.trim()
    }
}

impl From<String> for DatabaseUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

/// The shared database, and how instances reach each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseConfig {
    /// `postgres://USER@HOST:PORT/NAME`.
    pub url: DatabaseUrl,
    /// A file with the password.
    pub password_file: Option<PathBuf>,
    /// Certificates of the server's own authority, PEM.
    pub ca: Option<PathBuf>,
    /// Where other instances reach this one. With `0.0.0.0` or `::` they use the address that the database sees.
    pub peer_listen: SocketAddr,
}

/// The keys of the file that are about the database. Others are not looked at.
#[derive(Deserialize)]
struct Keys {
    database: Option<DatabaseUrl>,
    database_password_file: Option<PathBuf>,
    database_ca: Option<PathBuf>,
    peer_listen: Option<SocketAddr>,
}

/// The shared database that a file names; none for SQLite.
///
/// # Errors
/// The file cannot be read, or these keys are not valid.
pub fn database_of(path: &Path) -> Result<Option<DatabaseConfig>> {
    let keys: Keys = super::file::read(path)?;
    let Some(url) = keys.database else {
        if keys.database_password_file.is_some() || keys.database_ca.is_some() || keys.peer_listen.is_some() {
            bail!(
                "database_password_file, database_ca and peer_listen need database: set it, or remove them"
            );
        }
        return Ok(None);
    };
    ensure!(
        ["postgres://", "postgresql://"].iter().any(|scheme| url.expose().starts_with(scheme)),
        "database must begin with postgres://; leave it out for SQLite"
    );
    let peer_listen = keys.peer_listen.unwrap_or(SocketAddr::from(([0, 0, 0, 0], 8481)));
    Ok(Some(DatabaseConfig {
        url,
        password_file: keys.database_password_file,
        ca: keys.database_ca,
        peer_listen,
    }))
}
