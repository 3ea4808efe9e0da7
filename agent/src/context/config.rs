//! The agent's configuration. Command line options win over environment variables, and those win over a TOML
//! file, in which unknown keys are errors.
//!
//! One struct, [`Options`], defines both the long options and the keys of the file (with underscores for
//! hyphens), so the two always match. [`Config`] is the result: options with all defaults filled in, and the
//! address that the node serves on.

mod resolved;

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use qb_model::HostName;
use qb_model::text_file::line_at;
use qb_model::units::Unit;
use serde::{Deserialize, Deserializer};

pub use resolved::{AUDIT_ARCHIVE_MIB, Config};

use super::files;
use super::files::FileError;

/// Default port of the mesh, on which only members talk to one another.
pub const MESH_PORT: u16 = 7443;
/// Default port on which machines that are not members ask to be admitted (knock).
pub const KNOCK_PORT: u16 = 7444;
/// Default port of the API over TLS.
pub const API_PORT: u16 = 8443;
/// Default directory of the agent's state.
pub const STATE: &str = "/var/lib/qb/agent";
/// Default path of the configuration file.
pub const FILE: &str = "/etc/qb/agent.toml";
/// Default path of the hold file: while it exists, the executor runs no step on this machine.
pub const HOLD: &str = "/etc/qb/hold";
/// Largest configuration file that is read, in bytes. All options with comments need a few KiB.
const MAX_BYTES: u64 = 64 * 1024;

