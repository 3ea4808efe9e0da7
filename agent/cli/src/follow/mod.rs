//! Shared by commands that keep printing while something changes.

pub mod poll;
pub mod watch;

pub use qb_client::follow::{deadline, reconnect};
