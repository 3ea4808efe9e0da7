//! Version 2 of restic's REST protocol, on loopback, for the time of one job.

use std::convert::Infallible;
use std::io::{self, Error};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, RANGE};
use hyper::{Method, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::{FILE_BYTES, Repository, hex};

/// For how long restic is told to try again when a place fails. A database may be waiting for the backup to end.
const RETRY_FOR: Duration = Duration::from_secs(120);
/// Most open connections. restic makes five.
const CONNECTIONS: usize = 64;

type Response = hyper::Response<Full<Bytes>>;

struct Place {
    repository: Repository,
    /// The last error, and since when requests fail; none after a success.
    failure: Mutex<(Option<String>, Option<Instant>)>,
}

struct Shared {
    places: Vec<Place>,
    /// SHA-256 of the header that lets a client in.
    authorization: Vec<u8>,
}

/// Serves repositories as `/0/`, `/1/` and so on to the user `qb`, until it is dropped.
///
/// Locks are accepted and not stored. One job at a time writes to a repository, and a stored lock would outlive a power cut.
pub struct Server {
    /// Its port on 127.0.0.1.
    pub port: u16,
    /// The user's password: 64 random hexadecimal digits.
    pub token: String,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    /// Starts to listen.
    ///
    /// # Errors
    /// The system has no free port or no randomness.
    pub async fn start(repositories: Vec<Repository>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (port, mut random) = (listener.local_addr()?.port(), [0; 32]);
        getrandom::fill(&mut random).map_err(|_| Error::other("cannot read the system's random source"))?;
        let token = hex(&random);
        let login = base64::engine::general_purpose::STANDARD.encode(format!("qb:{token}"));
        let places =
            repositories.into_iter().map(|repository| Place { repository, failure: Mutex::default() });
        let authorization = Sha256::digest(format!("Basic {login}")).to_vec();
        let shared = Arc::new(Shared { places: places.collect(), authorization });
        Ok(Self { port, token, task: tokio::spawn(accept(listener, shared.clone())), shared })
    }

    /// Why a request to the repository with this number failed last. restic only sees a status.
    pub fn error(&self, number: usize) -> Option<String> {
        self.shared.places.get(number)?.failure.lock().0.clone()
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS {
            continue;
        }
        let shared = shared.clone();
        let service = hyper::service::service_fn(move |request| {
            let shared = shared.clone();
            async move { Ok::<_, Infallible>(shared.respond(request).await) }
        });
        let _ = stream.set_nodelay(true);
        let io = hyper_util::rt::TokioIo::new(stream);
        connections.spawn(hyper::server::conn::http1::Builder::new().serve_connection(io, service));
    }
}

fn response(status: StatusCode, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response
}

fn empty(status: StatusCode) -> Response {
    response(status, Bytes::new())
}

impl Shared {
    async fn respond(&self, request: hyper::Request<Incoming>) -> Response {
        let login =
            request.headers().get(AUTHORIZATION).map(|value| Sha256::digest(value.as_bytes()).to_vec());
        if login.as_ref() != Some(&self.authorization) {
            return empty(StatusCode::UNAUTHORIZED);
        }
        let path = request.uri().path().trim_start_matches('/').to_owned();
        let find = |(number, file)| Some((self.places.get(str::parse::<usize>(number).ok()?)?, file));
        let Some((place, file)) = path.split_once('/').and_then(find) else {
            return empty(StatusCode::NOT_FOUND);
        };
        match serve(&place.repository, file, request).await {
            Ok(response) => {
                if !file.starts_with("locks/") {
                    place.failure.lock().1 = None;
                }
                response
            }
            Err(error) => {
                let mut failure = place.failure.lock();
                failure.0 = Some(error.to_string());
                let is_final = failure.1.get_or_insert_with(Instant::now).elapsed() > RETRY_FOR;
                empty(if is_final { StatusCode::FORBIDDEN } else { StatusCode::INTERNAL_SERVER_ERROR })
            }
        }
    }
}

/// The bytes that `bytes=FIRST-LAST` or `bytes=FIRST-` asks for.
fn range(header: &HeaderValue) -> Option<std::ops::Range<u64>> {
    let (first, last) = header.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
    let end = if last.is_empty() { FILE_BYTES } else { last.parse::<u64>().ok()?.checked_add(1)? };
    Some(first.parse().ok()?..end)
}

async fn serve(
    repository: &Repository,
    file: &str,
    request: hyper::Request<Incoming>,
) -> io::Result<Response> {
    let (head, body) = request.into_parts();
    let mut body = Limited::new(body, FILE_BYTES as usize).into_data_stream().map_err(Error::other).fuse();
    let is_lock = file.starts_with("locks/");
    let is_upload = head.method == Method::POST && !is_lock && !file.is_empty() && !file.ends_with('/');
    let stored = if is_upload { repository.write_from(file, &mut body).await } else { Ok(()) };
    // restic sees the status only if it could send its whole request.
    while let Some(Ok(_)) = body.next().await {}
    stored?;
    Ok(match (head.method, file.strip_suffix('/')) {
        (Method::GET, Some(kind)) => {
            let files = if is_lock { Vec::new() } else { repository.list(kind).await? };
            let files = files.iter().map(|(name, size)| serde_json::json!({"name": name, "size": size}));
            let mut listing = response(StatusCode::OK, serde_json::to_vec(&Vec::from_iter(files))?);
            let version = HeaderValue::from_static("application/vnd.x.restic.rest.v2");
            listing.headers_mut().insert(CONTENT_TYPE, version);
            listing
        }
        // Folders are made with their first file.
        (Method::POST | Method::DELETE, None) if is_lock || file.is_empty() => empty(StatusCode::OK),
        _ if is_lock => empty(StatusCode::NOT_FOUND),
        (Method::POST, None) if is_upload => empty(StatusCode::OK),
        (Method::DELETE, None) => repository.delete(file).await.map(|()| empty(StatusCode::OK))?,
        (Method::HEAD, None) => match repository.read_range(file, 0..0).await? {
            Some((size, _)) => {
                let mut found = empty(StatusCode::OK);
                found.headers_mut().insert(CONTENT_LENGTH, size.into());
                found
            }
            None => empty(StatusCode::NOT_FOUND),
        },
        (Method::GET, None) => {
            let wanted = head.headers.get(RANGE).and_then(range);
            let status = if wanted.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
            let read = repository.read_range(file, wanted.unwrap_or(0..FILE_BYTES)).await?;
            read.map_or_else(|| empty(StatusCode::NOT_FOUND), |(_, bytes)| response(status, bytes))
        }
        _ => empty(StatusCode::METHOD_NOT_ALLOWED),
    })
}
