//! A connection to one site, for a command: the library's session, with the flags and the terminal.

use std::borrow::{Borrow, BorrowMut};
use std::ops::{Deref, DerefMut};

use super::{Ctx, CurrentSite, Key};
use crate::client::Client;
use crate::door::{Door, RelayUrl};
use crate::error::{CliError, Exit};
use crate::local::keyfile::Kind;
use crate::out::waiting;

/// A connection to a site.
pub struct Session<'a> {
    /// The context of the run.
    pub ctx: &'a Ctx,
    inner: qb_client::Session,
}

impl Deref for Session<'_> {
    type Target = qb_client::Session;
    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for Session<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl Borrow<qb_client::Session> for Session<'_> {
    fn borrow(&self) -> &qb_client::Session {
        &self.inner
    }
}

impl BorrowMut<qb_client::Session> for Session<'_> {
    fn borrow_mut(&mut self) -> &mut qb_client::Session {
        &mut self.inner
    }
}

impl Ctx {
    /// Connects to the current site, and logs in unless the door is a unix socket.
    ///
    /// # Errors
    /// The site cannot be reached, or refuses the key.
    pub async fn session(&self) -> Result<Session<'_>, CliError> {
        let current = self.current_site()?;
        let doors = self.doors(&current);
        self.session_at(current, doors).await
    }

    /// Connects to the current site, but not through a relay at which it may not be registered yet. A door that
    /// the command line names is used in any case.
    ///
    /// # Errors
    /// See [`Ctx::session`].
    pub async fn session_without(&self, url: &RelayUrl) -> Result<Session<'_>, CliError> {
        let current = self.current_site()?;
        let named = self.globals.door.is_some();
        let doors =
            self.doors(&current).into_iter().filter(|door| named || door.relay() != Some(url)).collect();
        self.session_at(current, doors).await
    }

    /// Connects to a site through the first door that answers.
    ///
    /// # Errors
    /// See [`Ctx::session`].
    pub async fn session_at(&self, current: CurrentSite, doors: Vec<Door>) -> Result<Session<'_>, CliError> {
        self.session_as(current, doors, None).await
    }

    /// Connects to the current site with a recovery key: whoever uses one may have no other.
    ///
    /// # Errors
    /// See [`Ctx::session`].
    pub async fn recovery_session(&self, name: &qb_model::Name) -> Result<Session<'_>, CliError> {
        let current = self.current_site()?;
        let (doors, key) = (self.doors(&current), self.open_key(name, Kind::Recovery, &current.name)?);
        // A relay, and an agent of release 0.1.0, let administrators in and nobody else.
        match self.session_as(current, doors, Some(key)).await {
            Err(refused) if refused.exit == Exit::Refused => self.session().await.or(Err(refused)),
            session => session,
        }
    }

    /// Like [`Self::session_at`], with this key instead of the site's.
    pub(crate) async fn session_as(
        &self,
        current: CurrentSite,
        doors: Vec<Door>,
        key: Option<Key>,
    ) -> Result<Session<'_>, CliError> {
        if self.config.site.len() > 1 || self.has_fleet() {
            self.out.name_site(&current.name);
        }
        Ok(Session { ctx: self, inner: Box::pin(self.library().session_as(current, doors, key)).await? })
    }
}

impl<'a> Session<'a> {
    /// A session without a connection, for a site that is not reachable yet. Only its charter is known.
    pub fn offline(ctx: &'a Ctx, current: CurrentSite, door: Door) -> Self {
        Self { ctx, inner: qb_client::Session::offline(ctx.library(), current, door) }
    }

    /// Splits the session into site, client, and the key if it was decrypted.
    pub fn into_parts(self) -> (CurrentSite, Client, Option<Key>) {
        self.inner.into_parts()
    }

    /// Asks a relay whether it has only old data of the site. If so, tables are marked, and the result says how old it is.
    pub(crate) async fn check_stale(&self) -> Result<Option<String>, CliError> {
        let stale = if self.at_relay() { waiting::stale(&self.api.site().await?).cloned() } else { None };
        self.ctx.out.set_stale(stale.clone());
        Ok(stale.map(|stale| format!("{} {}.", self.site.name, waiting::short(&stale))))
    }

    /// The same, and prints the result to stderr. For commands that show what a relay has stored of an offline site.
    pub(crate) async fn warn_if_stale(&self) -> Result<(), CliError> {
        if let Some(note) = Box::pin(self.check_stale()).await?.filter(|_| !self.ctx.out.quiet) {
            self.ctx.out.print_err(&note);
        }
        Ok(())
    }
}
