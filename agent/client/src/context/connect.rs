//! Finds a door of a site that answers, checks who answers there, and logs in.

use qb_model::{NodeId, PublicKey};
use tokio::sync::Mutex;

use crate::client::Client;
use crate::client::api::Api;
use crate::client::connect::{Target, Unreached, race};
use crate::door::{Door, RelayUrl};
use crate::error::{Error, Exit};
use crate::local::keyfile::Kind;
use crate::local::memory::{Memory, Trust};
use crate::proof::audit;
use crate::proof::source::Source;
use crate::proof::verified::Need;
use crate::text::{clean, now};

use super::session::Session;
use super::{Context, CurrentSite, Key};

impl Context {
    /// Connects to the current site, and logs in unless the door is a unix socket.
    ///
    /// # Errors
    /// The site cannot be reached, or refuses the key.
    pub async fn session(&self) -> Result<Session, Error> {
        let current = self.current_site()?;
        let doors = self.doors(&current);
        self.session_as(current, doors, None).await
    }

    /// Connects to a site through the first door that answers. `key` signs instead of the site's.
    ///
    /// # Errors
    /// See [`Self::session`].
    pub async fn session_as(
        &self,
        current: CurrentSite,
        doors: Vec<Door>,
        mut key: Option<Key>,
    ) -> Result<Session, Error> {
        let follows = self.follows(&current, &doors);
        let mut client = self.client(&current, doors, &mut key).await;
        // Not in `client`: commands that wait call that again and again while an agent restarts.
        if follows && client.as_ref().is_err_and(|error| error.exit == Exit::Unreachable) {
            let moved = Box::pin(self.follow_by_relay(&current, &mut key)).await;
            if let Some(doors) = moved {
                client = self.client(&current, doors, &mut key).await;
            }
        }
        let id = current.config.id;
        Ok(Session {
            ctx: self.clone(),
            site: current,
            api: Api::new(client?, id),
            proven: Mutex::default(),
            pinned: Mutex::default(),
            history: Mutex::default(),
            key,
        })
    }

    /// Connects to the first door that answers, and logs in where that is required. `key` is decrypted if needed and
    /// stays available to the caller. Configured doors that did not answer are followed to their new addresses.
    ///
    /// # Errors
    /// No door answers, or it refuses the key.
    pub async fn client(
        &self,
        current: &CurrentSite,
        doors: Vec<Door>,
        key: &mut Option<Key>,
    ) -> Result<Client, Error> {
        if let Some(login) = &self.login {
            return Ok(login.with_same_login());
        }
        let follows = self.follows(current, &doors);
        let client = Box::pin(self.first_door(current, doors, key)).await?;
        if follows {
            Box::pin(self.follow_skipped(current, &client)).await;
        }
        Ok(client)
    }

    async fn first_door(
        &self,
        current: &CurrentSite,
        doors: Vec<Door>,
        key: &mut Option<Key>,
    ) -> Result<Client, Error> {
        let path = self.paths.memory(&current.name);
        let mut memory = Memory::load(&path)?;
        memory.nodes.extend(&current.config.known_nodes);
        let target = |door: Door| Target { door, site: current.config.id, memory: memory.clone() };
        let targets: Vec<Target> = doors.into_iter().map(target).collect();
        let (at, connection) = match race(&targets).await {
            Ok(first) => first,
            Err(Unreached { causes, is_replaced: true }) if !self.hides_notices => {
                let member = Box::pin(self.proven_member(current, targets, memory, key)).await;
                return member.ok_or_else(|| unreachable(current, &causes));
            }
            Err(unreached) => return Err(unreachable(current, &unreached.causes)),
        };
        let target = targets.into_iter().nth(at).ok_or_else(|| Error::failed("No door was chosen."))?;
        if at > 0 {
            self.observer
                .hint(&format!("Connected through {}; the doors before it do not answer.", target.door));
        }
        let (node, door) = (connection.node, target.door.to_string());
        let client = Client::new(target, connection, self.observer.clone());
        if let Some((node, trust)) = node {
            if trust == Trust::First {
                self.remember_node(current, &door, node, &mut memory)?;
            } else if memory.doors.get(&door) != Some(&node) {
                // This computer authorized the node. It is stored only so that the door can be followed to a new address.
                let stored = Memory::update(&path, |memory| memory.doors.extend([(door, node)]));
                stored.unwrap_or_else(|error| self.observer.trace(&error.text));
            }
            return self.log_in(current, client, node.public_key(), key).await;
        }
        match client.door().relay().cloned() {
            Some(url) => {
                let server = self.relay_key(current, &client, &url, &mut memory).await?;
                self.log_in(current, client, server, key).await
            }
            None => Ok(client),
        }
    }

