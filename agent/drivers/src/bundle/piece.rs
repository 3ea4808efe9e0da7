//! The body of one request of a push: the head of a bundle, or some of its chunks.
//!
//! ```text
//! piece = part*
//! part  = u32 number of the chunk, or 2^32 - 1 for the head | u32 length | bytes     (big endian)
//! ```
//!
//! A part that is shorter than its chunk is [`packed`].

use std::borrow::Cow;

use super::error::BundleError;
use super::head::VerifiedHead;
use super::manifest::{parse_manifest, split};
use super::packed;

/// Most chunks in a piece. Small frames can each unpack to a whole chunk, so this bounds the work for one request.
pub const MAX_CHUNKS: usize = 4;
/// The number of the part that holds the head.
const HEAD: u32 = u32::MAX;

/// The content of a piece. Nothing of it is verified.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// The signed manifest and the table.
    Head(&'a [u8]),
    /// Chunks with their numbers, packed or not. There may be none.
    Chunks(Vec<(u32, &'a [u8])>),
}

/// Bytes before the first chunk of a bundle's file, from its beginning. The manifest is not verified.
///
/// # Errors
/// A [`BundleError`] if it has no readable manifest.
pub fn head_size(beginning: &[u8]) -> Result<u64, BundleError> {
    let (envelope, rest) = split(beginning)?;
    Ok((beginning.len() - rest.len()) as u64 + parse_manifest(envelope.payload())?.chunks.size)
}

/// The piece that holds a head.
pub fn of_head(head: &[u8]) -> Vec<u8> {
    let mut piece = Vec::new();
    append(&mut piece, HEAD, head);
    piece
}

/// Adds a chunk, packed or not, to a piece.
pub fn append(piece: &mut Vec<u8>, chunk: u32, bytes: &[u8]) {
    piece.extend_from_slice(&chunk.to_be_bytes());
    // A part has at most 1 MiB. Every reader refuses a wrong length.
    piece.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    piece.extend_from_slice(bytes);
}

/// Splits a piece into its parts.
///
/// # Errors
/// [`BundleError::Damaged`] if it ends within a part, or has too many.
pub fn parse(mut piece: &[u8]) -> Result<Piece<'_>, BundleError> {
    let mut parts = Vec::new();
    while !piece.is_empty() {
        if parts.len() == MAX_CHUNKS {
            return Err(BundleError::Damaged("a piece of it has too many chunks"));
        }
        let (number, bytes, rest) =
            first_part(piece).ok_or(BundleError::Damaged("a piece of it is truncated"))?;
        parts.push((number, bytes));
        piece = rest;
    }
    if let [(HEAD, head)] = parts[..] {
        return Ok(Piece::Head(head));
    }
    Ok(Piece::Chunks(parts))
}

/// The number and the bytes of the first part, and what follows it.
fn first_part(piece: &[u8]) -> Option<(u32, &[u8], &[u8])> {
    let (number, rest) = piece.split_first_chunk::<4>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (bytes, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    Some((u32::from_be_bytes(*number), bytes, rest))
}

/// The plain bytes of a chunk of a piece. They are not verified yet.
///
/// # Errors
/// [`BundleError::Chunk`] if the bundle has no such chunk, or the bytes cannot be unpacked.
pub fn plain<'a>(head: &VerifiedHead, chunk: u32, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, BundleError> {
    let range = head.chunk(chunk).ok_or(BundleError::Chunk { chunk })?;
    if bytes.len() as u64 >= range.end - range.start {
        return Ok(Cow::Borrowed(bytes));
    }
    packed::unpack(bytes).map(Cow::Owned).ok_or(BundleError::Chunk { chunk })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_chunks(count: u32) -> Vec<u8> {
        let mut piece = Vec::new();
        (0..count).for_each(|chunk| append(&mut piece, chunk, b"abc"));
        piece
    }

    #[test]
    fn a_piece_is_read_as_it_was_written() {
        let abc = b"abc".as_slice();
        assert_eq!(parse(&of_head(abc)), Ok(Piece::Head(abc)));
        assert_eq!(parse(&of_chunks(0)), Ok(Piece::Chunks(Vec::new())));
        assert_eq!(parse(&of_chunks(2)), Ok(Piece::Chunks(vec![(0, abc), (1, abc)])));
    }

    #[test]
    fn a_piece_that_is_cut_or_has_too_many_chunks_is_refused() {
        let one = of_chunks(1);
        assert!((1..one.len()).all(|length| parse(&one[..length]).is_err()));
        assert!(parse(&of_chunks(4)).is_ok() && parse(&of_chunks(5)).is_err());
    }
}
