//! Several instances of one relay over PostgreSQL.
//!
//! Every instance serves every site. The database holds all that lasts. What an instance holds in memory, such as links, it
//! publishes there, and others reach such a link through its holder. Notifications make changes known at once; a periodic
//! check finds what they missed, so nothing depends on them.
//!
//! | file | holds |
//! |---|---|
//! | `publish` | what this instance tells: heartbeat, links, notifications |
//! | `follow` | what it learns from others |
//! | `peer` | streams of a link that another instance holds |

mod follow;
pub(crate) mod peer;
mod publish;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use qb_link::noise::StaticKey;
use qb_model::SiteId;
use qb_model::dsse::SecretKey;
use qb_portal::view::Event;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};

use crate::limits::NOTES;
use crate::relay::Relay;
use crate::store::{Server, Store};

/// A notification, as one line of JSON. An instance skips those that its release does not know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Note {
    /// A site's org, trust log, roster or links changed, or it was registered or removed.
    Site(SiteId),
    /// A site has a new intent or receipt.
    Outbox(SiteId),
    /// A session is over.
    Sessions,
    /// A gateway sent an event.
    Event(SiteId, Event),
}

/// This instance.
pub(crate) struct Instance {
    /// Chosen anew at each start.
    pub(crate) id: u64,
    /// Where other instances reach it.
    address: SocketAddr,
    pub(crate) store: Store,
    key: Arc<SecretKey>,
    noise: StaticKey,
    notes: mpsc::Sender<Note>,
    /// Sites of which it may hold something else than it has published.
    changed: Mutex<BTreeSet<SiteId>>,
    wake: Notify,
    /// Whether others have forgotten it, so that it must publish everything again.
    was_forgotten: AtomicBool,
    running: AtomicUsize,
    is_oldest: AtomicBool,
}

/// What the tasks of an instance need.
pub(crate) struct Joined {
    server: Server,
    listener: TcpListener,
    notes: mpsc::Receiver<Note>,
}

impl Instance {
    /// Listens for other instances, and enters this one in the database.
    pub(crate) async fn join(
        (server, store): (Server, Store),
        listen: SocketAddr,
        (key, noise): (Arc<SecretKey>, StaticKey),
    ) -> Result<(Arc<Self>, Joined)> {
        let listener = TcpListener::bind(listen).await;
        let listener =
            listener.with_context(|| format!("cannot listen on {listen}: choose another peer_listen"))?;
        let mut address = listener.local_addr()?;
        if address.ip().is_unspecified() {
            address.set_ip(store.own_address().await?.unwrap_or(Ipv4Addr::LOCALHOST.into()));
        }
        // Whoever listened here before is dead.
        for earlier in store.instances_at(address).await? {
            store.remove_instance(earlier).await?;
        }
        let (id, (tell, notes)) =
            (getrandom::u64().map_err(std::io::Error::other)? >> 11, mpsc::channel(NOTES));
        let running = store.heartbeat(id, address).await?.running.len();
        tracing::info!(instance = id, %address, "other instances reach this one at {address}");
        let instance = Self {
            id,
            address,
            store,
            key,
            noise,
            notes: tell,
            changed: Mutex::default(),
            wake: Notify::new(),
            was_forgotten: AtomicBool::new(false),
            running: AtomicUsize::new(running),
            is_oldest: AtomicBool::new(false),
        };
        Ok((Arc::new(instance), Joined { server, listener, notes }))
    }

    /// Starts the tasks.
    pub(crate) fn start(self: &Arc<Self>, relay: &Arc<Relay>, Joined { server, listener, notes }: Joined) {
        let (tell, heard) = mpsc::channel(NOTES);
        relay.spawn(publish::heartbeats(Arc::clone(self)));
        relay.spawn(publish::presence(Arc::clone(relay), Arc::clone(self)));
        relay.spawn(publish::notes(Arc::clone(self), notes));
        relay.spawn(follow::listen(Arc::clone(relay), self.id, server, tell));
        relay.spawn(follow::catch_up(Arc::clone(relay), heard));
        relay.spawn(follow::check_sessions(Arc::clone(relay)));
        relay.spawn(peer::serve(Arc::clone(relay), listener));
    }

    /// Notifies the other instances, after a change was committed.
    pub(crate) fn tell(&self, note: Note) {
        // They find a lost change by themselves, and read the views in place of a lost event.
        let _ = self.notes.try_send(note);
    }

    /// Has what this instance holds of a site published, if that is new.
    pub(crate) fn publish(&self, site: SiteId) {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner).insert(site);
        self.wake.notify_one();
    }

    /// The number of instances.
    pub(crate) fn running(&self) -> usize {
        self.running.load(Ordering::Relaxed)
    }

    /// Whether it has run longest, and so does what only one should do.
    pub(crate) fn is_oldest(&self) -> bool {
        self.is_oldest.load(Ordering::Relaxed)
    }
}
