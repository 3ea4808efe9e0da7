//! Identifiers. Each is a newtype that is valid by construction; text forms are the ones of
//! the signed formats.

mod text;

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use text::{Cidr, Endpoint, HostGlob, HostName, IntentId, Name, Version};
pub(crate) use text::{block, mask};

/// Why a text is not a valid identifier. The message names the rule, never a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{value:?} is not a valid {kind}: {rule}")]
pub struct IdError {
    /// What was expected, in the project's words.
    pub kind: &'static str,
    /// The offending text, cut to 80 characters.
    pub value: String,
    /// The rule that it breaks.
    pub rule: &'static str,
}

impl IdError {
    pub(crate) fn new(kind: &'static str, value: &str, rule: &'static str) -> Self {
        Self { kind, value: value.chars().take(80).collect(), rule }
    }
}

/// Decodes exactly 32 bytes from unpadded base64url with zero trailing bits.
fn decode_32(kind: &'static str, text: &str) -> Result<[u8; 32], IdError> {
    const RULE: &str = "32 bytes as base64url without padding (43 characters)";
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| IdError::new(kind, text, RULE))?;
    <[u8; 32]>::try_from(bytes).map_err(|_| IdError::new(kind, text, RULE))
}

/// Serializes a type by its `Display` and `FromStr`. With `or_bytes`, binary formats carry its only field instead.
#[macro_export]
macro_rules! serde_as_text {
    ($name:ty, or_bytes) => {
        $crate::serde_as_text!($name, 0);
    };
    ($name:ty $(, $field:tt)?) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                $(if !serializer.is_human_readable() {
                    return serde::Serialize::serialize(&self.$field, serializer);
                })?
                serializer.collect_str(self)
            }
        }
        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $(if !deserializer.is_human_readable() {
                    return Ok(Self { $field: serde::Deserialize::deserialize(deserializer)? });
                })?
                <String as serde::Deserialize>::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

macro_rules! bytes_32 {
    ($(#[$doc:meta])* $name:ident, $kind:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
        #[display("{}", URL_SAFE_NO_PAD.encode(_0))]
        pub struct $name(pub [u8; 32]);

        impl $name {
            /// The raw bytes.
            pub fn as_bytes(&self) -> &[u8; 32] {
                &self.0
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }
        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                decode_32($kind, text).map(Self)
            }
        }
        serde_as_text!($name, or_bytes);
    };
}

bytes_32!(
    /// SHA-256 over something signed (its PAE) or over a document.
    Digest,
    "digest"
);
bytes_32!(
    /// An ed25519 public key as 32 bytes. Not checked for weakness: see `key::check_public_key`.
    PublicKey,
    "public key"
);
bytes_32!(
    /// A node's ed25519 public key, which is also its libp2p identity.
    NodeId,
    "node id"
);
bytes_32!(
    /// A node's or an admin's X25519 public key, to which secrets are sealed.
    SealKey,
    "seal key"
);

bytes_32!(
    /// 32 bytes that are used once: what a challenge asks to be signed.
    Nonce,
    "nonce"
);

/// 16 bytes that are used once. Text: base64url without padding, 22 characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", URL_SAFE_NO_PAD.encode(_0))]
pub struct Nonce16(pub [u8; 16]);

impl fmt::Debug for Nonce16 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Nonce16({self})")
    }
}
impl FromStr for Nonce16 {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok().and_then(|b| b.try_into().ok());
        bytes.map(Self).ok_or_else(|| IdError::new("nonce", text, "16 bytes as base64url without padding"))
    }
}
serde_as_text!(Nonce16, or_bytes);

impl Digest {
    /// The short id that people see: the first 8 hex digits. It is too short to compare for security.
    pub fn short(&self) -> String {
        let [a, b, c, d, ..] = self.0;
        format!("{:08x}", u32::from_be_bytes([a, b, c, d]))
    }
}

/// The short id of the backup of a cluster that was taken at this time.
pub fn backup_id(cluster: &Name, taken: Millis) -> String {
    Digest(Sha256::digest(format!("{cluster}@{}", taken.0)).into()).short()
}

impl NodeId {
    /// The node's signing key.
    pub fn public_key(&self) -> PublicKey {
        PublicKey(self.0)
    }
}

/// A site: the digest of its charter. Text: `qb1` and 52 lower-case base32 characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("qb1{}", BASE32_NOPAD.encode(&_0.0).to_ascii_lowercase())]
pub struct SiteId(pub Digest);

impl SiteId {
    /// The [short id](Digest::short) that people see.
    pub fn short(&self) -> String {
        self.0.short()
    }
}

impl fmt::Debug for SiteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SiteId({self})")
    }
}
impl FromStr for SiteId {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        const RULE: &str = "qb1 and 52 characters of a-z and 2-7";
        let body = text.strip_prefix("qb1").filter(|body| !body.contains(char::is_uppercase));
        let bytes = body.and_then(|body| BASE32_NOPAD.decode(body.to_ascii_uppercase().as_bytes()).ok());
        let digest = bytes.and_then(|bytes| bytes.try_into().ok()).map(Digest);
        digest.map(Self).ok_or_else(|| IdError::new("site id", text, RULE))
    }
}
serde_as_text!(SiteId, or_bytes);

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[derive(derive_more::Display)]
        #[serde(transparent)]
        pub struct $name(pub u64);
    };
}

number!(
    /// How often an object changed. Only grows; survives deletion and re-creation under the same name.
    Generation
);
impl Generation {
    /// The next generation.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}
number!(
    /// A voter's or learner's number in the Raft group: from the log, never used again, not a [`NodeId`].
    RaftId
);
number!(
    /// Milliseconds since the Unix epoch, UTC.
    Millis
);
impl Millis {
    /// `self + ms`, saturating.
    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
    /// Milliseconds from `earlier` to `self`, 0 if it is later.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_ids_are_eight_hex_digits() {
        assert_eq!(SiteId(Digest([10; 32])).short(), "0a0a0a0a");
        assert_eq!(backup_id(&"prod".parse().unwrap(), Millis(1_780_000_000_000)), "4eabb4e4");
    }

    #[test]
    fn site_id_text_round_trips() {
        for seed in 0..=255u8 {
            let id = SiteId(Digest([seed; 32]));
            assert_eq!(id.to_string().len(), 55);
            assert_eq!(id.to_string().parse::<SiteId>(), Ok(id));
        }
    }

    #[test]
    fn trailing_bits_are_refused() {
        let good = SiteId(Digest([0; 32])).to_string();
        let bad = format!("{}b", &good[..54]);
        assert!(bad.parse::<SiteId>().is_err());
        assert!(format!("{}B", "A".repeat(42)).parse::<Digest>().is_err());
    }
}
