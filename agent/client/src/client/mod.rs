//! The HTTP client: a connection to one door. Answers have a maximum size, and error documents become errors.

mod answer;
pub mod api;
pub mod connect;
pub mod login;
pub mod proxy;
mod rate_limit;
pub mod sse;
#[cfg(test)]
#[cfg(unix)]
mod tests;
pub mod tls;
pub mod webpki;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::header::{
    ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderValue,
    UPGRADE,
};
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use qb_link::ws::WsIo;
use qb_portal::tunnel::Duplex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::door::Door;
use crate::error::Error;
use crate::observer::Observer;
use crate::text::clean;

use answer::{DEADLINE, body, body_of, check, parse};
use connect::{Connection, Outgoing, Target};

/// Longest time without any data during a download.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Largest download to a file in bytes: twice the most data that etcd holds.
const FILE_BYTES: u64 = 16 << 30;

/// A body from memory.
pub fn whole(bytes: Bytes) -> Outgoing {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// A client of one door.
#[derive(Debug)]
pub struct Client {
    target: Target,
    sender: Mutex<Option<SendRequest<Outgoing>>>,
    /// When the connection was opened, or last carried an answer.
    last_used: Mutex<Instant>,
    token: Option<Zeroizing<String>>,
    observer: Arc<dyn Observer>,
}

impl Client {
    /// With an open connection.
    pub fn new(target: Target, connection: Connection, observer: impl Into<Arc<dyn Observer>>) -> Self {
        Self { sender: Mutex::new(Some(connection.sender)), ..Self::closed(target, observer) }
    }

    /// Without a connection: the first request opens one.
    pub fn closed(target: Target, observer: impl Into<Arc<dyn Observer>>) -> Self {
        Self {
            target,
            sender: Mutex::new(None),
            last_used: Mutex::new(Instant::now()),
            token: None,
            observer: observer.into(),
        }
    }

    /// Another client of the same door and session. Its first request opens its own connection.
    #[must_use]
    pub fn with_same_login(&self) -> Self {
        Self { token: self.token.clone(), ..Self::closed(self.target.clone(), self.observer.clone()) }
    }

    /// The door.
    pub fn door(&self) -> &Door {
        &self.target.door
    }

    /// Sets the session token for all further requests.
    pub fn set_token(&mut self, token: Zeroizing<String>) {
        self.token = Some(token);
    }

    /// GET.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        let response = self.call(Method::GET, path, "application/json", Bytes::new()).await?;
        parse(path, &body(response).await?)
    }

    /// GET of a document of at most `max` bytes.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error or with too much.
    pub async fn get_bounded<T: DeserializeOwned>(&self, path: &str, max: usize) -> Result<T, Error> {
        let response = self.call(Method::GET, path, "application/json", Bytes::new()).await?;
        let bytes = body(response).await?;
        if bytes.len() > max {
            return Err(Error::failed(format!(
                "The site's answer to {path} is too long: at most {max} bytes are allowed."
            )));
        }
        parse(path, &bytes)
    }

    /// GET of a file of at most `max` bytes.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error or with too much.
    pub async fn download(&self, path: &str, max: usize) -> Result<Bytes, Error> {
        let response = self.call(Method::GET, path, "application/octet-stream", Bytes::new()).await?;
        body_of(response, max).await
    }

    /// POST of a document.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn post<B: Serialize, T: DeserializeOwned>(
        &self,
        path: &str,
        document: &B,
    ) -> Result<T, Error> {
        let bytes = serde_json::to_vec(document).map_err(Error::json)?;
        self.send(path, "application/json", bytes.into()).await
    }

    /// A request with a document, whose answer has none.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn change<B: Serialize>(&self, method: Method, path: &str, document: &B) -> Result<(), Error> {
        let bytes = serde_json::to_vec(document).map_err(Error::json)?;
        let bytes = if method == Method::DELETE { Bytes::new() } else { bytes.into() };
        self.call(method, path, "application/json", bytes).await.map(drop)
    }

    /// POST of bytes.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn send<T: DeserializeOwned>(&self, path: &str, kind: &str, bytes: Bytes) -> Result<T, Error> {
        let response = self.call(Method::POST, path, kind, bytes).await?;
        parse(path, &body(response).await?)
    }

    /// A stream of events, over a connection of its own.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn stream(&self, path: &str) -> Result<Incoming, Error> {
        let mut sender = self.connect().await?;
        let request = self.request(Method::GET, path, "text/event-stream", Bytes::new())?;
        let response = sender.send_request(request).await.map_err(|e| self.connection_lost(&e))?;
        Ok(check(response).await?.into_body())
    }

    /// Forwards a request over a connection of its own, and returns the answer unchanged.
    ///
    /// # Errors
    /// The site cannot be reached.
    pub async fn forward(
        &self,
        method: Method,
        path: &str,
        kind: &str,
        bytes: Bytes,
    ) -> Result<Response<Incoming>, Error> {
        self.observer.trace(&format!("{} {method} {path}", self.door()));
        let mut sender = self.connect().await?;
        let request = self.request(method, path, kind, bytes)?;
        sender.send_request(request).await.map_err(|e| self.connection_lost(&e))
    }

    /// Opens the connection of a tunnel. Through a relay it is a WebSocket, which every proxy passes on, unless the relay is
    /// too old for that.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn tunnel(&self, path: &str) -> Result<Box<dyn Duplex>, Error> {
        if self.door().relay().is_some() {
            match self.upgrade(path, "websocket").await {
                Ok(io) => return Ok(Box::new(WsIo::client(TokioIo::new(io)).await)),
                Err(error) if error.problem.as_ref().is_some_and(|problem| problem.status == 426) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Box::new(TokioIo::new(self.upgrade(path, qb_portal::tunnel::UPGRADE).await?)))
    }

    async fn upgrade(&self, path: &str, protocol: &'static str) -> Result<Upgraded, Error> {
        self.observer.trace(&format!("{} upgrade {path}", self.door()));
        let mut sender = self.connect().await?;
        let mut request = self.request(Method::GET, path, "application/json", Bytes::new())?;
        request.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
        request.headers_mut().insert(UPGRADE, HeaderValue::from_static(protocol));
        if let (true, Ok(key)) = (protocol == "websocket", qb_link::ws::request_key().parse()) {
            request.headers_mut().insert(hyper::header::SEC_WEBSOCKET_KEY, key);
            request.headers_mut().insert(hyper::header::SEC_WEBSOCKET_VERSION, 13.into());
        }
        let answer = tokio::time::timeout(DEADLINE, sender.send_request(request)).await;
        let late = |_| Error::unreachable(format!("{} does not answer.", self.door())).remedy("qb doctor");
        let response = answer.map_err(late)?.map_err(|e| self.connection_lost(&e))?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            check(response).await?;
            return Err(Error::failed("The agent cannot open a tunnel. It may be older than this qb."));
        }
        hyper::upgrade::on(response).await.map_err(|e| self.connection_lost(&e))
    }

    /// GET of a file of any size to disk, over a connection of its own. `on_progress` gets the number of new bytes.
    ///
    /// # Errors
    /// The site cannot be reached or answers with an error, the download is interrupted, or the file cannot be
    /// written.
    pub async fn download_to(
        &self,
        path: &str,
        to: &std::path::Path,
        mut on_progress: impl FnMut(u64),
    ) -> Result<(), Error> {
        let fail = |e: std::io::Error| Error::file("write", to, &e);
        // Made with the first piece, so that a refusal leaves no file.
        let (mut file, mut total) = (None, 0);
        let write = |piece: &[u8]| {
            total += piece.len() as u64;
            if total > FILE_BYTES {
                return Err(Error::failed(format!(
                    "{} sends more than any bundle or backup holds.",
                    self.door()
                ))
                .remedy("connect to another machine with --door"));
            }
            let opened = file.take().map_or_else(|| std::fs::File::create(to), Ok).map_err(fail)?;
            std::io::Write::write_all(file.insert(opened), piece).map_err(fail)?;
            on_progress(piece.len() as u64);
            Ok(true)
        };
        self.download_while(path, write).await?;
        file.map_or_else(|| std::fs::File::create(to), Ok).and_then(|file| file.sync_all()).map_err(fail)
    }

    /// GET of bytes, piece by piece, for as long as `take` wants more.
    ///
    /// # Errors
    /// That of `take`; the door refuses, or stops sending.
    pub async fn download_while(
        &self,
        path: &str,
        mut take: impl FnMut(&[u8]) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let response = self.forward(Method::GET, path, "application/octet-stream", Bytes::new()).await?;
        let mut body = check(response).await?.into_body();
        let interrupted = || Error::unreachable("The download was interrupted.").remedy("repeat the command");
        while let Some(frame) =
            tokio::time::timeout(STALL_TIMEOUT, body.frame()).await.map_err(|_| interrupted())?
        {
            let Ok(data) = frame.map_err(|_| interrupted())?.into_data() else { continue };
            if !take(&data)? {
                break;
            }
        }
        Ok(())
    }

    /// POST of a stream, over a connection of its own. If the answer comes early, the rest is not sent. `within` is
    /// the longest time for the whole request.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn upload<T: DeserializeOwned>(
        &self,
        path: &str,
        (length, body): (u64, Outgoing),
        within: Duration,
    ) -> Result<T, Error> {
        self.observer.trace(&format!("{} POST {path}, {length} bytes", self.door()));
        let mut sender = self.connect().await?;
        let mut request = self.request(Method::POST, path, "application/octet-stream", Bytes::new())?;
        *request.body_mut() = body;
        request.headers_mut().insert(CONTENT_LENGTH, length.into());
        let answer = tokio::time::timeout(within, sender.send_request(request)).await;
        let late =
            |_| Error::unreachable(format!("{} did not answer within {} s.", self.door(), within.as_secs()));
        let response = check(answer.map_err(late)?.map_err(|e| self.connection_lost(&e))?).await?;
        parse(path, &self::body(response).await?)
    }

    async fn connect(&self) -> Result<SendRequest<Outgoing>, Error> {
        let opened = connect::connect(&self.target).await;
        opened
            .map(|c| c.sender)
            .map_err(|cause| Error::unreachable(format!("{}: {}.", self.door(), clean(&cause))))
    }

    fn connection_lost(&self, error: &hyper::Error) -> Error {
        Error::unreachable(format!("The connection to {} was lost: {error}.", self.door()))
            .remedy("qb doctor")
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        kind: &str,
        bytes: Bytes,
    ) -> Result<Request<Outgoing>, Error> {
        let host = self.door().authority();
        let accept = if method == Method::GET { kind } else { "application/json" };
        let mut builder =
            Request::builder().method(method.clone()).uri(path).header(HOST, host).header(ACCEPT, accept);
        if method != Method::GET {
            builder = builder.header(CONTENT_TYPE, kind);
        }
        if let Some(token) = &self.token {
            builder = builder.header(AUTHORIZATION, format!("Bearer {}", token.as_str()));
        }
        builder.body(whole(bytes)).map_err(|e| Error::usage(format!("Cannot build the request: {e}.")))
    }

    /// Sends a request. If the connection turns out to be closed, a GET is repeated once over a new one. A POST is
    /// not repeated, since it may have arrived.
    async fn call_once(
        &self,
        method: Method,
        path: &str,
        kind: &str,
        bytes: Bytes,
    ) -> Result<Response<Incoming>, Error> {
        self.observer.trace(&format!("{} {method} {path}", self.door()));
        let mut connection = self.sender.lock().await;
        // Doors close idle connections. That goes unnoticed while this thread waits at a prompt or reads a large file.
        let mut last_used = self.last_used.lock().await;
        if method != Method::GET && last_used.elapsed() >= qb_portal::limits::HEAD_DEADLINE / 2 {
            *connection = None;
        }
        let mut fresh = false;
        loop {
            let ready = match connection.as_mut() {
                Some(sender) => sender.ready().await.is_ok(),
                None => false,
            };
            if !ready {
                *connection = Some(self.connect().await?);
                fresh = true;
            }
            let Some(sender) = connection.as_mut() else { continue };
            let mut request = self.request(method.clone(), path, kind, bytes.clone())?;
            // The reports and proofs of a large fleet have megabytes.
            if kind == "application/json" && path.starts_with(qb_portal::paths::FLEETS) {
                request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
            }
            let answer = tokio::time::timeout(DEADLINE, sender.send_request(request)).await;
            *last_used = Instant::now();
            match answer {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(_)) if !fresh && method == Method::GET => *connection = None,
                Ok(Err(e)) => {
                    *connection = None;
                    return Err(self.connection_lost(&e));
                }
                Err(_) => {
                    *connection = None;
                    let text = format!("{} did not answer within {} s.", self.door(), DEADLINE.as_secs());
                    return Err(Error::unreachable(text).remedy("qb doctor"));
                }
            }
        }
    }
}
