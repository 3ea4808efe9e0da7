//! `qb serve`: plain REST routes behind a bearer token. Each request runs one command of `qb`, which signs.
//!
//! ```text
//!  request > token > endpoint (fields > command line) ─┬─ read ───> child > its document
//!                                                      └─ change ─> operations > child > operation
//! ```

mod bad_field;
mod child;
mod endpoint;
mod kubeconfig;
mod openapi;
mod operations;
mod routes;
mod site_file;
mod sources;
pub mod tls;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on};
use axum::{Json, Router};
use http_body_util::{BodyExt as _, Limited};
use qb_portal::limits::BODY_DEADLINE;
use qb_portal::view::Problem;
use qb_portal::{Access, Answer};
use serde_json::{Map, Value};
use subtle::ConstantTimeEq as _;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::args::values;
use crate::error::CliError;

use bad_field::invalid;
pub use child::{Program, allowed_hosts};
use endpoint::Endpoint;
use operations::Operations;
use routes::{Kind, Route};

/// The longest body, in bytes.
const BODY_BYTES: usize = 4 << 20;
/// How many reads run at a time. Further ones wait.
const READS: usize = 8;
/// The longest idempotency key, in bytes.
const KEY_BYTES: usize = 255;
/// The most warnings in the headers of an answer, and the most characters of each.
const WARNINGS: usize = 8;
const WARNING_CHARS: usize = 400;
/// How long a change is awaited, unless the request says otherwise.
const WAIT: Duration = Duration::from_secs(10);
/// The longest time that a request may ask for.
const MAX_WAIT: Duration = Duration::from_secs(60);

type Pairs = Vec<(String, String)>;
type PathPairs = Result<Path<Pairs>, PathRejection>;
type QueryPairs = Result<Query<Pairs>, QueryRejection>;

struct Server {
    program: Program,
    token: Zeroizing<String>,
    operations: Arc<Operations>,
    reads: Semaphore,
}

/// The OpenAPI document. `grammar` is that of `qb`.
///
/// # Errors
/// A route does not fit the grammar.
pub fn document(grammar: clap::Command) -> Result<Value, CliError> {
    Ok(openapi::document(&endpoint::all(grammar)?))
}

/// All routes. Operations are stored in `folder`.
///
/// # Errors
/// As for [`document`]; or the folder cannot be written, or is in use.
pub fn router(
    grammar: clap::Command,
    program: Program,
    token: Zeroizing<String>,
    folder: PathBuf,
) -> Result<Router, CliError> {
    let (endpoints, operations) = (endpoint::all(grammar)?, Arc::new(Operations::open(folder)?));
    // A server that was killed has left the files of its requests. The lock on the operations keeps others out.
    match std::fs::remove_dir_all(&program.scratch) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(CliError::file("delete", &program.scratch, &error));
        }
        _ => {}
    }
    let document = bytes::Bytes::from(openapi::document(&endpoints).to_string());
    let server = Arc::new(Server { program, token, operations, reads: Semaphore::new(READS) });
    let mut api = Router::new().route("/v1/operations/{id}", get(show));
    for endpoint in endpoints.into_iter().map(Arc::new) {
        let method = match endpoint.route.method {
            "get" => MethodFilter::GET,
            "put" => MethodFilter::PUT,
            "patch" => MethodFilter::PATCH,
            "delete" => MethodFilter::DELETE,
            _ => MethodFilter::POST,
        };
        let path = endpoint.route.path;
        let handler = move |State(server): State<Arc<Server>>,
                            path: PathPairs,
                            query: QueryPairs,
                            request: Request| async move {
            answer(&server, &endpoint, parameters(path, query)?, request).await
        };
        api = api.route(path, on(method, handler));
    }
    let api = api
        .route_layer(from_fn_with_state(Arc::clone(&server), check_token))
        .route(
            "/v1/openapi.json",
            get(async move || ([(header::CONTENT_TYPE, "application/json")], document.clone())),
        )
        .route("/healthz", get(async || "ok\n"))
        .with_state(server);
    // The host is not checked: a page of another origin has no token.
    Ok(qb_portal::guarded(Access::Local, api, Router::new()))
}

async fn check_token(State(server): State<Arc<Server>>, request: Request, next: Next) -> Response {
    let given =
        request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let given = given
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map_or("", |(_, token)| token.trim());
    // The comparison may reveal the length, which is no secret.
    if bool::from(given.as_bytes().ct_eq(server.token.as_bytes())) {
        return next.run(request).await;
    }
    let remedy = "send the content of its token file in the header Authorization: Bearer TOKEN";
    let detail = "The request does not contain the token of this server.";
    let mut response =
        Problem::new("unauthorized", StatusCode::UNAUTHORIZED, "No token", detail, remedy).into_response();
    response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}

fn parameters(path: PathPairs, query: QueryPairs) -> Answer<(Pairs, Pairs)> {
    let remedy = "encode it as UTF-8 with percent signs";
    Ok((
        path.map_err(|why| Problem::malformed("The path", why, remedy))?.0,
        query.map_err(|why| Problem::malformed("The query", why, remedy))?.0,
    ))
}

