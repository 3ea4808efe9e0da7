//! One of several instances over PostgreSQL, as sites and sessions use it. Its tasks are in `instances`.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use qb_link::AgentEnd;
use qb_link::handshake::connect;
use qb_link::limits::SPOKEN;
use qb_link::noise::{NoiseStream, StaticKey};
use qb_model::SiteId;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_portal::view::Event;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout};

use crate::limits::{DATABASE_CHECK, INSTANCE_CHECK, NOTES, PEER_OPEN};
use crate::peer_address;
use crate::store::{Server, Store, StoreError};

/// The file in the state directory with the id of the instance that started there last.
const ID_FILE: &str = "instance";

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
    /// A fleet has a new entry or result, or was created or removed.
    Fleets,
    /// An invited person sent a key.
    JoinRequest(qb_portal::join::KeyRequest),
    /// An owner claims their sites.
    Claim(crate::claims::Claim),
}

/// This instance.
pub(crate) struct Instance {
    /// Chosen anew at each start.
    pub(crate) id: u64,
    /// Where other instances reach it.
    pub(crate) address: SocketAddr,
    pub(crate) store: Store,
    key: Arc<SecretKey>,
    noise: StaticKey,
    notes: mpsc::Sender<Note>,
    /// Sites of which it may hold something else than it has published.
    pub(crate) changed: Mutex<BTreeSet<SiteId>>,
    pub(crate) wake: Notify,
    /// Whether others have forgotten it, so that it must publish everything again.
    pub(crate) was_forgotten: AtomicBool,
    pub(crate) running: AtomicUsize,
    pub(crate) is_oldest: AtomicBool,
    /// Whether another running instance announces the same address.
    pub(crate) shares_address: AtomicBool,
    /// When the last heartbeat was stored, or why it was not.
    pub(crate) last_heartbeat: Mutex<Result<Instant, StoreError>>,
}

/// What the tasks of an instance need.
pub(crate) struct Joined {
    pub(crate) server: Server,
    pub(crate) listener: TcpListener,
    pub(crate) notes: mpsc::Receiver<Note>,
}

impl Instance {
    /// Listens for other instances, and enters this one in the database. `state` is the relay's directory.
    pub(crate) async fn join(
        (server, store): (Server, Store),
        (listen, state): (SocketAddr, &Path),
        (key, noise): (Arc<SecretKey>, StaticKey),
    ) -> Result<(Arc<Self>, Joined)> {
        let listener = TcpListener::bind(listen).await;
        let listener =
            listener.with_context(|| format!("cannot listen on {listen}: choose another peer_listen"))?;
        let seen = store.client_address().await?;
        let address = peer_address::find(&listener, server.address(), seen).await?;
        // The instance that ran in this directory and listened here is dead. Any other at this address may be on another
        // machine, and is removed only when it stays silent.
        let file = state.join(ID_FILE);
        let before = std::fs::read_to_string(&file).ok().and_then(|text| text.parse::<u64>().ok());
        if let Some(before) = before
            && store.instances_at(address).await?.contains(&before)
        {
            store.remove_instance(before).await?;
        }
        let (id, (tell, notes)) = (getrandom::u64().map_err(io::Error::other)? >> 11, mpsc::channel(NOTES));
        std::fs::write(&file, id.to_string()).with_context(|| format!("cannot write {}", file.display()))?;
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
            shares_address: AtomicBool::new(false),
            last_heartbeat: Mutex::new(Ok(Instant::now())),
        };
        Ok((Arc::new(instance), Joined { server, listener, notes }))
    }

    /// Notifies the other instances, after a change was committed.
    pub(crate) fn tell(&self, note: Note) {
        // They find a lost change by themselves, and read the views in place of a lost event.
        let _ = self.notes.try_send(note);
    }

    /// Has what this instance holds of a site published, if that is new.
    pub(crate) fn publish(&self, site: SiteId) {
        self.changed.lock().insert(site);
        self.wake.notify_one();
    }

    /// Checks that the database takes writes, as the last heartbeat has shown.
    ///
    /// # Errors
    /// That heartbeat failed, or the next is overdue.
    pub(crate) fn check_writes(&self) -> Result<(), StoreError> {
        let age = self.last_heartbeat.lock().clone()?.elapsed();
        if age > INSTANCE_CHECK + DATABASE_CHECK {
            return Err(StoreError::Away(format!(
                "no write was confirmed for {} s: check the server's disk and its synchronous standbys",
                age.as_secs()
            )));
        }
        Ok(())
    }

    /// What the operator must know if another instance announces the same address.
    pub(crate) fn address_warning(&self) -> Option<String> {
        self.shares_address.load(Ordering::Relaxed).then(|| {
            format!(
                "another instance also announces {}, so they cannot reach each other: set peer_listen to each \
                 machine's own address",
                self.address
            )
        })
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

/// The host in the handshake. No agent dials it, so neither kind of handshake passes for the other.
pub(crate) const HOST: &str = "instance.invalid";

/// Opens a stream on the link of this number, which the instance at `address` holds.
pub(crate) async fn open_stream(
    own: &Instance,
    address: SocketAddr,
    site: SiteId,
    link: u64,
) -> io::Result<NoiseStream<TcpStream>> {
    let opening = async {
        let io = TcpStream::connect(address).await?;
        io.set_nodelay(true)?;
        let relay = own.key.public_key();
        let end = AgentEnd {
            signer: &*own.key,
            noise: &own.noise,
            site,
            incarnation: 1,
            epoch: 1,
            host: HOST,
            relay,
            versions: &SPOKEN,
        };
        let (mut stream, _) = connect(io, &end).await.map_err(io::Error::other)?;
        stream.write_u64(link).await?;
        stream.flush().await?;
        stream.read_u8().await.map(|_| stream)
    };
    let opened = timeout(PEER_OPEN, opening).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    // The address is for the operator, not for the customer who gets the error.
    opened.map_err(|error| {
        tracing::warn!(%address, %error, "cannot reach a link through the instance at {address}");
        io::Error::other("the instance of the relay that holds the link does not answer")
    })
}