/// Options of the agent, and at the same time the keys of its configuration file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// Directory of the agent's state; created with mode 0700 if missing [default: /var/lib/qb/agent]
    #[arg(long, value_name = "DIR", env = "QB_STATE")]
    pub state: Option<PathBuf>,
    /// The site's enrolment file [default: /etc/qb/site.enroll.json, else /usr/share/qb/site.enroll.json]
    #[arg(long, value_name = "FILE", env = "QB_ENROLL")]
    pub enroll: Option<PathBuf>,
    /// File with a join token from `qb token mint`, mode 0600; erased once the node is a member [default:
    /// STATE/join.token, else /etc/qb/join.token]
    #[arg(long, value_name = "FILE", env = "QB_JOIN_TOKEN")]
    pub join_token: Option<PathBuf>,
    /// IP address that the node listens on for mesh, knocks, API and cluster [default: the one towards
    /// the site]
    #[arg(long, value_name = "IP", env = "QB_ADDRESS")]
    pub address: Option<IpAddr>,
    /// Port of the mesh [default: 7443]
    #[arg(long, value_name = "PORT")]
    pub mesh_port: Option<u16>,
    /// Port on which machines that are not members ask to be admitted [default: 7444]
    #[arg(long, value_name = "PORT")]
    pub knock_port: Option<u16>,
    /// Port of the API over TLS [default: 8443]
    #[arg(long, value_name = "PORT")]
    pub api_port: Option<u16>,
    /// A DNS name at which browsers reach the API and get --api-certificate
    #[arg(long, value_name = "NAME")]
    pub api_name: Option<String>,
    /// A PEM file with your own certificate for that name; a renewed one is used at once
    #[arg(long, value_name = "FILE")]
    pub api_certificate: Option<PathBuf>,
    /// A PEM file with its key
    #[arg(long, value_name = "FILE")]
    pub api_key: Option<PathBuf>,
    /// Path of the API's unix socket [default: $RUNTIME_DIRECTORY/agent.sock, else STATE/agent.sock]
    #[arg(long, value_name = "PATH")]
    pub socket: Option<PathBuf>,
    /// Name of this node, for when several agents share a machine [default: the machine's]
    #[arg(long, value_name = "NAME")]
    pub host_name: Option<HostName>,
    /// Failure domain of the machine, such as its rack or room; voters and control planes are spread over
    /// zones
    #[arg(long, value_name = "NAME")]
    pub zone: Option<String>,
    /// Find members by mDNS, which announces the site's id and this machine's address on the local network
    /// [default: true]
    #[arg(long, value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub mdns: Option<bool>,
    /// While this file exists, no step runs on this machine [default: /etc/qb/hold]
    #[arg(long, value_name = "FILE")]
    pub hold: Option<PathBuf>,
    /// Socket of a separate executor process (qb-exec); without it the agent carries out orders itself
    #[arg(long, value_name = "PATH", env = "QB_EXEC_SOCKET")]
    pub exec_socket: Option<PathBuf>,
    /// HTTP proxy for all connections that leave the site, http://HOST:PORT: relays, alerts, backups, metrics,
    /// the SIEM, downloads and single sign-on
    #[arg(long, value_name = "URL", env = "QB_PROXY", hide_env_values = true)]
    pub proxy: Option<String>,
    /// File with USER:PASSWORD for that proxy, mode 0600
    #[arg(long, value_name = "FILE", env = "QB_PROXY_AUTH")]
    pub proxy_auth: Option<PathBuf>,
    /// Servers that are reached without that proxy: domains, addresses and networks, such as
    /// corp.example,10.0.0.0/8
    #[arg(long, value_name = "HOST,HOST", env = "QB_NO_PROXY")]
    #[serde(deserialize_with = "text_or_list")]
    pub no_proxy: Option<String>,
    /// PEM file with your company's certificate authorities, such as that of a proxy that inspects TLS; they
    /// are trusted besides the others for all these connections
    #[arg(long, value_name = "FILE", env = "QB_PROXY_CA")]
    pub proxy_ca: Option<PathBuf>,
    /// HTTP proxy for connections to relays alone, http://HOST:PORT; for them it wins over --proxy
    #[arg(long, value_name = "URL", env = "QB_RELAY_PROXY")]
    pub relay_proxy: Option<String>,
    /// File with USER:PASSWORD for that proxy, mode 0600
    #[arg(long, value_name = "FILE", env = "QB_RELAY_PROXY_AUTH")]
    pub relay_proxy_auth: Option<PathBuf>,
    /// Which TLS certificates of relays are accepted; the link inside TLS always checks the relay's own key
    /// [default: webpki]
    #[arg(long, value_name = "WHICH", env = "QB_RELAY_OUTER_TLS")]
    pub relay_outer_tls: Option<RelayTls>,
    /// PEM file with the issuers of your own relay's certificate; only these are accepted then
    #[arg(long, value_name = "FILE", env = "QB_RELAY_CA")]
    pub relay_ca: Option<PathBuf>,
    /// Source of bundles besides other nodes, with files named DIGEST.qbb: an http(s) URL that supports range
    /// requests, or a folder
    #[arg(long, value_name = "URL|DIR", env = "QB_BUNDLE_MIRROR")]
    pub bundle_mirror: Option<String>,
    /// Serve the site's figures for Prometheus at this address, such as 0.0.0.0:9464 [default: nowhere]
    #[arg(long, value_name = "IP:PORT", env = "QB_METRICS")]
    pub metrics: Option<SocketAddr>,
    /// File with the bearer token that Prometheus must send; needed unless the address is on loopback
    #[arg(long, value_name = "FILE", env = "QB_METRICS_TOKEN")]
    pub metrics_token: Option<PathBuf>,
    /// Send the site's figures there every 30 s, by the remote write of Prometheus
    #[arg(long, value_name = "URL", env = "QB_REMOTE_WRITE")]
    pub remote_write: Option<String>,
    /// File with a bearer token or USER:PASSWORD for that server, mode 0600
    #[arg(long, value_name = "FILE", env = "QB_REMOTE_WRITE_TOKEN")]
    pub remote_write_token: Option<PathBuf>,
    /// Send alerts and audit records there: https://HOST/PATH, syslog+tls://HOST, syslog+tcp://HOST or syslog+udp://HOST
    #[arg(long, value_name = "URL", env = "QB_SIEM")]
    pub siem: Option<String>,
    /// File with a bearer token, SCHEME TOKEN or USER:PASSWORD for that server, mode 0600
    #[arg(long, value_name = "FILE", env = "QB_SIEM_TOKEN")]
    pub siem_token: Option<PathBuf>,
    /// PEM file with the issuers of the certificates of these two servers, if they are your own
    #[arg(long, value_name = "FILE", env = "QB_EXPORT_CA")]
    pub export_ca: Option<PathBuf>,
    /// Most MiB of old audit records that this node keeps while it votes; beyond that it deletes the oldest [default: 4096]
    #[arg(long, value_name = "MIB", env = "QB_AUDIT_ARCHIVE_MIB")]
    pub audit_archive_mib: Option<NonZeroU32>,
    /// Hours for which an unused bundle stays on this node's disk, or a time such as 7d [default: 24]
    ///
    /// The site keeps the bundle of each cluster and the one before it, to go back to.
    #[arg(long, value_name = "HOURS", env = "QB_BUNDLE_HOURS", value_parser = |text: &str| Unit::HOUR.read_or_number::<u32>(text))]
    #[serde(deserialize_with = "hours")]
    pub bundle_hours: Option<u32>,
    /// Whether this node fetches and unpacks a bundle of Kubernetes before an order needs it, if its disk has ample
    /// room [default: true]
    #[arg(long, value_name = "BOOL", env = "QB_BUNDLES_AHEAD", value_parser = BoolishValueParser::new())]
    pub bundles_ahead: Option<bool>,
    /// Whether publishers of the site may have this node download releases of Kubernetes [default: true]
    #[arg(long, value_name = "BOOL", env = "QB_RELEASE_DOWNLOADS", value_parser = BoolishValueParser::new())]
    pub release_downloads: Option<bool>,
    /// Mirror for these downloads in place of the publishers: a host, or an address with a path
    #[arg(long, value_name = "HOST", env = "QB_RELEASE_MIRROR")]
    pub release_mirror: Option<String>,
    /// Folder with a newer catalogue of releases than this version of the agent has
    #[arg(long, value_name = "DIR", env = "QB_RELEASE_CATALOGUE")]
    pub release_catalogue: Option<PathBuf>,
}

