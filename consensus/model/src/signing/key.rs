//! The kinds of keys, their ids on the wire, and their signatures.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, IdError, PublicKey};
use crate::signing::dsse::{Purpose, digest_of, verify, verify_bytes};
use crate::signing::passkey;

pub use crate::signing::curve::{KeyError, check_public_key};

/// How signatures of a key are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyKind {
    /// ed25519 over the PAE.
    Ed25519,
    /// A FIDO2 key used through OpenSSH, application `ssh:qb`.
    SkEd25519,
    /// A WebAuthn credential: see [`passkey`].
    Passkey,
    /// A key that an ID token names: see [`crate::sso`].
    Sso,
}

impl KeyKind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519:",
            Self::SkEd25519 => "sk-ed25519:",
            Self::Passkey => "passkey:",
            Self::Sso => "sso:",
        }
    }
}

/// The id of a key in an envelope: a hint that only narrows the candidates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}{}", self.kind.prefix(), self.key)]
pub struct KeyId {
    /// How it signs.
    pub kind: KeyKind,
    /// The key.
    pub key: PublicKey,
}

impl FromStr for KeyId {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        for kind in [KeyKind::Ed25519, KeyKind::SkEd25519, KeyKind::Passkey, KeyKind::Sso] {
            if let Some(rest) = text.strip_prefix(kind.prefix()) {
                return Ok(Self { kind, key: rest.parse()? });
            }
        }
        Err(IdError::new(
            "key id",
            text,
            "ed25519:, sk-ed25519:, passkey: or sso: and 43 characters of base64url",
        ))
    }
}

/// 64 bytes of an ed25519 signature. Text: base64url; postcard: the bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Signature(pub [u8; 64]);

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signature({})", URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl Serialize for Signature {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(&URL_SAFE_NO_PAD.encode(self.0))
        } else {
            let (r, s) = self.0.split_at(32);
            (<[u8; 32]>::try_from(r).unwrap_or_default(), <[u8; 32]>::try_from(s).unwrap_or_default())
                .serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Signature {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            let bytes = URL_SAFE_NO_PAD.decode(&text).ok().and_then(|b| b.try_into().ok());
            bytes.map(Self).ok_or_else(|| de::Error::custom("signature is not 64 bytes as base64url"))
        } else {
            let (r, s) = <([u8; 32], [u8; 32])>::deserialize(deserializer)?;
            let mut out = [0; 64];
            out[..32].copy_from_slice(&r);
            out[32..].copy_from_slice(&s);
            Ok(Self(out))
        }
    }
}

/// The FIDO2 application of the project's keys.
pub const SK_APPLICATION: &str = "ssh:qb";
/// The flag that says a person touched the key.
const SK_USER_PRESENT: u8 = 0x01;

/// The bytes that a FIDO2 key signs: SHA-256(application), flags, counter, SHA-256(PAE).
pub fn sk_message(flags: u8, counter: u32, digest: &Digest) -> Vec<u8> {
    let mut out = Vec::with_capacity(69);
    out.extend_from_slice(&Sha256::digest(SK_APPLICATION));
    out.push(flags);
    out.extend_from_slice(&counter.to_be_bytes());
    out.extend_from_slice(&digest.0);
    out
}

/// Whether `signature` (as in an envelope) is one by a key of this kind for purpose and body.
///
/// `ed25519`: 64 bytes. `sk-ed25519`: flags (1), counter (4, big endian), 64 bytes; the
/// user-present flag must be set, the counter is not enforced. `passkey`: see [`passkey`].
/// `sso`: see [`crate::sso`]; its token is not checked here.
pub fn verify_kind(kind: KeyKind, purpose: Purpose, body: &[u8], key: &PublicKey, signature: &[u8]) -> bool {
    match kind {
        KeyKind::Ed25519 => <&[u8; 64]>::try_from(signature).is_ok_and(|sig| verify(purpose, body, key, sig)),
        KeyKind::SkEd25519 => {
            let [flags, c0, c1, c2, c3, sig @ ..] = signature else { return false };
            let Ok(sig) = <&[u8; 64]>::try_from(sig) else { return false };
            let counter = u32::from_be_bytes([*c0, *c1, *c2, *c3]);
            let message = sk_message(*flags, counter, &digest_of(purpose.media_type(), body));
            flags & SK_USER_PRESENT != 0 && verify_bytes(&message, key, sig)
        }
        KeyKind::Passkey => passkey::signer(&digest_of(purpose.media_type(), body), signature) == Some(*key),
        KeyKind::Sso => sso_proof(&digest_of(purpose.media_type(), body), key, signature).is_some(),
    }
}

/// What the key of a login by single sign-on signs: a document's digest, and the SHA-256 of the proof that follows the signature.
pub(crate) fn sso_message(digest: &Digest, proof: &[u8]) -> Vec<u8> {
    [&digest.0[..], &Sha256::digest(proof)[..]].concat()
}

/// The proof after a signature by single sign-on, if `key` signed it together with this document.
pub(crate) fn sso_proof<'a>(digest: &Digest, key: &PublicKey, signature: &'a [u8]) -> Option<&'a [u8]> {
    let (signature, proof) = signature.split_first_chunk::<64>()?;
    verify(Purpose::SsoSignature, &sso_message(digest, proof), key, signature).then_some(proof)
}
