//! The configuration file as it is written.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{AcmeConfig, AddressLimits, OrgConfig, QuotaChange};

/// The fields of the file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) listen: Option<SocketAddr>,
    pub(super) state: Option<PathBuf>,
    pub(super) url: Option<String>,
    pub(super) tls_certificate: Option<PathBuf>,
    pub(super) tls_key: Option<PathBuf>,
    pub(super) open_registration: Option<bool>,
    pub(super) signup: Option<String>,
    pub(super) packages: Option<PathBuf>,
    pub(super) download_hosts: Option<Vec<String>>,
    pub(super) repository: Option<PathBuf>,
    pub(super) metrics_listen: Option<SocketAddr>,
    pub(super) drain_seconds: Option<u64>,
    pub(super) acme: Option<AcmeConfig>,
    #[serde(default)]
    pub(super) alert_networks: Vec<String>,
    // `database_of` reads these.
    #[serde(rename = "database")]
    _database: Option<IgnoredAny>,
    #[serde(rename = "database_password_file")]
    _database_password_file: Option<IgnoredAny>,
    #[serde(rename = "database_ca")]
    _database_ca: Option<IgnoredAny>,
    #[serde(rename = "peer_listen")]
    _peer_listen: Option<IgnoredAny>,
    #[serde(default)]
    pub(super) trusted_proxies: Vec<String>,
    #[serde(default)]
    pub(super) quota: QuotaChange,
    #[serde(default)]
    pub(super) per_address: AddressLimits,
    #[serde(default)]
    pub(super) org: Vec<OrgConfig>,
}

/// The state directory that a file names. Other keys are not looked at, so that an operator can reach a running relay while
/// the file has a mistake.
///
/// # Errors
/// The file cannot be read, or is not TOML.
pub fn state_of(path: &Path) -> Result<Option<PathBuf>> {
    #[derive(Deserialize)]
    struct OnlyState {
        state: Option<PathBuf>,
    }
    Ok(read::<OnlyState>(path)?.state)
}

/// Reads a TOML file, which may begin with a byte order mark.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = str::from_utf8(&bytes)
        .with_context(|| format!("{} is not UTF-8: save it in that encoding", path.display()))?;
    let text = text.trim_start_matches('\u{feff}');
    toml::from_str(text).map_err(|error| {
        // The parser quotes the line of a mistake.
        let line = error
            .span()
            .map_or(0, |span| text.bytes().take(span.start).filter(|byte| *byte == b'\n').count());
        let may_hold_password = text.lines().nth(line).is_some_and(|line| line.contains("postgres"));
        let why = if may_hold_password {
            format!("line {}: {}", line + 1, error.message())
        } else {
            error.to_string()
        };
        anyhow::anyhow!("{} is not valid: {why}", path.display())
    })
}
