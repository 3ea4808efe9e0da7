//! Whose turn it is in an order for maintenance. Each node decides that for itself, from the state and the reports, and
//! then asks the [scheduler](super::permits).
//!
//! The machines of an order go in waves: each voter and control plane node alone, then the others by name. A wave begins
//! when all before it are done, so a machine that fails or does not come back halts the rest. A report that is late only
//! makes others wait longer. A machine that is still joining its cluster is skipped, and follows once it has joined.
//!
//! To switch machines off, the order is the reverse: workers, then control plane nodes, then voters. Each group goes at
//! once, and waits for the one before it only for a while, since a battery may be running out.

mod queue;
mod released;
mod turns;

pub use queue::Queue;
pub(super) use turns::consent;
pub use turns::{CONSENT_MS, POWER_OFF_MS, Turns, is_joining, waves};

pub use crate::orders::action::POWER_OFF_LIFE_MS;
