//! The checks that each request passes before its handler, from the outside in: deadline and response headers, host,
//! origin, session.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use qb_model::PublicKey;

use crate::door::{Access, Door};
use crate::error::{PROBLEM_TYPE, code, shown};
use crate::limits::{ANSWER_DEADLINE, UPLOAD_ANSWER};
use crate::session::TokenHash;
use crate::site::{Answer, LoginOk};
use crate::view::Problem;

/// The content security policy of the web portal's pages.
pub(crate) const PAGE_CSP: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; \
    style-src 'self'; img-src 'self' data:; connect-src 'self'; font-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'";
/// The content security policy of API responses. It forbids everything, in case a browser treats one as a page.
const API_CSP: &str = "default-src 'none'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Who sent a request.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    /// A client at the local socket.
    Local,
    /// A relay, over its link.
    Relay,
    /// Somebody with a session.
    Session(TokenHash, LoginOk),
}

impl Caller {
    /// The login of its session.
    pub(crate) fn login(&self) -> Option<&LoginOk> {
        match self {
            Self::Local | Self::Relay => None,
            Self::Session(_, login) => Some(login),
        }
    }

    /// The key whose own rights the session has. None for single sign-on, so that such a key counts in no org or fleet.
    pub(crate) fn key(&self) -> Option<PublicKey> {
        self.login().filter(|login| login.sso.is_none()).map(|login| login.key)
    }
}

/// The outermost layer: checks the host, sets a deadline, and adds security headers to each response.
pub(crate) async fn door(State(door): State<Arc<Door>>, request: Request, next: Next) -> Response {
    within(&door.config.access, request, next).await
}

/// The same around a router that has no [`Door`].
pub(crate) async fn outside(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    within(&access, request, next).await
}

async fn within(access: &Access, request: Request, next: Next) -> Response {
    // Uploads of bundles take longer. Their handler limits size and speed.
    let upload = request.method() == Method::POST
        && request.uri().path().rsplit('/').take(2).any(|part| part == "bundles");
    let limit = if upload { UPLOAD_ANSWER } else { ANSWER_DEADLINE };
    let answer = async {
        check_host(access, &request)?;
        Ok(next.run(request).await)
    };
    let timed_out = || Problem::timed_out("This door", limit.as_secs());
    let mut response = match tokio::time::timeout(limit, answer).await {
        Ok(answer) => answer.unwrap_or_else(Problem::into_response),
        Err(_) => timed_out().into_response(),
    };
    secure(response.headers_mut());
    response
}

/// Adds the security headers that the response does not have yet.
fn secure(headers: &mut HeaderMap) {
    let fixed = [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, API_CSP),
        (header::REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    for (name, value) in fixed {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// The layer around the web portal: pages have their own content security policy. Errors are not pages.
pub(crate) async fn page(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    if response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == PROBLEM_TYPE) {
        return response;
    }
    let policy = HeaderValue::from_static(PAGE_CSP);
    response.headers_mut().entry(header::CONTENT_SECURITY_POLICY).or_insert(policy);
    response
}

/// Refuses hosts that are not this door's. This stops DNS rebinding: a page whose own host name resolves to this machine.
fn check_host(access: &Access, request: &Request) -> Answer<()> {
    let Access::Network { hosts, .. } = access else {
        return Ok(());
    };
    let known = |host: &str| hosts.iter().any(|h| h.eq_ignore_ascii_case(host));
    let host = only(request.headers(), &header::HOST);
    let target = request.uri().authority().is_none_or(|a| known(a.as_str()));
    match host {
        Some(host) if known(host) && target => Ok(()),
        host => {
            let detail = format!("This door does not serve the host {}.", shown(host.unwrap_or_default()));
            let remedy = format!("use one of its addresses: {}", hosts.join(", "));
            let status = StatusCode::MISDIRECTED_REQUEST;
            Err(Problem::new(code::HOST, status, "Wrong host", detail, remedy))
        }
    }
}

/// The value of a header that occurs exactly once.
fn only<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let mut all = headers.get_all(name).iter();
    match (all.next(), all.next()) {
        (Some(value), None) => value.to_str().ok(),
        _ => None,
    }
}

/// The layer around the API: refuses requests of pages of other origins. No CORS header is ever sent.
pub(crate) async fn origin(State(door): State<Arc<Door>>, request: Request, next: Next) -> Answer<Response> {
    if let Access::Network { origins, .. } = &door.config.access {
        check_origin(origins, request.headers())?;
    }
    Ok(next.run(request).await)
}

/// The same around a router that has no [`Door`].
pub(crate) async fn foreign(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Answer<Response> {
    if let Access::Network { origins, .. } = access.as_ref() {
        check_origin(origins, request.headers())?;
    }
    Ok(next.run(request).await)
}

/// Browsers send `Origin` with all requests except reads of the page's own origin.
fn check_origin(origins: &[String], headers: &HeaderMap) -> Answer<()> {
    let own = |value: &HeaderValue| origins.iter().any(|o| o.as_bytes() == value.as_bytes());
    let same = |value: &HeaderValue| matches!(value.as_bytes(), b"same-origin" | b"none");
    let foreign = headers.get_all(header::ORIGIN).iter().find(|value| !own(value));
    let cross = headers.get_all(SEC_FETCH_SITE).iter().find(|value| !same(value));
    let Some(value) = foreign.or(cross) else {
        return Ok(());
    };
    let value = String::from_utf8_lossy(value.as_bytes());
    let detail = format!("The request came from a page of another origin: {}.", shown(&value));
    let remedy = format!("open the portal itself: {}", origins.join(", "));
    Err(Problem::new(code::ORIGIN, StatusCode::FORBIDDEN, "Wrong origin", detail, remedy))
}

impl Door {
    /// Identifies the session of a request on a network.
    pub(super) async fn caller(&self, headers: &HeaderMap) -> Answer<Caller> {
        let none = || Problem::unauthorized("The request has no session token.");
        let value = only(headers, &header::AUTHORIZATION).ok_or_else(none)?;
        let token = value.strip_prefix("Bearer ").ok_or_else(none)?;
        let unknown = || Problem::unauthorized("This door does not know the session token.");
        let key = TokenHash::of(token).ok_or_else(unknown)?;
        let login = self.sessions.authenticate(key).await?.ok_or_else(unknown)?;
        if self.site.session_alive(&login) {
            return Ok(Caller::Session(key, login));
        }
        self.sessions.close(key).await?;
        Err(Problem::session_ended(match login.sso {
            Some(_) => "The login by single sign-on has expired, was revoked, or is no longer accepted.",
            None => "The administrator, the key or the role was changed since the login.",
        }))
    }

    /// Whether a caller's session is still valid. Long responses check this repeatedly.
    pub(crate) fn is_valid(&self, caller: &Caller) -> bool {
        match caller {
            Caller::Local | Caller::Relay => true,
            Caller::Session(key, _) => {
                self.sessions.login(key).is_some_and(|login| self.site.session_alive(&login))
            }
        }
    }
}

/// Answers requests for an unknown path.
pub(crate) async fn no_route(request: Request) -> Problem {
    Problem::no_route(request.uri().path())
}

/// Answers requests with a method that the path does not have.
pub(crate) async fn no_method(request: Request) -> Problem {
    Problem::method_not_allowed(request.method().as_str(), request.uri().path())
}

/// A JSON response or an error: what most handlers return.
pub(crate) type JsonAnswer<T> = Answer<Json<T>>;
