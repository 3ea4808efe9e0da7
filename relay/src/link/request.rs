//! Requests to a site over its links. Each is an HTTP/1.1 request on its own stream.

use std::time::Duration;

use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{Method, StatusCode};
use bytes::Bytes;
use futures::StreamExt as _;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use qb_portal::view::{AuditExport, Problem};
use qb_portal::{Answer, Upload, paths};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::limits::{ANSWER_BYTES, ASK_LONG, PUSH};
use crate::request_id;
use crate::site::{Link, LiveSite};

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("the stream failed: {0}")]
    Io(#[from] std::io::Error),
    #[error("the request failed: {0}")]
    Http(#[from] hyper::Error),
    #[error("the response is larger than 8 MiB or was interrupted: {0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot build the request: {0}")]
    Request(#[from] axum::http::Error),
    #[error("no response in time")]
    Slow,
}

/// A request.
#[derive(Debug, Clone)]
pub(crate) struct LinkRequest {
    method: Method,
    path: String,
    kind: Option<&'static str>,
    body: Bytes,
}

impl LinkRequest {
    pub(crate) fn new(method: Method, path: String) -> Self {
        Self { method, path, kind: None, body: Bytes::new() }
    }

    pub(crate) fn get(path: String) -> Self {
        Self::new(Method::GET, path)
    }

    /// A POST request with a body of any type.
    pub(crate) fn post(path: String, kind: &'static str, body: Bytes) -> Self {
        Self { method: Method::POST, path, kind: Some(kind), body }
    }

    /// A POST request with a JSON body.
    pub(crate) fn json<T: Serialize>(path: String, value: &T) -> Self {
        // Views can always be serialized.
        let body = serde_json::to_vec(value).unwrap_or_default();
        Self::post(path, "application/json", body.into())
    }
}

/// A response with any status.
#[derive(Debug)]
pub(crate) struct LinkResponse {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
}

/// Sends a request over one link. Dropping the future closes the stream.
pub(crate) async fn send(
    link: &Link,
    question: LinkRequest,
    deadline: Duration,
) -> Result<LinkResponse, RequestError> {
    timeout(deadline, Box::pin(exchange(link, question))).await.map_err(|_| RequestError::Slow)?
}

fn build(question: LinkRequest) -> Result<Request<Full<Bytes>>, RequestError> {
    let mut request = Request::builder().method(question.method).uri(question.path).header(HOST, "site");
    if let Some(kind) = question.kind {
        request = request.header(CONTENT_TYPE, kind);
    }
    if let Some(id) = request_id::current() {
        request = request.header(request_id::HEADER, id);
    }
    Ok(request.body(Full::new(question.body))?)
}

/// Sends a request, and returns once the head of the response is there. Dropping the body closes the stream.
async fn begin(link: &Link, question: LinkRequest) -> Result<Response<Incoming>, RequestError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(link.open().await?)).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(build(question)?).await?)
}

/// Requests a file of at most `most` bytes from the gateway, or else from the standby. It is passed on as it arrives.
pub(crate) async fn download(site: &LiveSite, path: String, most: usize) -> Answer<Upload> {
    let mut why = "the site is not connected".to_owned();
    for link in site.links.live() {
        let begun = timeout(ASK_LONG, Box::pin(begin(&link, LinkRequest::get(path.clone())))).await;
        let (head, body) = match begun.unwrap_or(Err(RequestError::Slow)) {
            Ok(response) => response.into_parts(),
            Err(error) => {
                why = error.to_string();
                continue;
            }
        };
        let length = body.size_hint().exact();
        let pieces = Limited::new(body, most).into_data_stream().boxed();
        let pieces = futures::stream::try_unfold(pieces, |mut pieces| async move {
            let piece = timeout(ASK_LONG, pieces.next()).await;
            let piece = piece.map_err(|_| unreachable_site("the download has stalled"))?;
            let piece = piece.transpose().map_err(|error| unreachable_site(&error.to_string()))?;
            Ok::<_, Problem>(piece.map(|piece| (piece, pieces)))
        });
        let file = Upload { length, body: pieces.boxed() };
        if head.status.is_success() {
            return Ok(file);
        }
        let response = LinkResponse { status: head.status, body: collect(file, ANSWER_BYTES).await?.into() };
        return Err(decode::<Problem>(&response).unwrap_or_else(|problem| problem));
    }
    Err(unreachable_site(&why))
}

