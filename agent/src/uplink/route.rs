//! How this machine connects to relays: proxy, credentials and TLS settings from the agent's options.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_fetch::outbound;
use qb_link::dial::{SYSTEM_BUNDLES, Target};
use qb_link::{DialConfig, OuterTls, Proxy};
use rustls::ClientConfig;
use zeroize::Zeroizing;

use crate::context::config::{Config, RelayTls};
use crate::context::files::{self, FileError};

/// Most bytes of a file of root certificates.
const ROOTS_BYTES: u64 = 8 * 1024 * 1024;
/// Most bytes of a user and a password.
const AUTH_BYTES: u64 = 1_024;

/// Why the options for relays are rejected.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    /// The proxy's address is invalid.
    #[error("--relay-proxy: {0:?} is not http://HOST:PORT; credentials go into --relay-proxy-auth FILE")]
    Proxy(String),
    /// The file with the proxy's credentials cannot be read.
    #[error("--relay-proxy-auth: {0}")]
    File(#[from] FileError),
    /// The file of certificate authorities cannot be read.
    #[error("--relay-ca: {0}")]
    Ca(FileError),
    /// That file contains no certificates.
    #[error("--relay-ca: {0} must hold certificates as PEM")]
    NoCa(PathBuf),
    /// The file of credentials does not contain a user and a password.
    #[error("--relay-proxy-auth: {0} must hold one line, USER:PASSWORD")]
    Credentials(PathBuf),
}

/// Proxy and TLS settings for connections to relays.
#[derive(Debug, Clone)]
pub struct RelayRoute {
    proxy: Option<Proxy>,
    outer: OuterTls,
}

impl RelayRoute {
    /// Reads the settings from the agent's options.
    ///
    /// # Errors
    /// An option is invalid, or a file cannot be read.
    pub fn open(config: &Config) -> Result<Self, RouteError> {
        let proxy = match &config.relay_proxy {
            Some(url) => Some(proxy(url, config.relay_proxy_auth.as_deref())?),
            None => None,
        };
        let outer = match (&config.relay_ca, config.relay_outer_tls) {
            (Some(path), _) => own_issuers(path)?,
            (None, RelayTls::Webpki) => OuterTls::public(),
            (None, RelayTls::System) => machine(),
            (None, RelayTls::Any) => OuterTls::Any,
        };
        Ok(Self { proxy, outer: with_company_authorities(outer) })
    }

    /// The settings for the connection to one relay.
    pub fn dial(&self, url: &str) -> DialConfig {
        let proxy = self.proxy.clone().or_else(|| general_proxy(url));
        DialConfig { url: url.to_owned(), proxy, outer: self.outer.clone() }
    }
}

/// The proxy for everything that leaves the site, unless this relay is an exception.
fn general_proxy(url: &str) -> Option<Proxy> {
    let target = Target::parse(url).ok()?;
    let proxy = outbound::proxy_for(&target.host, target.port)?;
    let (host, port) = proxy.address();
    let authorization = proxy.authorization().map(|value| Zeroizing::new(value.to_owned()));
    Some(Proxy { host: host.to_owned(), port, authorization })
}

/// Adds the certificate authorities of `proxy_ca`.
fn with_company_authorities(mut outer: OuterTls) -> OuterTls {
    if let OuterTls::Roots(roots) = &mut outer {
        Arc::make_mut(roots).add_parsable_certificates(outbound::authorities());
    }
    outer
}

/// The certificate authorities that this machine trusts. May be empty: relays on the same machine need none,
/// and others then fail in the TLS handshake.
fn machine() -> OuterTls {
    let pem = SYSTEM_BUNDLES.iter().find_map(|path| {
        let read = files::read_bounded(Path::new(path), ROOTS_BYTES);
        read.inspect_err(|e| tracing::warn!("cannot read the system's certificate authorities: {e}"))
            .ok()
            .flatten()
    });
    OuterTls::from_pem(&pem.unwrap_or_default())
}

