//! TLS with a certificate that another program renews.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

use crate::error::CliError;
use crate::local::files;
use crate::out::Out;

/// The longest of the two files, in bytes.
const FILE_BYTES: u64 = 256 << 10;

/// When the certificate and its key were written.
type Times = [Option<SystemTime>; 2];

#[derive(Debug)]
struct Renewed {
    /// The certificate chain, and its key.
    paths: [PathBuf; 2],
    loaded: Mutex<(Times, Arc<CertifiedKey>)>,
    out: Out,
}

fn times(paths: &[PathBuf; 2]) -> Times {
    paths.each_ref().map(|path| path.metadata().and_then(|meta| meta.modified()).ok())
}

fn load([chain, key]: &[PathBuf; 2]) -> Result<Arc<CertifiedKey>, CliError> {
    let lacks =
        |path: &Path, what: &str| CliError::usage(format!("{} holds no {what} in PEM form.", path.display()));
    let text = files::read_text(chain, FILE_BYTES)?;
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates =
        certificates.ok().filter(|all| !all.is_empty()).ok_or_else(|| lacks(chain, "certificate"))?;
    let text = Zeroizing::new(files::read_text(key, FILE_BYTES)?);
    let secret =
        PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| lacks(key, "unencrypted private key"))?;
    CertifiedKey::from_der(certificates, secret, &qb_link::certificate::provider()).map(Arc::new).map_err(
        |error| {
            CliError::usage(format!("{} cannot be used with {}: {error}.", key.display(), chain.display()))
                .remedy("give the key of the first certificate in that file")
        },
    )
}

impl ResolvesServerCert for Renewed {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let (written, loaded) = &mut *self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let now = times(&self.paths);
        if std::mem::replace(written, now) != now {
            match load(&self.paths) {
                Ok(renewed) => *loaded = renewed,
                Err(error) => {
                    self.out.print_err(&format!("{} The old certificate stays in use.", error.text));
                }
            }
        }
        Some(Arc::clone(loaded))
    }
}

/// Accepts connections with this certificate chain and key, and reads both again when a file has changed.
///
/// # Errors
/// A file cannot be read, or the two do not belong together.
pub fn acceptor(chain: &Path, key: &Path, out: &Out) -> Result<TlsAcceptor, CliError> {
    let paths = [chain.to_owned(), key.to_owned()];
    let loaded = Mutex::new((times(&paths), load(&paths)?));
    let config = rustls::ServerConfig::builder_with_provider(qb_link::certificate::provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| CliError::failed(format!("Cannot set up TLS: {error}.")))?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Renewed { paths, loaded, out: out.clone() }));
    Ok(Arc::new(config).into())
}
