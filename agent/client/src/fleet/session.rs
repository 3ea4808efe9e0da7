//! Logs in at a fleet's relay, and keeps this computer's copy of the log up to date.

use std::sync::Arc;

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
use crate::local::fleet_log;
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
    /// The verified entries in force. [`Self::read_history`] adds archived ones.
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
    /// Connects to the current fleet, and verifies the entries that are new. Now and then it signs a checkpoint.
    ///
    /// # Errors
    /// The relay cannot be reached or refuses the key, or see [`FleetSession::refresh`].
    pub async fn fleet(&self) -> Result<FleetSession, Error> {
        let mut fleet = self.fleet_as_known().await?;
        fleet.refresh().await?;
        Box::pin(fleet.maintain_checkpoint()).await?;
        Ok(fleet)
    }

    /// Connects to the current fleet, with only the entries that this computer has.
    pub async fn fleet_as_known(&self) -> Result<FleetSession, Error> {
        let config = self.current_fleet()?;
        let log = config.load_log(&self.paths)?;
        let key = self.open_fleet_key(self.key.as_ref().unwrap_or(&config.key))?;
        let mut client = relay_client(self, &config.relay);
        client.login(&key, config.relay_key, now()).await.map_err(|error| match error.problem.as_ref() {
            Some(problem) if problem.code == "login" => error.remedy(
                "ask an owner whether your key is in the fleet\nif the relay has lost its database, an owner runs: qb fleet repair",
            ),
            _ => error,
        })?;
        Ok(FleetSession { ctx: self.clone(), config, client, log, key })
    }
}

/// Appends a page that must begin with the log's head, so that a fork of the same length shows, too.
fn extend(
    log: &mut FleetLog,
    page: &FleetLogView,
    archived: &mut Vec<Arc<SignedEntry>>,
) -> Result<(), FleetError> {
    let first = page.entries.first().map(|entry| SignedEntry::parse(entry.as_bytes())).transpose()?;
    let continues = first.is_some_and(|first| first.head() == log.head());
    #[cfg(mutant)]
    let continues = continues || qb_model::mutant::planted("qb-follows-any-fleet-log");
    if !continues {
        return Err(FleetError::Conflict { head: log.head().seq });
    }
    fleet_log::extend(log, page.entries.iter().skip(1), archived)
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
        let (known, result) = (self.log.head(), self.catch_up().await);
        if self.log.head() != known {
            self.config.save_log(&self.ctx.paths, &self.log)?;
        }
        result
    }

    /// Fetches and verifies the entries that are new. It stores only those that they move to the archive.
    pub(super) async fn catch_up(&mut self) -> Result<(), Error> {
        loop {
            let (known, mut archived) = (self.log.head().seq, Vec::new());
            let page: FleetLogView =
                self.client.get(&paths::fleet_log(&self.config.id.to_string(), known)).await?;
            let extended = extend(&mut self.log, &page, &mut archived);
            self.config.archive(&self.ctx.paths, &archived)?;
            extended.map_err(|error| self.diverged(&page, &error))?;
            if self.log.head().seq == known || self.log.head().seq + 1 >= page.length {
                return Ok(());
            }
        }
    }

    fn diverged(&self, page: &FleetLogView, error: &FleetError) -> Error {
        let (name, known) = (&self.config.name, self.log.head().seq + 1);
        if page.length < known {
            let text =
                format!("The relay has only {} of the {known} entries in the log of {name}.", page.length);
            return Error::refused(text).remedy("if it was restored from a backup: qb fleet repair");
        }
        self.forked(error)
    }

    pub(super) fn forked(&self, error: &FleetError) -> Error {
        let FleetConfig { name, id, relay: url, .. } = &self.config;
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
