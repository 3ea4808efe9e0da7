//! Connects to doors over a unix socket or TLS. Several doors are tried in order, each 300 ms after the one before,
//! and the first that answers is used.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use qb_model::{NodeId, SiteId};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::door::{Door, RelayUrl};
use crate::local::memory::{Memory, Trust};

use super::{proxy, tls, webpki};

/// How long connecting may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait before the next door is tried as well.
const STAGGER: Duration = Duration::from_millis(300);

/// The body of a request, from memory or as a stream.
pub type Outgoing = UnsyncBoxBody<Bytes, std::io::Error>;

/// A door, and what is known about the node that should answer there.
#[derive(Debug, Clone)]
pub struct Target {
    /// The door.
    pub door: Door,
    /// The site.
    pub site: SiteId,
    /// What this computer remembers about the site.
    pub memory: Memory,
}

/// A connection.
#[derive(Debug)]
pub struct Connection {
    /// Sends requests one after the other.
    pub sender: SendRequest<Outgoing>,
    /// The node that proved its key; `None` for sockets and relays.
    pub node: Option<(NodeId, Trust)>,
}

async fn start_http<S>(stream: S) -> Result<SendRequest<Outgoing>, String>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|e| e.to_string())?;
    // This task ends with the connection.
    tokio::spawn(async move {
        let _ = connection.with_upgrades().await;
    });
    Ok(sender)
}

/// Why a door cannot be used.
struct Failure {
    /// The reason, as part of a sentence.
    cause: String,
    /// Whether a different node answers there than before.
    is_replaced: bool,
}

impl From<String> for Failure {
    fn from(cause: String) -> Self {
        Self { cause, is_replaced: false }
    }
}

/// Why none of several doors can be used.
#[derive(Debug)]
pub struct Unreached {
    /// Each door with its reason.
    pub causes: Vec<String>,
    /// Whether a different node than before answers at one of them.
    pub is_replaced: bool,
}

async fn open(target: &Target) -> Result<Connection, Failure> {
    match &target.door {
        #[cfg(windows)]
        Door::Unix(_) => Err("no agent runs on Windows".to_owned().into()),
        #[cfg(unix)]
        Door::Unix(path) => {
            let stream = tokio::net::UnixStream::connect(path).await.map_err(|e| cause(&e))?;
            Ok(Connection { sender: start_http(stream).await?, node: None })
        }
        Door::Https(address) => {
            let door = target.door.to_string();
            let (config, proof) =
                tls::config(target.site, &door, target.memory.clone()).map_err(|e| e.to_string())?;
            let stream = TcpStream::connect(address).await.map_err(|e| cause(&e))?;
            // Requests are small, so do not delay them.
            let _ = stream.set_nodelay(true);
            let name = ServerName::IpAddress(address.ip().into());
            let stream = tokio_rustls::TlsConnector::from(Arc::clone(&config)).connect(name, stream).await;
            let stream = match (stream, proof.get()) {
                (_, Some(Err(refusal @ tls::TlsRefusal::Changed { .. }))) => {
                    let cause = format!(
                        "{refusal}; if you replaced that machine: qb site use SITE --replaced-door {door}"
                    );
                    return Err(Failure { cause, is_replaced: true });
                }
                (_, Some(Err(refusal))) => return Err(refusal.to_string().into()),
                (Err(e), _) => return Err(format!("the TLS handshake failed: {e}").into()),
                (Ok(stream), _) => stream,
            };
            let node = proof.get().and_then(Result::ok);
            Ok(Connection { sender: start_http(stream).await?, node })
        }
        Door::Relay(url) => Ok(Connection { sender: connect_relay(url).await?, node: None }),
    }
}

/// An id that no site has, for a connection whose site is not known yet.
pub const NO_SITE: SiteId = SiteId(qb_model::Digest([0; 32]));

