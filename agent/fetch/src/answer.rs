//! Interprets answers without the file: redirects, refusals, and broken connections. Pure, but for the HTTP library's
//! own errors and the time that a requested pause is counted from.

use std::error::Error as _;
use std::io;
use std::time::{Duration, SystemTime};

use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{StatusCode, Url};

use crate::error::{ErrorKind, FetchError, printable};
use crate::mirror::host;
use crate::outbound;
use crate::retry::{Failure, Temporary, is_temporary, retry_after};

/// The address to which an answer redirects. A redirect from https to http is refused.
pub(crate) fn redirect(from: &Url, location: Option<&str>) -> Result<Url, FetchError> {
    let refused = |reason: String| {
        FetchError::refused(
            from,
            reason,
            "open the URL in a browser: a captive portal may be intercepting it",
        )
    };
    let to = location.and_then(|location| from.join(location).ok());
    let mut to =
        to.ok_or_else(|| refused("the server sent a redirect without a valid location".to_owned()))?;
    if !matches!((from.scheme(), to.scheme()), (_, "https") | ("http", "http")) {
        return Err(refused(format!("the server redirects to {}, which is not encrypted", printable(&to))));
    }
    // A login there would be the choice of the server, not of this computer's owner.
    let _ = to.set_username("");
    let _ = to.set_password(None);
    Ok(to)
}

/// The pause that an answer asks for.
pub fn requested_pause(headers: &HeaderMap) -> Option<Duration> {
    retry_after(headers.get(RETRY_AFTER)?.to_str().ok()?, SystemTime::now())
}

/// Why a server does not give a file, by the status of its answer.
pub(crate) fn refusal(url: &Url, status: StatusCode, after: Option<Duration>) -> Failure {
    let login = format!("`docker login {0}` or `podman login {0}`, then run this again", host(url));
    let (reason, remedy) = match status.as_u16() {
        401 => ("the server asks for a login".to_owned(), login),
        403 => ("the server refuses access".to_owned(), login),
        404 | 410 => (
            "the server does not have it".to_owned(),
            "check the name and version; if you use a mirror, check that it has the file".to_owned(),
        ),
        407 => ("the proxy asks for a login".to_owned(), PROXY_LOGIN.to_owned()),
        429 => (
            "the server's rate limit was reached (429 Too Many Requests)".to_owned(),
            format!("wait, or use a mirror; registries allow more after `docker login {}`", host(url)),
        ),
        _ => (
            format!("the server answers {status}"),
            "try again later: the download resumes where it stopped".to_owned(),
        ),
    };
    if is_temporary(status.as_u16()) {
        let error = FetchError::new(ErrorKind::Unreachable, printable(url), reason, remedy);
        return Failure::Temporary(Temporary { error, after, connected: true });
    }
    FetchError::refused(url, reason, remedy).into()
}

const PROXY_LOGIN: &str = "put it into HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT";

/// Explains why there is no answer, or why it broke off. The library's own text would print the address with its
/// query, which can be secret.
pub(crate) fn connection_error(url: &Url, error: &reqwest::Error) -> Failure {
    let unreachable = |reason: &str, remedy: &str| {
        FetchError::new(ErrorKind::Unreachable, printable(url), reason.to_owned(), remedy.to_owned())
    };
    let mut cause = "the connection was interrupted".to_owned();
    let mut next = error.source();
    while let Some(source) = next {
        if let Some(tls) = tls_error(source) {
            return certificate(url, tls);
        }
        cause = source.to_string();
        next = source.source();
    }
    if let Some(why) = outbound::configured_proxy().and_then(|_| outbound::proxy_failure(error)) {
        let failed = unreachable(&why, "correct the proxy or its settings, or use a mirror");
        return Failure::Temporary(Temporary { error: failed, after: None, connected: !error.is_connect() });
    }
    if cause.contains("proxy auth") {
        return unreachable("the proxy asks for a login", PROXY_LOGIN).into();
    }
    if error.is_timeout() {
        cause = "the server does not answer in time".to_owned();
    }
    let remedy = if error.is_connect() {
        "check the network, and HTTPS_PROXY if there is a proxy; `--mirror HOST` uses a mirror"
    } else {
        "run it again: the download resumes where it stopped"
    };
    Failure::Temporary(Temporary {
        error: unreachable(&cause, remedy),
        after: None,
        connected: !error.is_connect(),
    })
}

/// The error of TLS inside of an error, which the system's errors do not name as their source.
fn tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let inner = || error.downcast_ref::<io::Error>()?.get_ref();
    error.downcast_ref().or_else(|| tls_error(inner()?))
}

fn certificate(url: &Url, error: &rustls::Error) -> Failure {
    use rustls::{CertificateError, Error};
    let (reason, remedy) = match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => (
            "its certificate is signed by a certificate authority that this computer does not trust"
                .to_owned(),
            "add the certificate authority to the system's trust store, or set SSL_CERT_FILE",
        ),
        Error::InvalidCertificate(why) => {
            (format!("its certificate is not valid: {why}"), "check this computer's clock, and the address")
        }
        error => (format!("the TLS connection failed: {error}"), "check the address and the proxy"),
    };
    FetchError::refused(url, reason, remedy).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_lead_to_addresses_that_are_as_safe() {
        for (from, location, to) in [
            ("https://a/b/c", Some("https://d/e?s=1"), Ok("https://d/e?s=1")),
            ("https://a/b/c", Some("/e"), Ok("https://a/e")),
            ("https://a/b/c", Some("e"), Ok("https://a/b/e")),
            ("https://a/b/c", Some("//d/e"), Ok("https://d/e")),
            ("http://a/b", Some("http://d/"), Ok("http://d/")),
            ("http://a/b", Some("https://me:pw@d/"), Ok("https://d/")),
            ("https://a/b", Some("http://d/?secret"), Err("redirects to http://d/, which is not encrypted")),
            ("https://a/b", Some("file:///etc/passwd"), Err("not encrypted")),
            ("https://a/b", None, Err("without a valid location")),
        ] {
            match (redirect(&Url::parse(from).unwrap(), location), to) {
                (Ok(url), Ok(to)) => assert_eq!(url.as_str(), to),
                (Err(error), Err(reason)) => assert!(error.reason.contains(reason), "{error}"),
                (got, _) => panic!("{from} {location:?}: {got:?}"),
            }
        }
    }

    #[test]
    fn refusals_say_what_to_do() {
        let url = Url::parse("https://quay.io:8443/v2/a?secret").unwrap();
        for (status, temporary, reason, remedy) in [
            (401, false, "asks for a login", "docker login quay.io:8443"),
            (403, false, "refuses access", "docker login"),
            (404, false, "does not have it", "check the name and version"),
            (407, false, "proxy", "HTTPS_PROXY"),
            (429, true, "rate limit", "docker login"),
            (503, true, "503 Service Unavailable", "resumes"),
            (501, false, "501", "later"),
        ] {
            let (error, passes) = match refusal(&url, StatusCode::from_u16(status).unwrap(), None) {
                Failure::Final(error) => (error, false),
                Failure::Temporary(temporary) => (temporary.error, true),
            };
            assert_eq!(passes, temporary, "{status}");
            assert!(error.reason.contains(reason) && error.remedy.contains(remedy), "{error:?}");
            assert!(!error.subject.contains("secret"));
        }
    }
}
