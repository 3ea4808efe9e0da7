//! Consensus of a site: the nodes with a seat order opaque commands in a Raft log and apply them to
//! a state machine; every other node follows the committed log and applies the same commands.
//!
//! ```text
//!            agent: Consensus (handle)            Machine (its state)        PeerTransport (its mesh)
//!                     │                               ▲    ▲                        ▲
//!      ┌──────────────┴──────────────┐          apply │    │ apply                  │
//!      │ Seated                      │ Following      │    │                        │
//!      │  seat ── openraft ── raft ──┼──────── state ─┘    │                        │
//!      │   │         │   (snapshots) │           │         │                        │
//!      │  log     network ───────────┼───────────┼─────────┼────────────────────────┤
//!      │   │      server ◄─ gate     │       follow ───────┘ ───────────────────────┘
//!      │ qb-queue  failover          │   (asks a voter, long poll)
//!      │   │                         │
//!      │ segment files, one fsync    │
//!      └─────────────────────────────┘
//! ```
//! Files: `consensus` (the handle, seated or following; `consensus/seating`: takes a seat, gives it up) ·
//! `seat` (a Raft id bound to a storage) ·
//! `assembly` (a snapshot that arrives in pieces) · `objecting` (how long the machine holds the log back) ·
//! `other_voters` (who else votes, for a damaged disk) ·
//! `log/` (durable log and vote) · `state/` (applied state and its snapshot) · `network`, `server`,
//! `gate` (requests out, in, and who may make them) · `failover` (a new leader in milliseconds) ·
//! `follow/` (nodes without a seat) · `change` (commands, reads, membership) · [`autopilot`] (who
//! should vote, pure) · `rebuild` (a group of one after the loss of a quorum) · `watch_seat` (view, watchdog) ·
//! `timers` (exceptions to Raft's election timer) ·
//! `view` · `blocking` (work that waits for the disk) · `wire` (formats) · `types` (the
//! consensus library's types, named only there) · `context` (what all share) · [`limits`].
//!
//! # Invariants
//! - A Raft id is bound to one storage and never used again. A seat whose log is missing or damaged
//!   is lost: the node gives it up, follows, and gets another. Only if no other voter is known it refuses to
//!   start: what it holds is nowhere else.
//! - Vote and entries are durable before anybody is told of them, in one order, in one log. The
//!   first failed write or fsync is final and ends the process ([`Consensus::fatal`]).
//! - An entry is applied only when it is durable here, so state and log agree after any crash. What
//!   the log forgets is covered by a durable snapshot.
//! - Linearizable reads are ReadIndex. Lease reads do not exist here: fast failover gives leases up.
//! - A Raft request reaches the library only if the peer that sent it is the leader or candidate it
//!   speaks for, on this site, in this epoch, for this storage, with a plausible term.
//! - A voter's lease falls only to its own finding that the leader is gone, or to the leader.
//! - A follower gets what a voter has applied, never more.
//!
//! Deliberately absent: forwarding to the leader (the agent does it), any knowledge of commands,
//! any judgement whether a group may be given up: `rebuild` does what an owner signed.

mod assembly;
pub mod autopilot;
mod blocking;
mod change;
mod consensus;
mod context;
mod failover;
mod follow;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod gate;
pub mod limits;
mod log;
mod machine;
#[cfg(mutant)]
mod mutant;
mod network;
mod objecting;
mod other_voters;
mod peer;
mod rebuild;
#[cfg(test)]
#[path = "released_tests.rs"]
mod released;
mod seat;
mod server;
#[cfg(test)]
mod simulation;
mod slow_leader;
mod state;
mod timers;
mod types;
mod view;
mod watch_seat;
mod wire;

pub use change::{ChangeError, ProposeError, ReadError, VoterChange};
pub use consensus::{Consensus, ConsensusConfig, OpenError, PromoteError};
pub use context::{FatalReason, Timing};
pub use log::sync_time;
pub use log::{LogError, LogFailure};
pub use machine::{Machine, MachineError, Objector, Shared, SnapshotReader, Verified};
pub use peer::{PeerTransport, Question, RpcKind, TransportError, UnknownKind};
pub use rebuild::{NewStore, build_store};
pub use seat::{SeatError, give_up_seat};
pub use state::SnapshotError;
pub use view::{LogEnd, RaftView, Role};
