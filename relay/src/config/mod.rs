//! Configuration from a TOML file and flags, which take precedence.

mod database;
mod file;
mod service;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use axum::http::uri::Authority;
use qb_link::dial::Target;
use qb_model::{Name, PublicKey};
use serde::Deserialize;

use crate::limits;
use file::File;

pub use database::{DatabaseConfig, DatabaseUrl, database_of};
pub use file::state_of;
pub(crate) use file::{read_pem, read_text};
pub use service::{AcmeConfig, AddressLimits, Quota, QuotaChange, ServiceConfig, Signup};

/// The file in the state directory with the chain and key from ACME. It is one file, so that both are replaced at once.
const ACME_FILE: &str = "acme-certificate.pem";

/// An org that may register sites.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrgConfig {
    /// Name.
    pub name: Name,
    /// Keys of owners who may register sites to it.
    #[serde(default)]
    pub keys: Vec<PublicKey>,
    /// Where its quota differs from that of all orgs.
    pub quota: Option<QuotaChange>,
}

/// Waiting times. Tests shorten them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Time without a link after which a site raises an alert.
    pub dark: Duration,
    /// Time without a receipt after which an intent is also delivered to the standby.
    pub standby_after: Duration,
    /// The longest pause between two reads of a site's views.
    pub refresh: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self { dark: limits::DARK, standby_after: limits::STANDBY_AFTER, refresh: limits::REFRESH }
    }
}

/// Files of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The chain, PEM.
    pub certificate: PathBuf,
    /// The key, PEM.
    pub key: PathBuf,
}

/// What every relay needs to be told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Where it listens.
    pub listen: SocketAddr,
    /// Directory of database and key.
    pub state: PathBuf,
    /// The address that people and agents use: `https://relay.example`.
    pub url: String,
    /// Certificate. It may be missing only if the relay listens on a loopback address, for instance behind a proxy.
    pub tls: Option<TlsFiles>,
    /// Whether an org that nobody has may be founded by the first site that registers to it.
    pub open: bool,
    /// Orgs that may register sites.
    pub orgs: Vec<OrgConfig>,
    /// The directory of the vendor's packages of agents, as the package of the relay brings them.
    pub packages: PathBuf,
    /// Hosts that nodes may reach through this relay to download releases of Kubernetes.
    pub download_hosts: Vec<String>,
    /// Waits.
    pub timing: Timing,
}

/// Where the relay's package installs the agent packages.
pub const PACKAGES: &str = "/usr/share/qb-relay/packages";

/// The state directory unless another is named.
pub const STATE: &str = "/var/lib/qb-relay";

/// The whole configuration of a relay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Addresses, files and orgs.
    pub config: Config,
    /// Quotas, limits, proxies and monitoring.
    pub service: ServiceConfig,
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self { config, service: ServiceConfig::default() }
    }
}

/// Values of the command line's flags.
#[derive(Debug, Default, Clone)]
pub struct Flags {
    /// The file.
    pub file: Option<PathBuf>,
    /// Where it listens.
    pub listen: Option<SocketAddr>,
    /// Its directory.
    pub state: Option<PathBuf>,
    /// Its address.
    pub url: Option<String>,
    /// Certificate chain.
    pub tls_certificate: Option<PathBuf>,
    /// Certificate key.
    pub tls_key: Option<PathBuf>,
    /// Open registration.
    pub open_registration: bool,
    /// The directory of packages.
    pub packages: Option<PathBuf>,
    /// Hosts for downloads; none means those of the file.
    pub download_hosts: Vec<String>,
    /// Where metrics are served.
    pub metrics_listen: Option<SocketAddr>,
}

impl Settings {
    /// Reads the file, if there is one. Flags take precedence.
    ///
    /// # Errors
    /// The file cannot be read, a value is not valid, or options contradict each other.
    pub fn read(flags: &Flags) -> Result<Self> {
        let file: File = match &flags.file {
            Some(path) => file::read(path)?,
            None => File::default(),
        };
        let signup = signup_of(flags, &file)?;
        file.quota.check("quota")?;
        let (drain, most) = (file.drain_seconds.unwrap_or(0), limits::DRAIN.as_secs());
        ensure!(drain <= most, "drain_seconds is {drain}: write at most {most}");
        let proxies = file.trusted_proxies.iter().map(|text| service::parse_network("trusted_proxies", text));
        let networks = file.alert_networks.iter().map(|text| service::parse_network("alert_networks", text));
        let service = ServiceConfig {
            closed: signup == Signup::Closed,
            quota: file.quota.over(Quota::default()),
            per_address: file.per_address,
            trusted_proxies: proxies.collect::<Result<_>>()?,
            metrics_listen: flags.metrics_listen.or(file.metrics_listen),
            drain: Duration::from_secs(drain),
            database: flags.file.as_deref().map(database_of).transpose()?.flatten(),
            acme: file.acme.clone(),
            repository: file.repository.clone(),
            alert_networks: networks.collect::<Result<_>>()?,
        };
        ensure!(
            service.acme.is_none() || service.database.is_none(),
            "[acme] is for one instance: with database, let the load balancer get the certificate"
        );
        let config = Config::combine(flags.clone(), file, signup == Signup::Open)?;
        ensure!(
            service.metrics_listen != Some(config.listen) || config.listen.port() == 0,
            "metrics_listen is {}, the same as listen: choose another port",
            config.listen
        );
        Ok(Self { config, service })
    }

