//! A server that takes data by POST, with a token or a login.

use std::io::{self, Error};

use qb_fetch::reqwest::{Client, Url};

use crate::authorization::authorize;

/// Reads an address that may stand in configuration files and logs.
pub(crate) fn public_url(text: &str) -> io::Result<Url> {
    let url = Url::parse(text).map_err(|e| Error::other(format!("invalid URL: {e}")))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(Error::other("the URL must not contain credentials: put them into the token file"));
    }
    Ok(url)
}

pub(crate) struct Post {
    client: Client,
    url: Url,
    secret: String,
}

impl Post {
    /// `secret` is empty, a bearer token, `USER:PASSWORD`, or a scheme with its token such as `Splunk 1234`. `trust` holds
    /// the certificates of the server's own authority as PEM, or nothing.
    pub(crate) fn new(url: Url, secret: &str, trust: &str) -> io::Result<Self> {
        let secret = secret.trim_start_matches('\u{feff}').trim().to_owned();
        if !["http", "https"].contains(&url.scheme()) {
            return Err(Error::other(format!("unsupported URL scheme {}: use https://", url.scheme())));
        }
        if secret.contains(char::is_control) {
            return Err(Error::other("the token must be one line"));
        }
        Ok(Self { client: qb_fetch::client(trust).map_err(Error::other)?, url, secret })
    }

    /// Sends a body, and fails unless the server accepts it. The answer's text is left out: servers repeat tokens in it.
    pub(crate) async fn send(&self, headers: &[(&str, &str)], body: Vec<u8>) -> io::Result<()> {
        let request = headers
            .iter()
            .fold(self.client.post(self.url.clone()), |request, (name, value)| request.header(*name, *value));
        let request = match self.secret.split_once(':') {
            _ if self.secret.is_empty() => request,
            Some((user, password)) if !user.contains(' ') => request.basic_auth(user, Some(password)),
            _ if self.secret.contains(' ') => authorize(request, &self.secret)?,
            _ => authorize(request, &format!("Bearer {}", self.secret))?,
        };
        let answer = crate::answer::send(request.body(body)).await?;
        if answer.status.is_success() { Ok(()) } else { Err(Error::other(answer.refusal(None).text)) }
    }
}
