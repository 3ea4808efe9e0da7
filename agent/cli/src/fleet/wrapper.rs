//! The library's session with a fleet, with the flags and the terminal.

use std::ops::{Deref, DerefMut};

use qb_model::Name;
use qb_model::action::Role;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::summary::SiteInput;

use crate::change::confirm::{self, Confirm};
use crate::client::Client;
use crate::context::{Ctx, Key};
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::local::fleets::FleetConfig;
use crate::sentence::{self, short_key};
use crate::signer::backups;
use crate::text::{clean, now};

/// A connection to the relay of a fleet.
pub struct FleetSession<'a> {
    /// The context of the run.
    pub ctx: &'a Ctx,
    inner: qb_client::FleetSession,
}

impl Deref for FleetSession<'_> {
    type Target = qb_client::FleetSession;
    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for FleetSession<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

/// A client of a relay that is not logged in yet.
pub fn relay_client(ctx: &Ctx, url: &RelayUrl) -> Client {
    qb_client::fleet::relay_client(&ctx.library(), url)
}

impl Ctx {
    /// See [`qb_client::Context::fleet`].
    pub async fn fleet(&self) -> Result<FleetSession<'_>, CliError> {
        Ok(FleetSession { ctx: self, inner: Box::pin(self.library().fleet()).await? })
    }

    /// See [`qb_client::Context::fleet_as_known`].
    pub(crate) async fn fleet_as_known(&self) -> Result<FleetSession<'_>, CliError> {
        Ok(FleetSession { ctx: self, inner: Box::pin(self.library().fleet_as_known()).await? })
    }
}

impl<'a> FleetSession<'a> {
    /// From a client that `key` has logged in, and a verified log.
    pub fn new(ctx: &'a Ctx, config: FleetConfig, client: Client, log: FleetLog, key: Key) -> Self {
        Self { ctx, inner: qb_client::FleetSession { ctx: ctx.library(), config, client, log, key } }
    }

    /// The same connection with other flags and output.
    pub fn with_ctx(self, ctx: &Ctx) -> FleetSession<'_> {
        FleetSession { ctx, inner: qb_client::FleetSession { ctx: ctx.library(), ..self.inner } }
    }

    /// A context whose current site is this one of the fleet. Its sessions use the fleet's login at the relay.
    ///
    /// # Errors
    /// The fleet has no such site, or the relay does not send its charter.
    pub async fn site_ctx(&self, name: &Name) -> Result<Ctx, CliError> {
        let qb_client::Context { paths, config, login, .. } = self.inner.site_context(name).await?;
        Ok(Ctx { paths, config, login, ..self.ctx.for_site(name) })
    }

    /// The reports of the sites that `--sites` selects, and at which this person has a role.
    ///
    /// # Errors
    /// The relay cannot be reached.
    pub async fn selected_reports(&self) -> Result<Vec<SiteInput>, CliError> {
        self.inner.selected_reports(self.ctx.globals.sites.as_ref()).await
    }

    /// Checks that the relay has every entry that one of these sites has, unless `--confirm FLEET/fork` was given.
    ///
    /// # Errors
    /// It lacks some, or cannot be reached.
    pub async fn check_not_behind(&self, sites: &[SiteInput]) -> Result<(), CliError> {
        self.inner.check_not_behind(sites, self.ctx.globals.confirm.as_deref()).await
    }

    /// Describes a change and asks the user to confirm it.
    ///
    /// # Errors
    /// The key belongs to nobody in the fleet, the user declines, or there is no terminal.
    pub fn confirm(&self, what: &str, how: &Confirm) -> Result<(), CliError> {
        let (people, key) = (self.log.people(), short_key(&self.key.public));
        let who = if people.recovery(now()).is_some_and(|recovery| recovery.keys.contains(&self.key.public)) {
            format!("with recovery key {key}")
        } else {
            let person = self.author()?;
            let role = people.roles(&person).iter().map(|binding| binding.role).max();
            let keys = people.admins().values().flat_map(|admin| admin.keys.keys());
            if role == Some(Role::Owner)
                && people.recovery(now()).is_none()
                && backups::any_in_agent(&self.ctx.paths, keys)
            {
                self.ctx.out.print_err(backups::FLEET_WARNING);
            }
            format!("as {person} ({}, {key})", role.map_or("no role", sentence::role))
        };
        confirm::ask(self.ctx, &format!("Sign {who} for fleet {}: {}", self.config.name, clean(what)), how)
    }
}
