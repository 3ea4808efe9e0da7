//! The file of a complete bundle with its chunks compressed. A node keeps it in this form once it only serves it.
//!
//! ```text
//! .qbz = head, as in the bundle | u32 (big endian) length of each chunk | the chunks
//! ```
//! A chunk that is shorter than in the bundle is [`packed`], so it is sent to other nodes as it is.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

use qb_drivers::bundle::{CHUNK_BYTES, VerifiedHead, packed};

use super::entry::{FLUSH_INTERVAL, StoredBundle};

/// Bytes of the length of a chunk.
const LENGTH_BYTES: usize = 4;

/// Writes a complete bundle into an empty file, and syncs that. Each chunk is decompressed again and verified, since the
/// original is deleted afterwards.
pub(super) fn write(from: &StoredBundle, head: &VerifiedHead, mut to: &File) -> io::Result<()> {
    let mut lengths = Vec::new();
    to.write_all(&from.head_bytes()?)?;
    to.seek(io::SeekFrom::Start(head.start() + u64::from(head.chunks()) * LENGTH_BYTES as u64))?;
    for chunk in 0..head.chunks() {
        let (bytes, is_packed) = from.packed_chunk(chunk)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let unpacked = is_packed.then(|| packed::unpack(&bytes).unwrap_or_default());
        head.check_chunk(chunk, unpacked.as_ref().unwrap_or(&bytes)).map_err(io::Error::other)?;
        to.write_all(&bytes)?;
        lengths.extend_from_slice(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes());
        if (chunk + 1).is_multiple_of(FLUSH_INTERVAL) {
            to.sync_data()?;
        }
    }
    to.write_all_at(&lengths, head.start())?;
    to.sync_all()
}

/// Where each chunk begins in such a file, whose head has `start` bytes, and then where the last one ends.
pub(super) fn offsets(file: &File, start: u64, chunks: u32) -> io::Result<Vec<u64>> {
    let mut lengths = vec![0; chunks as usize * LENGTH_BYTES];
    file.read_exact_at(&mut lengths, start)?;
    let mut at = start + lengths.len() as u64;
    let mut offsets = vec![at];
    for length in lengths.as_chunks::<LENGTH_BYTES>().0 {
        // A wrong length must not make a reader allocate more than a chunk.
        at += u64::from(u32::from_be_bytes(*length)).min(CHUNK_BYTES as u64);
        offsets.push(at);
    }
    if at == file.metadata()?.len() { Ok(offsets) } else { Err(io::ErrorKind::InvalidData.into()) }
}
