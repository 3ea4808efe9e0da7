//! The files of the web portal, which `relay/portal/web` builds and this program contains.
//!
//! ```text
//!  GET /, /{site}, .../{tab}  --> index.html, never cached; the page reads its own address
//!  GET /sso?login, /sso?code  --> the same, and it may connect to an identity provider
//!  GET /assets/{name}         --> cached for ever: each name contains a hash of the content
//! ```

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Mutex, PoisonError};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, Request};
use axum::http::header::{self, HeaderName};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodRouter};
use flate2::read::GzDecoder;

use crate::door::guard;
use crate::error::{code, shown};
use crate::limits::PAGE_FILE_BYTES;
use crate::view::Problem;

/// Path below `dist` and content, sorted by path. Empty if the program was built without pages.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// First segments of paths that are not pages, but belong to the API or are files.
const NOT_PAGES: [&str; 5] = ["v1", "healthz", "enroll", "packages", "assets"];
/// Where the steps of single sign-on may connect. A provider's endpoints can be on other hosts than its issuer.
const SSO_CONNECT: &str = "connect-src 'self' https: http://localhost:* http://127.0.0.1:*";
/// The suffixes of files that are stored compressed, with their `Content-Encoding`. Brotli makes the module a quarter smaller.
const ENCODINGS: [(&str, &str); 2] = [(".gz", "gzip"), (".br", BROTLI)];
const BROTLI: &str = "br";
const HTML: &str = "text/html; charset=utf-8";
const MISSING: &str = "This program was built without the pages of the web portal.\n\
    Run `just web` and build it again. Until then, use: qb site status\n";

type Headers = [(HeaderName, &'static str); 3];

/// The routes of the web portal, for [`crate::api_with_pages`]. There is no fallback, because the API answers other paths.
pub fn pages() -> Router {
    let mut router = Router::new().route("/assets/{name}", routing::get(asset));
    for path in ["/", "/{site}", "/{site}/{page}", "/{site}/{page}/{object}", "/{site}/{page}/{object}/{tab}"]
    {
        router = router.route(path, page());
    }
    router
}

/// Whether the pages are part of this program. If not, [`pages`] answers how to build them.
pub fn has_pages() -> bool {
    index().is_some()
}

/// Bytes of the files that a first visit loads, as stored: all but the scripts and the module that are loaded on demand.
pub fn stored_bytes() -> usize {
    FILES.iter().filter(|(name, _)| !name.starts_with("assets/lazy.")).map(|(_, bytes)| bytes.len()).sum()
}

/// Paths of all files as browsers request them, sorted.
pub fn assets() -> impl Iterator<Item = String> {
    let names = FILES.iter().filter(|(name, _)| name.starts_with("assets/"));
    names.map(|(name, _)| format!("/{}", plain_name(name)))
}

fn plain_name(stored: &str) -> &str {
    ENCODINGS.iter().find_map(|(suffix, _)| stored.strip_suffix(suffix)).unwrap_or(stored)
}

fn file(name: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, bytes)| *bytes)
}

fn index() -> Option<&'static [u8]> {
    file("index.html")
}

/// The handler of a page. Its route also matches unknown paths of the API, which are answered with an error.
fn page() -> MethodRouter {
    let get = async |request: Request| match is_page(&request) {
        true if is_sso_step(&request) => {
            let policy = guard::PAGE_CSP.replace("connect-src 'self'", SSO_CONNECT);
            ([(header::CONTENT_SECURITY_POLICY, policy)], document()).into_response()
        }
        true => document(),
        false => Problem::no_route(request.uri().path()).into_response(),
    };
    let other = async |request: Request| match is_page(&request) {
        true => guard::no_method(request).await,
        false => guard::no_route(request).await,
    };
    routing::get(get).fallback(other)
}

/// Whether the path belongs to a page.
fn is_page(request: &Request) -> bool {
    let first = request.uri().path().split('/').nth(1).unwrap_or_default();
    !NOT_PAGES.contains(&first)
}

