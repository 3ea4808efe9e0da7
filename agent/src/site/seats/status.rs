//! What this node knows about seats: whether voters know its own, and, while it leads, which seats are in
//! use.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use qb_model::RaftId;

use super::observed::Observations;

/// Written from the voters' answers to this node's reports, and read by the code that takes and gives up
/// seats.
#[derive(Default)]
pub struct SeatStatus {
    observed: Mutex<Observations>,
    unknown: AtomicU32,
    lost: Mutex<Option<RaftId>>,
    voter_applied: AtomicU64,
}

impl SeatStatus {
    /// Locks and returns what this node has observed of nodes and seats while it leads.
    pub fn observed(&self) -> MutexGuard<'_, Observations> {
        self.observed.lock()
    }

    /// Records whether a voter knows this node's seat.
    pub fn record_known(&self, known: bool) {
        if known {
            self.unknown.store(0, Ordering::Relaxed);
        } else {
            self.unknown.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Number of answers in a row from voters that did not know this node's seat.
    pub fn unknown_answers(&self) -> u32 {
        self.unknown.load(Ordering::Relaxed)
    }

    /// Records that the state grants this node a seat which it cannot take, because it has lost that seat's
    /// log. Returns true if this was not known yet.
    pub fn record_lost(&self, seat: RaftId) -> bool {
        self.lost.lock().replace(seat) != Some(seat)
    }

    /// The seat that this node cannot take, because it has lost that seat's log.
    pub fn lost(&self) -> Option<RaftId> {
        *self.lost.lock()
    }

    /// Records up to which log index a voter has applied entries.
    pub fn record_voter_applied(&self, index: u64) {
        self.voter_applied.fetch_max(index, Ordering::Relaxed);
    }

    /// The highest log index that any voter has reported as applied since this agent started; `None` before
    /// the first answer.
    pub fn voter_applied(&self) -> Option<u64> {
        Some(self.voter_applied.load(Ordering::Relaxed)).filter(|index| *index > 0)
    }
}
