//! Somebody with a key at the relay's door.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, Method, Request, Response, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use qb_link::dial::Carrier;
use qb_link::ws::WsIo;
use qb_model::document::{Document as _, Login};
use qb_model::{Millis, Nonce, PublicKey};
use qb_portal::view::{IntentView, LoginChallenge, LoginView};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::site::{key, now, public};
use crate::world::World;

#[derive(Clone)]
pub(crate) struct Client {
    address: String,
    authority: String,
    token: Option<String>,
    headers: Vec<(&'static str, String)>,
    tls: Option<TlsConnector>,
}

/// An answer.
#[derive(Debug)]
pub(crate) struct Got {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
    headers: HeaderMap,
}

impl Got {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn read<T: DeserializeOwned>(&self) -> T {
        assert!(self.status.is_success(), "{} {}", self.status, self.text());
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    /// A header as text; empty without it.
    pub(crate) fn header(&self, name: &str) -> String {
        self.headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned()
    }

    pub(crate) fn code(&self) -> String {
        self.json()["type"].as_str().unwrap_or_default().to_owned()
    }
}

impl Client {
    pub(crate) fn stranger(authority: &str) -> Self {
        Self::stranger_as(authority, authority)
    }

    /// At an address, for what has another name.
    pub(crate) fn stranger_as(address: &str, authority: &str) -> Self {
        Self {
            address: address.to_owned(),
            authority: authority.to_owned(),
            token: None,
            headers: vec![],
            tls: None,
        }
    }

    /// The same client with one more header in each request.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.push((name, value.to_owned()));
        client
    }

    /// The same client with TLS, for a server that has this certificate for `localhost`.
    pub(crate) fn trusting(self, certificate: &rcgen::Certificate) -> Self {
        self.with_root(certificate.der().clone())
    }

    pub(crate) fn with_root(self, root: rustls::pki_types::CertificateDer<'static>) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root).unwrap();
        let config = rustls::ClientConfig::builder_with_provider(qb_link::certificate::provider());
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        Self { tls: Some(Arc::new(config.with_no_client_auth()).into()), ..self }
    }

    /// The same client with the session of a key.
    pub(crate) async fn logged_in(mut self, origin: &str, base: u8, number: u8) -> Self {
        self.token = Some(self.try_log_in(origin, base, number).await.read::<LoginView>().token);
        self
    }

    /// Logs in with a key.
    pub(crate) async fn log_in(world: &World, base: u8, number: u8) -> Self {
        Self::stranger(&world.authority).logged_in(&world.url, base, number).await
    }

    pub(crate) async fn try_log_in(&self, origin: &str, base: u8, number: u8) -> Got {
        let challenge: LoginChallenge = self.get("/v1/login").await.read();
        self.answer(challenge.nonce, origin, challenge.server_key, base, number).await
    }

    /// A login for whatever door.
    pub(crate) async fn answer(
        &self,
        nonce: Nonce,
        origin: &str,
        server_key: PublicKey,
        base: u8,
        number: u8,
    ) -> Got {
        let login = Login {
            origin: origin.to_owned(),
            server_key,
            nonce,
            issued_ms: Millis(now()),
            expires_ms: Millis(now() + 60_000),
            session_key: public(base, 99),
        };
        let envelope = login.sign(&[&key(base, number)]).to_bytes();
        self.post("/v1/login", envelope).await
    }

    pub(crate) async fn get(&self, path: impl AsRef<str>) -> Got {
        self.ask(Method::GET, path.as_ref(), Bytes::new()).await
    }

    pub(crate) async fn post(&self, path: impl AsRef<str>, body: impl Into<Bytes>) -> Got {
        self.ask(Method::POST, path.as_ref(), body.into()).await
    }

    pub(crate) async fn delete(&self, path: impl AsRef<str>) -> Got {
        self.ask(Method::DELETE, path.as_ref(), Bytes::new()).await
    }

    pub(crate) async fn ask(&self, method: Method, path: &str, body: Bytes) -> Got {
        let (head, body) = self.begin(method, path, body).await.into_parts();
        Got { status: head.status, headers: head.headers, body: body.collect().await.unwrap().to_bytes() }
    }

