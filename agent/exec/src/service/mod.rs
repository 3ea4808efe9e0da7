//! The executor's process: its state, its socket, and how it reports progress.
//!
//! | part | what |
//! |---|---|
//! | `exec/` | [`exec::Exec`], the handle of the executor, and what it verifies |
//! | `start.rs` | opens the executor and starts its loops |
//! | `socket/` | the protocol between agent and executor |
//! | `limits.rs` | its limits |
//! | `permits.rs` | where work waits for the site's permit to disrupt this machine |
//! | `progress.rs` | progress and errors of steps |

pub(crate) mod exec;
pub mod limits;
pub(crate) mod permits;
pub(crate) mod progress;
pub(crate) mod socket;
pub(crate) mod start;