/// The site that a machine's certificate names. No request is sent.
///
/// # Errors
/// The reason, as part of a sentence.
pub async fn site_at(address: std::net::SocketAddr) -> Result<SiteId, String> {
    let (config, proof) = tls::config(NO_SITE, "", Memory::default()).map_err(|e| e.to_string())?;
    let handshake = async {
        let stream = TcpStream::connect(address).await?;
        tokio_rustls::TlsConnector::from(config)
            .connect(ServerName::IpAddress(address.ip().into()), stream)
            .await
    };
    match (tokio::time::timeout(CONNECT_TIMEOUT, handshake).await, proof.get()) {
        (_, Some(Err(tls::TlsRefusal::OtherSite(site)))) => Ok(site),
        (_, Some(Err(tls::TlsRefusal::NoRecord))) => {
            Err(format!("it is not an agent; for a relay, give relay:https://{address}"))
        }
        (_, Some(Err(refusal))) => Err(refusal.to_string()),
        (Ok(Err(error)), _) => Err(cause(&error)),
        (Ok(Ok(_)), _) => Err("it belongs to no site".to_owned()),
        (Err(_), _) => Err("no answer in time".to_owned()),
    }
}

/// Connects to a relay and checks its certificate as browsers do. What the relay says about a site is still
/// verified with the signatures of its nodes.
async fn connect_relay(url: &RelayUrl) -> Result<SendRequest<Outgoing>, String> {
    let stream = match proxy::choose(url, &Matcher::from_env()) {
        Some((proxy, to)) => proxy::connect(&proxy, to).await?,
        None => qb_link::tcp::connect(url.host(), url.port()).await.map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => e.to_string(),
            _ => cause(&e),
        })?,
    };
    let _ = stream.set_nodelay(true);
    if !url.tls() {
        return start_http(stream).await;
    }
    let config = webpki::config()?;
    let name =
        ServerName::try_from(url.host().to_owned()).map_err(|_| "its host name is invalid".to_owned())?;
    let stream = tokio_rustls::TlsConnector::from(config).connect(name, stream).await;
    start_http(stream.map_err(|e| webpki::explain(&e))?).await
}

fn cause(error: &std::io::Error) -> String {
    use std::io::ErrorKind;
    match error.kind() {
        ErrorKind::NotFound => "no agent runs on this computer".to_owned(),
        ErrorKind::ConnectionRefused => "the connection was refused".to_owned(),
        ErrorKind::PermissionDenied => "your user has no permission to open it".to_owned(),
        ErrorKind::TimedOut => "no answer in time".to_owned(),
        _ => error.to_string(),
    }
}

/// Connects to one door.
///
/// # Errors
/// The reason, as part of a sentence.
pub async fn connect(target: &Target) -> Result<Connection, String> {
    open_in_time(target).await.map_err(|failure| failure.cause)
}

async fn open_in_time(target: &Target) -> Result<Connection, Failure> {
    tokio::time::timeout(CONNECT_TIMEOUT, open(target))
        .await
        .unwrap_or_else(|_| Err("no answer in time".to_owned().into()))
}

/// Connects to the first of several doors that answers. Returns its position as well.
///
/// # Errors
/// The reason for each door.
pub async fn race(targets: &[Target]) -> Result<(usize, Connection), Unreached> {
    let mut waiting: FuturesUnordered<_> = targets
        .iter()
        .enumerate()
        .map(|(at, target)| async move {
            tokio::time::sleep(STAGGER.saturating_mul(u32::try_from(at).unwrap_or(u32::MAX))).await;
            (at, open_in_time(target).await)
        })
        .collect();
    let mut unreached = Unreached { causes: vec![String::new(); targets.len()], is_replaced: false };
    while let Some((at, result)) = waiting.next().await {
        match result {
            Ok(connection) => return Ok((at, connection)),
            Err(failure) => {
                unreached.causes[at] = format!("{}: {}", targets[at].door, failure.cause);
                unreached.is_replaced |= failure.is_replaced;
            }
        }
    }
    Err(unreached)
}