    /// Opens the event stream of a site, or gives the status of the refusal.
    pub(crate) async fn events(&self, site: &str) -> Result<Incoming, u16> {
        let response = self.begin(Method::GET, &format!("/v1/sites/{site}/events"), Bytes::new()).await;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Err(response.status().as_u16())
        }
    }

    /// Upgrades a connection, or gives the status of the refusal.
    pub(crate) async fn upgrade(&self, path: &str, protocol: &str) -> Result<TokioIo<Upgraded>, u16> {
        let client = self.with("connection", "upgrade").with("upgrade", protocol);
        let response = client.begin(Method::GET, path, Bytes::new()).await;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(response.status().as_u16());
        }
        Ok(TokioIo::new(hyper::upgrade::on(response).await.unwrap()))
    }

    /// Opens a tunnel to a site whose agent sends back what it gets, and sees that it does.
    pub(crate) async fn tunnel(&self, site: &str) -> Result<WsIo<TokioIo<Upgraded>>, u16> {
        let client =
            self.with("sec-websocket-key", &qb_link::ws::request_key()).with("sec-websocket-version", "13");
        let mut io =
            WsIo::client(client.upgrade(&qb_portal::paths::tunnel(site, "blue"), "websocket").await?).await;
        io.write_u32(0x1234_5678).await.unwrap();
        io.flush().await.unwrap();
        assert_eq!(soon("the tunnel answers", io.read_u32()).await.unwrap(), 0x1234_5678);
        Ok(io)
    }

    /// Sends a request and waits for the head of its response.
    async fn begin(&self, method: Method, path: &str, body: Bytes) -> Response<Incoming> {
        self.try_begin(method, path, body).await.unwrap()
    }

    /// The answer of a relay that may die meanwhile; none if it did, or if it failed.
    pub(crate) async fn attempt<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Option<T> {
        let response = self
            .try_begin(method, path, body)
            .await
            .ok()
            .filter(|response| response.status().is_success())?;
        serde_json::from_slice(&response.into_body().collect().await.ok()?.to_bytes()).ok()
    }

    /// The same session at another address.
    pub(crate) fn at(&self, address: &str) -> Self {
        Self { address: address.to_owned(), ..self.clone() }
    }

    async fn try_begin(&self, method: Method, path: &str, body: Bytes) -> anyhow::Result<Response<Incoming>> {
        let io = TcpStream::connect(&self.address).await?;
        let io: Box<dyn Carrier> = match &self.tls {
            Some(tls) => Box::new(tls.connect("localhost".try_into()?, io).await?),
            None => Box::new(io),
        };
        let (mut sender, connection) = http1::handshake(TokioIo::new(io)).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        let mut request = Request::builder().method(method).uri(path).header("host", &self.authority);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request = request.header("content-type", "application/json").body(Full::new(body)).unwrap();
        Ok(sender.send_request(request).await?)
    }

    pub(crate) fn token(&self) -> &str {
        self.token.as_deref().unwrap()
    }

    pub(crate) async fn submit(&self, site: &str, envelope: Vec<u8>, wait: &str) -> IntentView {
        self.post(format!("/v1/sites/{site}/intents?wait={wait}"), envelope).await.read()
    }
}

/// Waits for something, and fails the test instead of hanging.
pub(crate) async fn soon<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work).await.unwrap_or_else(|_| panic!("never: {what}"))
}

/// Asks again until it is so, for 15 seconds.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, look: impl FnMut() -> F) -> T {
    within(15, what, look).await
}

/// Asks again until it is so, and fails the test after this many seconds. Longer waits ask less often.
pub(crate) async fn within<T, F: Future<Output = Option<T>>>(
    seconds: u64,
    what: &str,
    mut look: impl FnMut() -> F,
) -> T {
    let (limit, pause) = (Duration::from_secs(seconds), Duration::from_millis(seconds.min(50)));
    let asking = async {
        loop {
            if let Some(found) = look().await {
                return found;
            }
            tokio::time::sleep(pause).await;
        }
    };
    tokio::time::timeout(limit, asking).await.unwrap_or_else(|_| panic!("never: {what}"))
}
