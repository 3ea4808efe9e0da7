//! Limits of the socket between agent and executor, with their reasons. Lengths are checked before anything is read
//! into memory.

use std::time::Duration;

pub use qb_drivers::bundle::BUNDLE_BYTES;
use qb_model::limits::{ENVELOPE_BYTES, TRUST_BYTES};

/// Bytes of a greeting: two numbers and a version.
pub const GREETING_BYTES: usize = 256;
/// Bytes of a request: a whole trust log, which removals may enlarge over its limit, the envelopes of an order, and a
/// sealed secret; or the intents about desired state.
pub const REQUEST_BYTES: usize = TRUST_BYTES + TRUST_BYTES / 2 + (REQUEST_INTENTS + 1) * ENVELOPE_BYTES;
/// Most intents in one request about desired state: each request starts a helper.
pub const REQUEST_INTENTS: usize = 16;
/// Bytes of an answer: twice the 400 members of the largest cluster, 1 KiB each.
pub const ANSWER_BYTES: usize = 1024 * 1024;
/// Most connections at a time: the agent sends one request of each kind, and the previous one may just be ending.
pub const CONNECTIONS: usize = 16;
/// Most orders with an open bundle: one that runs, and one that waits for it.
pub const ORDERS: usize = 2;
/// Time limit for a frame, after its first byte is expected: both sides are on one machine.
pub const FRAME_LIMIT: Duration = Duration::from_secs(10);
/// How often an executor reports that it is alive while it carries out an order.
pub const ALIVE: Duration = Duration::from_secs(5);
/// How long the agent waits for such a report: several are missing then.
pub const SILENCE: Duration = Duration::from_secs(30);
/// How long an answer may take: making a join secret writes to the disk.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// Default limit of a program's standard output in bytes.
pub const OUTPUT_BYTES: usize = 64 * 1024;
/// Bytes of a program's output that are shown in an error: its end.
pub const TAIL_BYTES: usize = 64 * 1024;
/// Bytes of the status line that is shown while a step runs.
pub const STATUS_BYTES: usize = 1024;
