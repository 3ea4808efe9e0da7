//! The two probes of an API server: whether it accepts connections, and whether it is ready.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

use super::health::ReadyAnswer;
use super::limits::{ANSWER_BYTES, PROBE_LIMIT, READY_LIMIT, STALL};
use crate::context::text;

/// Why a cluster's authority cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum AuthorityError {
    /// It is not a PEM certificate.
    #[error("the cluster's CA certificate is not a PEM certificate")]
    Pem,
    /// The TLS library rejects it.
    #[error("the cluster's CA certificate cannot be used: {0}")]
    Tls(#[from] rustls::Error),
}

/// TLS that trusts only the certificates of one authority, which is given as one or more PEM certificates.
pub(super) fn trust_only(authority: &[u8]) -> Result<TlsConnector, AuthorityError> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(authority) {
        roots.add(certificate.map_err(|_| AuthorityError::Pem)?)?;
    }
    if roots.is_empty() {
        return Err(AuthorityError::Pem);
    }
    let provider = qb_link::certificate::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Whether a server accepts connections. None if the probe is inconclusive, since this machine was too busy
/// or had no free socket.
pub(super) async fn accepts_connections(at: SocketAddr) -> Option<bool> {
    let began = Instant::now();
    match timeout(PROBE_LIMIT, TcpStream::connect(at)).await {
        Ok(Ok(stream)) => {
            // Without this option, the kernel would keep ten closed sockets per second for a minute each.
            let _ = stream.set_zero_linger();
            Some(true)
        }
        Ok(Err(e)) => (!is_local(&e)).then_some(false),
        Err(_) => (began.elapsed() <= PROBE_LIMIT + STALL).then_some(false),
    }
}

/// Whether an error is due to a lack of file descriptors, ports or memory on this machine.
fn is_local(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let local = [Errno::MFILE, Errno::NFILE, Errno::ADDRNOTAVAIL, Errno::NOBUFS, Errno::NOMEM];
    error.raw_os_error().is_some_and(|code| local.iter().any(|errno| errno.raw_os_error() == code))
}

type Sender = SendRequest<Empty<Bytes>>;

/// Requests the readiness of one server, over a persistent connection.
pub(super) struct ReadinessClient {
    at: SocketAddr,
    tls: TlsConnector,
    open: Option<(Sender, AbortOnDropHandle<()>)>,
}

impl ReadinessClient {
    pub(super) fn new(at: SocketAddr, tls: TlsConnector) -> Self {
        Self { at, tls, open: None }
    }

    /// Sends one request. None if the result is inconclusive, since this machine was too busy.
    pub(super) async fn request(&mut self) -> Option<ReadyAnswer> {
        let began = Instant::now();
        let answer = match timeout(READY_LIMIT, self.exchange()).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(why)) => Some(ReadyAnswer::NotReady(why)),
            Err(_) if began.elapsed() > READY_LIMIT + STALL => None,
            Err(_) => Some(ReadyAnswer::NotReady(format!("no answer within {} ms", READY_LIMIT.as_millis()))),
        };
        self.open = None;
        answer
    }

    async fn exchange(&mut self) -> Result<ReadyAnswer, String> {
        let mut open = match self.open.take() {
            Some(open) if !open.0.is_closed() => open,
            _ => self.connect().await?,
        };
        let request = Request::get("/readyz").header("host", self.at.to_string()).body(Empty::new());
        let request = request.map_err(|e| e.to_string())?;
        let response = open.0.send_request(request).await.map_err(|e| e.to_string())?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES).collect().await;
        let body = body.map_err(|e| format!("cannot read the answer of /readyz: {e}"))?.to_bytes();
        self.open = Some(open);
        Ok(match status {
            StatusCode::OK => ReadyAnswer::Ready,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => ReadyAnswer::LoginRequired,
            _ => ReadyAnswer::NotReady(reason(status, &body)),
        })
    }

    async fn connect(&self) -> Result<(Sender, AbortOnDropHandle<()>), String> {
        let stream = TcpStream::connect(self.at).await.map_err(|e| e.to_string())?;
        let name = ServerName::IpAddress(self.at.ip().into());
        let stream = self.tls.connect(name, stream).await.map_err(|e| e.to_string())?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|e| e.to_string())?;
        // This task moves the bytes. Its errors show up in the requests.
        let moves = tokio::spawn(async move { drop(connection.await) });
        Ok((sender, AbortOnDropHandle::new(moves)))
    }
}

/// Why a server is not ready: the failed checks, limited in length and without control characters.
fn reason(status: StatusCode, body: &[u8]) -> String {
    let answer = String::from_utf8_lossy(body);
    let failed: Vec<&str> = answer.lines().filter_map(|l| l.strip_prefix("[-]")).take(3).collect();
    let code = status.as_u16();
    match failed.is_empty() {
        true => format!("/readyz answers {code}"),
        false => format!("/readyz answers {code}: {}", text::clean_line(&failed.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checks_that_fail_are_told() {
        let body = b"[+]ping ok\n[-]etcd failed: reason withheld\n[+]log ok\nreadyz check failed\n";
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        assert_eq!(reason(status, body), "/readyz answers 500: etcd failed: reason withheld");
        assert_eq!(reason(status, b"\xff\x1b[2J"), "/readyz answers 500");
        assert!(reason(status, format!("[-]{}", "x".repeat(60_000)).as_bytes()).len() < 4_096);
    }

    #[test]
    fn an_authority_must_be_a_certificate() {
        for bad in ["", "hello", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
            assert!(trust_only(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
