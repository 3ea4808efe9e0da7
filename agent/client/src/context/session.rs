//! A connection to one site, with the key that signs for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use qb_model::NodeId;
use qb_model::proofs::verified::VerifiedSite;
use tokio::sync::Mutex;

use crate::client::Client;
use crate::client::api::Api;
use crate::client::connect::Target;
use crate::door::Door;
use crate::error::Error;
use crate::local::keyfile::Kind;
use crate::local::memory::Memory;
use crate::proof::snapshot::Snapshot;

use super::{Context, CurrentSite, Key};

/// A connection to a site.
pub struct Session {
    /// The files of this computer, and the caller's choices.
    pub ctx: Context,
    /// The site.
    pub site: CurrentSite,
    /// The site's API.
    pub api: Api,
    /// Members of the site according to the verified log; empty until it is needed.
    pub(crate) proven: Mutex<BTreeSet<NodeId>>,
    /// What the next intent is built from; none until it is needed.
    pub(crate) pinned: Mutex<Option<Arc<Snapshot>>>,
    /// The site according to its archived records; none unless earlier values are needed.
    pub(crate) history: Mutex<Option<VerifiedSite>>,
    /// The signing key, once it is decrypted.
    pub key: Option<Key>,
}

impl Session {
    /// A session without a connection, for a site that is not reachable yet. Only its charter is known.
    pub fn offline(ctx: Context, current: CurrentSite, door: Door) -> Self {
        let target = Target { door, site: current.config.id, memory: Memory::default() };
        let api = Api::new(Client::closed(target, ctx.observer.clone()), current.config.id);
        Self {
            ctx,
            site: current,
            api,
            proven: Mutex::default(),
            pinned: Mutex::default(),
            history: Mutex::default(),
            key: None,
        }
    }

    /// The signing key, decrypted on first use.
    ///
    /// # Errors
    /// The key does not exist or cannot be decrypted.
    pub fn key(&mut self) -> Result<&Key, Error> {
        let key = match self.key.take() {
            Some(key) => key,
            None => self.ctx.open_key(&self.ctx.key_name(&self.site)?, Kind::Admin, &self.site.name)?,
        };
        Ok(self.key.insert(key))
    }

    /// Splits the session into site, client, and the key if it was decrypted.
    pub fn into_parts(self) -> (CurrentSite, Client, Option<Key>) {
        (self.site, self.api.client, self.key)
    }

    /// Connects again to any door that answers, and logs in. An agent forgets its sessions when it restarts.
    ///
    /// # Errors
    /// The site cannot be reached, or it refuses this administrator.
    pub async fn reconnect(&mut self) -> Result<(), Error> {
        let doors = self.ctx.doors(&self.site);
        let mut key = self.key.take();
        let client = self.ctx.client(&self.site, doors, &mut key).await;
        self.key = key;
        self.api = Api::new(client?, self.site.config.id);
        Ok(())
    }

    /// Whether the connection goes through a relay. What a relay says about the site has to be verified.
    pub fn at_relay(&self) -> bool {
        self.api.client.door().relay().is_some()
    }

    /// Changes what this computer remembers about the site.
    ///
    /// # Errors
    /// It cannot be read or written.
    pub fn remember(&self, change: impl FnOnce(&mut Memory)) -> Result<(), Error> {
        Memory::update(&self.ctx.paths.memory(&self.site.name), change)
    }
}
