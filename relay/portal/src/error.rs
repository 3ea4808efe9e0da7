//! Constructors of [`Problem`]: what went wrong, with which value, and what to do about it. Texts that come from a
//! request are shortened and escaped.

use std::fmt::Display;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::limits::{MESSAGE_CHARS, SHOWN_CHARS};
use crate::suggest;
use crate::view::Problem;

/// The result of a request: a value, or the error that the client gets.
pub type Answer<T> = Result<T, Problem>;

/// The content type of every error.
pub const PROBLEM_TYPE: &str = "application/problem+json";

/// Declares the error codes as constants, and the table of all of them.
macro_rules! codes {
    ($(#[doc = $meaning:literal] $name:ident: &str = $code:literal, $status:literal;)*) => {
        $(#[doc = $meaning] pub const $name: &str = $code;)*

        /// Every code with its HTTP status and its meaning.
        pub const ALL: &[(&str, u16, &str)] = &[$(($code, $status, $meaning)),*];
    };
}

/// The codes of the API's own errors. They never change, because scripts compare them. A site adds the codes of its
/// reasons to reject an intent.
pub mod code {
    codes! {
        /// Nothing has this name.
        NOT_FOUND: &str = "not_found", 404;
        /// Several things have names that begin like this.
        AMBIGUOUS: &str = "ambiguous", 409;
        /// A parameter, a field or the body is not valid.
        BAD_FIELD: &str = "bad_field", 400;
        /// The API has no such path.
        NO_ROUTE: &str = "no_route", 404;
        /// The path does not support this method.
        METHOD: &str = "method_not_allowed", 405;
        /// The body is too large.
        TOO_LARGE: &str = "too_large", 413;
        /// The body has the wrong content type.
        CONTENT_TYPE: &str = "content_type", 415;
        /// The body did not arrive in time.
        SLOW_BODY: &str = "slow_body", 408;
        /// The request has no session, or one that this door does not know.
        UNAUTHORIZED: &str = "unauthorized", 401;
        /// The session has expired, or its key or role was changed.
        SESSION_ENDED: &str = "session_ended", 401;
        /// The nonce of the login was not issued by this door, was used, or has expired.
        LOGIN_NONCE: &str = "login_nonce", 422;
        /// The login was signed for another door.
        LOGIN_ORIGIN: &str = "login_origin", 422;
        /// This door needs no login.
        NO_LOGIN: &str = "no_login", 404;
        /// The administrator's role does not permit this.
        ROLE: &str = "role", 403;
        /// The class of the session's key does not permit this.
        KEY_CLASS: &str = "key_class", 403;
        /// A relay requested something that a site does not send over a link.
        RELAY_LINK: &str = "relay_link", 403;
        /// The invitation link is damaged, has expired, was used, or its inviter is no longer an owner.
        JOIN_LINK: &str = "join_link", 403;
        /// The request came from a web page of another origin.
        ORIGIN: &str = "origin", 403;
        /// The header `Host` names a host that this door does not serve.
        HOST: &str = "host", 421;
        /// The path only accepts upgrades to a tunnel.
        NOT_A_TUNNEL: &str = "not_a_tunnel", 426;
        /// The site refused the request and changed nothing.
        REFUSED: &str = "refused", 422;
        /// The entry does not continue the head of the fleet log.
        FLEET_HEAD: &str = "fleet_head", 409;
        /// The entry breaks a rule of the fleet.
        FLEET_ENTRY: &str = "fleet_entry", 422;
        /// A limit of connections, streams or uploads is reached. `Retry-After` says when to try again.
        BUSY: &str = "busy", 503;
        /// The door cannot answer this at the moment.
        UNAVAILABLE: &str = "unavailable", 503;
        /// There was no answer in time. The request may have had an effect.
        TIMED_OUT: &str = "timed_out", 504;
        /// The program failed. Its log has details.
        INTERNAL: &str = "internal", 500;
    }
}

/// A text from a request, safe to show: quoted, with control characters escaped, and shortened.
pub fn shown(text: &str) -> String {
    let cut: String = text.chars().take(SHOWN_CHARS).collect();
    let more = if cut.len() < text.len() { "..." } else { "" };
    format!("{cut:?}{more}")
}

/// A message that may contain a text from a request: shortened, with invisible characters escaped, such as those that
/// reverse the direction of writing.
fn visible(text: &str) -> String {
    let plain = |c: char| matches!(c, '"' | '\'' | '\\');
    let escape = |c: char| {
        if plain(c) { c.to_string() } else { c.escape_debug().to_string() }
    };
    text.chars().take(MESSAGE_CHARS).map(escape).collect()
}

impl Problem {
    /// A problem with all its parts.
    pub fn new(
        code: &str,
        status: StatusCode,
        title: &str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            code: code.to_owned(),
            status: status.as_u16(),
            title: title.to_owned(),
            detail: detail.into(),
            remedy: Some(remedy.into()),
        }
    }

    /// Nothing of this `kind` is called `name`. Similar names among the `known` ones are suggested; the command `remedy`
    /// shows all.
    pub fn not_found<S: AsRef<str>>(kind: &str, name: &str, known: &[S], remedy: &str) -> Self {
        let near = suggest::nearest(name, known);
        let detail = if near.is_empty() {
            format!("There is no {kind} {}.", shown(name))
        } else {
            format!("There is no {kind} {}. Similar names: {}.", shown(name), suggest::list(&near))
        };
        Self::new(code::NOT_FOUND, StatusCode::NOT_FOUND, "Not found", detail, remedy)
    }

    /// Several things of this `kind` have names that begin with `name`.
    pub fn ambiguous<S: AsRef<str>>(kind: &str, name: &str, matches: &[S]) -> Self {
        let detail =
            format!("{} matches {} {kind}s: {}.", shown(name), matches.len(), suggest::list(matches));
        Self::new(code::AMBIGUOUS, StatusCode::CONFLICT, "Ambiguous", detail, "give the full name")
    }

    /// The value of a field or parameter does not follow the `rule`.
    pub fn bad_field(field: &str, value: &str, rule: impl Display, remedy: &str) -> Self {
        let detail = format!("{field} is {}; it must be {rule}.", shown(value));
        Self::new(code::BAD_FIELD, StatusCode::BAD_REQUEST, "Bad request", detail, remedy)
    }

    /// A body or query cannot be parsed; `why` names the place and the value.
    pub fn malformed(what: &str, why: impl Display, remedy: &str) -> Self {
        let why = visible(&why.to_string());
        let detail = format!("{what} cannot be read: {why}.");
        Self::new(code::BAD_FIELD, StatusCode::BAD_REQUEST, "Bad request", detail, remedy)
    }

    /// The API has no such path.
    pub fn no_route(path: &str) -> Self {
        let detail = format!("There is no path {}.", shown(path));
        let remedy = "GET /v1/openapi.json lists all paths";
        Self::new(code::NO_ROUTE, StatusCode::NOT_FOUND, "Not found", detail, remedy)
    }

    /// The path does not support the method.
    pub fn method_not_allowed(method: &str, path: &str) -> Self {
        let detail = format!("{} does not support the method {}.", shown(path), shown(method));
        let remedy = "GET /v1/openapi.json lists all methods";
        let status = StatusCode::METHOD_NOT_ALLOWED;
        Self::new(code::METHOD, status, "Method not allowed", detail, remedy)
    }

    /// A body has more than `limit` bytes.
    pub fn too_large(what: &str, limit: u64) -> Self {
        let detail = format!("{what} has more than {limit} bytes.");
        let remedy = format!("send at most {limit} bytes");
        let status = StatusCode::PAYLOAD_TOO_LARGE;
        Self::new(code::TOO_LARGE, status, "Too large", detail, remedy)
    }

    /// A body has the content type `found`, or none.
    pub fn content_type(found: Option<&str>, wanted: &str) -> Self {
        let found = found.map_or_else(|| "missing".to_owned(), shown);
        let detail = format!("Content-Type is {found}; it must be {wanted}.");
        let remedy = format!("send the header Content-Type: {wanted}");
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        Self::new(code::CONTENT_TYPE, status, "Wrong content type", detail, remedy)
    }

    /// A body did not arrive in time.
    pub fn slow_body(what: &str, seconds: u64) -> Self {
        let detail = format!("{what} did not arrive within {seconds} s.");
        let remedy = "try again over a faster connection, or at a node of the site";
        let status = StatusCode::REQUEST_TIMEOUT;
        Self::new(code::SLOW_BODY, status, "Too slow", detail, remedy)
    }

    /// The request has no session, or one that the door does not know.
    pub fn unauthorized(detail: &str) -> Self {
        let remedy = "log in: GET /v1/login, sign the answer, POST /v1/login";
        Self::new(code::UNAUTHORIZED, StatusCode::UNAUTHORIZED, "No session", detail, remedy)
    }

    /// The session has expired, or its administrator, key or role was changed.
    pub fn session_ended(why: &str) -> Self {
        let remedy = "log in again: GET /v1/login, sign the answer, POST /v1/login";
        Self::new(code::SESSION_ENDED, StatusCode::UNAUTHORIZED, "Session ended", why, remedy)
    }

    /// The administrator's role does not permit this.
    pub fn role(what: &str, have: &str, need: &str) -> Self {
        let detail = format!("{what} needs the role {need}; this session has {have}.");
        let remedy = format!("log in as an {need}");
        Self::new(code::ROLE, StatusCode::FORBIDDEN, "Refused", detail, remedy)
    }

    /// The site refused the request for a reason with its own code, and changed nothing.
    pub fn refused(code: &str, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(code, StatusCode::UNPROCESSABLE_ENTITY, "Refused", detail, remedy)
    }

    /// A limit is reached: the door already has `limit` of `what`.
    pub fn busy(what: &str, limit: usize) -> Self {
        let detail = format!("This door has reached its limit of {limit} {what}.");
        let remedy = "try again in a few seconds, or at another node";
        Self::new(code::BUSY, StatusCode::SERVICE_UNAVAILABLE, "Busy", detail, remedy)
    }

    /// The door cannot provide `what` at the moment, because of `why`.
    pub fn unavailable(what: &str, why: impl Display, remedy: &str) -> Self {
        let detail = format!("{what}: {why}.");
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::new(code::UNAVAILABLE, status, "Not available now", detail, remedy)
    }

    /// There was no answer in time.
    pub fn timed_out(what: &str, seconds: u64) -> Self {
        let detail =
            format!("{what} gave no answer within {seconds} s. The request may still have an effect.");
        let remedy = "check the outcome before you send it again: qb intent list";
        Self::new(code::TIMED_OUT, StatusCode::GATEWAY_TIMEOUT, "No answer", detail, remedy)
    }

    /// An error of this program: `what` failed. The log of the node has details.
    pub fn internal(what: &str) -> Self {
        let remedy = "qb node logs NODE qb-agent, for the node that answers";
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Self::new(code::INTERNAL, status, "Failed", format!("{what} failed."), remedy)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        // Strings and numbers can always be serialized.
        let body = serde_json::to_vec(&self).unwrap_or_default();
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_TYPE));
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if self.code == code::BUSY {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("2"));
        }
        response
    }
}