/// Reads a list as TOML writes it, or as one text with commas.
fn text_or_list<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a text, or a list of texts")]
    enum Written {
        Text(String),
        List(Vec<String>),
    }
    Ok(Some(match Written::deserialize(from)? {
        Written::Text(text) => text,
        Written::List(list) => list.join(","),
    }))
}

/// The options of a command line, and the path of the configuration file that they win over.
#[derive(Debug, Clone, Default, Args)]
pub struct CliOptions {
    /// Configuration file, TOML: its keys are these options with underscores [default: /etc/qb/agent.toml, if
    /// it exists]
    #[arg(long, value_name = "FILE", env = "QB_AGENT_CONFIG")]
    pub config: Option<PathBuf>,
    /// The options themselves.
    #[command(flatten)]
    pub options: Options,
}

/// Which certificates are accepted for the TLS connection around the link to a relay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RelayTls {
    /// Certificates of public issuers, whose list is built into the program; a company's own issuer is not
    /// among them
    #[default]
    Webpki,
    /// Certificates that this machine trusts, for a relay with a certificate of the company's own issuer
    System,
    /// Any certificate, for networks whose firewall terminates TLS
    Any,
}

/// Why the configuration is refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file that `--config` names does not exist.
    #[error(
        "the configuration file {0} does not exist: correct the path after --config, or leave the option out"
    )]
    Missing(String),
    /// A line of the file is not valid TOML, or not a valid option.
    #[error(
        "{path} line {line}: {text}: {why}; correct the line or remove it: `qb-agent run --help` explains each key"
    )]
    Line {
        /// Path of the file.
        path: String,
        /// Number of the line, from 1.
        line: usize,
        /// The line itself, without what may be a password.
        text: String,
        /// What is wrong with the line.
        why: String,
    },
    /// A value is not usable, or two options exclude each other.
    #[error("{0}")]
    Together(&'static str),
}

impl CliOptions {
    /// Reads the configuration file and lays the command line options over it.
    ///
    /// # Errors
    /// The file is not valid, the file that `--config` names is missing, or options contradict each other.
    pub fn read(self) -> Result<Options, ConfigError> {
        let path = self.config.clone().unwrap_or_else(|| PathBuf::from(FILE));
        let options = match files::read_text(&path, MAX_BYTES)? {
            Some(text) => self.options.over(parse(&path, &text)?),
            None if self.config.is_some() => {
                return Err(ConfigError::Missing(path.display().to_string()));
            }
            None => self.options,
        };
        options.check()?;
        Ok(options)
    }
}

fn hours<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    Unit::HOUR.deserialize(from)
}

fn parse(path: &Path, text: &str) -> Result<Options, ConfigError> {
    toml::from_str(text).map_err(|e| {
        let line = line_at(text, e.span().map_or(0, |span| span.start));
        let shown = shown_line(text.lines().nth(line - 1).unwrap_or_default());
        let why = e.message().replace('\n', " ");
        ConfigError::Line { path: path.display().to_string(), line, text: shown, why }
    })
}

/// A line of the file as an error shows it: of limited length, and without the text between `=` and an `@`,
/// which may be a password in a URL.
fn shown_line(line: &str) -> String {
    let hidden = match (line.split_once('='), line.rfind('@')) {
        (Some((key, _)), Some(at)) => format!("{}= ...{}", key, &line[at..]),
        (None, Some(_)) => "...".to_owned(),
        (_, None) => line.trim().to_owned(),
    };
    super::text::clean(&hidden)
}

