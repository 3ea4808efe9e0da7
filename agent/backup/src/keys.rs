//! Seals the key of a file to people: HPKE (RFC 9180) in base mode with X25519. People's keys are Ed25519 keys for
//! signatures. The same secret gives an X25519 key, as in the format `age` and in Signal's protocol.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use curve25519_dalek::edwards::CompressedEdwardsY;
use hpke::aead::AesGcm256;
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256;
use hpke::{Deserializable as _, Kem, OpModeR, OpModeS, Serializable as _};
use qb_model::action::{KeyClass, Role};
use qb_model::ids::{Millis, PublicKey};
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha512};
use zeroize::Zeroizing;

const INFO: &[u8] = b"qb/backup/1";
/// Bytes of the encapsulated key in front of the ciphertext.
const ENCAPPED: usize = 32;

/// The key of a file.
pub(crate) type FileKey = Zeroizing<[u8; 32]>;

/// Why a file's key cannot be sealed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the key {0} cannot be used for encryption: replace it with one from `qb key new`")]
pub struct KeyError(pub PublicKey);

/// The file's key, sealed to one person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipient {
    /// The person's public key.
    pub key: PublicKey,
    /// Encapsulated key, ciphertext and tag, as Base64.
    pub(crate) sealed: String,
}

impl Recipient {
    /// Seals the file's key. `about` is what the file says of itself, which is authenticated.
    pub(crate) fn seal(to: PublicKey, key: &[u8], about: &[u8]) -> Result<Self, KeyError> {
        Ok(Self { key: to, sealed: BASE64.encode(seal_bytes(to, key, about)?) })
    }

    /// Opens the file's key with the seed of the person's secret key; none if it is another one's, or was changed.
    pub(crate) fn open(&self, seed: &[u8; 32], about: &[u8]) -> Option<FileKey> {
        <[u8; 32]>::try_from(self.open_bytes(seed, about)?.as_slice()).ok().map(Zeroizing::new)
    }

    /// The same for a secret of any length.
    pub(crate) fn open_bytes(&self, seed: &[u8; 32], about: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        open_bytes(seed, &BASE64.decode(&self.sealed).ok()?, about)
    }
}

/// Seals bytes to a key. `about` says what they are, and is authenticated. The result is 48 bytes longer.
///
/// # Errors
/// The key is not a point of the curve.
pub fn seal_bytes(to: PublicKey, plain: &[u8], about: &[u8]) -> Result<Vec<u8>, KeyError> {
    let point = CompressedEdwardsY(to.0).decompress().ok_or(KeyError(to))?.to_montgomery();
    let public = <X25519HkdfSha256 as Kem>::PublicKey::from_bytes(&point.to_bytes());
    let (encapped, ciphertext) = hpke::single_shot_seal::<AesGcm256, HkdfSha256, X25519HkdfSha256>(
        &OpModeS::Base,
        &public.map_err(|_| KeyError(to))?,
        INFO,
        plain,
        about,
    )
    .map_err(|_| KeyError(to))?;
    let mut bytes = encapped.to_bytes().to_vec();
    bytes.extend_from_slice(&ciphertext);
    Ok(bytes)
}

/// Opens what [`seal_bytes`] made, with the seed of the secret key. None if it was sealed for anything else, or was changed.
pub fn open_bytes(seed: &[u8; 32], sealed: &[u8], about: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (encapped, ciphertext) = sealed.split_at_checked(ENCAPPED)?;
    // The secret scalar of an Ed25519 key is the first half of this hash.
    let hash = Zeroizing::new(<[u8; 64]>::from(Sha512::digest(seed)));
    let secret = <X25519HkdfSha256 as Kem>::PrivateKey::from_bytes(&hash[..32]).ok()?;
    let encapped = <X25519HkdfSha256 as Kem>::EncappedKey::from_bytes(encapped).ok()?;
    let opened = hpke::single_shot_open::<AesGcm256, HkdfSha256, X25519HkdfSha256>(
        &OpModeR::Base,
        &secret,
        &encapped,
        INFO,
        ciphertext,
        about,
    );
    opened.ok().map(Zeroizing::new)
}

/// The people who can open backups: recovery keys, or owners while there are none. Keys of browsers and of hardware
/// cannot decrypt.
pub fn recipients(trust: &TrustState, now: Millis) -> Vec<PublicKey> {
    if let Some(recovery) = trust.recovery(now).filter(|recovery| !recovery.keys.is_empty()) {
        return recovery.keys.clone();
    }
    let owners = trust.admins().values().filter(|admin| admin.role == Role::Owner);
    let keys = owners.flat_map(|owner| &owner.keys);
    let keys = keys.filter(|(_, key)| key.class == KeyClass::Cli && key.is_live(now)).map(|(key, _)| key);
    // A site that has only its fleet's owners must survive the loss of their keys, too.
    trust.fleet_recovery(now).into_iter().flat_map(|recovery| &recovery.keys).chain(keys).copied().collect()
}
