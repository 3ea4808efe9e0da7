//! Signatures of passkeys and security keys: WebAuthn assertions whose challenge is a document's digest.
//!
//! A P-256 key does not fit into a [`PublicKey`]. A site therefore lists a hash of the credential ([`key_of`]), and each
//! signature carries the credential's public key:
//!
//! | bytes | content |
//! |---|---|
//! | 33 | the credential: a compressed P-256 point (ES256), `0xed` and an ed25519 key (EdDSA), or `0x52` and the SHA-256 of a modulus (RS256) |
//! | 64 | the signature; for ES256 `r` and the low `s`, big endian |
//! | or 512 | for RS256: the modulus of 2,048 bits, whose exponent is 65,537, and the signature |
//! | 1 | the length of `authenticatorData` |
//! | 37 or more | `authenticatorData` |
//! | the rest | `clientDataJSON` |
//!
//! The signature counter is ignored: synced passkeys have none, and documents have their own replay protection.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use curve25519_dalek::edwards::CompressedEdwardsY;
use p256::ecdsa::signature::Verifier as _;
use rsa::{BoxedUint, Pkcs1v15Sign};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, PublicKey};
use crate::basics::limits::SIGNATURE_BYTES;
use crate::signing::curve::check_public_key;
use crate::signing::dsse::verify_bytes;
use crate::signing::strict::{self, Rules};

const DOMAIN: &[u8] = b"qb/passkey/1\0";
/// The first byte of an EdDSA credential.
pub const EDDSA: u8 = 0xed;
/// The first byte of an RS256 credential.
pub const RS256: u8 = 0x52;
/// Bytes of its modulus, and of its signatures. Windows Hello makes no other size.
const RSA_BYTES: usize = 256;
/// The flags UP (user present) and UV (user verified).
const PRESENT_AND_VERIFIED: u8 = 0x05;

/// The key under which sites list a credential that is used on the pages of `origin`.
///
/// It is a hash onto the prime-order group of ed25519. So it passes every check of a public key, and nobody knows a
/// secret key for it. `None` has a probability of 2^-256.
pub fn key_of(credential: &[u8; 33], origin: &str) -> Option<PublicKey> {
    (0..=u8::MAX).find_map(|attempt| {
        let hash = Sha256::digest([DOMAIN, &[attempt], credential, origin.as_bytes()].concat());
        let point = CompressedEdwardsY(hash.into()).decompress()?;
        Some(PublicKey(point.mul_by_cofactor().compress().0))
    })
}

/// The key of the passkey that signed `digest`, or `None` if `assertion` is not a valid signature of it.
pub(crate) fn signer(digest: &Digest, assertion: &[u8]) -> Option<PublicKey> {
    let (credential, rest) = assertion.split_first_chunk::<33>()?;
    let (signature, rest) = rest.split_at_checked(if credential[0] == RS256 { 2 * RSA_BYTES } else { 64 })?;
    let (length, rest) = rest.split_first()?;
    let (authenticator, client) = rest.split_at_checked(usize::from(*length))?;
    let [rp_id_hash @ .., flags, _, _, _, _] = authenticator.first_chunk::<37>()?;
    let origin = checked_origin(client, digest)?;
    let is_valid = flags & PRESENT_AND_VERIFIED == PRESENT_AND_VERIFIED
        && rp_id_hash[..] == Sha256::digest(secure_host(&origin)?)[..]
        && is_signed(credential, &[authenticator, &Sha256::digest(client)[..]].concat(), signature);
    if is_valid { key_of(credential, &origin) } else { None }
}

/// The origin in `clientDataJSON`, if a page that no other origin embeds asked for an assertion of `digest`.
/// Browsers may add members.
fn checked_origin(client: &[u8], digest: &Digest) -> Option<String> {
    strict::check(client, Rules { max_bytes: SIGNATURE_BYTES, null: true }).ok()?;
    let client: Value = serde_json::from_slice(client).ok()?;
    let is_expected = client["type"] == "webauthn.get"
        && client["challenge"] == URL_SAFE_NO_PAD.encode(digest.0)
        && matches!(client["crossOrigin"], Value::Null | Value::Bool(false))
        && client["topOrigin"].is_null();
    client["origin"].as_str().filter(|_| is_expected).map(str::to_owned)
}

/// The host of an origin that uses https, or http on `localhost`.
fn secure_host(origin: &str) -> Option<&str> {
    let (scheme, authority) = origin.split_once("://")?;
    let host = authority.split(':').next()?;
    (scheme == "https" || (scheme, host) == ("http", "localhost")).then_some(host)
}

#[allow(clippy::disallowed_methods, reason = "the rule is about ed25519")]
fn is_signed_by_rsa(modulus: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let [0x80..=0xff, ..] = modulus else { return false };
    let key = rsa::PublicKey::new(BoxedUint::from_be_slice_vartime(modulus), BoxedUint::from(65_537_u32));
    key.is_ok_and(|key| {
        key.verify(Pkcs1v15Sign::new::<Sha256>(), &Sha256::digest(message), signature).is_ok()
    })
}

#[allow(clippy::disallowed_methods, reason = "the rule is about ed25519; P-256 has no points of small order")]
fn is_signed(credential: &[u8; 33], message: &[u8], signature: &[u8]) -> bool {
    match credential {
        // Nobody could check this key when its hash was added.
        [EDDSA, key @ ..] => {
            check_public_key(&PublicKey(*key)).is_ok()
                && signature
                    .try_into()
                    .is_ok_and(|signature| verify_bytes(message, &PublicKey(*key), signature))
        }
        [RS256, hash @ ..] => signature.split_at_checked(RSA_BYTES).is_some_and(|(modulus, signature)| {
            Sha256::digest(modulus)[..] == hash[..] && is_signed_by_rsa(modulus, message, signature)
        }),
        [2 | 3, ..] => {
            let Ok(key) = p256::ecdsa::VerifyingKey::from_sec1_bytes(credential) else { return false };
            let Ok(signature) = p256::ecdsa::Signature::from_slice(signature) else { return false };
            // Anybody can negate `s`. Only the low one counts, so that a carrier cannot alter a signature.
            signature.normalize_s() == signature && key.verify(message, &signature).is_ok()
        }
        _ => false,
    }
}