/// Whether the page will read a provider's discovery document or exchange a code, and then load another page.
/// Without these parameters, `/sso` and `/sso/ORG` are pages of a site with that name.
fn is_sso_step(request: &Request) -> bool {
    let mut names =
        request.uri().query().unwrap_or_default().split('&').filter_map(|pair| pair.split('=').next());
    let segments: Vec<&str> = request.uri().path().split('/').collect();
    matches!(segments[..], ["", "sso"] | ["", "sso", _])
        && names.any(|name| name == "login" || name == "code")
}

fn document() -> Response {
    let headers = |kind| [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache")];
    match index() {
        Some(bytes) => (headers(HTML), bytes).into_response(),
        None => {
            (StatusCode::SERVICE_UNAVAILABLE, headers("text/plain; charset=utf-8"), MISSING).into_response()
        }
    }
}

async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Response {
    let plain = format!("assets/{name}");
    let about: Headers = [
        (header::CONTENT_TYPE, kind(&name)),
        (header::CACHE_CONTROL, "public, max-age=31536000, immutable"),
        (header::VARY, "accept-encoding"),
    ];
    let stored =
        |(suffix, encoding): &(&str, &'static str)| Some((file(&format!("{plain}{suffix}"))?, *encoding));
    if let Some((packed, encoding)) = ENCODINGS.iter().find_map(stored) {
        if accepts(&headers, encoding) {
            return (about, [(header::CONTENT_ENCODING, HeaderValue::from_static(encoding))], packed)
                .into_response();
        }
        return match unpack(&plain, packed, encoding) {
            Ok(bytes) => (about, bytes).into_response(),
            Err(e) => Problem::internal(&format!("an embedded page cannot be unpacked: {e}")).into_response(),
        };
    }
    match file(&plain) {
        // Compressed files cannot be requested by their stored name.
        Some(bytes) if plain_name(&name) == name => (about, bytes).into_response(),
        _ => no_asset(&name).into_response(),
    }
}

fn no_asset(name: &str) -> Problem {
    let detail = format!("The web portal has no file {}.", shown(name));
    let remedy = "reload the page, which then requests the files of this version";
    Problem::new(code::NO_ROUTE, StatusCode::NOT_FOUND, "No such file", detail, remedy)
}

fn kind(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, ext)| ext) {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("wasm") => "application/wasm",
        Some("svg") => "image/svg+xml",
        Some("woff2") => "font/woff2",
        Some("html") => HTML,
        _ => "application/octet-stream",
    }
}

/// Whether `Accept-Encoding` permits an encoding such as `gzip`.
pub(crate) fn accepts(headers: &HeaderMap, encoding: &str) -> bool {
    let lines = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|v| v.to_str().ok());
    let mut choices = lines.flat_map(|line| line.split(','));
    choices.any(|choice| {
        let mut parts = choice.split(';').map(str::trim);
        let is_named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(encoding));
        let weight = parts.find_map(|p| p.strip_prefix("q=")).map(str::parse::<f32>);
        is_named && !matches!(weight, Some(Ok(0.0) | Err(_)))
    })
}

/// Decompresses a file for clients that do not accept its encoding, as Safari does not accept Brotli over HTTP.
/// The result is kept, because anyone can ask for the module without logging in.
fn unpack(name: &str, packed: &[u8], encoding: &str) -> std::io::Result<Bytes> {
    static UNPACKED: Mutex<BTreeMap<String, Bytes>> = Mutex::new(BTreeMap::new());
    let mut unpacked = UNPACKED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = unpacked.get(name) {
        return Ok(bytes.clone());
    }
    let reader: Box<dyn Read> = match encoding {
        BROTLI => Box::new(brotli_decompressor::Decompressor::new(packed, 4096)),
        _ => Box::new(GzDecoder::new(packed)),
    };
    let mut bytes = Vec::new();
    reader.take(PAGE_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(unpacked.entry(name.to_owned()).or_insert(bytes.into()).clone())
}
