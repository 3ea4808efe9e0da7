//! SHA-256 for bundles and programs. On processors without SHA instructions, ring is about twice as fast as `sha2`.

use std::fmt;

use qb_model::ids::Digest;
#[cfg(not(target_arch = "wasm32"))]
use ring::digest::{Context, SHA256};
#[cfg(target_arch = "wasm32")]
use sha2::{Digest as _, Sha256 as Context};

/// The SHA-256 digest of bytes that come in pieces.
pub struct Hasher(Context);

impl Hasher {
    /// The digest of bytes that are all there.
    pub fn digest(bytes: &[u8]) -> Digest {
        let mut hasher = Self::default();
        hasher.update(bytes);
        hasher.finish()
    }

    /// Adds the next piece.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all pieces.
    pub fn finish(self) -> Digest {
        #[cfg(not(target_arch = "wasm32"))]
        let sum = self.0.finish();
        #[cfg(target_arch = "wasm32")]
        let sum = self.0.finalize();
        let mut digest = [0; 32];
        digest.copy_from_slice(sum.as_ref());
        Digest(digest)
    }
}

impl Default for Hasher {
    fn default() -> Self {
        #[cfg(not(target_arch = "wasm32"))]
        let context = Context::new(&SHA256);
        #[cfg(target_arch = "wasm32")]
        let context = Context::new();
        Self(context)
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hasher").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::Hasher;

    #[test]
    fn pieces_of_any_size_give_the_digest_of_another_library() {
        let bytes: Vec<u8> = (0..=255).collect();
        for length in 0..bytes.len() {
            let mut hasher = Hasher::default();
            bytes[..length].chunks(length / 3 + 1).for_each(|piece| hasher.update(piece));
            assert_eq!(hasher.finish().0, Sha256::digest(&bytes[..length]).as_slice());
        }
    }
}
