//! The durable Raft log and vote: one ordered stream of checksummed records in segment files.
//!
//! ```text
//! append, save_vote, truncate, purge ──► qb_queue ──► Writer: encode, write, one fdatasync
//!        │ (readable at once)                            │ completes in order
//!        ▼                                               ▼
//!      Index: where each entry lies, a bounded tail   segment-1 segment-2 … (preallocated)
//! ```
//! Files: `disk` (seam under log and state) · `real_disk` (a directory behind it) · `record` (format) ·
//! `recover` (open, torn or rot) ·
//! `index` (the log in memory) · `writer` (what is written) · `drive` (its thread) · `store` (what the library sees) ·
//! `reserve` (space for a full disk) · `failures` (what is remembered of a broken one).
//!
//! Invariants: one writer, one order, one fsync per batch; a completion is a watermark; the first
//! failure is final; what a start believes was read from the disk, not from the page cache; a torn tail removes
//! only what was never completed; rot refuses to open; memory and disk are bounded in bytes.

pub(crate) mod disk;
mod drive;
pub(crate) mod failures;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod index;
pub(crate) mod real_disk;
mod record;
mod recover;
pub(crate) mod reserve;
mod store;
mod sync_time;
mod writer;

pub use recover::LogError;
pub use sync_time::sync_time;
pub use writer::LogFailure;

pub(crate) use store::LogStore;

#[cfg(test)]
pub(crate) mod faulty;
#[cfg(test)]
mod tests;
