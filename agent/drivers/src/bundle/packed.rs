//! Chunks as they are sent and stored: compressed one by one, so that each can be verified, resumed and served alone.

use super::CHUNK_BYTES;

/// zstd's level. Programs shrink to a third; higher levels gain a tenth of that for twice the time.
const LEVEL: i32 = 1;

/// The chunk as one zstd frame, or nothing if that is no shorter, as with the layers of published images.
pub fn pack(chunk: &[u8]) -> Option<Vec<u8>> {
    zstd::bulk::compress(chunk, LEVEL).ok().filter(|frame| frame.len() < chunk.len())
}

/// The bytes in a frame, or nothing if it is damaged or holds more than a chunk. They are not verified yet.
pub fn unpack(frame: &[u8]) -> Option<Vec<u8>> {
    zstd::bulk::decompress(frame, CHUNK_BYTES).ok()
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn a_chunk_is_packed_only_if_it_shrinks() {
        let chunk = b"kubelet ".repeat(CHUNK_BYTES / 8);
        assert_eq!(pack(&chunk).and_then(|frame| unpack(&frame)), Some(chunk));
        let noise: Vec<u8> = (0..1_000u32).flat_map(|n| Sha256::digest(n.to_be_bytes()).to_vec()).collect();
        assert_eq!(pack(&noise), None);
    }

    #[test]
    fn a_frame_that_is_cut_or_too_large_is_refused() {
        let frame = pack(&vec![7; CHUNK_BYTES]).expect("it shrinks");
        assert_eq!(unpack(&frame[..frame.len() - 1]), None);
        assert_eq!(pack(&vec![7; CHUNK_BYTES + 1]).map(|frame| unpack(&frame)), Some(None));
    }
}
