//! Sources of bundles other than nodes: a configured mirror, a relay, and a folder of this node into which somebody
//! copied files. None is trusted: their bundles are verified like all others.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use qb_drivers::bundle::{CHUNK_BYTES, HEAD_BYTES, packed};
use qb_link::backoff;
use qb_link::dial::{self, DialConfig, Target};
use qb_model::Digest;
use qb_portal::fleet_bundles::PACKED_TYPE;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::push::Receiver;
use crate::context::files;
use crate::context::node::Node;
use crate::software::bundles::Bundles;
use crate::uplink::route;

/// How long a mirror may send nothing.
const SILENCE: Duration = Duration::from_secs(20);
/// The error for the statuses 429 and 503.
const BUSY: &str = "the server is busy";
/// How often a busy relay is asked for one range: for some minutes.
const BUSY_ATTEMPTS: u32 = 12;
/// The folder in the agent's state for copied files.
const INBOX: &str = "bundles-in";
/// Bytes of a file that are read at a time.
const PIECE: usize = 256 * 1024;

/// A mirror or relay that has the bundle.
pub(crate) enum Origin {
    /// A file in the configured folder.
    File(Arc<File>),
    /// A web server that supports range requests, or a relay, which compresses what it sends.
    Http(Box<Server>),
}

/// A bundle on a web server.
pub(crate) struct Server {
    target: Target,
    path: String,
    head: Vec<u8>,
    /// For a relay: the proxy and certificates of its link.
    relay: Option<DialConfig>,
}

/// Bytes of a bundle's file that were read from an origin.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) bytes: Vec<u8>,
    /// How many bytes the origin has sent for them: fewer if they were compressed.
    pub(super) sent: u64,
}

impl Transfer {
    fn plain(bytes: Vec<u8>) -> Self {
        Self { sent: bytes.len() as u64, bytes }
    }
}

impl Origin {
    /// Finds a bundle at the configured mirror; none if the mirror does not have it.
    pub(super) async fn of(node: &Arc<Node>, digest: &Digest) -> Option<Self> {
        Self::at_mirror(node, digest).await.inspect_err(|why| tracing::warn!("{why}")).ok()?
    }

    /// As [`Self::of`], but returns the error instead of logging it.
    pub(super) async fn at_mirror(node: &Node, digest: &Digest) -> Result<Option<Self>, String> {
        let Some(mirror) = &node.config.bundle_mirror else { return Ok(None) };
        let name = format!("{digest}.qbb");
        if !mirror.contains("://") {
            let file = files::open_read(&PathBuf::from(mirror).join(name));
            let file = file.map_err(|e| format!("cannot read the bundle mirror: {e}"))?;
            return Ok(file.map(|file| Self::File(Arc::new(file))));
        }
        let server = Server::find(mirror, &name).await;
        let server = server.map_err(|why| format!("cannot use the bundle mirror {mirror}: {why}"))?;
        Ok(Some(Self::Http(Box::new(server))))
    }

    /// Finds a bundle at this path of a relay.
    pub(super) async fn at_relay(relay: DialConfig, path: String) -> Result<Self, String> {
        let target = Target::parse(&relay.url).map_err(|e| e.to_string())?;
        let mut server = Server { target, path, head: Vec::new(), relay: Some(relay) };
        server.head = server.read(0, HEAD_BYTES).await?.bytes;
        Ok(Self::Http(Box::new(server)))
    }

    /// The first bytes of the bundle's file.
    pub(super) async fn head(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::File(file) => read_file(file, 0, HEAD_BYTES).await,
            Self::Http(server) => Ok(server.head.clone()),
        }
    }

    /// Reads a range of the bundle's file.
    pub(super) async fn read(&self, range: Range<u64>) -> Result<Vec<u8>, String> {
        Ok(self.transfer(range).await?.bytes)
    }

    /// As [`Self::read`], and tells how much was sent.
    pub(super) async fn transfer(&self, range: Range<u64>) -> Result<Transfer, String> {
        let size = usize::try_from(range.end - range.start).map_err(|e| e.to_string())?;
        match self {
            Self::File(file) => read_file(file, range.start, size).await.map(Transfer::plain),
            Self::Http(server) => server.read(range.start, size.min(CHUNK_BYTES)).await,
        }
    }
}

