//! Finds and opens keys: in the folder of keys, [elsewhere](crate::local::external), in ssh-agent, or of a login.

use qb_model::Name;

use super::{Context, CurrentSite};
use crate::error::Error;
use crate::local::keyfile::{self, KeyFile, Kind, Listed};
use crate::local::logins::Logins;
use crate::local::{external, sso};
use crate::signer::{AgentKey, Key};

impl Context {
    /// Whether this run has a key file of this name.
    pub fn has_key(&self, name: &Name) -> bool {
        self.external.get(name).is_some() || self.paths.key(name.as_str()).exists()
    }

    /// Reads the key file of this name.
    ///
    /// # Errors
    /// See [`KeyFile::load`].
    pub fn key_file(&self, name: &Name) -> Result<KeyFile, Error> {
        self.external.get(name).cloned().map_or_else(|| KeyFile::load(&self.paths.key(name.as_str())), Ok)
    }

    /// The external keys, then those in the folder of keys.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn key_files(&self) -> Result<Vec<Listed>, Error> {
        let external = self.external.all().iter().map(|(name, file)| (name.clone(), Ok(file.clone())));
        Ok(external.chain(keyfile::list(&self.paths.keys())?).collect())
    }

    /// Reads and decrypts a key of this computer. The name `sso` means the site's login, unless a key file has it.
    ///
    /// # Errors
    /// The key does not exist or is of another kind, the passphrase is wrong, or the login has expired.
    pub fn open_key(&self, name: &Name, kind: Kind, site: &Name) -> Result<Key, Error> {
        if kind == Kind::Admin && self.means_login(name) {
            let login = sso::of_site(&self.paths, self.site(site)?.config.id)?.ok_or_else(|| {
                Error::refused(format!("You are not logged in at {site}.")).remedy("run qb login")
            })?;
            let (secret, credential) = login.secrets.open()?;
            return Key::from_login(secret, credential, Some(login.identity.expires_ms));
        }
        if !self.has_key(name) {
            return Err(external::missing(name).unwrap_or_else(|| Error::no_key(site.as_str())));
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
    pub fn open_key_file(&self, name: &Name, kind: Kind) -> Result<Key, Error> {
        let file = self.key_file(name)?;
        if file.kind != kind {
            let text = format!(
                "Key {name} is of type {}, but this command needs type {}.",
                file.kind.word(),
                kind.word()
            );
            return Err(Error::refused(text).remedy("qb key list"));
        }
        if let Some(key) = file.in_agent() {
            let (agent, logins) = (self.ssh_agent.clone(), Logins::of(&self.paths));
            let prompt = (!self.hides_notices).then(|| self.observer.clone());
            return Ok(Key::from_agent(name.clone(), AgentKey { key, agent, logins, prompt }));
        }
        let ask = || match &self.passphrase {
            Some(source) => source.of_key(name),
            None => Err(Error::usage(format!("Key {name} is encrypted, and no passphrase was given."))),
        };
        let secret = match (self.unlocked.as_ref().and_then(|shell| shell.open(&file)), &self.keyring) {
            (Some(secret), _) => secret,
            (None, Some(keyring)) => keyring.open(&file, ask)?,
            (None, None) => file.open(ask)?,
        };
        Ok(Key::from_secret(name.clone(), secret))
    }

    /// The name of the key that signs for a site: the chosen one, else the site's own, else `sso` after `qb login`.
    ///
    /// # Errors
    /// There is none.
    pub fn key_name(&self, current: &CurrentSite) -> Result<Name, Error> {
        let name = self.key.as_ref().or(current.config.key.as_ref());
        match name {
            Some(name) => Ok(name.clone()),
            None if sso::of_site(&self.paths, current.config.id)?.is_some() => Ok(sso::KEY_NAME.parse()?),
            None => Err(Error::no_key(current.name.as_str())),
        }
    }

    /// Opens the key of a person, or a recovery key.
    pub fn open_fleet_key(&self, name: &Name) -> Result<Key, Error> {
        if !self.has_key(name) {
            let unknown =
                || Error::refused(format!("This computer has no key {name}.")).remedy("qb key list");
            return Err(external::missing(name).unwrap_or_else(unknown));
        }
        let is_recovery = self.key_file(name)?.kind == Kind::Recovery;
        self.open_key_file(name, if is_recovery { Kind::Recovery } else { Kind::Admin })
    }
}
