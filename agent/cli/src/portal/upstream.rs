//! A login at the doors of one site, or at the relay of one fleet. It is opened on first use, independently of all others.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::client::Client;
use crate::context::{Ctx, CurrentSite, Key};
use crate::error::{CliError, Exit};
use crate::fleet::{FleetSession, relay_client};
use crate::local::fleets::FleetConfig;
use crate::text::now;

/// How long a failed attempt to connect answers further requests, so that they do not queue up.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The same after a failed login through ssh-agent, where each attempt can prompt the user.
const PROMPT_PAUSE: Duration = Duration::from_secs(30);

/// What an upstream leads to.
pub(super) enum Destination {
    Site(CurrentSite),
    Fleet(FleetConfig),
}

enum State {
    Closed,
    Open(Arc<Client>),
    Failed { error: CliError, until: Instant },
}

/// A destination with its key and its login.
pub(super) struct Upstream {
    pub(super) ctx: Ctx,
    pub(super) destination: Destination,
    /// The key, or why it could not be opened at the start.
    pub(super) key: Result<Key, CliError>,
    state: Arc<Mutex<State>>,
}

impl Upstream {
    /// `client` is a login that exists already.
    pub(super) fn new(
        ctx: &Ctx,
        destination: Destination,
        key: Result<Key, CliError>,
        client: Option<Client>,
    ) -> Arc<Self> {
        let state = client.map_or(State::Closed, |client| State::Open(Arc::new(client)));
        Arc::new(Self { ctx: ctx.clone(), destination, key, state: Arc::new(Mutex::new(state)) })
    }

    /// The fleet, if it leads to one.
    pub(super) fn fleet(&self) -> Option<&FleetConfig> {
        if let Destination::Fleet(config) = &self.destination { Some(config) } else { None }
    }

    /// A client that is logged in. `broken` is one whose connection was lost or whose session has expired.
    pub(super) async fn client(
        self: &Arc<Self>,
        broken: Option<&Arc<Client>>,
    ) -> Result<Arc<Client>, CliError> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        match &*state {
            State::Open(client) if !broken.is_some_and(|old| Arc::ptr_eq(old, client)) => {
                return Ok(Arc::clone(client));
            }
            State::Failed { error, until } if Instant::now() < *until => return Err(error.clone()),
            _ => {}
        }
        let this = Arc::clone(self);
        // A task of its own, so that a touch is not wasted if the page stops waiting.
        let attempt = tokio::spawn(async move {
            let result = this.connect().await.map(Arc::new);
            *state = match &result {
                Ok(client) => State::Open(Arc::clone(client)),
                Err(error) => {
                    State::Failed { error: error.clone(), until: Instant::now() + this.pause_after(error) }
                }
            };
            result
        });
        attempt.await.map_err(|e| CliError::failed(format!("Cannot connect: {e}.")))?
    }

    fn pause_after(&self, error: &CliError) -> Duration {
        let is_in_agent = self.key.as_ref().is_ok_and(|key| key.in_agent().is_some());
        if is_in_agent && error.exit != Exit::Unreachable { PROMPT_PAUSE } else { RETRY_PAUSE }
    }

    async fn connect(&self) -> Result<Client, CliError> {
        let key = self.key.clone()?;
        match &self.destination {
            Destination::Site(site) => self.ctx.client(site, self.ctx.doors(site), &mut Some(key)).await,
            Destination::Fleet(fleet) => {
                let mut client = relay_client(&self.ctx, &fleet.relay);
                client.login(&key, fleet.relay_key, now()).await?;
                Ok(client)
            }
        }
    }

    /// Runs a read over a connection of its own, and once more after a new login if door or session are gone.
    pub(super) async fn read<T, F>(self: &Arc<Self>, read: impl Fn(Client) -> F) -> Result<T, CliError>
    where
        F: Future<Output = Result<T, CliError>>,
    {
        let client = self.client(None).await?;
        match read(client.with_same_login()).await {
            Err(error)
                if error
                    .problem
                    .as_ref()
                    .map_or(error.exit == Exit::Unreachable, |it| matches!(it.status, 401 | 502)) => {}
            result => return result,
        }
        read(self.client(Some(&client)).await?.with_same_login()).await
    }

    /// A session with the log as it is on disk, which other commands may have extended.
    pub(super) async fn fleet_session(
        &self,
        config: &FleetConfig,
        client: Client,
    ) -> Result<FleetSession<'_>, CliError> {
        let (copy, paths) = (config.clone(), self.ctx.paths.clone());
        let log = tokio::task::spawn_blocking(move || copy.load_log(&paths)).await;
        let log = log.map_err(|e| CliError::failed(format!("Cannot read the fleet's log: {e}.")))??;
        Ok(FleetSession::new(&self.ctx, config.clone(), client, log, self.key.clone()?))
    }
}