/// Removes a parameter from the query. A repetition stays, and is then refused as unknown.
fn take(query: &mut Pairs, name: &str) -> Option<String> {
    query.iter().position(|(other, _)| other == name).map(|at| query.remove(at).1)
}

fn take_wait(query: &mut Pairs, default: Duration) -> Answer<Duration> {
    let time = take(query, "wait").map_or(Some(default), |text| values::duration(&text).ok());
    time.filter(|time| *time <= MAX_WAIT).ok_or_else(|| invalid("wait", "must be a time from 0s to 60s"))
}

/// The body's fields. The content type is not checked, so that `curl -d` needs no header for it.
async fn fields(route: &Route, request: Request) -> Answer<Map<String, Value>> {
    let read =
        tokio::time::timeout(BODY_DEADLINE, Limited::new(request.into_body(), BODY_BYTES).collect()).await;
    let read = read.map_err(|_| Problem::slow_body("The body", BODY_DEADLINE.as_secs()))?;
    let bytes = read.map_err(|_| Problem::too_large("The body", BODY_BYTES as u64))?.to_bytes();
    let unreadable = |why: &dyn std::fmt::Display| Problem::malformed("The body", why, "send a JSON object");
    let text = qb_model::text_file::decode(&bytes).map_err(|_| unreadable(&"it is not text"))?;
    if route.takes_file {
        return Ok(Map::from_iter([("file".to_owned(), text.into())]));
    }
    match text.trim() {
        "" => Ok(Map::new()),
        text => match serde_json::from_str(text).map_err(|why| unreadable(&why))? {
            Value::Object(fields) => Ok(fields),
            _ => Err(unreadable(&"it is not an object")),
        },
    }
}

/// Adds what a command has printed beside its document, such as the age of an offline site's data.
fn with_warnings(mut response: Response, warnings: &[String]) -> Response {
    for warning in warnings.iter().take(WARNINGS) {
        let plain = warning.chars().filter(|c| matches!(c, ' '..='~')).take(WARNING_CHARS);
        if let Ok(value) = HeaderValue::from_str(String::from_iter(plain).trim()) {
            response.headers_mut().append("qb-warning", value);
        }
    }
    response
}

async fn answer(
    server: &Server,
    endpoint: &Endpoint,
    (path, mut query): (Pairs, Pairs),
    request: Request,
) -> Answer<Response> {
    let (route, key) = (&endpoint.route, request.headers().get("idempotency-key").cloned());
    if !route.has_operation() {
        let call = endpoint.call(&path, &query, fields(route, request).await?)?;
        let _turn = server.reads.acquire().await;
        let outcome = server.program.run(&call).await;
        // A command that reports bad health does so by its exit code, too.
        return match (&outcome.document, &outcome.problem) {
            (Some(file), None) if route.kind == Kind::Kubeconfig => {
                let file = kubeconfig::with_certificate(&server.program, &call, file.clone()).await?;
                Ok(with_warnings(Json(file).into_response(), &outcome.warnings))
            }
            (Some(document), None) => Ok(with_warnings(Json(document).into_response(), &outcome.warnings)),
            _ => Err(outcome.into_problem()),
        };
    }
    let dry_run = match take(&mut query, "dry_run").as_deref() {
        None | Some("false") => false,
        Some("true") if route.kind == Kind::Change => true,
        Some("true") => return Err(invalid("dry_run", "cannot be used with this route")),
        Some(_) => return Err(invalid("dry_run", "must be true or false")),
    };
    let wait = take_wait(&mut query, WAIT)?;
    let key = key.as_ref().map(HeaderValue::as_bytes);
    if key.is_some_and(|key| key.is_empty() || key.len() > KEY_BYTES) {
        return Err(invalid("Idempotency-Key", "must have 1 to 255 bytes"));
    }
    let mut call = endpoint.call(&path, &query, fields(route, request).await?)?;
    call.flags.extend(dry_run.then(|| "--plan".to_owned()));
    // A dry run leaves the key to the change that follows it.
    let id = server.operations.start(&server.program, (route, call), key.filter(|_| !dry_run), dry_run)?;
    let operation = server.operations.get(&id, wait).await?;
    let location = [(header::LOCATION, format!("/v1/operations/{id}"))];
    Ok(match (operation.state, operation.error.clone()) {
        (operations::State::Succeeded, _) => (location, Json(operation)).into_response(),
        (operations::State::Failed | operations::State::Unknown, Some(error)) => {
            (location, error).into_response()
        }
        _ => (StatusCode::ACCEPTED, location, Json(operation)).into_response(),
    })
}

async fn show(State(server): State<Arc<Server>>, path: PathPairs, query: QueryPairs) -> Answer<Response> {
    let (mut path, mut query) = parameters(path, query)?;
    let (id, wait) = (take(&mut path, "id").unwrap_or_default(), take_wait(&mut query, Duration::ZERO)?);
    match query.first() {
        Some((name, _)) => Err(invalid(name, "is unknown here")),
        None => Ok(Json(server.operations.get(&id, wait).await?).into_response()),
    }
}

#[cfg(test)]
mod tests;