/// The whole of a download, unless it has more than `most` bytes or takes longer than [`PUSH`].
pub(crate) async fn collect(mut file: Upload, most: usize) -> Answer<Vec<u8>> {
    let read = async move {
        let mut bytes = Vec::new();
        while let Some(piece) = file.body.next().await {
            bytes.extend_from_slice(&piece?);
            if bytes.len() > most || file.length.is_some_and(|length| length > most as u64) {
                return Err(unreachable_site(&format!("its response has more than {most} bytes")));
            }
        }
        Ok(bytes)
    };
    timeout(PUSH, read).await.map_err(|_| unreachable_site("the download takes too long"))?
}

/// Up to `limit` audit records of a site, from number `from` on.
pub(crate) async fn fetch_audit(site: &LiveSite, from: u64, limit: u32) -> Answer<AuditExport> {
    fetch(site, LinkRequest::get(paths::audit(&site.id().to_string(), from, limit)), ASK_LONG).await
}

/// Whether a site could not answer, so that a copy may.
pub(crate) fn is_unavailable(problem: &Problem) -> bool {
    problem.code == qb_portal::error::code::UNAVAILABLE
}

fn unreachable_site(why: &str) -> Problem {
    let remedy = "use a node of the site, or try again when the site is connected";
    Problem::unavailable("The site cannot be reached through the relay", why, remedy)
}

async fn exchange(link: &Link, question: LinkRequest) -> Result<LinkResponse, RequestError> {
    let stream = link.open().await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let request = build(question)?;
    let answer = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body =
            Limited::new(response.into_body(), ANSWER_BYTES).collect().await.map_err(RequestError::Body)?;
        Ok(LinkResponse { status, body: body.to_bytes() })
    };
    let mut answer = std::pin::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // The other end may close the stream right after the last byte of its response.
        ended = connection => match ended {
            Ok(()) => answer.await,
            Err(error) => Err(error.into()),
        },
    }
}

/// The result of a request to a site.
pub(crate) enum SiteAnswer {
    /// The gateway or the standby answered.
    Response(LinkResponse),
    /// There is no link, or none that answers; with the reason.
    Unreachable(String),
}

/// Sends a request to the gateway, and if that fails to the standby.
pub(crate) async fn send_to_site(site: &LiveSite, question: &LinkRequest, deadline: Duration) -> SiteAnswer {
    let mut why = "the site is not connected".to_owned();
    for link in site.links.live() {
        match send(&link, question.clone(), deadline).await {
            Ok(response) => return SiteAnswer::Response(response),
            Err(error) => {
                tracing::debug!(site = %site.name, node = %link.node, "{error}");
                why = error.to_string();
            }
        }
    }
    SiteAnswer::Unreachable(why)
}

/// Sends a request and decodes the JSON response.
pub(crate) async fn fetch<T: DeserializeOwned>(
    site: &LiveSite,
    question: LinkRequest,
    deadline: Duration,
) -> Answer<T> {
    match send_to_site(site, &question, deadline).await {
        SiteAnswer::Response(response) => decode(&response),
        SiteAnswer::Unreachable(why) => Err(unreachable_site(&why)),
    }
}

/// Decodes a response: JSON or an error.
pub(crate) fn decode<T: DeserializeOwned>(response: &LinkResponse) -> Answer<T> {
    let unreadable = |e: serde_json::Error| {
        let remedy = "the versions of relay and agent may differ too much: upgrade the older one";
        Problem::unavailable("The site's response cannot be read", e, remedy)
    };
    if response.status.is_success() {
        serde_json::from_slice(&response.body).map_err(unreadable)
    } else {
        Err(serde_json::from_slice::<Problem>(&response.body).unwrap_or_else(unreadable))
    }
}
