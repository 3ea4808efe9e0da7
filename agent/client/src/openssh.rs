//! OpenSSH's encodings of ed25519 public keys and signatures, also those of security keys (its `PROTOCOL.u2f`).

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use qb_model::PublicKey;
use qb_model::action::KeyClass;
use qb_model::key::{SK_APPLICATION, check_public_key};
use sha2::{Digest as _, Sha256};

const ED25519: &str = "ssh-ed25519";
const SK_ED25519: &str = "sk-ssh-ed25519@openssh.com";

/// Why `qb` cannot use an OpenSSH key. No message repeats the input, which may be a private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SshKeyError {
    /// Not the encoding of one key.
    #[error("this is not one whole OpenSSH public key: give the .pub file, or its line in quotes")]
    Malformed,
    /// RSA, ECDSA or a certificate.
    #[error("only ed25519 and ed25519-sk keys are supported: create one with ssh-keygen -t ed25519")]
    Algorithm,
    /// The application is part of each signature, and sites expect [`SK_APPLICATION`].
    #[error(
        "this security key was created for another application: create one with ssh-keygen -t ed25519-sk -O application=ssh:qb"
    )]
    Application,
}

/// Reads the types of SSH's wire format. Each method returns `None` if the input is too short.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    /// A big-endian `uint32`.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_be_bytes(*number))
    }

    /// Bytes with their length in front.
    pub(crate) fn string(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        let (string, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(string)
    }
}

/// Puts the length in front of bytes.
pub(crate) fn string(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes(), bytes].concat()
}

/// The fingerprint of an encoded key, as `ssh-add -l` prints it.
pub fn fingerprint(blob: &[u8]) -> String {
    format!("SHA256:{}", STANDARD_NO_PAD.encode(Sha256::digest(blob)))
}

/// Whether a text begins like the line of a `.pub` file.
pub fn is_line(text: &str) -> bool {
    let mut words = text.split_whitespace();
    words.next().is_some_and(|word| ["ssh-", "sk-", "ecdsa-"].iter().any(|start| word.starts_with(start)))
        && words.next().is_some_and(|word| word.starts_with("AAAA"))
}

/// An OpenSSH public key whose signatures sites can verify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SshKey {
    /// The ed25519 key.
    pub public: PublicKey,
    /// Whether it signs in the format of a FIDO2 security key. Software can do so too.
    pub is_security_key: bool,
}

impl SshKey {
    /// Reads `TYPE BASE64 [COMMENT]`.
    ///
    /// # Errors
    /// The text is not exactly one supported key.
    pub fn from_line(text: &str) -> Result<Self, SshKeyError> {
        let is_single = is_line(text) && text.trim().lines().count() == 1;
        let encoded = text.split_whitespace().nth(1).filter(|_| is_single);
        Self::from_blob(&encoded.and_then(|word| STANDARD.decode(word).ok()).ok_or(SshKeyError::Malformed)?)
    }

    /// Reads the wire encoding.
    ///
    /// # Errors
    /// The bytes are not exactly one supported key.
    pub fn from_blob(blob: &[u8]) -> Result<Self, SshKeyError> {
        let mut reader = Reader(blob);
        let mut next = || reader.string().ok_or(SshKeyError::Malformed);
        let is_security_key = match std::str::from_utf8(next()?) {
            Ok(ED25519) => false,
            Ok(SK_ED25519) => true,
            _ => return Err(SshKeyError::Algorithm),
        };
        let public = PublicKey(next()?.try_into().map_err(|_| SshKeyError::Malformed)?);
        if is_security_key && next()? != SK_APPLICATION.as_bytes() {
            return Err(SshKeyError::Application);
        }
        if !reader.0.is_empty() || check_public_key(&public).is_err() {
            return Err(SshKeyError::Malformed);
        }
        Ok(Self { public, is_security_key })
    }

    fn algorithm(&self) -> &'static str {
        if self.is_security_key { SK_ED25519 } else { ED25519 }
    }

    /// The class under which sites verify its signatures.
    pub fn class(&self) -> KeyClass {
        if self.is_security_key { KeyClass::Hardware } else { KeyClass::Cli }
    }

    /// The wire encoding.
    pub fn blob(&self) -> Vec<u8> {
        let application = self.is_security_key.then_some(SK_APPLICATION.as_bytes());
        [self.algorithm().as_bytes(), &self.public.0]
            .into_iter()
            .chain(application)
            .flat_map(string)
            .collect()
    }

    /// The line of a `.pub` file, without a comment.
    pub fn line(&self) -> String {
        format!("{} {}", self.algorithm(), STANDARD.encode(self.blob()))
    }

    /// Converts a signature to the form in envelopes, without verifying it. OpenSSH puts a security key's flags and
    /// counter last, and envelopes put them first.
    pub(crate) fn signature(&self, blob: &[u8]) -> Option<Vec<u8>> {
        let mut reader = Reader(blob);
        let (algorithm, signature) = (reader.string()?, reader.string()?);
        (algorithm == self.algorithm().as_bytes()).then(|| [reader.0, signature].concat())
    }
}
