//! The context of one run of `qb`: flags, configuration, output, keys. `session` connects to a site.

pub mod connect;
mod key_files;
pub mod keyring;
mod moved;
pub mod session;

use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;

use qb_model::charter::Charter;
use qb_model::{Name, PublicKey};

use crate::args::{Globals, Output};
use crate::client::Client;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::local::config::{self, Config, Paths, SiteConfig};
use crate::local::enrolment::read_charter;
use crate::local::external::{self, ExternalKeys};
use crate::local::fleets::{self, FleetConfig};
use crate::local::keyfile::Kind;
use crate::local::logins::Logins;
use crate::local::memory::Memory;
use crate::local::sso;
use crate::local::unlocked::{self, Unlocked};
use crate::out::Out;
use crate::prompt::passphrase::Passphrases;
use crate::signer::AgentKey;
use crate::signer::agent::{self, Agent};
use crate::text;

pub use crate::signer::Key;

/// The context of one run.
#[derive(Debug, Clone)]
pub struct Ctx {
    /// The flags of every command.
    pub globals: Globals,
    /// Where the files of `qb` are.
    pub paths: Paths,
    /// The configuration.
    pub config: Config,
    /// How output is printed.
    pub out: Out,
    /// The source of passphrases.
    pub passphrases: Passphrases,
    /// The keys from a file or a variable.
    pub external: ExternalKeys,
    /// The keys that were unlocked for this shell.
    pub unlocked: Option<Unlocked>,
    /// The ssh-agent of this shell.
    pub ssh_agent: Agent,
    /// Whether this run completes a command line. Messages are not visible then, so no unknown node is trusted.
    pub completing: bool,
    /// Keeps opened keys for the rest of the run; only on a computer with a fleet.
    pub keyring: Option<keyring::Keyring>,
    /// A login at a relay that sessions use instead of the site's doors.
    pub login: Option<Arc<Client>>,
}

/// The site that a command works on.
#[derive(Debug, Clone)]
pub struct CurrentSite {
    /// The site's name on this computer.
    pub name: Name,
    /// The site's configuration.
    pub config: SiteConfig,
}

