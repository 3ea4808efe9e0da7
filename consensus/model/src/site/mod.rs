//! The replicated state: the entries of the Raft log, what each does to the state, and the orders to nodes
//! that follow from it.
//!
//! | file | what |
//! |---|---|
//! | `command` | the entry of the Raft log |
//! | `state` | the state machine: `state/apply.rs` applies an entry |
//! | `assignment` | the order to one node for its cluster, and its verification by the executor |
//! | `agent_order` `removal` | the order to upgrade an agent; the order to take a member out of its cluster |
//! | `audit_log` | digests of a cluster's own audit log, which nodes record in the site's chain |
//! | `ticks` | the site's time, from clocks that voters signed |

pub mod agent_order;
pub mod assignment;
pub mod audit_log;
pub mod command;
pub mod permit;
pub mod removal;
pub mod state;
pub mod ticks;

/// The names of these items up to 0.3.0. New code uses [`removal`].
pub mod release {
    pub use super::removal::{
        Removal as Release, VerifiedRemoval as VerifiedRelease, verify_removal as verify_release,
    };
}