async fn read_file(file: &Arc<File>, from: u64, most: usize) -> Result<Vec<u8>, String> {
    let file = Arc::clone(file);
    let read = move || -> std::io::Result<Vec<u8>> {
        let (mut bytes, mut filled) = (vec![0; most], 0);
        while filled < most {
            match file.read_at(&mut bytes[filled..], from + filled as u64)? {
                0 => break,
                read => filled += read,
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    };
    tokio::task::spawn_blocking(read).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

impl Server {
    async fn find(mirror: &str, name: &str) -> Result<Self, String> {
        let scheme_ends = mirror.find("://").map_or(0, |at| at + 3);
        let path_begins = mirror[scheme_ends..].find('/').map_or(mirror.len(), |at| at + scheme_ends);
        let (place, path) = mirror.split_at(path_begins);
        let mut server = Self {
            target: target(place)?,
            path: format!("{}/{name}", path.trim_end_matches('/')),
            head: Vec::new(),
            relay: None,
        };
        server.head = server.read(0, HEAD_BYTES).await?.bytes;
        Ok(server)
    }

    /// Reads at most this many bytes from an offset.
    async fn read(&self, from: u64, most: usize) -> Result<Transfer, String> {
        if let Some(relay) = &self.relay {
            // In a large wave, the sites take turns at the relay.
            for attempt in 0..BUSY_ATTEMPTS {
                let stream = unless_silent(dial::open(relay, &self.target)).await?;
                match self.ask(stream.map_err(|e| e.to_string())?, from, most).await {
                    Err(why) if why == BUSY => {
                        tokio::time::sleep(backoff::pause(attempt, backoff::random())).await;
                    }
                    answer => return answer,
                }
            }
            return Err(BUSY.to_owned());
        }
        let Target { host, port, tls, .. } = &self.target;
        let stream =
            unless_silent(qb_fetch::outbound::connect(host, *port)).await?.map_err(|e| e.to_string())?;
        if !tls {
            return self.ask(stream, from, most).await;
        }
        let name = ServerName::try_from(host.clone()).map_err(|e| e.to_string())?;
        let config = route::machine_tls().map_err(|e| e.to_string())?;
        let stream = unless_silent(tokio_rustls::TlsConnector::from(config).connect(name, stream)).await?;
        self.ask(stream.map_err(|e| e.to_string())?, from, most).await
    }

    async fn ask<S>(&self, stream: S, from: u64, most: usize) -> Result<Transfer, String>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.map_err(|e| e.to_string())?;
        let range = format!("bytes={from}-{}", from + most as u64 - 1);
        let (request, expected) = match self.relay {
            Some(_) => (Request::get(format!("{}?{range}", self.path)), StatusCode::OK),
            None => (Request::get(&self.path).header("range", range), StatusCode::PARTIAL_CONTENT),
        };
        let request = request.header("host", &self.target.authority).body(Empty::<Bytes>::new());
        let request = request.map_err(|e| e.to_string())?;
        let exchange = async {
            let answer = unless_silent(sender.send_request(request)).await?.map_err(|e| e.to_string())?;
            if answer.status() == StatusCode::NOT_FOUND {
                return Err("the server does not have the bundle".to_owned());
            }
            if [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&answer.status()) {
                return Err(BUSY.to_owned());
            }
            // A server without support for ranges would send the whole file for each chunk.
            if answer.status() != expected {
                let (status, expected) = (answer.status(), expected.as_u16());
                return Err(format!("the server answers {status} to a range request, not {expected}"));
            }
            let kind = answer.headers().get("content-type");
            let is_packed = self.relay.is_some() && kind.is_some_and(|kind| kind == PACKED_TYPE);
            let (mut body, mut bytes) = (Limited::new(answer.into_body(), most), Vec::new());
            while let Some(frame) = unless_silent(body.frame()).await? {
                bytes.extend_from_slice(&frame.map_err(|e| e.to_string())?.into_data().unwrap_or_default());
            }
            if !is_packed {
                return Ok(Transfer::plain(bytes));
            }
            let plain = packed::unpack(&bytes).filter(|plain| plain.len() <= most);
            let plain = plain.ok_or_else(|| "the server's answer cannot be decompressed".to_owned())?;
            Ok(Transfer { bytes: plain, sent: bytes.len() as u64 })
        };
        tokio::pin!(connection);
        tokio::select! {
            answer = exchange => answer,
            Err(error) = &mut connection => Err(error.to_string()),
        }
    }
}

/// Waits for the next thing that a mirror sends.
async fn unless_silent<T>(next: impl Future<Output = T>) -> Result<T, String> {
    timeout(SILENCE, next)
        .await
        .map_err(|_| format!("the server has sent nothing for {} s", SILENCE.as_secs()))
}

/// The address of a mirror. Plain http is allowed, since all bytes are verified.
fn target(place: &str) -> Result<Target, String> {
    let read = |url: &str| Target::parse(url).map_err(|e| e.to_string());
    let Some(rest) = place.strip_prefix("http://") else { return read(place) };
    let target = read(&format!("https://{rest}"))?;
    let named = target.authority != target.host && target.authority != format!("[{}]", target.host);
    Ok(Target { tls: false, port: if named { target.port } else { 80 }, ..target })
}

/// The rejected files of the folder, with size and time of change.
#[derive(Debug, Default)]
pub(super) struct Inbox(BTreeMap<PathBuf, (u64, Option<SystemTime>)>);

impl Inbox {
    /// Imports the bundles in the folder and deletes their files. A rejected file stays there, and is tried
    /// again when it changes.
    pub(super) async fn import(&mut self, bundles: &Arc<Bundles>) {
        let dir = bundles.node.config.state.join(INBOX);
        if let Err(error) = files::make_dir(&dir) {
            tracing::warn!("{error}");
        }
        for path in files::with_extension(&dir, "qbb") {
            let Some(mark) = files::mark(&path) else { continue };
            if self.0.get(&path) == Some(&mark) {
                continue;
            }
            let receiver = Receiver::new(bundles);
            let from = path.clone();
            let imported = tokio::task::spawn_blocking(move || import_file(&from, receiver)).await;
            match imported.unwrap_or_else(|e| Err(e.to_string())) {
                Ok(digest) => {
                    tracing::info!(%digest, "imported a bundle from {}", path.display());
                    super::publish_arrival(bundles, &digest);
                    self.0.remove(&path);
                    if let Err(error) = files::remove(&path) {
                        tracing::warn!("{error}");
                    }
                }
                Err(why) => {
                    tracing::warn!("cannot import {} as a bundle: {why}", path.display());
                    self.0.insert(path, mark);
                }
            }
        }
    }
}

fn import_file(path: &std::path::Path, mut receiver: Receiver) -> Result<Digest, String> {
    let file = files::open_read(path).map_err(|e| e.to_string())?.ok_or("the file was removed")?;
    let (mut file, mut piece) = (file, vec![0; PIECE]);
    loop {
        let read = file.read(&mut piece).map_err(|e| e.to_string())?;
        if read == 0 {
            return receiver.finish().map_err(|e| e.to_string());
        }
        receiver.write(&piece[..read]).map_err(|e| e.to_string())?;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_mirror_is_waited_for_and_a_silent_one_is_not() {
        let server = Server {
            target: target("http://mirror").unwrap(),
            path: "/b".into(),
            head: Vec::new(),
            relay: None,
        };
        for (sent, expected) in [
            (5, Ok(Transfer::plain(vec![7; 5]))),
            (4, Err("the server has sent nothing for 20 s".to_owned())),
        ] {
            let (near, mut far) = tokio::io::duplex(4_096);
            let mirror = async {
                far.read_u8().await.unwrap();
                far.write_all(b"HTTP/1.1 206 Partial Content\r\ncontent-length: 5\r\n\r\n").await.unwrap();
                for _ in 0..sent {
                    tokio::time::sleep(SILENCE * 3 / 4).await;
                    far.write_u8(7).await.unwrap();
                }
            };
            assert_eq!(tokio::join!(server.ask(near, 0, 5), mirror).0, expected);
        }
    }
}
