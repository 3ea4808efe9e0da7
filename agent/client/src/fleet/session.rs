//! Logs in at a fleet's relay, and keeps this computer's copy of the log up to date.

use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::{Digest, Name, SiteId};
use qb_portal::paths;
use qb_portal::view::FleetLogView;

use crate::client::Client;
use crate::client::connect::Target;
use crate::context::Context;
use crate::door::{Door, RelayUrl};
use crate::error::Error;
use crate::local::fleets::FleetConfig;
use crate::local::keyfile::Kind;
use crate::local::memory::Memory;
use crate::sentence::short_key;
use crate::signer::Key;
use crate::text::now;

/// A connection to the relay of a fleet.
pub struct FleetSession {
    /// The files of this computer, and the caller's choices.
    pub ctx: Context,
    /// The fleet.
    pub config: FleetConfig,
    /// The relay, logged in.
    pub client: Client,
    /// The verified log.
    pub log: FleetLog,
    /// The key that has logged in, and signs.
    pub key: Key,
}

/// A client of a relay that is not logged in yet.
pub fn relay_client(ctx: &Context, url: &RelayUrl) -> Client {
    // Only the certificates of agents are checked against a site.
    let target =
        Target { door: Door::Relay(url.clone()), site: SiteId(Digest([0; 32])), memory: Memory::default() };
    Client::closed(target, ctx.observer.clone())
}

impl Context {
    /// Connects to the current fleet, and verifies the entries that are new.
    ///
    /// # Errors
    /// The relay cannot be reached or refuses the key, or see [`FleetSession::refresh`].
    pub async fn fleet(&self) -> Result<FleetSession, Error> {
        let mut fleet = self.fleet_as_known().await?;
        fleet.refresh().await?;
        Ok(fleet)
    }

    /// Connects to the current fleet, with only the entries that this computer has.
    pub async fn fleet_as_known(&self) -> Result<FleetSession, Error> {
        let config = self.current_fleet()?;
        let log = config.load_log(&self.paths)?;
        let key = self.open_fleet_key(self.key.as_ref().unwrap_or(&config.key))?;
        let mut client = relay_client(self, &config.relay);
        client.login(&key, config.relay_key, now()).await?;
        Ok(FleetSession { ctx: self.clone(), config, client, log, key })
    }
}

/// Appends a page that must begin with the log's head, so that a fork of the same length shows, too.
fn extend(log: &mut FleetLog, page: &FleetLogView) -> Result<(), FleetError> {
    let first = page.entries.first().map(|entry| SignedEntry::parse(entry.as_bytes())).transpose()?;
    let continues = first.is_some_and(|first| first.head() == log.head());
    #[cfg(mutant)]
    let continues = continues || qb_model::mutant::planted("qb-follows-any-fleet-log");
    if !continues {
        return Err(FleetError::Conflict { head: log.head().seq });
    }
    page.entries.iter().skip(1).try_for_each(|entry| log.append(entry.as_bytes()).map(drop))
}

impl FleetSession {
    /// A path of the API below the fleet. `rest` begins with a slash.
    pub fn path(&self, rest: &str) -> String {
        format!("{}/{}{rest}", paths::FLEETS, self.config.id)
    }

    /// Fetches, verifies and stores the entries that are new.
    ///
    /// # Errors
    /// The relay cannot be reached, or its log does not continue the one that this computer has seen.
    pub async fn refresh(&mut self) -> Result<(), Error> {
        loop {
            let known = self.log.head().seq;
            let page: FleetLogView =
                self.client.get(&paths::fleet_log(&self.config.id.to_string(), known)).await?;
            extend(&mut self.log, &page).map_err(|error| self.diverged(&page, &error))?;
            if self.log.head().seq == known {
                return Ok(());
            }
            self.config.save_log(&self.ctx.paths, &self.log)?;
            if self.log.head().seq + 1 >= page.length {
                return Ok(());
            }
        }
    }

    fn diverged(&self, page: &FleetLogView, error: &FleetError) -> Error {
        let (FleetConfig { name, id, relay: url, .. }, known) = (&self.config, self.log.head().seq + 1);
        if page.length < known {
            let text =
                format!("The relay has only {} of the {known} entries in the log of {name}.", page.length);
            return Error::refused(text).remedy("if it was restored from a backup: qb fleet repair");
        }
        let text = format!(
            "The relay's log of {name} does not continue the one that this computer has seen: {error}."
        );
        Error::refused(text).remedy(format!(
            "ask the relay's operator why; to accept its log: qb fleet forget {name}\nthen: qb fleet use {id} --relay {url}"
        ))
    }

    /// The person to whom the signing key belongs.
    ///
    /// # Errors
    /// It belongs to nobody in the fleet, or has expired.
    pub fn author(&self) -> Result<Name, Error> {
        let (public, name) = (self.key.public, &self.config.name);
        self.log.people().signatory(&public, now()).map(|who| who.admin).ok_or_else(|| {
            Error::refused(format!(
                "Your key {} does not belong to anybody in fleet {name}.",
                short_key(&public)
            ))
            .remedy(format!(
                "an owner types: qb fleet admin add ADMIN --role operator --public-key {}",
                self.key.argument()
            ))
        })
    }

    /// Opens the key that signs the fleet's bundles on this computer.
    ///
    /// # Errors
    /// There is none, or it cannot be decrypted.
    pub fn publisher(&self) -> Result<Key, Error> {
        let fleet = &self.config.name;
        let name = self.ctx.external.publisher().or(self.config.publisher_key.clone()).ok_or_else(|| {
            Error::refused(format!("This computer has no publisher key for fleet {fleet}."))
                .remedy(format!("qb key new NAME --kind publisher\nqb fleet use {fleet} --publisher NAME"))
        })?;
        self.ctx.open_key_file(&name, Kind::Publisher)
    }
}
