//! The failure detector: which nodes are gone. Each voter observes all others, and a node counts as gone when a
//! majority of the voters says so. Pure functions.
//!
//! ```text
//!  a voter:    connections, signs of life, echoes ──> Watch ──> Word ──> everybody (gossip; answers to reports)
//!  everybody:  the words of the voters ──> Verdicts ──> gone, back
//! ```
//! A voter suspects a node when its connection closes or its reports stop, and then sends echo requests, which only
//! the node's process answers. Nodes report to the leader each second and to other voters less often, so whoever misses a
//! report tells the others, and all send their echo requests at the same time. A voter reports a node as gone only while answers of other nodes show that the
//! voter's own connection works, so that a voter that is cut off accuses no one.
//!
//! Every time here is by the observer's own clock, which never goes back, counted from its start.

mod verdicts;
mod watch;

pub use verdicts::{LivenessChange, Observation, Verdicts};
pub use watch::{Echo, Watch};

use std::time::Duration;

/// Time between two reports to the leader. Release 0.1.0 reports to all voters so often.
pub const REPORT: Duration = Duration::from_secs(1);
/// Time between two reports to other voters while nothing changes.
pub const REPORT_REST: Duration = Duration::from_secs(3);
/// The same for a node without a seat, to a voter that relies on the leader to miss its reports. Shorter than a step of the
/// history, so that each step has a sample.
pub const REPORT_RARE: Duration = Duration::from_secs(10);
/// How late a report may be before a voter sends an echo request: busy machines take up to half a second. With two echoes,
/// a silent loss is known within two seconds.
pub const LATE: Duration = Duration::from_millis(400);
/// How long an echo may take: a LAN answers in one millisecond, a busy machine in fifty.
pub const ECHO: Duration = Duration::from_millis(200);
/// Unanswered echoes in a row after which a node is gone. A refused connection is proof at once.
pub const MISSES: u32 = 2;
/// How old a connection must be, when a suspicion starts, to show that the voter's own network works. What broke a
/// younger one may have caused the suspicion.
pub const STEADY: Duration = Duration::from_secs(1);
/// Pause between echo requests to a node that seems gone while the voter's own network is in question.
pub const AGAIN: Duration = Duration::from_secs(1);
/// Echoes that may be under way at a time.
pub const ASKED: usize = 64;
/// How long a voter's word counts. Each answer to a report repeats it, at least every [`REPORT_RARE`].
pub const FRESH: Duration = Duration::from_secs(12);
/// Most nodes in a word: 8 KiB. Of more, every voter names the same ones.
pub const GONE: usize = 256;

#[cfg(test)]
mod tests;