impl Options {
    /// Fills options that are not set here with those of `below`.
    pub fn over(self, below: Self) -> Self {
        Self {
            state: self.state.or(below.state),
            enroll: self.enroll.or(below.enroll),
            join_token: self.join_token.or(below.join_token),
            address: self.address.or(below.address),
            mesh_port: self.mesh_port.or(below.mesh_port),
            knock_port: self.knock_port.or(below.knock_port),
            api_port: self.api_port.or(below.api_port),
            api_name: self.api_name.or(below.api_name),
            api_certificate: self.api_certificate.or(below.api_certificate),
            api_key: self.api_key.or(below.api_key),
            socket: self.socket.or(below.socket),
            host_name: self.host_name.or(below.host_name),
            zone: self.zone.or(below.zone),
            mdns: self.mdns.or(below.mdns),
            hold: self.hold.or(below.hold),
            exec_socket: self.exec_socket.or(below.exec_socket),
            proxy: self.proxy.or(below.proxy),
            proxy_auth: self.proxy_auth.or(below.proxy_auth),
            no_proxy: self.no_proxy.or(below.no_proxy),
            proxy_ca: self.proxy_ca.or(below.proxy_ca),
            relay_proxy: self.relay_proxy.or(below.relay_proxy),
            relay_proxy_auth: self.relay_proxy_auth.or(below.relay_proxy_auth),
            relay_outer_tls: self.relay_outer_tls.or(below.relay_outer_tls),
            relay_ca: self.relay_ca.or(below.relay_ca),
            bundle_mirror: self.bundle_mirror.or(below.bundle_mirror),
            metrics: self.metrics.or(below.metrics),
            metrics_token: self.metrics_token.or(below.metrics_token),
            remote_write: self.remote_write.or(below.remote_write),
            remote_write_token: self.remote_write_token.or(below.remote_write_token),
            siem: self.siem.or(below.siem),
            siem_token: self.siem_token.or(below.siem_token),
            export_ca: self.export_ca.or(below.export_ca),
            audit_archive_mib: self.audit_archive_mib.or(below.audit_archive_mib),
            bundle_hours: self.bundle_hours.or(below.bundle_hours),
            bundles_ahead: self.bundles_ahead.or(below.bundles_ahead),
            release_downloads: self.release_downloads.or(below.release_downloads),
            release_mirror: self.release_mirror.or(below.release_mirror),
            release_catalogue: self.release_catalogue.or(below.release_catalogue),
        }
    }

    fn check(&self) -> Result<(), ConfigError> {
        if self.proxy.is_none() && (self.proxy_auth.is_some() || self.no_proxy.is_some()) {
            return Err(ConfigError::Together(
                "proxy-auth and no-proxy have no effect without proxy: set proxy too, or remove them",
            ));
        }
        if self.relay_proxy_auth.is_some() && self.relay_proxy.is_none() {
            return Err(ConfigError::Together(
                "relay-proxy-auth has no effect without relay-proxy: set relay-proxy too, or remove relay-proxy-auth",
            ));
        }
        if [&self.api_certificate, &self.api_key].iter().any(|file| file.is_some() != self.api_name.is_some())
        {
            return Err(ConfigError::Together(
                "api-name, api-certificate and api-key must be used together: set all three",
            ));
        }
        if self.metrics.is_some_and(|at| !at.ip().is_loopback()) && self.metrics_token.is_none() {
            return Err(ConfigError::Together(
                "metrics on this address would be readable without authentication: set metrics-token, or use 127.0.0.1",
            ));
        }
        if self.relay_ca.is_some() && self.relay_outer_tls.is_some() {
            return Err(ConfigError::Together(
                "relay-ca and relay-outer-tls cannot be used together: give one of them",
            ));
        }
        if self.address.is_some_and(|ip| ip.is_unspecified() || ip.is_multicast()) {
            return Err(ConfigError::Together(
                "address must be one that other nodes can dial, not 0.0.0.0, :: or a multicast address: set an address of this machine",
            ));
        }
        Ok(())
    }

    /// Directory of the agent's state, also if the option is not set.
    pub fn state_dir(&self) -> PathBuf {
        self.state.clone().unwrap_or_else(|| PathBuf::from(STATE))
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
