//! Random bytes from the system, for keys, tokens and nonces.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use zeroize::Zeroizing;

use crate::error::Error;

/// Fills a buffer with random bytes. Secrets are created in place, so that no copy stays in memory.
///
/// # Errors
/// The system cannot provide them.
pub fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(bytes)
        .map_err(|e| Error::failed(format!("Cannot get random bytes from the system: {e}.")))
}

/// A bearer token: 32 random bytes as base64url.
///
/// # Errors
/// The system cannot provide them.
pub fn token() -> Result<Zeroizing<String>, Error> {
    let mut bytes = Zeroizing::new([0; 32]);
    fill(bytes.as_mut())?;
    Ok(Zeroizing::new(URL_SAFE_NO_PAD.encode(bytes.as_ref())))
}

/// Returns `N` random bytes.
///
/// # Errors
/// The system cannot provide them.
pub fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    fill(&mut bytes)?;
    Ok(bytes)
}
