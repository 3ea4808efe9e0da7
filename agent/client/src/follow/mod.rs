//! Waits until a change that the site has accepted is finished. Dropping a future here ends only the waiting.

pub mod cluster;
pub mod deadline;
pub mod poll;
pub mod reconnect;
