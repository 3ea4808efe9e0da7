//! A server's certificate from files that somebody renews while it runs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use qb_model::text_file;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// The cryptography of qb's TLS connections.
#[expect(deprecated, reason = "ring has no post-quantum key exchange: see docs/limits.md")]
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Looks at both files for each handshake, which costs much less than the handshake. While they do not fit together, as
/// in the middle of a renewal, the last pair that did is used.
#[derive(Debug)]
pub struct CertificateFiles {
    paths: [PathBuf; 2],
    /// A digest of what was read last, and the pair in use.
    current: Mutex<(Option<[u8; 32]>, Arc<CertifiedKey>)>,
}

/// Largest file in bytes: hundreds of certificates.
const MAX_BYTES: u64 = 1 << 20;

type Contents = [Zeroizing<Vec<u8>>; 2];

fn read([certificate, key]: &[PathBuf; 2]) -> io::Result<Contents> {
    let read = |what: &str, path: &Path| {
        let bytes = std::fs::File::open(path).and_then(|file| text_file::read_limited(file, MAX_BYTES));
        let bytes = Zeroizing::new(
            bytes.map_err(|e| io::Error::other(format!("cannot read the {what} {}: {e}", path.display())))?,
        );
        // Comments in PEM may have any encoding.
        io::Result::Ok(text_file::decode(&bytes).map_or(bytes, |text| text.into_bytes().into()))
    };
    Ok([read("certificate", certificate)?, read("key", key)?])
}

fn digest([certificate, key]: &Contents) -> [u8; 32] {
    Sha256::new().chain_update(certificate).chain_update(key).finalize().into()
}

fn parse(paths: &[PathBuf; 2], contents: &Contents) -> io::Result<Arc<CertifiedKey>> {
    let [chain, key] = contents;
    let lacks =
        |what: &str, path: &Path| io::Error::other(format!("{} holds no {what} in PEM form", path.display()));
    let chain = CertificateDer::pem_slice_iter(chain)
        .collect::<Result<Vec<_>, _>>()
        .ok()
        .filter(|all| !all.is_empty());
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| lacks("key without a passphrase", &paths[1]))?;
    CertifiedKey::from_der(chain.ok_or_else(|| lacks("certificate", &paths[0]))?, key, &provider())
        .map(Arc::new)
        .map_err(|e| io::Error::other(format!("the certificate does not match the key: {e}")))
}

impl CertificateFiles {
    /// Reads a chain of certificates and its key, both in PEM form.
    ///
    /// # Errors
    /// One cannot be read, or they do not fit together.
    pub fn open(certificate: &Path, key: &Path) -> io::Result<Self> {
        let paths = [certificate.to_owned(), key.to_owned()];
        let contents = read(&paths)?;
        Ok(Self { current: Mutex::new((Some(digest(&contents)), parse(&paths, &contents)?)), paths })
    }

    /// The pair to use now.
    pub fn current(&self) -> Arc<CertifiedKey> {
        // Both fields are valid by themselves, after a panic, too.
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let contents = read(&self.paths);
        let seen = contents.as_ref().ok().map(digest);
        if std::mem::replace(&mut current.0, seen) != seen {
            match contents.and_then(|contents| parse(&self.paths, &contents)) {
                Ok(renewed) => current.1 = renewed,
                Err(error) => tracing::warn!("the old certificate stays in use: {error}"),
            }
        }
        current.1.clone()
    }

    /// From when and until when the certificate in use is valid, in milliseconds since 1970; none if it cannot be parsed.
    pub fn validity(&self) -> Option<[u64; 2]> {
        let current = self.current();
        let (_, parsed) = x509_parser::parse_x509_certificate(current.cert.first()?).ok()?;
        let times = [parsed.validity().not_before, parsed.validity().not_after];
        Some(times.map(|time| u64::try_from(time.timestamp()).unwrap_or_default().saturating_mul(1_000)))
    }
}

impl ResolvesServerCert for CertificateFiles {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}
