//! The files of a fleet's archive that a relay stores at some of its sites, and reads back when it has lost them.
//!
//! A site knows nothing of their content. The relay verifies what it reads against the fleet's log.

use qb_model::action::FleetHead;
use qb_model::{Millis, NodeId, PublicKey};
use serde::{Deserialize, Serialize};

/// Bytes of each piece of a file but the last.
pub const PIECE_BYTES: usize = 256 * 1024;
/// Bytes of a file: the largest parts of an order, and what sealing adds.
pub const FILE_BYTES: u64 = 33 * 1024 * 1024;
/// Names in one [`ArchiveRequest::Has`].
pub const NAMES: usize = 1024;

/// Names a file. It includes the digest of an entry, so a fork of the log overwrites nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileName {
    /// A run of entries, by the last of them.
    Entries(FleetHead),
    /// The parts of an order.
    Parts {
        /// The order's entry.
        order: FleetHead,
        /// The relay that can open the file.
        sealed_to: PublicKey,
        /// When the order expires, and the site deletes the file.
        expires: Millis,
    },
}

/// What the relay asks. Each request can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveRequest {
    /// Which of these files the site has.
    Has(Vec<FileName>),
    /// Store a piece. The file exists once its last piece is stored, and never changes after that.
    Put(FileName, Piece),
    /// Read the piece from this offset, in bytes.
    Get(FileName, u64),
}

/// A piece of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// Where it begins, in bytes.
    pub offset: u64,
    /// The size of the whole file, in bytes.
    pub size: u64,
    /// Its content.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

impl Piece {
    /// The offset of the next piece.
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }

    /// Whether it has the length that its place in the file requires, and the file is not too large.
    pub fn is_valid(&self) -> bool {
        let left = self.size.checked_sub(self.offset).filter(|_| self.size <= FILE_BYTES);
        left.is_some_and(|left| self.bytes.len() as u64 == left.min(PIECE_BYTES as u64))
    }
}

/// What the site answers, for all its voters together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveResponse {
    /// The voters that have answered. Each has files of its own.
    pub voters: Vec<NodeId>,
    /// Whether they have any.
    pub has_files: bool,
    /// For each name in [`ArchiveRequest::Has`], whether one of them has that file.
    pub has: Vec<bool>,
    /// For [`ArchiveRequest::Get`]; none without that file.
    pub piece: Option<Piece>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_piece_may_be_short() {
        let full = PIECE_BYTES as u64;
        let cases = [
            (0, 5, 5, true),
            (0, full + 1, PIECE_BYTES, true),
            (full, full + 1, 1, true),
            (0, full + 1, 1, false),
            (0, 5, 6, false),
            (6, 5, 0, false),
            (0, FILE_BYTES + 1, PIECE_BYTES, false),
        ];
        for (offset, size, length, is_valid) in cases {
            assert_eq!(
                Piece { offset, size, bytes: vec![0; length] }.is_valid(),
                is_valid,
                "{offset} {size} {length}"
            );
        }
    }
}
