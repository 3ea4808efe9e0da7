//! How far unpacking is, counted in pieces.

use std::sync::atomic::{AtomicBool, AtomicU64};

/// Bytes that are written between two counts. [`super::SYNC_EVERY`] is a multiple of it.
pub(super) const PIECE: u64 = 1 << 20;

/// What the threads that unpack share with the tasks that wait for them.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// Bytes of files that are written.
    pub(super) written: AtomicU64,
    /// Bytes of all files that are to be written.
    pub(super) total: AtomicU64,
    /// Set when nobody waits any more: unpacking then fails at its next piece.
    pub(super) abandoned: AtomicBool,
}