impl Ctx {
    /// Creates the context from flags and environment.
    ///
    /// # Errors
    /// The configuration is wrong, or a key from a file or a variable cannot be read.
    pub fn new(mut globals: Globals, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, CliError> {
        let (external, key) = key_files::chosen(globals.key_arg.as_ref(), env)?;
        globals.key = key;
        let paths = Paths::find(globals.config.as_deref(), env)?;
        let config = config::load(&paths.config)?;
        let out = Out::new(&globals, env);
        let passphrases = Passphrases { file: env("QB_PASSPHRASE_FILE"), no_input: globals.no_input };
        let unlocked = env(unlocked::VARIABLE).map(|secret| Unlocked::of(&paths, secret));
        let keyring = fleets::current(&paths).map(|_| keyring::Keyring::default());
        Ok(Self {
            globals,
            paths,
            config,
            out,
            passphrases,
            external,
            unlocked,
            ssh_agent: Agent::at(env(agent::VARIABLE)),
            completing: false,
            keyring,
            login: None,
        })
    }

    /// Whether a fleet is named or current.
    pub fn has_fleet(&self) -> bool {
        self.globals.fleet.is_some() || fleets::current(&self.paths).is_some()
    }

    /// The fleet that `--fleet` names, else the current one.
    ///
    /// # Errors
    /// No fleet is chosen, or this computer does not know it.
    pub fn current_fleet(&self) -> Result<FleetConfig, CliError> {
        let name = self.globals.fleet.clone().or_else(|| fleets::current(&self.paths)).ok_or_else(|| {
            CliError::usage("There is no current fleet.").remedy(
                "create one: qb fleet create NAME --relay URL --org ORG, or choose one: qb fleet use NAME",
            )
        })?;
        FleetConfig::load(&self.paths, &name)
    }

    /// A copy for one site, as if `--site` had been typed instead of a selector.
    #[must_use]
    pub fn for_site(&self, name: &Name) -> Self {
        let mut ctx = self.clone();
        (ctx.globals.site, ctx.globals.sites, ctx.globals.all_sites) = (Some(name.clone()), None, false);
        ctx
    }

    /// The site that `--site` names, else the current site of the configuration.
    ///
    /// # Errors
    /// No site is chosen, or the configuration does not contain it.
    pub fn current_site(&self) -> Result<CurrentSite, CliError> {
        let name = match (&self.globals.site, &self.config.current) {
            (Some(name), _) | (None, Some(name)) => name,
            (None, None) if self.has_fleet() => {
                return Err(CliError::usage("There is no current site.").remedy(
                    "add --site NAME, --sites SELECTOR or --all-sites; to see the sites: qb fleet status",
                ));
            }
            (None, None) => {
                return Err(CliError::usage("There is no current site.")
                    .remedy("create one: qb site create NAME, or choose one: qb site use NAME"));
            }
        };
        self.site(name)
    }

    /// The site of this name.
    ///
    /// # Errors
    /// This computer knows none.
    pub fn site(&self, name: &Name) -> Result<CurrentSite, CliError> {
        let config = self.config.site.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.config.site.keys().map(Name::as_str).collect();
            let error = CliError::usage(format!("This computer knows no site {name}.")).not_found();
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
        match &self.globals.door {
            Some(door) => vec![door.clone()],
            None if current.config.doors.is_empty() => vec![Door::local()],
            None => current.config.doors.clone(),
        }
    }

    /// Whether the user can be asked on a terminal.
    pub fn can_prompt(&self) -> bool {
        !self.globals.no_input && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    /// The file that `-o` names, if it names a file.
    pub fn file(&self) -> Option<&Path> {
        match &self.globals.output {
            Some(Output::File(path)) => Some(path),
            _ => None,
        }
    }

    /// Reads and decrypts a key of this computer. The name `sso` means the site's login, unless a key file has it.
    ///
    /// # Errors
    /// The key does not exist or is of another kind, the passphrase is wrong, or the login has expired.
    pub fn open_key(&self, name: &Name, kind: Kind, site: &Name) -> Result<Key, CliError> {
        if kind == Kind::Admin && self.means_login(name) {
            let login = sso::of_site(&self.paths, self.site(site)?.config.id)?.ok_or_else(|| {
                CliError::refused(format!("You are not logged in at {site}.")).remedy("run qb login")
            })?;
            let (secret, credential) = login.secrets.open()?;
            return Key::from_login(secret, credential, Some(login.identity.expires_ms));
        }
        if !self.has_key(name) {
            return Err(external::missing(name).unwrap_or_else(|| CliError::no_key(site.as_str())));
        }
        self.open_key_file(name, kind)
    }

    /// Whether a key's name stands for the login of `qb login`.
    pub fn means_login(&self, name: &Name) -> bool {
        name.as_str() == sso::KEY_NAME && !self.paths.key(name.as_str()).exists()
    }

    /// Like [`Self::open_key`], for a key that belongs to no site.
    ///
    /// # Errors
    /// The file cannot be read, the key is of another kind, or the passphrase is wrong.
    pub fn open_key_file(&self, name: &Name, kind: Kind) -> Result<Key, CliError> {
        let file = self.key_file(name)?;
        if file.kind != kind {
            let text = format!(
                "Key {name} is of type {}, but this command needs type {}.",
                file.kind.word(),
                kind.word()
            );
            return Err(CliError::refused(text).remedy("qb key list"));
        }
        if let Some(key) = file.in_agent() {
            let (agent, logins) = (self.ssh_agent.clone(), Logins::of(&self.paths));
            let prompt = (!self.completing).then(|| self.out.clone());
            return Ok(Key::from_agent(name.clone(), AgentKey { key, agent, logins, prompt }));
        }
        let ask = || self.passphrases.for_existing(&format!("key {name}"));
        let secret = match (self.unlocked.as_ref().and_then(|shell| shell.open(&file)), &self.keyring) {
            (Some(secret), _) => secret,
            (None, Some(keyring)) => keyring.open(&file, ask)?,
            (None, None) => file.open(ask)?,
        };
        Ok(Key::from_secret(name.clone(), secret))
    }

    /// The site's charter, verified.
    ///
    /// # Errors
    /// The file cannot be read, is no charter, or belongs to another site.
    pub fn charter(&self, current: &CurrentSite) -> Result<Charter, CliError> {
        let charter = read_charter(&current.config.charter)?.0;
        if charter.site_id() != current.config.id {
            let text = format!("{} is the charter of another site.", current.config.charter.display());
            return Err(CliError::failed(text));
        }
        Ok(charter)
    }

    /// The name of the key that signs for a site: that of `--key`, else the site's own, else `sso` after `qb login`.
    ///
    /// # Errors
    /// There is none.
    pub fn key_name(&self, current: &CurrentSite) -> Result<Name, CliError> {
        let name = self.globals.key.as_ref().or(current.config.key.as_ref());
        match name {
            Some(name) => Ok(name.clone()),
            None if sso::of_site(&self.paths, current.config.id)?.is_some() => Ok(sso::KEY_NAME.parse()?),
            None => Err(CliError::no_key(current.name.as_str())),
        }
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
