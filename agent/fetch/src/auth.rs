//! Authentication: answers a server's challenge with a login or a token. Each server gets its own `Authorization`
//! header, and only after it answered 401. A redirect to another server takes no header along.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use secrecy::{ExposeSecret as _, SecretString};
use serde::Deserialize;

use crate::answer::{connection_error, refusal, requested_pause};
use crate::challenge::{self, Challenge};
use crate::credentials::{Login, LoginFile, LoginSource};
use crate::error::{FetchError, printable};
use crate::helper;
use crate::hosts::{self, HostPattern};
use crate::mirror::{host, is_loopback};
use crate::retry::Failure;

/// Bytes of an answer with a token.
const TOKEN_BYTES: usize = 256 * 1024;

/// See the module.
pub(crate) struct Auth {
    /// Those that cannot be read, too.
    files: Vec<Result<LoginFile, FetchError>>,
    /// Where programs that keep logins are looked for.
    path: Option<String>,
    /// Headers by server and by what they are for.
    headers: Mutex<BTreeMap<(String, String), HeaderValue>>,
    /// Logins that could not be used, by the same.
    problems: Mutex<BTreeMap<(String, String), FetchError>>,
}

#[derive(Deserialize)]
struct Token {
    token: Option<SecretString>,
    /// The same by the name of OAuth 2; some servers send both.
    access_token: Option<SecretString>,
}

impl Auth {
    pub(crate) fn new(files: Vec<Result<LoginFile, FetchError>>, path: Option<String>) -> Self {
        Self { files, path, headers: Mutex::default(), problems: Mutex::default() }
    }

    /// Adds the `Authorization` header that was made for this server, if there is one.
    pub(crate) fn add_header(&self, request: RequestBuilder, url: &Url, repository: &str) -> RequestBuilder {
        let headers = self.headers.lock().unwrap_or_else(PoisonError::into_inner);
        match headers.get(&key(url, repository)) {
            Some(header) => request.header(AUTHORIZATION, header.clone()),
            None => request,
        }
    }

    /// Answers the challenge of a server that answered 401. Returns whether there is a new header, with which the
    /// request can be repeated. `repository` is an image's path in the registry, or empty.
    pub(crate) async fn authenticate(
        &self,
        client: &Client,
        hosts: Option<&[HostPattern]>,
        url: &Url,
        headers: &HeaderMap,
        repository: &str,
    ) -> Result<bool, Failure> {
        let asked = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let header = match challenge::choose(asked) {
            None => return Ok(false),
            Some(Challenge::Basic) => match self.login(url, repository).await {
                Some(Login::Password { user, password }) => basic(&user, &password),
                _ => return Ok(false),
            },
            Some(Challenge::Bearer { realm, service, scope }) => {
                let pull = || (!repository.is_empty()).then(|| format!("repository:{repository}:pull"));
                let scope = scope.or_else(pull);
                let refused = || {
                    let reason = "the registry does not name an https token endpoint";
                    FetchError::refused(url, reason, "check the registry's address, or use a mirror")
                };
                let from =
                    challenge::token_url(&realm, service.as_deref(), scope.as_deref()).ok_or_else(refused)?;
                if !is_private(&from) && is_private(url) {
                    return Err(refused().into());
                }
                hosts::check(hosts, &from)?;
                let login = self.login(url, repository).await;
                token(client, url, &from, login).await?
            }
        };
        let Some(mut header) = header else { return Ok(false) };
        header.set_sensitive(true);
        self.headers.lock().unwrap_or_else(PoisonError::into_inner).insert(key(url, repository), header);
        Ok(true)
    }

    /// The login for a server, of the first file that has one. A login that cannot be read or used is none, since
    /// most servers give public files to everybody; [`Auth::refusal`] reports it if this one does not.
    async fn login(&self, url: &Url, repository: &str) -> Option<Login> {
        let path = if repository.is_empty() { url.path() } else { repository }.trim_matches('/');
        for file in &self.files {
            let found = match file.as_ref().map(|file| file.find(&host(url), path)) {
                Ok(None) => continue,
                Ok(Some(LoginSource::Login(login))) => Ok(Some(login)),
                Ok(Some(LoginSource::Helper { name, server, otherwise })) => {
                    let answer = helper::fetch_login(&name, &server, self.path.as_deref()).await;
                    answer.map(|login| login.or(otherwise))
                }
                Err(error) => Err(error.clone()),
            };
            let problem = match found {
                Ok(None) => continue,
                Ok(Some(login)) if is_private(url) => return Some(login),
                Ok(Some(_)) => {
                    let reason = "the server asks for a login, which http would send unencrypted";
                    FetchError::refused(url, reason, "use its https address")
                }
                Err(error) => error,
            };
            let mut problems = self.problems.lock().unwrap_or_else(PoisonError::into_inner);
            problems.entry(key(url, repository)).or_insert(problem);
        }
        None
    }

