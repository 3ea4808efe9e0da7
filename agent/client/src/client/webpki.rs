//! TLS to a relay: the certificates that this computer trusts, or those of `SSL_CERT_FILE`.
//!
//! Agents accept only public CAs for their connection to a relay. `qb` also accepts a company's CA if this computer
//! trusts it, since browsers here do the same, and a relay inside a company may have no other certificate. Whoever
//! controls that CA can intercept the connection: then they see the session token and everything that the relay
//! shows, until the session ends. They cannot sign or change intents or fake receipts, which are verified against
//! the charter. To exclude this, set `SSL_CERT_FILE` to a file with the relay's CA only.

use std::sync::Arc;

use rustls::{CertificateError, ClientConfig, Error, RootCertStore};

/// The TLS configuration with the CA certificates of this computer.
///
/// # Errors
/// There are none. The text is part of a sentence.
pub fn config() -> Result<Arc<ClientConfig>, String> {
    let mut roots = RootCertStore::empty();
    // Certificates that cannot be parsed are skipped.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(
            "this computer has no CA certificates: install ca-certificates, or set SSL_CERT_FILE".into()
        );
    }
    let provider = qb_link::certificate::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| e.to_string())?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// Why a handshake failed, as part of a sentence.
pub fn explain(error: &std::io::Error) -> String {
    let inner = error.get_ref().and_then(|e| e.downcast_ref::<Error>());
    match inner {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is from a CA that this computer does not trust; for a company's own CA, set SSL_CERT_FILE".into()
        }
        Some(Error::InvalidCertificate(why)) => format!("its certificate is invalid: {}", qb_link::dial::explained(why)),
        _ => format!("the TLS handshake failed: {error}"),
    }
}
