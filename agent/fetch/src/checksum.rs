//! SHA-256 digests, as publishers and registries write them.

use std::fmt;
use std::str::FromStr;

use ring::digest::{Context, SHA256};

/// A SHA-256 digest. It is read from 64 hexadecimal digits, with or without `sha256:` before them, and written
/// with it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("sha256:{}", self.hex())]
pub struct Checksum([u8; 32]);

/// A text that is no SHA-256 digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a digest is `sha256:` and 64 hexadecimal digits: \"{0}\"")]
pub struct ChecksumError(String);

impl Checksum {
    /// The digest of some bytes.
    pub fn of(bytes: &[u8]) -> Self {
        let mut hasher = Context::new(&SHA256);
        hasher.update(bytes);
        Self::finish(hasher)
    }

    /// The digest of everything that a hasher has read.
    pub(crate) fn finish(hasher: Context) -> Self {
        let mut digest = [0; 32];
        digest.copy_from_slice(hasher.finish().as_ref());
        Self(digest)
    }

    /// The 64 hexadecimal digits alone.
    pub fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The 32 bytes.
    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl FromStr for Checksum {
    type Err = ChecksumError;

    fn from_str(text: &str) -> Result<Self, ChecksumError> {
        let error = || ChecksumError(text.chars().take(80).collect());
        let digits = text.strip_prefix("sha256:").unwrap_or(text).as_bytes();
        if digits.len() != 64 {
            return Err(error());
        }
        let digit =
            |at: usize| char::from(digits[at]).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        let mut bytes = [0; 32];
        for (at, byte) in bytes.iter_mut().enumerate() {
            let (high, low) = digit(2 * at).zip(digit(2 * at + 1)).ok_or_else(error)?;
            *byte = high << 4 | low;
        }
        Ok(Self(bytes))
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_read_with_and_without_their_algorithm() {
        let hex = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let sum = Checksum::of(b"abc");
        assert_eq!(sum.hex(), hex);
        assert_eq!(sum.to_string(), format!("sha256:{hex}"));
        for text in [hex.to_owned(), hex.to_uppercase(), sum.to_string()] {
            assert_eq!(text.parse::<Checksum>().unwrap(), sum);
        }
        for wrong in [
            "",
            "sha256:",
            &hex[1..],
            &format!("sha512:{hex}"),
            &format!("+{}", &hex[1..]),
            "é".repeat(32).as_str(),
        ] {
            assert!(wrong.parse::<Checksum>().is_err(), "{wrong}");
        }
    }
}
