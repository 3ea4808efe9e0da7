//! Fleets: one signed log of people and orders, which each site verifies by itself. See docs/design/fleet.md.
//!
//! | file | what |
//! |---|---|
//! | `selector`, `step`, `rollout`, `parts`, `entry` | what is signed |
//! | `derive` | the intent that a site makes of a step |
//! | `people`, `log` | who may append what; a verified log, without what is archived |
//! | `checkpoint` | where a new reader of the log begins |
//! | `bootstrap` | a site that starts by itself |
//! | `sync`, `queue` | what a relay delivers, and a site's open orders |
//! | `waves` | which site of a new rollout is in which wave |
//! | `report`, `summary` | what sites report, and the view of all |
//! | `error` | why a document is refused |
//!
//! The judgement imports the first two rows and `bootstrap`, so these must not import it.

pub mod bootstrap;
pub mod checkpoint;
pub mod derive;
pub mod entry;
mod error;
pub mod log;
pub mod parts;
pub mod people;
pub mod queue;
pub mod report;
pub mod rollout;
pub mod selector;
pub mod step;
pub mod summary;
pub mod sync;
pub mod waves;
