//! Key files: `keys/NAME.key` with mode 0600, one JSON object each. The secret is encrypted with a passphrase
//! (argon2id, AES-256-GCM), or stored as it is if the user asked for that. The file of a key in ssh-agent has no secret.
//!
//! Files of older versions must stay readable: a new kind of encryption is a new variant of [`Secret`].

use std::path::Path;

use aes_gcm::aead::{Aead as _, KeyInit as _, Payload};
use aes_gcm::{Aes256Gcm, Key, Nonce};
use argon2::{Algorithm, Argon2, Params, Version};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as B64;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::{Millis, Name, PublicKey};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::openssh::SshKey;
use crate::random::random;
use crate::text::now;

use super::files;

/// Longest key file in bytes.
const MAX: u64 = 4096;
/// Parameters of argon2id: memory in KiB, passes, lanes. Deriving a key takes about a quarter of a second.
pub(crate) const COST: (u32, u32, u32) = (64 * 1024, 3, 1);
/// The largest parameters that are accepted from a file, so that a manipulated file cannot use up all memory.
pub(crate) const COST_MAX: (u32, u32, u32) = (1024 * 1024, 16, 4);

/// What a key is for. A key of one kind is refused for other purposes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Signs orders to a site.
    #[default]
    Admin,
    /// Signs bundles.
    Publisher,
    /// Replaces all owners in an emergency.
    Recovery,
}

impl Kind {
    /// The word in output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Publisher => "publisher",
            Self::Recovery => "recovery",
        }
    }
}

/// A key file, with the secret as it is stored.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyFile {
    v: u8,
    /// What the key is for.
    pub kind: Kind,
    /// The public key.
    pub public: PublicKey,
    /// When the key was created.
    pub made_ms: Millis,
    secret: Secret,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Secret {
    Plain { seed: Zeroizing<String> },
    Argon2id { memory_kib: u32, passes: u32, lanes: u32, salt: String, nonce: String, sealed: String },
    SshAgent { security_key: bool },
}

/// Derives a key from a passphrase with argon2id. `cost` is memory in KiB, passes and lanes.
///
/// # Errors
/// The cost or the salt is invalid.
pub fn derive_key(
    passphrase: &str,
    salt: &[u8],
    cost: (u32, u32, u32),
) -> Result<Zeroizing<[u8; 32]>, Error> {
    let wrong = |_| Error::failed("The file has invalid parameters for argon2.");
    let params = Params::new(cost.0, cost.1, cost.2, Some(32)).map_err(wrong)?;
    let mut out = Zeroizing::new([0; 32]);
    let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon.hash_password_into(passphrase.as_bytes(), salt, out.as_mut()).map_err(wrong)?;
    Ok(out)
}

fn associated_data(kind: Kind, public: &PublicKey) -> Vec<u8> {
    let mut aad = format!("qb/keyfile/1\0{}\0", kind.word()).into_bytes();
    aad.extend_from_slice(&public.0);
    aad
}

fn seal(seed: &[u8; 32], passphrase: &str, aad: &[u8]) -> Result<Secret, Error> {
    let (salt, nonce) = (random::<16>()?, random::<12>()?);
    let key = derive_key(passphrase, &salt, COST)?;
    let cipher = Aes256Gcm::new(&Key::<Aes256Gcm>::from(*key));
    let sealed = cipher
        .encrypt(&Nonce::from(nonce), Payload { msg: seed, aad })
        .map_err(|_| Error::failed("Cannot encrypt the key."))?;
    Ok(Secret::Argon2id {
        memory_kib: COST.0,
        passes: COST.1,
        lanes: COST.2,
        salt: B64.encode(salt),
        nonce: B64.encode(nonce),
        sealed: B64.encode(sealed),
    })
}

fn wrong_passphrase() -> Error {
    Error::refused("Wrong passphrase for the key.")
        .remedy("try again; a forgotten passphrase cannot be recovered")
}

/// The error for whatever needs the secret of a key in ssh-agent.
pub(crate) fn only_signs() -> Error {
    Error::refused("This needs the key's secret, but the key is in ssh-agent, which only signs.")
        .remedy("use a key file, such as the site's recovery key: qb key list")
}

impl KeyFile {
    /// Writes the file for an administrator's key in ssh-agent.
    ///
    /// # Errors
    /// The file exists or cannot be written.
    pub fn refer_to(path: &Path, key: SshKey) -> Result<Self, Error> {
        let secret = Secret::SshAgent { security_key: key.is_security_key };
        let file = Self { v: 1, kind: Kind::Admin, public: key.public, made_ms: now(), secret };
        file.save(path).map(|()| file)
    }