    /// Connects to a machine that has taken another's address, if the signed log proves it a member and continues the one
    /// that this computer has seen. Until then it gets nothing but a login, which is of use at no other door.
    async fn proven_member(
        &self,
        current: &CurrentSite,
        mut targets: Vec<Target>,
        mut memory: Memory,
        key: &mut Option<Key>,
    ) -> Option<Client> {
        targets.iter_mut().for_each(|target| target.memory.doors.clear());
        let (at, connection) = race(&targets).await.ok()?;
        let (door, (node, _), site) = (targets.get(at)?.door.clone(), connection.node?, current.config.id);
        let news = format!(
            "Another machine answers at {door}: the signed log confirms that {} is a member.",
            qb_model::words::fingerprint(&node.0)
        );
        let door_text = door.to_string();
        memory.doors.insert(door_text.clone(), node);
        let client =
            Client::new(Target { door, site, memory: memory.clone() }, connection, self.observer.clone());
        let api = Api::new(self.log_in(current, client, node.public_key(), key).await.ok()?, site);
        let oldest = api.client.get(&qb_portal::paths::audit(&api.site, 1, 1)).await.ok()?;
        if audit::records(&oldest).ok()?.iter().all(|first| first.index == 1 && !first.lacks_body()) {
            let log = api.audit().await.ok()?;
            audit::check_grown(&log, memory.head).ok()?;
            audit::roster(&log, site).ok()?.get(&node)?;
        } else {
            // The archive of an old site is too long to read, and may lack its beginning.
            let known =
                Source { ctx: self, site: current, client: &api.client }.load(Need::Latest).await.ok()?;
            let is_member = known.nodes.contains_key(&node) && known.is_confirmed(&node);
            (is_member && known.incomplete.is_none()).then_some(())?;
        }
        Memory::update(&self.paths.memory(&current.name), |stored| {
            stored.doors.insert(door_text, node);
        })
        .ok()?;
        self.observer.notice(&news);
        Some(api.client)
    }

    /// Remembers the node that answers at a door on the first connection.
    fn remember_node(
        &self,
        current: &CurrentSite,
        door: &str,
        node: NodeId,
        memory: &mut Memory,
    ) -> Result<(), Error> {
        if self.hides_notices {
            return Err(Error::unreachable(format!("This computer never connected to {door} before.")));
        }
        let fingerprint = qb_model::words::fingerprint(&node.0);
        self.observer.notice(&format!(
            "First connection to {door}: node {fingerprint} answers for {}. It is remembered.",
            current.name
        ));
        memory.doors.insert(door.to_owned(), node);
        memory.save(&self.paths.memory(&current.name))
    }

    /// Logs in at a door that must have the key `server`. `key` is decrypted if needed.
    pub(super) async fn log_in(
        &self,
        current: &CurrentSite,
        mut client: Client,
        server: PublicKey,
        key: &mut Option<Key>,
    ) -> Result<Client, Error> {
        let opened = match key.take() {
            Some(opened) => opened,
            None => self.open_key(&self.key_name(current)?, Kind::Admin, &current.name)?,
        };
        let login = client.login(&opened, server, now()).await;
        *key = Some(opened);
        login.map(|()| client)
    }

    /// The key that a relay must have: from memory, else from the charter. On the first connection, the key that the
    /// relay shows is trusted and remembered.
    async fn relay_key(
        &self,
        current: &CurrentSite,
        client: &Client,
        url: &RelayUrl,
        memory: &mut Memory,
    ) -> Result<PublicKey, Error> {
        if let Some(key) = self.pinned(current, url, memory) {
            return Ok(key);
        }
        if self.hides_notices {
            return Err(Error::unreachable(format!("This computer never connected to {url} before.")));
        }
        let key = client.challenge().await?.server_key;
        let print = qb_model::words::fingerprint(&key.0);
        self.observer.notice(&format!(
            "First connection to {url}: a relay with key {print} answers. It is remembered."
        ));
        memory.relays.insert(url.clone(), key);
        memory.save(&self.paths.memory(&current.name))?;
        Ok(key)
    }
}

fn unreachable(current: &CurrentSite, causes: &[String]) -> Error {
    let causes: Vec<String> = causes.iter().map(|c| clean(c)).collect();
    let causes =
        if causes.is_empty() { vec!["this computer knows no other door of it".to_owned()] } else { causes };
    let text = format!("{} cannot be reached: {}.", current.name, causes.join("; "));
    let mut remedy = "qb doctor, or connect to another machine: --door https://ADDRESS:8443".to_owned();
    if current.config.doors.iter().any(|door| matches!(door, Door::Https(_))) {
        let add = format!("qb site use {} --add-door https://ADDRESS:8443", current.name);
        remedy = format!("{remedy}; if its addresses have changed: {add}");
    }
    Error::unreachable(text).remedy(remedy)
}