/// TLS with this machine's certificate authorities, for downloads that are verified by other means as well.
pub(crate) fn machine_tls() -> Result<Arc<ClientConfig>, rustls::Error> {
    let roots = match with_company_authorities(machine()) {
        OuterTls::Roots(roots) => roots,
        OuterTls::Spki(_) | OuterTls::Any => Arc::new(rustls::RootCertStore::empty()),
    };
    let provider = qb_link::certificate::provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// The certificate authorities from a file, and no others.
fn own_issuers(path: &Path) -> Result<OuterTls, RouteError> {
    let none = || RouteError::NoCa(path.to_owned());
    let pem = files::read_bounded(path, ROOTS_BYTES).map_err(RouteError::Ca)?.ok_or_else(none)?;
    // Comments between certificates may have any encoding.
    let pem = qb_model::text_file::decode(&pem).map_or(pem, String::into_bytes);
    match OuterTls::from_pem(&pem) {
        OuterTls::Roots(roots) if roots.is_empty() => Err(none()),
        outer => Ok(outer),
    }
}

fn proxy(url: &str, auth: Option<&Path>) -> Result<Proxy, RouteError> {
    let wrong = || RouteError::Proxy(url.rsplit('@').next().unwrap_or_default().chars().take(80).collect());
    let place = url.strip_prefix("http://").ok_or_else(wrong)?;
    // A relay's address must be https or on this machine, a proxy may be any host: this uses the relay's
    // parser.
    let target = Target::parse(&format!("https://{place}")).map_err(|_| wrong())?;
    let named = target.authority != target.host && target.authority != format!("[{}]", target.host);
    if !named {
        return Err(wrong());
    }
    let authorization = match auth {
        Some(path) => Some(basic(path)?),
        None => None,
    };
    Ok(Proxy { host: target.host, port: target.port, authorization })
}

fn basic(path: &Path) -> Result<Zeroizing<String>, RouteError> {
    let wrong = || RouteError::Credentials(path.to_owned());
    let bytes = Zeroizing::new(files::read_secret(path, AUTH_BYTES)?.ok_or_else(wrong)?);
    // A password that is not Unicode is sent as it is.
    let text = qb_model::text_file::decode(&bytes).map(Zeroizing::new);
    let mut line = text.as_ref().map_or(&bytes[..], |text| text.as_bytes());
    while let Some(shorter) = line.strip_suffix(b"\n") {
        line = shorter;
    }
    if !line.contains(&b':') || line.iter().any(u8::is_ascii_control) {
        return Err(wrong());
    }
    let encoded = Zeroizing::new(STANDARD.encode(line));
    Ok(Zeroizing::new(format!("Basic {}", encoded.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_issuers_are_certificates_in_a_file() {
        let path = std::env::temp_dir().join(format!("qb-ca-{}", std::process::id()));
        assert!(matches!(own_issuers(&path), Err(RouteError::NoCa(_))), "there is no file");
        for empty in [&b""[..], b"-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n"] {
            files::write_atomic(&path, empty, 0o644).unwrap();
            assert!(matches!(own_issuers(&path), Err(RouteError::NoCa(_))));
        }
        let made = rcgen::generate_simple_self_signed(vec!["relay.example".to_owned()]).unwrap();
        files::write_atomic(&path, made.cert.pem().as_bytes(), 0o644).unwrap();
        let OuterTls::Roots(roots) = own_issuers(&path).unwrap() else { panic!("issuers") };
        assert_eq!(roots.len(), 1, "these and no others");
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn a_proxy_is_a_host_and_a_port_and_never_shows_its_password() {
        let dir = std::env::temp_dir().join(format!("qb-way-{}", std::process::id()));
        files::make_dir(&dir).unwrap();
        let auth = dir.join("auth");
        files::write_atomic(&auth, b"mira:secret\n", 0o600).unwrap();
        let good = proxy("http://proxy.example:3128", Some(&auth)).unwrap();
        assert_eq!((good.host.as_str(), good.port), ("proxy.example", 3128));
        assert_eq!(good.authorization.as_ref().unwrap().as_str(), "Basic bWlyYTpzZWNyZXQ=");
        assert!(!format!("{good:?}").contains("Basic"));
        for wrong in
            ["proxy.example:3128", "https://proxy.example:3128", "http://proxy.example", "http://a/b"]
        {
            assert!(matches!(proxy(wrong, None), Err(RouteError::Proxy(_))), "{wrong}");
        }
        let error = proxy("http://mira:secret@proxy.example:3128", None).unwrap_err().to_string();
        assert!(!error.contains("secret"), "{error}");
        files::write_atomic(&auth, b"mira:secret", 0o640).unwrap();
        assert!(matches!(proxy("http://p:1", Some(&auth)), Err(RouteError::File(_))));
        files::write_atomic(&auth, b"none", 0o600).unwrap();
        assert!(matches!(proxy("http://p:1", Some(&auth)), Err(RouteError::Credentials(_))));
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
