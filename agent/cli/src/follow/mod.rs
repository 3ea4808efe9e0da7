//! Shared by commands that keep printing while something changes.

pub mod deadline;
pub mod poll;
pub mod reconnect;
pub mod watch;