    /// How a new org comes to the relay.
    pub fn signup(&self) -> Signup {
        match (self.config.open, self.service.closed) {
            (true, _) => Signup::Open,
            (false, false) => Signup::Invitation,
            (false, true) => Signup::Closed,
        }
    }

    /// What an org may use.
    pub fn quota(&self, org: &Name) -> Quota {
        let own = self.config.orgs.iter().filter(|entry| entry.name == *org).find_map(|entry| entry.quota);
        own.unwrap_or_default().over(self.service.quota)
    }

    /// The settings after a reload that found `new`, and the keys that keep their old values until a restart.
    pub(crate) fn reloaded(&self, mut new: Self) -> (Self, Vec<&'static str>) {
        fn keep<T: Clone + PartialEq>(old: &T, new: &mut T) -> bool {
            std::mem::replace(new, old.clone()) != *old
        }
        let (old, next) = (&self.config, &mut new.config);
        let changed = [
            ("listen", keep(&old.listen, &mut next.listen)),
            ("state", keep(&old.state, &mut next.state)),
            ("url", keep(&old.url, &mut next.url)),
            ("tls_certificate and tls_key", keep(&old.tls, &mut next.tls)),
            ("packages", keep(&old.packages, &mut next.packages)),
            ("metrics_listen", keep(&self.service.metrics_listen, &mut new.service.metrics_listen)),
            ("database and peer_listen", keep(&self.service.database, &mut new.service.database)),
            ("acme", keep(&self.service.acme, &mut new.service.acme)),
        ];
        next.timing = old.timing;
        (new, changed.into_iter().filter_map(|(key, changed)| changed.then_some(key)).collect())
    }
}

/// `open_registration = true` is the older way to write `signup = "open"`.
fn signup_of(flags: &Flags, file: &File) -> Result<Signup> {
    let named = file.signup.as_deref().map(Signup::parse).transpose()?;
    if let (Some(signup), Some(open)) = (named, file.open_registration) {
        ensure!(
            open == (signup == Signup::Open),
            "open_registration = {open} contradicts signup: remove open_registration"
        );
    }
    let open = flags.open_registration || file.open_registration == Some(true);
    Ok(if open { Signup::Open } else { named.unwrap_or(Signup::Invitation) })
}

impl Config {
    fn combine(flags: Flags, file: File, open: bool) -> Result<Self> {
        let listen = flags.listen.or(file.listen).unwrap_or(SocketAddr::from(([127, 0, 0, 1], 8480)));
        let state = flags.state.or(file.state).unwrap_or_else(|| PathBuf::from(STATE));
        let certificate = flags.tls_certificate.or(file.tls_certificate);
        let tls = match (certificate, flags.tls_key.or(file.tls_key)) {
            (None, None) if file.acme.is_some() => {
                let both = state.join(ACME_FILE);
                Some(TlsFiles { certificate: both.clone(), key: both })
            }
            _ if file.acme.is_some() => {
                bail!("[acme] replaces tls_certificate and tls_key: remove one or the other")
            }
            (Some(certificate), Some(key)) => Some(TlsFiles { certificate, key }),
            (None, None) => None,
            _ => bail!("tls_certificate and tls_key belong together: set both"),
        };
        let config = Self {
            listen,
            state,
            url: flags.url.or(file.url).unwrap_or_else(|| format!("http://{listen}")),
            tls,
            open,
            orgs: file.org,
            packages: flags.packages.or(file.packages).unwrap_or_else(|| PathBuf::from(PACKAGES)),
            download_hosts: match flags.download_hosts {
                none if none.is_empty() => file.download_hosts.unwrap_or_default(),
                hosts => hosts,
            },
            timing: Timing::default(),
        };
        if file.acme.is_some() {
            let target = Target::parse(&config.url).context("url")?;
            ensure!(
                target.tls && target.host.parse::<std::net::IpAddr>().is_err(),
                "[acme] needs the relay's public host name: set url = \"https://relay.example\""
            );
        }
        config.check()?;
        Ok(config)
    }

    fn check(&self) -> Result<()> {
        Target::parse(&self.url).context("url")?;
        ensure!(
            self.tls.is_some() || self.listen.ip().is_loopback(),
            "{} can be reached from other machines, which needs a certificate: set tls_certificate and tls_key, \
             or listen on 127.0.0.1 behind a proxy",
            self.listen
        );
        for host in &self.download_hosts {
            let is_host = host.parse::<Authority>().is_ok_and(|host| !host.as_str().contains('@'));
            ensure!(
                is_host && !["*", ""].contains(&host.split(':').next().unwrap_or_default()),
                "download_hosts: {host:?} is not a valid host: write dl.k8s.io, *.pkg.dev or mirror.example.com:8443"
            );
        }
        let mut with_quota = BTreeSet::new();
        for (name, quota) in self.orgs.iter().filter_map(|org| Some((&org.name, org.quota?))) {
            quota.check(&format!("quota of the org {name}"))?;
            ensure!(with_quota.insert(name), "the org {name} has two quotas: keep one");
        }
        Ok(())
    }

    /// The hosts and origins of its address.
    ///
    /// # Errors
    /// The address is not valid.
    pub fn names(&self) -> Result<(Vec<String>, Vec<String>)> {
        let target = Target::parse(&self.url).context("url")?;
        Ok((target.authorities(), target.origins()))
    }
}