    /// Writes the file.
    ///
    /// # Errors
    /// It exists or cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), Error> {
        files::write(path, &Zeroizing::new(serde_json::to_vec(self).map_err(Error::json)?), 0o600, true)
    }

    /// Whether this release knows the version of the file.
    pub(super) fn is_supported(&self) -> bool {
        self.v == 1
    }

    /// The key as OpenSSH knows it, if it is in ssh-agent.
    pub fn in_agent(&self) -> Option<SshKey> {
        let Secret::SshAgent { security_key } = self.secret else { return None };
        Some(SshKey { public: self.public, is_security_key: security_key })
    }

    /// Creates a key and writes its file. Without a passphrase, the secret is stored unencrypted.
    ///
    /// # Errors
    /// The file exists or cannot be written.
    pub fn create(path: &Path, kind: Kind, passphrase: Option<&str>) -> Result<(Self, SecretKey), Error> {
        Self::store(path, kind, passphrase, &Zeroizing::new(random::<32>()?))
    }

    /// Writes the file of an existing key.
    ///
    /// # Errors
    /// See [`KeyFile::create`].
    pub fn store(
        path: &Path,
        kind: Kind,
        passphrase: Option<&str>,
        seed: &Zeroizing<[u8; 32]>,
    ) -> Result<(Self, SecretKey), Error> {
        let key = SecretKey::from_bytes(seed);
        let public = key.public_key();
        let secret = match passphrase {
            Some(passphrase) => seal(seed, passphrase, &associated_data(kind, &public))?,
            None => Secret::Plain { seed: Zeroizing::new(B64.encode(**seed)) },
        };
        let file = Self { v: 1, kind, public, made_ms: now(), secret };
        file.save(path).map(|()| (file, key))
    }

    /// Reads a key file, which no other user may be able to read.
    ///
    /// # Errors
    /// The file cannot be read, is no key file, or others can read it. The error never contains its content.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let bytes = Zeroizing::new(files::read_private(path, MAX)?);
        let wrong = || Error::refused(format!("{} is not a valid key file.", path.display()));
        let text = Zeroizing::new(files::decode(&bytes).ok_or_else(wrong)?);
        let file: Self = serde_json::from_str(&text).map_err(|_| wrong())?;
        if file.is_supported() { Ok(file) } else { Err(wrong()) }
    }

    /// Whether the secret is encrypted with a passphrase.
    pub fn sealed(&self) -> bool {
        matches!(self.secret, Secret::Argon2id { .. })
    }

    /// The secret key. `passphrase` is called only if the key is encrypted.
    ///
    /// # Errors
    /// The passphrase is wrong, the file is damaged, or the key is in ssh-agent.
    pub fn open(
        &self,
        passphrase: impl FnOnce() -> Result<Zeroizing<String>, Error>,
    ) -> Result<SecretKey, Error> {
        self.seed(passphrase).map(|seed| SecretKey::from_bytes(&seed))
    }

    /// The 32 bytes of the secret key, to write them on paper.
    ///
    /// # Errors
    /// See [`KeyFile::open`].
    pub fn seed(
        &self,
        passphrase: impl FnOnce() -> Result<Zeroizing<String>, Error>,
    ) -> Result<Zeroizing<[u8; 32]>, Error> {
        let damaged = || {
            Error::refused("The key file is damaged.")
                .remedy("restore the file from a backup, or create a new key: qb key new NAME")
        };
        let decode = |text: &str| B64.decode(text).map(Zeroizing::new).map_err(|_| damaged());
        let seed = match &self.secret {
            Secret::SshAgent { .. } => return Err(only_signs()),
            Secret::Plain { seed } => decode(seed)?,
            Secret::Argon2id { memory_kib, passes, lanes, salt, nonce, sealed } => {
                let cost = (*memory_kib, *passes, *lanes);
                if cost.0 > COST_MAX.0 || cost.1 > COST_MAX.1 || cost.2 > COST_MAX.2 {
                    return Err(damaged());
                }
                let nonce = <[u8; 12]>::try_from(decode(nonce)?.as_slice()).map_err(|_| damaged())?;
                let (salt, sealed) = (decode(salt)?, decode(sealed)?);
                let payload = (&sealed[..], &associated_data(self.kind, &self.public)[..]);
                decrypt(&passphrase()?, (&salt, cost), nonce, payload)?.ok_or_else(wrong_passphrase)?
            }
        };
        let seed = Zeroizing::new(<[u8; 32]>::try_from(seed.as_slice()).map_err(|_| damaged())?);
        let public = SecretKey::from_bytes(&seed).public_key();
        if public == self.public { Ok(seed) } else { Err(damaged()) }
    }
}

/// Decrypts a message with its associated data; none if the passphrase is wrong or one of them was changed.
///
/// Releases before 0.3.0 took the byte order mark of a file for a part of the passphrase, so both are tried.
pub(super) fn decrypt(
    passphrase: &str,
    (salt, cost): (&[u8], (u32, u32, u32)),
    nonce: [u8; 12],
    (msg, aad): (&[u8], &[u8]),
) -> Result<Option<Zeroizing<Vec<u8>>>, Error> {
    for passphrase in passphrase.strip_prefix('\u{feff}').into_iter().chain([passphrase]) {
        let cipher = Aes256Gcm::new(&Key::<Aes256Gcm>::from(*derive_key(passphrase, salt, cost)?));
        if let Ok(opened) = cipher.decrypt(&Nonce::from(nonce), Payload { msg, aad }) {
            return Ok(Some(Zeroizing::new(opened)));
        }
    }
    Ok(None)
}

/// A key file by name, or why it cannot be read.
pub type Listed = (Name, Result<KeyFile, Error>);

/// The keys of this computer by name, with an error for each file that is not a valid key.
///
/// # Errors
/// The folder cannot be read.
pub fn list(folder: &Path) -> Result<Vec<Listed>, Error> {
    let mut out = Vec::new();
    let Ok(entries) = std::fs::read_dir(folder) else { return Ok(out) };
    // Bounded, in case the folder holds something else.
    for entry in entries.take(1000) {
        let entry = entry.map_err(|e| Error::file("read", folder, &e))?;
        let name = entry.file_name();
        let Some(name) = name.to_str().and_then(|n| n.strip_suffix(".key")) else { continue };
        if let Ok(name) = name.parse::<Name>() {
            out.push((name, KeyFile::load(&entry.path())));
        }
    }
    out.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(out)
}
