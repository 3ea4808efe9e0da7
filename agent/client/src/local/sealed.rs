//! Files that are encrypted with a passphrase: backups of a site. The key is derived with argon2id, the content
//! encrypted with AES-256-GCM, as in key files.
//!
//! ```text
//! qb-sealed/1 LF | one line of JSON: parameters of argon2id, salt, nonce | LF | encrypted bytes
//! ```
//! Both lines are authenticated together with the content.
//!
//! The format of the crate `age` does not replace this one: it derives keys with scrypt, which resists guessing less
//! than argon2id, and brings 54 further crates. Besides, `qb` 0.1.0 could not open such a backup, and administrators
//! may go back to it or use both.

use aes_gcm::aead::{Aead as _, KeyInit as _, Payload};
use aes_gcm::{Aes256Gcm, Key, Nonce};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as B64;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::Error;
use crate::random::random;

use super::keyfile::{COST, COST_MAX, decrypt, derive_key};

const MAGIC: &[u8] = b"qb-sealed/1\n";
/// Longest second line in bytes.
const LINE: usize = 1024;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    memory_kib: u32,
    passes: u32,
    lanes: u32,
    salt: String,
    nonce: String,
}

/// Whether the bytes are in this format.
pub fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

/// Encrypts bytes with a passphrase.
///
/// # Errors
/// The system gives no random bytes.
pub fn seal(content: &[u8], passphrase: &str) -> Result<Vec<u8>, Error> {
    let (salt, nonce) = (random::<16>()?, random::<12>()?);
    let key = derive_key(passphrase, &salt, COST)?;
    let (memory_kib, passes, lanes) = COST;
    let head = Header { memory_kib, passes, lanes, salt: B64.encode(salt), nonce: B64.encode(nonce) };
    let mut out = MAGIC.to_vec();
    serde_json::to_writer(&mut out, &head)
        .map_err(|e| Error::failed(format!("Cannot write the header of the encrypted file: {e}.")))?;
    out.push(b'\n');
    let cipher = Aes256Gcm::new(&Key::<Aes256Gcm>::from(*key));
    let sealed = cipher
        .encrypt(&Nonce::from(nonce), Payload { msg: content, aad: &out })
        .map_err(|_| Error::failed("Cannot encrypt the file."))?;
    out.extend_from_slice(&sealed);
    Ok(out)
}

/// Decrypts what [`seal`] wrote.
///
/// # Errors
/// The passphrase is wrong or the file is damaged, which cannot be distinguished.
pub fn open(
    bytes: &[u8],
    passphrase: impl FnOnce() -> Result<Zeroizing<String>, Error>,
) -> Result<Zeroizing<Vec<u8>>, Error> {
    let damaged = || {
        Error::refused("The file is damaged: its header cannot be read.")
            .remedy("use another copy of the file")
    };
    let rest = bytes.strip_prefix(MAGIC).ok_or_else(damaged)?;
    let end = rest.iter().take(LINE).position(|b| *b == b'\n').ok_or_else(damaged)?;
    let head: Header = serde_json::from_slice(&rest[..end]).map_err(|_| damaged())?;
    let cost = (head.memory_kib, head.passes, head.lanes);
    if cost.0 > COST_MAX.0 || cost.1 > COST_MAX.1 || cost.2 > COST_MAX.2 {
        return Err(damaged());
    }
    let salt = B64.decode(&head.salt).map_err(|_| damaged())?;
    let nonce =
        B64.decode(&head.nonce).ok().and_then(|n| <[u8; 12]>::try_from(n).ok()).ok_or_else(damaged)?;
    let (aad, msg) = bytes.split_at(MAGIC.len() + end + 1);
    decrypt(&passphrase()?, (&salt, cost), nonce, (msg, aad))?.ok_or_else(|| {
        Error::refused("The passphrase is wrong, or the file is damaged.")
            .remedy("try again; a forgotten passphrase cannot be recovered")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_may_or_may_not_have_been_part_of_the_passphrase() {
        for sealed_with in ["words", "\u{feff}words"] {
            let bytes = seal(b"content", sealed_with).unwrap();
            assert_eq!(*open(&bytes, || Ok("\u{feff}words".to_owned().into())).unwrap(), b"content");
        }
    }

    fn with(passphrase: &str) -> impl FnOnce() -> Result<Zeroizing<String>, Error> + '_ {
        move || Ok(Zeroizing::new(passphrase.to_owned()))
    }

    #[test]
    fn only_the_passphrase_opens_it_and_every_byte_counts() {
        let sealed = seal(b"inventory", "correct horse").unwrap();
        assert!(is_sealed(&sealed) && !is_sealed(b"inventory"));
        assert!(!sealed.windows(9).any(|w| w == b"inventory"));
        assert_eq!(*open(&sealed, with("correct horse")).unwrap(), b"inventory");
        assert!(open(&sealed, with("wrong")).is_err());
        for at in [MAGIC.len() + 3, sealed.len() - 1] {
            let mut bad = sealed.clone();
            bad[at] ^= 1;
            assert!(open(&bad, with("correct horse")).is_err(), "byte {at}");
        }
        assert!(open(&sealed[..MAGIC.len() + 4], with("correct horse")).is_err());
    }

    #[test]
    fn a_file_cannot_ask_for_all_memory() {
        let mut greedy = MAGIC.to_vec();
        greedy.extend_from_slice(
            br#"{"memory_kib":4000000000,"passes":1,"lanes":1,"salt":"AAAA","nonce":"AAAAAAAAAAAAAAAA"}"#,
        );
        greedy.push(b'\n');
        assert!(open(&greedy, || panic!("the passphrase must not be requested")).is_err());
    }
}
