//! A small HTTP client for one server. It trusts one certificate authority only, and limits the size of responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::SendRequest;
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::security::tls::pki;
use crate::security::tls::pki::PkiError;

/// Most bytes of an answer: a page of fifty objects with the largest annotations.
const ANSWER_BYTES: usize = 16 << 20;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    #[error("{0}: {1}")]
    Connect(SocketAddr, std::io::Error),
    #[error("{0} sends invalid HTTP: {1}")]
    Http(SocketAddr, hyper::Error),
    #[error("cannot read the response from {0}")]
    Body(SocketAddr),
    #[error("{0} does not answer within {1:?}")]
    Timeout(SocketAddr, Duration),
    #[error("cannot build the request")]
    Request,
    #[error("{0} answers {1}")]
    Refused(SocketAddr, StatusCode),
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// A client without a credential, which opens a connection for each request.
#[derive(Clone)]
pub(crate) struct Client {
    server: SocketAddr,
    tls: TlsConnector,
}

impl Client {
    /// A client for one server, whose certificate must come from this authority (PEM).
    pub(crate) fn new(server: SocketAddr, authority: &[u8]) -> Result<Self, PkiError> {
        Ok(Self { server, tls: TlsConnector::from(Arc::new(pki::client(authority)?)) })
    }

    /// The verified certificate that the server presents, DER.
    pub(crate) async fn certificate(&self, limit: Duration) -> Result<Vec<u8>, ClientError> {
        let shake = async {
            let stream = TcpStream::connect(self.server).await?;
            self.tls.connect(ServerName::IpAddress(self.server.ip().into()), stream).await
        };
        let stream = timeout(limit, shake).await.map_err(|_| ClientError::Timeout(self.server, limit))?;
        let stream = stream.map_err(|e| ClientError::Connect(self.server, e))?;
        let own = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        own.map(|der| der.to_vec()).ok_or(ClientError::Body(self.server))
    }

    /// Sends a request with a JSON body; returns status and body of the answer.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        let exchange = async {
            let request =
                Request::builder().method(method).uri(path).header("content-type", "application/json");
            Connection::open_tls(self.server, &self.tls).await?.send(request, body.into(), limit).await
        };
        timeout(limit, exchange).await.unwrap_or(Err(ClientError::Timeout(self.server, limit)))
    }
}

/// A connection for several requests.
pub(crate) struct Connection {
    server: SocketAddr,
    sender: SendRequest<Full<Bytes>>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Connects to a server whose certificate comes from this authority, with this certificate and key (PEM).
    pub(crate) async fn open(
        server: SocketAddr,
        authority: &[u8],
        certificate: &[u8],
        key: &[u8],
        limit: Duration,
    ) -> Result<Self, ClientError> {
        let tls = TlsConnector::from(Arc::new(pki::client_as(authority, certificate, key)?));
        timeout(limit, Self::open_tls(server, &tls)).await.unwrap_or(Err(ClientError::Timeout(server, limit)))
    }

    async fn open_tls(server: SocketAddr, tls: &TlsConnector) -> Result<Self, ClientError> {
        let lost = |e| ClientError::Connect(server, e);
        let stream = TcpStream::connect(server).await.map_err(lost)?;
        // The certificates of an adopted cluster lack the balancer's address. Every API server's has this name.
        let name = ServerName::try_from("kubernetes")
            .ok()
            .filter(|_| server.to_string() == qb_drivers::kubeadm::BALANCER);
        let name = name.unwrap_or_else(|| ServerName::IpAddress(server.ip().into()));
        let stream = tls.connect(name, stream).await.map_err(lost)?;
        Self::handshake(server, stream).await
    }

    /// Connects without TLS: for a page that a service has for this machine only.
    pub(crate) async fn open_plain(server: SocketAddr, limit: Duration) -> Result<Self, ClientError> {
        let connect = async {
            let stream = TcpStream::connect(server).await.map_err(|e| ClientError::Connect(server, e))?;
            Self::handshake(server, stream).await
        };
        timeout(limit, connect).await.unwrap_or(Err(ClientError::Timeout(server, limit)))
    }

    async fn handshake(
        server: SocketAddr,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, ClientError> {
        let shaken = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(|e| ClientError::Http(server, e))?;
        // An error of the connection is also that of the request.
        let task = tokio::spawn(async move { drop(connection.await) });
        Ok(Self { server, sender, task })
    }

    /// The error for a response with this status.
    pub(crate) fn refused(&self, status: StatusCode) -> ClientError {
        ClientError::Refused(self.server, status)
    }

    /// Requests a document; returns status and body of the answer.
    pub(crate) async fn get(
        &mut self,
        path: &str,
        accept: &str,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        self.send(Request::get(path).header("accept", accept), Bytes::new(), limit).await
    }

    /// Requests a document, and hands over each line as it arrives. The limit is for the whole answer.
    pub(crate) async fn get_lines<E: From<ClientError>>(
        &mut self,
        path: &str,
        limit: Duration,
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let server = self.server;
        let exchange = async {
            let mut response = self.begin(Request::get(path), Bytes::new()).await?;
            if !response.status().is_success() {
                return Err(ClientError::Refused(server, response.status()).into());
            }
            let mut line = Vec::new();
            while let Some(frame) = response.frame().await {
                let data = frame.map_err(|e| ClientError::Http(server, e))?.into_data().unwrap_or_default();
                for part in data.split_inclusive(|byte| *byte == b'\n') {
                    line.extend_from_slice(part);
                    if line.ends_with(b"\n") {
                        take(&std::mem::take(&mut line))?;
                    }
                }
                if line.len() > ANSWER_BYTES {
                    return Err(ClientError::Body(server).into());
                }
            }
            if line.is_empty() { Ok(()) } else { take(&line) }
        };
        timeout(limit, exchange).await.map_err(|_| ClientError::Timeout(server, limit))?
    }

    /// Sends a request, and waits for the head of the answer.
    async fn begin(
        &mut self,
        request: Builder,
        body: Bytes,
    ) -> Result<hyper::Response<hyper::body::Incoming>, ClientError> {
        let request = request.header("host", self.server.to_string()).body(Full::new(body));
        let request = request.map_err(|_| ClientError::Request)?;
        let http = |e| ClientError::Http(self.server, e);
        self.sender.ready().await.map_err(http)?;
        self.sender.send_request(request).await.map_err(http)
    }

    /// Sends a request; returns status and body of the response.
    pub(crate) async fn send(
        &mut self,
        request: Builder,
        body: Bytes,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        let server = self.server;
        let exchange = async {
            let response = self.begin(request, body).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), ANSWER_BYTES).collect().await;
            Ok((status, body.map_err(|_| ClientError::Body(server))?.to_bytes()))
        };
        timeout(limit, exchange).await.unwrap_or(Err(ClientError::Timeout(server, limit)))
    }
}
