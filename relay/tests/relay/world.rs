//! A relay on a port of its own.

use std::sync::Arc;
use std::time::Duration;

use qb_model::PublicKey;
use qb_relay::config::{DatabaseConfig, ServiceConfig};
use qb_relay::{Config, Relay, Settings, Timing};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::client::{Client, Got};
use crate::postgres::Postgres;
use crate::site::FakeSite;

pub(crate) struct World {
    pub(crate) url: String,
    pub(crate) authority: String,
    pub(crate) key: PublicKey,
    dir: Option<TempDir>,
    config: Config,
    pub(crate) service: ServiceConfig,
    _database: Option<Postgres>,
    /// Bound and never listening: while the relay is stopped, the system gives its port to nobody else.
    _port: TcpSocket,
    stop: CancellationToken,
    task: Option<JoinHandle<()>>,
}

pub(crate) fn timing() -> Timing {
    Timing {
        dark: Duration::from_secs(90),
        standby_after: Duration::from_millis(200),
        refresh: Duration::from_millis(100),
    }
}

impl World {
    pub(crate) async fn new() -> Self {
        Self::with(timing()).await
    }

    /// For tests that count deliveries: a late receipt does not make the relay send an intent again.
    pub(crate) async fn without_redelivery() -> Self {
        Self::with(Timing { standby_after: Duration::from_secs(3_600), ..timing() }).await
    }

    pub(crate) async fn with(timing: Timing) -> Self {
        let port = TcpSocket::new_v4().unwrap();
        port.set_reuseaddr(true).unwrap();
        port.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listen = port.local_addr().unwrap();
        let listener = TcpListener::bind(listen).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let config = Config {
            listen,
            state: dir.path().to_owned(),
            url: format!("http://{listen}"),
            tls: None,
            open: true,
            orgs: vec![],
            packages: dir.path().join("packages"),
            download_hosts: vec![],
            timing,
        };
        // PostgreSQL takes it over, and tests know it.
        qb_relay::key::open(dir.path()).unwrap();
        let server = Postgres::if_asked();
        let peer_listen = "127.0.0.1:0".parse().unwrap();
        let database = server.as_ref().map(|server| DatabaseConfig {
            url: server.url().into(),
            password_file: None,
            ca: None,
            peer_listen,
        });
        let service = ServiceConfig { database, ..ServiceConfig::default() };
        let relay = Relay::open(Settings { config: config.clone(), service: service.clone() }).await.unwrap();
        let key = relay.public_key();
        let (stop, task) = run(relay, listener);
        let (url, authority) = (config.url.clone(), listen.to_string());
        Self {
            url,
            authority,
            key,
            dir: Some(dir),
            config,
            service,
            _database: server,
            _port: port,
            stop,
            task: Some(task),
        }
    }

    /// Ends the relay and starts it again in the same directory, on the same port.
    pub(crate) async fn restart(&mut self) {
        self.stop().await;
        let listener = TcpListener::bind(self.config.listen).await.unwrap();
        let relay = Relay::open(Settings { config: self.config.clone(), service: self.service.clone() })
            .await
            .unwrap();
        assert_eq!(relay.public_key(), self.key);
        let (stop, task) = run(relay, listener);
        (self.stop, self.task) = (stop, Some(task));
    }

    /// Starts again with TLS, as `https://localhost:PORT`.
    pub(crate) async fn restart_with_tls(&mut self, tls: qb_relay::config::TlsFiles) {
        self.config.url = format!("https://localhost:{}", self.config.listen.port());
        self.config.tls = Some(tls);
        self.url = self.config.url.clone();
        self.restart().await;
    }

    /// Starts again as what is reached at another address, where somebody passes on to it.
    pub(crate) async fn restart_behind(&mut self, url: &str) {
        self.config.url = url.to_owned();
        self.url = url.to_owned();
        self.restart().await;
    }

    pub(crate) async fn stop(&mut self) {
        self.stop.cancel();
        self.task.take().unwrap().await.unwrap();
    }

    pub(crate) async fn register(&self, site: &FakeSite, org: &str) -> Got {
        let body = serde_json::to_vec(&site.registration(org)).unwrap();
        Client::stranger(&self.authority).post("/v1/register", body).await
    }

    /// A founded site that is registered.
    pub(crate) async fn site(&self, base: u8, name: &str, org: &str) -> Arc<FakeSite> {
        let site = FakeSite::founded(base, name, &self.url, self.key);
        let got = self.register(&site, org).await;
        assert_eq!(got.status, 201, "{}", got.text());
        site
    }

    pub(crate) fn dir(&self) -> &std::path::Path {
        self.dir.as_ref().unwrap().path()
    }
}

fn run(relay: Arc<Relay>, listener: TcpListener) -> (CancellationToken, JoinHandle<()>) {
    let stop = CancellationToken::new();
    let ended = stop.clone().cancelled_owned();
    (stop, tokio::spawn(async move { qb_relay::serve(relay, listener, ended).await.unwrap() }))
}
