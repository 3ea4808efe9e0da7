//! Keys and certificates as files in a cluster's directory.

use qb_drivers::{RelPath, TlsFiles};
use qb_model::ids::Name;
use secrecy::{ExposeSecret as _, SecretString};
use zeroize::Zeroizing;

use crate::host::dir::Dir;
use crate::service::progress::StepError;

/// Bytes of a key or certificate file.
const PEM_BYTES: u64 = 64 * 1024;

/// Name of a cluster's certificate authority.
pub(crate) fn authority_name(cluster: &Name) -> String {
    format!("{cluster} (rehearsal)")
}

/// Reads a private key.
pub(crate) fn read_key(dir: &Dir, at: &RelPath) -> Result<Option<SecretString>, StepError> {
    let bytes = dir.read(at, PEM_BYTES).map_err(|e| StepError::disk(at, &e))?.map(Zeroizing::new);
    Ok(bytes.and_then(|bytes| std::str::from_utf8(&bytes).ok().map(SecretString::from)))
}

/// Reads a certificate.
pub(crate) fn read_certificate(dir: &Dir, at: &RelPath) -> Result<Option<Vec<u8>>, StepError> {
    dir.read(at, PEM_BYTES).map_err(|e| StepError::disk(at, &e))
}

/// Writes a key with mode 0600, then its certificate, so that every certificate on disk has its key.
pub(crate) fn write_pair(
    dir: &Dir,
    at: &TlsFiles,
    key: &SecretString,
    certificate: &str,
) -> Result<(), StepError> {
    dir.write(&at.key, key.expose_secret().as_bytes(), 0o600).map_err(|e| StepError::disk(&at.key, &e))?;
    dir.write(&at.certificate, certificate.as_bytes(), 0o644)
        .map_err(|e| StepError::disk(&at.certificate, &e))
}
