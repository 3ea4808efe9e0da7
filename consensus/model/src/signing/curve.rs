//! Which 32 bytes are an acceptable ed25519 public key.

use curve25519_dalek::edwards::CompressedEdwardsY;

use crate::basics::ids::PublicKey;

/// Why 32 bytes are not an acceptable ed25519 public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// No point has this encoding.
    #[error("public key {0} is not a point of the curve: make a new key")]
    NotAPoint(PublicKey),
    /// The point has another, canonical encoding.
    #[error("public key {0} is not encoded canonically: make a new key")]
    NotCanonical(PublicKey),
    /// A point of small order: signatures under it verify for many messages.
    #[error("public key {0} is weak (small order): make a new key")]
    Weak(PublicKey),
    /// A point with a small-order part: implementations disagree about its signatures.
    #[error("public key {0} has a torsion part (mixed order): make a new key")]
    Torsion(PublicKey),
}

/// Checks a key before it is added anywhere: canonical, not weak, torsion-free.
///
/// # Errors
/// The rule that the key breaks.
pub fn check_public_key(key: &PublicKey) -> Result<(), KeyError> {
    let compressed = CompressedEdwardsY(key.0);
    let point = compressed.decompress().ok_or(KeyError::NotAPoint(*key))?;
    if point.compress() != compressed {
        return Err(KeyError::NotCanonical(*key));
    }
    if point.is_small_order() {
        return Err(KeyError::Weak(*key));
    }
    if !point.is_torsion_free() {
        return Err(KeyError::Torsion(*key));
    }
    Ok(())
}

/// Whether the encoding's y is below p = 2^255 - 19. (`x = 0` with a sign bit belongs to points of
/// small order, which strict verification refuses.)
pub(crate) fn is_canonical(key: &PublicKey) -> bool {
    let [first, middle @ .., last] = &key.0;
    !(last & 0x7f == 0x7f && middle.iter().all(|b| *b == 0xff) && *first >= 0xed)
}
