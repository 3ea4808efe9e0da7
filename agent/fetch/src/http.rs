//! Sends requests: follows redirects, authenticates, and waits between tries. All downloads of a run share one client.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use reqwest::header::{ACCEPT, IF_RANGE, LOCATION, RANGE};
use reqwest::{Client, Response, StatusCode, Url};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::answer::{connection_error, redirect, requested_pause};
use crate::auth::{Auth, read};
use crate::error::FetchError;
use crate::hosts::{self, HostPattern};
use crate::outbound;
use crate::progress::{Change, Meter};
use crate::proxy::Proxies;
use crate::retry::{Failure, Tries};

/// Addresses that one request is redirected to.
const REDIRECTS: usize = 10;
/// Longest time to connect.
const CONNECT: Duration = Duration::from_secs(20);
/// Longest silence of a server, before and within an answer.
const SILENCE: Duration = Duration::from_secs(60);

/// Waits for a while: a timer, which tests replace.
pub type Pause = Arc<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>;

/// See the module.
pub(crate) struct Http {
    client: Client,
    auth: Auth,
    hosts: Option<Vec<HostPattern>>,
    pause: Pause,
}

/// A request for a file or a part of it.
pub(crate) struct Request<'a> {
    pub(crate) url: &'a Url,
    /// An image's path in its registry; empty for a file.
    pub(crate) repository: &'a str,
    /// The kinds of documents that are wanted; empty for all.
    pub(crate) accept: &'static str,
    /// The first byte.
    pub(crate) from: u64,
    /// The version that the bytes before it are of.
    pub(crate) tag: Option<&'a str>,
}

impl Http {
    pub(crate) fn new(
        auth: Auth,
        proxies: &Proxies,
        hosts: Option<Vec<HostPattern>>,
        roots: &[PathBuf],
        pause: Pause,
    ) -> Result<Self, FetchError> {
        let fail =
            |e: reqwest::Error| FetchError::usage("the HTTP client", e.to_string(), "check HTTPS_PROXY");
        let builder = builder(tls(RootCertStore::empty(), roots)?, proxies).map_err(fail)?;
        let client = builder.read_timeout(SILENCE).build().map_err(fail)?;
        Ok(Self { client, auth, hosts, pause })
    }

    /// One try: the answer with the file or a part of it, from wherever the server redirects to.
    pub(crate) async fn get(&self, request: &Request<'_>) -> Result<Response, Failure> {
        let (mut url, mut redirects, mut authenticated) = (request.url.clone(), 0, false);
        let hosts = self.hosts.as_deref();
        loop {
            hosts::check(hosts, &url)?;
            let answer = self.send(request, &url).await.map_err(|e| connection_error(&url, &e))?;
            let (status, headers) = (answer.status(), answer.headers());
            match status {
                StatusCode::OK | StatusCode::PARTIAL_CONTENT => return Ok(answer),
                StatusCode::RANGE_NOT_SATISFIABLE if request.from > 0 => return Ok(answer),
                _ if status.is_redirection() => {
                    redirects += 1;
                    if redirects > REDIRECTS {
                        let reason = format!("the server redirects more than {REDIRECTS} times");
                        let remedy = "check the address, or use a mirror";
                        return Err(FetchError::refused(request.url, reason, remedy).into());
                    }
                    url = redirect(&url, headers.get(LOCATION).and_then(|to| to.to_str().ok()))?;
                    authenticated = false;
                }
                StatusCode::UNAUTHORIZED if !authenticated => {
                    authenticated = true;
                    if !self.auth.authenticate(&self.client, hosts, &url, headers, request.repository).await?
                    {
                        return Err(self.auth.refusal(&url, request.repository, status, None));
                    }
                }
                _ => {
                    let pause = requested_pause(headers);
                    return Err(self.auth.refusal(&url, request.repository, status, pause));
                }
            }
        }
    }

    /// Sends a request to an address that it was redirected to.
    async fn send(&self, request: &Request<'_>, url: &Url) -> reqwest::Result<Response> {
        let mut outgoing = self.auth.add_header(self.client.get(url.clone()), url, request.repository);
        if !request.accept.is_empty() {
            outgoing = outgoing.header(ACCEPT, request.accept);
        }
        if request.from > 0 {
            outgoing = outgoing.header(RANGE, format!("bytes={}-", request.from));
            if let Some(tag) = request.tag {
                outgoing = outgoing.header(IF_RANGE, tag);
            }
        }
        outgoing.send().await
    }

