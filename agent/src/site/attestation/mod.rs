//! Attestation: the voters sign the state that they have agreed on (a checkpoint). So neither a node's API
//! nor a relay can show a false or outdated state without being noticed.
//!
//! ```text
//!  leader (leader.rs)                                  each voter (voter.rs)
//!   the state changed (at most 1/s), or 30 s passed
//!   "sign index 812, time T, set 3"  ── ATTEST ──>  hash and sign its own state at index 812
//!   complete with a majority    <── signature ───
//!   the set of voters changed ─────── LINK ─────>  check that it sees the same voters, sign the new set
//!   any node (document.rs) ────────── PROOF ────>  chain of voter sets, newest checkpoint
//! ```
//!
//! | file | content |
//! |---|---|
//! | `captures.rs` | copies of the state at exactly the index that is signed |
//! | `store.rs` | the chain of voter sets on disk, the newest checkpoint in memory |
//! | `voter.rs` | a voter's side |
//! | `leader.rs` | the leader's side |
//! | `shortcuts.rs` | keeps the chain of voter sets short |
//! | `document.rs` | the document with which this node's API proves what it shows |
//! | `coverage.rs` | compares this node's state with what was signed, and waits for signatures before irrevocable steps |
//!
//! Invariants:
//! - A voter signs only what it has computed itself, never bytes that it received. A former voter signs a link only
//!   after a majority of the last set.
//! - A chain is on disk before anything relies on it.
//! - Nothing here changes the site. Without signatures of a majority, the API still answers, but without
//!   proof, and gives the reason.
//!
//! Each member stores the chain in a file of its own, not in the replicated state, because Raft itself
//! decides who votes and each voter signs with its own key.

mod captures;
mod coverage;
mod document;
mod leader;
mod shortcuts;
mod store;
mod voter;

use std::sync::Arc;

use crate::context::node::Node;

pub use captures::Captures;
pub use coverage::{compare, wait_until_signed};
pub use document::{document, prove};
pub use leader::{measures, roster, run};
pub use shortcuts::sign_shortcut;
pub use store::{AttestationStore, FILE, ProvedState, VerifiedChain, read};
pub use voter::{fetch_proof, sign_link, sign_state};

/// Signs what this node has agreed to, and collects the signatures of others.
pub struct Attestor {
    /// The node.
    pub node: Arc<Node>,
    /// What voters have signed, as far as this node has it.
    pub store: Arc<AttestationStore>,
}
