//! Opens a relay and serves it.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::middleware::from_fn_with_state;
use parking_lot::RwLock;
use qb_link::noise::StaticKey;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_portal::{Access, DoorConfig, Listener};
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::Settings;
use crate::counters::Counters;
use crate::door::{RelayDoor, bundles, downloads, invitations, line, observe, repository};
use crate::limiter::{Limiters, limited_address};
use crate::limits::{INSTANCE_CHECK, KEEP, PROXY_WAIT, REGISTERING, SWEEP};
use crate::listener::PatientListener;
use crate::packages::{Packages, VendorPackages};
use crate::relay::Relay;
use crate::sessions::Sessions;
use crate::store::{Server, Store, transfer};
use crate::this_instance::Instance;
use crate::tls::Certificate;
use crate::{acme, clock, fleet, key, link, maintenance, notify, readiness};

impl Relay {
    /// Opens a relay's directory with its key, its database and all sites. Those without a valid snapshot are verified again.
    ///
    /// # Errors
    /// The certificate or the directory cannot be used, or what is stored does not verify.
    pub async fn open(settings: impl Into<Settings>) -> Result<Arc<Self>> {
        let (settings, started) = (Arc::new(settings.into()), clock::now());
        let config = &settings.config;
        let certificate = config
            .tls
            .as_ref()
            .map(|files| Certificate::open(files, settings.service.acme.is_some()))
            .transpose()?;
        key::make_dir(&config.state)?;
        let (store, seed, server) = open_store(&settings).await?;
        let (key, noise) = (
            Arc::new(SecretKey::from_bytes(&seed)),
            StaticKey::generate().context("cannot read the system's random source")?,
        );
        let (instance, joined) = match server.zip(settings.service.database.as_ref()) {
            Some((server, database)) => Some(
                Instance::join(
                    (server, store.clone()),
                    (database.peer_listen, &config.state),
                    (key.clone(), noise.clone()),
                )
                .await?,
            ),
            None => None,
        }
        .unzip();
        let (hosts, origins) = config.names()?;
        let dir = config.packages.clone();
        let vendor = tokio::task::spawn_blocking(move || VendorPackages::open(&dir)).await?;
        let relay = Arc::new(Self {
            public: key.public_key(),
            sessions: Sessions::new(store.clone(), instance.clone(), &seed),
            sessions_changed: Notify::new(),
            key,
            seed,
            noise,
            instance,
            certificate,
            hosts,
            origins,
            store,
            started,
            tasks: TaskTracker::new(),
            draining: CancellationToken::new(),
            closing: CancellationToken::new(),
            cancel: CancellationToken::new(),
            registering: Semaphore::new(REGISTERING),
            packages: Packages::new(vendor),
            limiters: Limiters::default(),
            counters: Counters::default(),
            registry: Mutex::new(()),
            sites: RwLock::default(),
            fleets: fleet::Fleets::default(),
            claims: crate::claims::Claims::default(),
            settings: RwLock::new(Arc::clone(&settings)),
        });
        relay.store.put_orgs(config.orgs.clone()).await?;
        if let Some((instance, joined)) = relay.instance.as_ref().zip(joined) {
            crate::instances::start(&relay, instance, joined);
        }
        relay.fleets.load_changed(&relay.store).await?;
        relay.load_sites().await?;
        relay.spawn(follow_fleets(Arc::clone(&relay)));
        relay.spawn(fleet::alerts::run(Arc::clone(&relay)));
        relay.spawn(sweep(Arc::clone(&relay)));
        relay.spawn(notify::run(Arc::clone(&relay)));
        Ok(relay)
    }

    /// All routes: API, pages, links, registration, downloads, invitations, sessions, readiness.
    pub fn router(self: &Arc<Self>) -> Router {
        let access = Access::Network { origins: self.origins.clone(), hosts: self.hosts.clone() };
        let door = DoorConfig { access, server_key: self.public };
        let own = link::routes().merge(downloads::routes()).merge(repository::routes());
        let own = own.merge(invitations::routes()).merge(readiness::routes()).merge(bundles::routes());
        let own = own.with_state(Arc::clone(self));
        let own = own.merge(qb_portal::pages());
        let site = Arc::new(RelayDoor { relay: Arc::clone(self), session: None });
        qb_portal::api_with_pages(site, door, own)
            .layer(from_fn_with_state(Arc::clone(self), line::intercept))
            .layer(from_fn_with_state(Arc::clone(self), observe::layer))
    }
}

/// Opens the database and finds the relay's key: in its directory, or in PostgreSQL.
async fn open_store(settings: &Settings) -> Result<(Store, key::Seed, Option<Server>)> {
    let state = &settings.config.state;
    let Some(database) = &settings.service.database else {
        let seed = key::open_seed(state)?;
        return Ok((Store::open(state).context("cannot open the database")?, seed, None));
    };
    let server = Server::new(database)?;
    let store = Store::connect(&server).await.context("cannot open the database")?;
    let asked = server.clone();
    let (stored, sites) = tokio::task::spawn_blocking(move || transfer::inspect(&asked)).await??.unzip();
    maintenance::check_move(state, stored, sites.unwrap_or(0))?;
    let seed = store.agree_on_key(key::read(state)?.map_or_else(key::generate, Ok)?).await?;
    Ok((store, seed, Some(server)))
}

/// Loads new results, and entries that another instance or an interrupted request has stored.
async fn follow_fleets(relay: Arc<Relay>) {
    loop {
        // Notified or not.
        let _ = tokio::time::timeout(INSTANCE_CHECK, relay.fleets.changed.notified()).await;
        if let Err(error) = relay.fleets.load_changed(&relay.store).await {
            tracing::warn!(%error, "cannot check for changes of fleets");
        }
    }
}

/// Deletes old intents, results, sessions and nonces.
async fn sweep(relay: Arc<Relay>) {
    loop {
        let before = clock::now().saturating_sub(clock::millis(KEEP));
        let (intents, results) =
            (relay.store.forget_intents(before).await, relay.store.forget_results(before).await);
        if let Err(error) = intents.and(results).and(relay.sessions.sweep().await) {
            tracing::warn!(%error, "cannot delete what has expired");
        }
        tokio::time::sleep(SWEEP).await;
    }
}

/// Serves a relay on a listener until `stop` is ready, and then closes it: running requests are answered while the links
/// are still up, and then the links end.
///
/// # Errors
/// TLS cannot be set up.
pub async fn serve<L: Listener>(
    relay: Arc<Relay>,
    listener: L,
    stop: impl Future<Output = ()> + Send,
) -> Result<()> {
    let router = relay.router();
    let is_proxy = |peer: IpAddr| {
        limited_address(Some(peer)).is_none()
            || observe::is_trusted(&relay.settings().service.trusted_proxies, peer)
    };
    let listener = PatientListener::new(listener, is_proxy, PROXY_WAIT);
    // Only now can the authority reach the relay.
    relay.spawn(acme::keep_certificate(Arc::clone(&relay)));
    let stop = async {
        stop.await;
        relay.drain();
        relay.closing.cancel();
    };
    match &relay.certificate {
        Some(certificate) => qb_portal::serve_tls(listener, certificate.acceptor()?, router, stop).await,
        None => qb_portal::serve(listener, router, stop).await,
    }
    relay.close().await;
    Ok(())
}
