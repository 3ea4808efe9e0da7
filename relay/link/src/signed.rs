//! Statements by keys that are known already.

use qb_model::dsse::verify;
use qb_model::statement::{Signed, SignedBytes, Statement, StatementError};

/// Verifies a statement. Checking that a key is not weak costs as much as a signature, so that is left out if
/// `is_checked` knows the signer of what the statement says.
///
/// # Errors
/// Those of [`SignedBytes::open`].
pub fn open_known<T: Statement>(
    signed: &SignedBytes,
    is_checked: impl FnOnce(&T) -> bool,
) -> Result<T, StatementError> {
    match unverified::<T>(signed).filter(is_checked) {
        Some(value) if verify(T::PURPOSE, &signed.body, &signed.key, &signed.sig.0) => Ok(value),
        _ => signed.open::<T>().map(Signed::into_value),
    }
}

/// What a statement says, if it has the exact form and names the key that comes with it. The signature is not verified.
pub fn unverified<T: Statement>(signed: &SignedBytes) -> Option<T> {
    let body = Some(&signed.body).filter(|body| body.len() <= T::MAX)?;
    let value: T = postcard::from_bytes(body).ok()?;
    let is_exact = value.version() == 1 && value.to_body() == *body && value.check().is_ok();
    (is_exact && value.signer() == Some(signed.key)).then_some(value)
}
