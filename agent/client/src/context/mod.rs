//! What this computer knows, and what the caller has chosen. `connect` opens a session with a site.

mod connect;
pub mod keyring;
mod keys;
mod moved;
pub mod session;

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use qb_model::charter::Charter;
use qb_model::{Name, PublicKey};
use zeroize::Zeroizing;

use crate::client::Client;
use crate::door::{Door, RelayUrl};
use crate::error::Error;
use crate::local::config::{self, Config, Paths, SiteConfig};
use crate::local::enrolment::read_charter;
use crate::local::external::ExternalKeys;
use crate::local::fleets::{self, FleetConfig};
use crate::local::memory::Memory;
use crate::local::unlocked::Unlocked;
use crate::observer::{Observer, Silent};
use crate::signer::Key;
use crate::signer::agent::{self, Agent};
use crate::text;

/// Provides the passphrases of key files. It is asked only when an encrypted key has to sign.
pub trait Passphrase: Debug + Send + Sync {
    /// The passphrase of this key.
    ///
    /// # Errors
    /// It cannot be had.
    fn of_key(&self, name: &Name) -> Result<Zeroizing<String>, Error>;
}

/// The configuration and keys of this computer, with the caller's choices.
#[derive(Debug, Clone)]
pub struct Context {
    /// Where the files of `qb` are.
    pub paths: Paths,
    /// The configuration.
    pub config: Config,
    /// The site; by default the current one of the configuration.
    pub site: Option<Name>,
    /// The fleet; by default the current one.
    pub fleet: Option<Name>,
    /// The only door to connect to; by default the site's doors are tried in turn.
    pub door: Option<Door>,
    /// The key that signs; by default that of the site or fleet.
    pub key: Option<Name>,
    /// The longest wait for a change. Without it each wait has its own limit, and further signatures are not waited for.
    pub wait: Option<Duration>,
    /// Whether sending ends without waiting for a relay's receipt, a turn in the queue, or further signatures.
    pub no_wait: bool,
    /// Receives notices and progress.
    pub observer: Arc<dyn Observer>,
    /// Whether notices would be lost. No unknown node or relay is trusted then, and no security key is used.
    pub hides_notices: bool,
    /// Without it, encrypted keys cannot be opened.
    pub passphrase: Option<Arc<dyn Passphrase>>,
    /// The keys from a file or a variable.
    pub external: ExternalKeys,
    /// The keys that were unlocked for this shell.
    pub unlocked: Option<Unlocked>,
    /// The ssh-agent.
    pub ssh_agent: Agent,
    /// Keeps keys that were opened.
    pub keyring: Option<keyring::Keyring>,
    /// A login at a relay that sessions use instead of the site's doors.
    pub login: Option<Arc<Client>>,
}

/// The site that a session works on.
#[derive(Debug, Clone)]
pub struct CurrentSite {
    /// The site's name on this computer.
    pub name: Name,
    /// The site's configuration.
    pub config: SiteConfig,
}

impl Context {
    /// Reads a configuration of `qb`: this `config.toml`, or else the user's. Nothing is chosen, and nothing is reported.
    ///
    /// # Errors
    /// The configuration cannot be found, or is wrong.
    pub fn open(config: Option<&Path>) -> Result<Self, Error> {
        let env = |name: &str| std::env::var(name).ok();
        let paths = Paths::find(config, &env)?;
        Ok(Self {
            config: config::load(&paths.config)?,
            paths,
            site: None,
            fleet: None,
            door: None,
            key: None,
            wait: None,
            no_wait: false,
            observer: Arc::new(Silent),
            hides_notices: false,
            passphrase: None,
            external: ExternalKeys::default(),
            unlocked: None,
            ssh_agent: Agent::at(env(agent::VARIABLE)),
            keyring: None,
            login: None,
        })
    }

    /// Whether a fleet is named or current.
    pub fn has_fleet(&self) -> bool {
        self.fleet.is_some() || fleets::current(&self.paths).is_some()
    }

    /// The fleet that was chosen, else the current one.
    ///
    /// # Errors
    /// No fleet is chosen, or this computer does not know it.
    pub fn current_fleet(&self) -> Result<FleetConfig, Error> {
        let name = self.fleet.clone().or_else(|| fleets::current(&self.paths)).ok_or_else(|| {
            Error::usage("There is no current fleet.").remedy(
                "create one: qb fleet create NAME --relay URL --org ORG, or choose one: qb fleet use NAME",
            )
        })?;
        FleetConfig::load(&self.paths, &name)
    }

    /// The site that was chosen, else the current site of the configuration.
    ///
    /// # Errors
    /// No site is chosen, or the configuration does not contain it.
    pub fn current_site(&self) -> Result<CurrentSite, Error> {
        let name = match (&self.site, &self.config.current) {
            (Some(name), _) | (None, Some(name)) => name,
            (None, None) if self.has_fleet() => {
                return Err(Error::usage("There is no current site.").remedy(
                    "add --site NAME, --sites SELECTOR or --all-sites; to see the sites: qb fleet status",
                ));
            }
            (None, None) => {
                return Err(Error::usage("There is no current site.")
                    .remedy("create one: qb site create NAME, or choose one: qb site use NAME"));
            }
        };
        self.site(name)
    }

    /// The site of this name.
    ///
    /// # Errors
    /// This computer knows none.
    pub fn site(&self, name: &Name) -> Result<CurrentSite, Error> {
        let config = self.config.site.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.config.site.keys().map(Name::as_str).collect();
            let error = Error::usage(format!("This computer knows no site {name}.")).not_found();
            match text::nearest(name.as_str(), &known) {
                Some(near) => error.remedy(format!("did you mean {near}?")),
                None => {
                    error.remedy("qb site list, or add the site from its enrolment file: qb site use FILE")
                }
            }
        })?;
        let publisher_key = self.external.publisher().or_else(|| config.publisher_key.clone());
        // A relative `--config` has stored a path that is valid only in the working directory of that command.
        let own = self.paths.charter(name);
        let is_moved = config.charter.is_relative() && !config.charter.exists() && own.exists();
        let charter = if is_moved { own } else { config.charter.clone() };
        Ok(CurrentSite {
            name: name.clone(),
            config: SiteConfig { publisher_key, charter, ..config.clone() },
        })
    }

    /// The doors to connect to, in order.
    pub fn doors(&self, current: &CurrentSite) -> Vec<Door> {
        match &self.door {
            Some(door) => vec![door.clone()],
            None if current.config.doors.is_empty() => vec![Door::local()],
            None => current.config.doors.clone(),
        }
    }

    /// The site's charter, verified.
    ///
    /// # Errors
    /// The file cannot be read, is no charter, or belongs to another site.
    pub fn charter(&self, current: &CurrentSite) -> Result<Charter, Error> {
        let charter = read_charter(&current.config.charter)?.0;
        if charter.site_id() != current.config.id {
            let text = format!("{} is the charter of another site.", current.config.charter.display());
            return Err(Error::failed(text));
        }
        Ok(charter)
    }

    /// The key that a relay must have, if it is known: from memory, else from the charter.
    pub fn pinned(&self, current: &CurrentSite, url: &RelayUrl, memory: &Memory) -> Option<PublicKey> {
        let named = || {
            let charter = self.charter(current).ok()?;
            let at = |r: &&qb_model::charter::CharterRelay| r.url.parse().is_ok_and(|u: RelayUrl| u == *url);
            charter.body().relays.iter().find(at).map(|r| r.key)
        };
        memory.relays.get(url).copied().or_else(named)
    }
}
