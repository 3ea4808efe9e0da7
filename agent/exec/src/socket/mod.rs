//! The unix socket between the agent and an executor that is a process of its own.
//!
//! | file | what |
//! |---|---|
//! | `wire.rs` | the protocol: requests, answers, frames |
//! | `server.rs` | the executor's side: verifies every request |
//! | `remote.rs` | the agent's side |

mod addons;
mod care;
mod remote;
mod server;
mod wire;

pub use remote::{RemoteError, RemoteExec};
pub use server::Server;
pub use wire::{About, Order, WireError};