    /// Downloads a small document, with as many tries as `retry.rs` allows.
    pub(crate) async fn document(
        &self,
        request: &Request<'_>,
        limit: usize,
        meter: &Meter<'_>,
    ) -> Result<Vec<u8>, FetchError> {
        let mut tries = Tries::default();
        loop {
            let read = match self.get(request).await {
                Ok(answer) => read(answer, limit).await.map_err(|e| connection_error(request.url, &e)),
                Err(failure) => Err(failure),
            };
            match read {
                Ok(Some(bytes)) => return Ok(bytes),
                Ok(None) => {
                    let reason = format!("the document has more than {limit} bytes");
                    return Err(FetchError::mismatch(request.url, reason, "check the image's name"));
                }
                Err(failure) => self.wait(&mut tries, failure, false, meter).await?,
            }
        }
    }

    /// Waits until the next try. Returns the error if there is none.
    pub(crate) async fn wait(
        &self,
        tries: &mut Tries,
        failure: Failure,
        progress: bool,
        meter: &Meter<'_>,
    ) -> Result<(), FetchError> {
        let reason = match &failure {
            Failure::Temporary(temporary) => temporary.error.to_string(),
            Failure::Final(_) => String::new(),
        };
        let pause = tries.next(failure, progress)?;
        meter.notify(Change::Waiting { pause, reason: &reason });
        self.pause(pause).await;
        Ok(())
    }

    pub(crate) async fn pause(&self, pause: Duration) {
        (self.pause)(pause).await;
    }
}

/// TLS with the certificates of this computer, or those of `SSL_CERT_FILE`, the configured ones, and those in further files.
fn tls(mut roots: RootCertStore, files: &[PathBuf]) -> Result<ClientConfig, FetchError> {
    // One that cannot be read is left out, as everywhere.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots.add_parsable_certificates(outbound::authorities());
    for file in files {
        let error = |reason: String| {
            FetchError::usage(
                file.display().to_string(),
                reason,
                "specify a file with PEM certificates, saved as UTF-8",
            )
        };
        let pem = crate::small_file::read(file).map_err(|e| error(e.to_string()))?;
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
        let certificates = certificates.map_err(|e| error(e.to_string()))?;
        if certificates.is_empty() || roots.add_parsable_certificates(certificates).0 == 0 {
            return Err(error("it holds no certificate".to_owned()));
        }
    }
    #[expect(deprecated, reason = "ring has no post-quantum key exchange: see docs/limits.md")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| FetchError::usage("TLS", e.to_string(), "install another build of qb"))?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// A client for other work than downloads, with the same proxies and authorities, and those in the text `pem`. It follows
/// no redirects, and only connecting has a time limit.
///
/// # Errors
/// A variable for proxies is wrong, or `pem` is not empty and has no certificate.
pub fn client(pem: &str) -> Result<Client, FetchError> {
    let fail = |e: reqwest::Error| FetchError::usage("the HTTP client", e.to_string(), "check HTTPS_PROXY");
    let proxies = Proxies::choose(outbound::configured_proxy(), &|name| std::env::var(name).ok())?;
    builder(tls_config(pem)?, &proxies).and_then(reqwest::ClientBuilder::build).map_err(fail)
}

/// The TLS settings of such a client, for other protocols.
///
/// # Errors
/// `pem` is not empty and has no certificate.
pub fn tls_config(pem: &str) -> Result<ClientConfig, FetchError> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten()).0 == 0
        && !pem.is_empty()
    {
        return Err(FetchError::usage(
            "the server's certificate authority",
            "it holds no certificate",
            "specify a file with PEM certificates",
        ));
    }
    tls(roots, &[])
}

/// The cause of an error of such a client, without the address, which may hold a secret.
pub fn failure(error: reqwest::Error) -> std::io::Error {
    if let Some(why) = outbound::proxy_failure(&error) {
        return std::io::Error::other(why);
    }
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    with_remedy(&causes.last().map(ToString::to_string).unwrap_or_default())
}

/// Why a connection failed, with what helps if that is the server's certificate.
pub fn with_remedy(cause: &str) -> std::io::Error {
    let remedy = match outbound::configured_proxy() {
        _ if !cause.contains("certificate") => "",
        Some(_) => {
            "; specify its certificate authority with --trust FILE, or that of a proxy that inspects TLS with proxy_ca"
        }
        None => "; specify its certificate authority with --trust FILE",
    };
    std::io::Error::other(format!("{cause}{remedy}"))
}

fn builder(tls: ClientConfig, proxies: &Proxies) -> reqwest::Result<reqwest::ClientBuilder> {
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(concat!("qb/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT)
        .no_proxy();
    Ok(proxies.for_client()?.into_iter().fold(builder, reqwest::ClientBuilder::proxy))
}
