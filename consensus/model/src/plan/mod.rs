//! The planner: what the leader should order next, as a pure function of state, reports and time. Every replica
//! checks each proposal again when it applies it, so a wrong or lying leader cannot order what no intent implies.
//!
//! Imports go one way: `effects` and [`why`] use the scheduler in [`permits`], which uses the planners of single operations
//! and `faults`. Only `upgrade`, `healing` and `fleet` come last, and may use all of these.

pub mod cancellation;
pub mod cluster_upgrade;
mod effects;
pub mod etcd;
mod faults;
pub mod first_reports;
pub mod fleet;
pub mod hand_back;
pub mod healing;
pub mod level;
pub mod maintenance;
mod members;
pub mod permits;
pub mod place;
pub mod registration;
pub mod removal;
pub mod restore;
pub mod rotation;
pub(crate) mod text;
pub mod upgrade;
pub mod waiting;
pub mod why;

pub use effects::{Effect, PREFLIGHT_AGAIN_MS, next};