    /// Why a server refuses: because of a login that could not be used, if there is one.
    pub(crate) fn refusal(
        &self,
        url: &Url,
        repository: &str,
        status: StatusCode,
        after: Option<Duration>,
    ) -> Failure {
        let problems = self.problems.lock().unwrap_or_else(PoisonError::into_inner);
        match problems.get(&key(url, repository)) {
            Some(problem) if matches!(status.as_u16(), 401 | 403) => problem.clone().into(),
            _ => refusal(url, status, after),
        }
    }
}

fn key(url: &Url, repository: &str) -> (String, String) {
    (url.origin().ascii_serialization(), repository.to_owned())
}

/// Whether the connection is encrypted, or stays on this computer.
fn is_private(url: &Url) -> bool {
    url.scheme() == "https" || is_loopback(url)
}

/// None if the login cannot stand in a header.
fn basic(user: &str, password: &SecretString) -> Option<HeaderValue> {
    let text = STANDARD.encode(format!("{user}:{}", password.expose_secret()));
    HeaderValue::from_str(&format!("Basic {text}")).ok()
}

/// Fetches a token for a registry. Redirects are not followed: the login is for this address alone.
async fn token(
    client: &Client,
    registry: &Url,
    from: &Url,
    login: Option<Login>,
) -> Result<Option<HeaderValue>, Failure> {
    let is_known = login.is_some();
    let request = match login {
        None => client.get(from.clone()),
        Some(Login::Password { user, password }) => match basic(&user, &password) {
            Some(header) => client.get(from.clone()).header(AUTHORIZATION, header),
            None => return Ok(None),
        },
        Some(Login::Identity(identity)) => exchange(client, from, &identity),
    };
    let answer = request.send().await.map_err(|e| connection_error(from, &e))?;
    let status = answer.status();
    if matches!(status.as_u16(), 400 | 401 | 403) {
        if !is_known {
            return Ok(None);
        }
        let reason = format!("{} refuses the login for {}", printable(from), host(registry));
        let remedy = format!("log in again with `docker login {}`", host(registry));
        return Err(FetchError::refused(registry, reason, remedy).into());
    }
    if !status.is_success() {
        return Err(refusal(from, status, requested_pause(answer.headers())));
    }
    let bytes = read(answer, TOKEN_BYTES).await.map_err(|e| connection_error(from, &e))?;
    let token = bytes.and_then(|bytes| serde_json::from_slice::<Token>(&bytes).ok());
    let token = token.and_then(|token| token.token.or(token.access_token)).ok_or_else(|| {
        let remedy = "check the registry's address, or use a mirror";
        FetchError::refused(from, "the server did not return a token", remedy)
    })?;
    // As bytes, since a header that is given as text must be ASCII.
    Ok(HeaderValue::from_bytes(format!("Bearer {}", token.expose_secret()).as_bytes()).ok())
}

/// A request that exchanges a long-lived token for a short one, by OAuth 2.
fn exchange(client: &Client, from: &Url, identity: &SecretString) -> RequestBuilder {
    let mut to = from.clone();
    to.set_query(None);
    let mut form = to.clone();
    form.query_pairs_mut()
        .extend_pairs(from.query_pairs())
        .append_pair("grant_type", "refresh_token")
        .append_pair("client_id", "qb")
        .append_pair("refresh_token", identity.expose_secret());
    let body = form.query().unwrap_or_default().to_owned();
    client.post(to).header("content-type", "application/x-www-form-urlencoded").body(body)
}

/// A small body; none if it is larger than that.
pub(crate) async fn read(mut answer: Response, limit: usize) -> Result<Option<Vec<u8>>, reqwest::Error> {
    let mut bytes = Vec::new();
    while let Some(piece) = answer.chunk().await? {
        if bytes.len() + piece.len() > limit {
            return Ok(None);
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(Some(bytes))
}
