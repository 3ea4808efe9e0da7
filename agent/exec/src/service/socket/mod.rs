//! The unix socket between the agent and an executor that is a process of its own.
//!
//! | file | what |
//! |---|---|
//! | `requests.rs` | every request in one table, from which both ends are generated |
//! | `wire.rs` | greeting, frames, responses |
//! | `server.rs` | the executor's side: accepts connections |
//! | `call.rs` | the executor's side of one request: verify, run, report |
//! | `remote.rs` | the agent's side |

mod call;
mod remote;
mod requests;
mod server;
mod wire;

pub use remote::{RemoteError, RemoteExec};
pub use server::Server;
pub use wire::{About, Order, WireError};
