//! A server whose answers a test writes down, and a fetcher whose pauses take no time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use qb_fetch::{Artifact, Change, Event, FetchError, Fetched, Fetcher, Options};

/// A request that a server got.
#[derive(Debug, Clone)]
pub(crate) struct Seen {
    /// Path and query.
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Seen {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| std::str::from_utf8(value.as_bytes()).unwrap())
    }
}

/// A server on loopback. It ends with the test's runtime.
#[derive(Clone)]
pub(crate) struct Server {
    /// `127.0.0.1:PORT`.
    pub(crate) host: String,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Server {
    /// Answers each request as `answer` says, which also gets the number of requests for the same path before.
    pub(crate) async fn start(answer: impl Fn(&Seen, usize) -> Response + Send + Sync + 'static) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self { host: listener.local_addr().unwrap().to_string(), seen: Arc::default() };
        let (seen, answer) = (Arc::clone(&server.seen), Arc::new(answer));
        let router = Router::new().fallback(move |request: Request| {
            let (seen, answer) = (Arc::clone(&seen), Arc::clone(&answer));
            async move {
                let path = request.uri().path_and_query().unwrap().to_string();
                let headers = request.headers().clone();
                let body = axum::body::to_bytes(request.into_body(), 1 << 20).await.unwrap();
                let request = Seen { path, headers, body: String::from_utf8_lossy(&body).into_owned() };
                let before = {
                    let mut seen = seen.lock().unwrap();
                    let before = seen.iter().filter(|other| other.path == request.path).count();
                    seen.push(request.clone());
                    before
                };
                answer(&request, before)
            }
        });
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        server
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.host)
    }

    /// The requests so far.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }

    /// Paths of the requests so far.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.seen().into_iter().map(|seen| seen.path).collect()
    }
}

/// An answer without a body.
pub(crate) fn status(status: u16, headers: &[(&str, &str)]) -> Response {
    let mut response = StatusCode::from_u16(status).unwrap().into_response();
    for (name, value) in headers {
        response
            .headers_mut()
            .append(name.parse::<axum::http::HeaderName>().unwrap(), value.parse().unwrap());
    }
    response
}

/// A file as servers send it: whole, or from the byte that was asked for, as long as `If-Range` names its tag.
pub(crate) fn file(seen: &Seen, content: &[u8], tag: &str) -> Response {
    let from =
        seen.header("range").and_then(|range| range.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok());
    match from.filter(|_| seen.header("if-range").is_none_or(|wanted| wanted == tag)) {
        Some(from) if from < content.len() => {
            let range = format!("bytes {from}-{}/{}", content.len() - 1, content.len());
            let mut response = status(206, &[("content-range", &range), ("etag", tag)]);
            *response.body_mut() = Body::from(content[from..].to_vec());
            response
        }
        Some(_) => status(416, &[("content-range", &format!("bytes */{}", content.len()))]),
        None => {
            let mut response = status(200, &[("etag", tag)]);
            *response.body_mut() = Body::from(content.to_vec());
            response
        }
    }
}

/// An answer whose connection breaks off after what is sent.
pub(crate) fn broken(mut response: Response, sent: &[u8], length: usize) -> Response {
    let pieces = stream::iter([Ok(Bytes::copy_from_slice(sent))])
        // The piece is on its way before the connection ends.
        .chain(stream::once(async {
            tokio::task::yield_now().await;
            Err(std::io::Error::other("broken on purpose"))
        }));
    response.headers_mut().insert("content-length", length.into());
    *response.body_mut() = Body::from_stream(pieces);
    response
}

/// Pauses that a fetcher made, in milliseconds; they took no time.
pub(crate) type Pauses = Arc<Mutex<Vec<u128>>>;

/// A fetcher with a store in a folder and an environment.
pub(crate) fn fetcher_with(
    folder: &Path,
    env: &[(&str, &str)],
    change: impl FnOnce(&mut Options),
) -> Result<(Fetcher, Pauses), FetchError> {
    let pauses = Pauses::default();
    let env: BTreeMap<String, String> =
        env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let mut options = Options::new(folder.join("store"));
    options.env = Box::new(move |name| env.get(name).cloned());
    let made = Arc::clone(&pauses);
    options.pause = Arc::new(move |pause: Duration| {
        made.lock().unwrap().push(pause.as_millis());
        Box::pin(tokio::task::yield_now())
    });
    change(&mut options);
    Ok((Fetcher::new(options)?, pauses))
}

pub(crate) fn fetcher(folder: &Path) -> (Fetcher, Pauses) {
    fetcher_with(folder, &[], |_| ()).unwrap()
}

/// Fetches one artifact.
pub(crate) async fn fetch(fetcher: &Fetcher, artifact: Artifact) -> Result<Fetched, FetchError> {
    fetcher.fetch(&[artifact], &|_| ()).await.map(|mut all| all.remove(0))
}

/// The last numbers of bytes that were reported, by artifact.
#[derive(Default)]
pub(crate) struct Counts(Mutex<BTreeMap<usize, (u64, Option<u64>)>>);

impl Counts {
    pub(crate) fn listen(&self, event: Event<'_>) {
        if let Change::Bytes { done, total } = event.change {
            self.0.lock().unwrap().insert(event.artifact, (done, total));
        }
    }

    pub(crate) fn last(&self) -> Vec<(u64, Option<u64>)> {
        self.0.lock().unwrap().values().copied().collect()
    }
}
