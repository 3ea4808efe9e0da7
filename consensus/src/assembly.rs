//! Puts together a snapshot that the leader sends in pieces. Pure.

use bytes::{Bytes, BytesMut};
use qb_model::NodeId;
use sha2::{Digest, Sha256};

use crate::limits::MAX_SNAPSHOT;
use crate::wire::{SnapshotChunk, WireSnapshotMeta};

/// A snapshot that arrives in pieces. One at a time: a new one replaces it.
pub(crate) struct Assembly {
    from: NodeId,
    meta: WireSnapshotMeta,
    sha256: [u8; 32],
    total: u64,
    data: BytesMut,
}

/// The result of receiving a piece of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Next(u64),
    Whole(Bytes),
}

pub(crate) fn take_piece(
    slot: &mut Option<Assembly>,
    from: NodeId,
    meta: &WireSnapshotMeta,
    chunk: SnapshotChunk,
) -> Result<Piece, String> {
    if chunk.total > MAX_SNAPSHOT {
        return Err(format!("snapshot of {} bytes is greater than {MAX_SNAPSHOT}", chunk.total));
    }
    if chunk.offset == 0 {
        let (sha256, total) = (chunk.sha256, chunk.total);
        *slot = Some(Assembly { from, meta: meta.clone(), sha256, total, data: BytesMut::new() });
    }
    let same = |a: &&mut Assembly| {
        a.from == from
            && a.meta == *meta
            && (a.sha256, a.total) == (chunk.sha256, chunk.total)
            && a.data.len() as u64 == chunk.offset
    };
    let assembly = slot.as_mut().filter(same).ok_or("unexpected snapshot chunk: restart the transfer")?;
    assembly.data.extend_from_slice(&chunk.data);
    let length = assembly.data.len() as u64;
    if length < assembly.total && !chunk.data.is_empty() {
        return Ok(Piece::Next(length));
    }
    let assembly = slot.take().ok_or("no snapshot transfer is in progress")?;
    let whole =
        length == assembly.total && <[u8; 32]>::from(Sha256::digest(&assembly.data)) == assembly.sha256;
    if whole { Ok(Piece::Whole(assembly.data.freeze())) } else { Err("snapshot is damaged".into()) }
}
