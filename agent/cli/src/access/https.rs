//! The client with which `qb` itself reads a cluster's API.

use std::time::Duration;

use qb_fetch::reqwest::{Client, redirect};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use super::credential::Credential;

/// Longest time for one request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A client that trusts only the cluster's authority, and shows the user's certificate.
///
/// # Errors
/// A certificate or the key is invalid.
pub(crate) fn client(credential: &Credential) -> anyhow::Result<Client> {
    let certificates =
        |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&credential.authority)?);
    let key = PrivateKeyDer::from_pem_slice(credential.key.as_bytes())?;
    let tls = ClientConfig::builder_with_provider(qb_link::certificate::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(certificates(&credential.certificate)?, key)?;
    let builder = Client::builder().tls_backend_preconfigured(tls).redirect(redirect::Policy::none());
    Ok(builder.no_proxy().timeout(TIMEOUT).build()?)
}
