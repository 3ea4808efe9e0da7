//! The machine and its operating system, in a cluster or not.
//!
//! | part | what |
//! |---|---|
//! | `facts/` | facts about this machine |
//! | `preflight/` | checks of the host before an attach |
//! | `maintenance/` | drains, updates and restarts this machine |
//! | `settings/` | applies the settings that are ordered for this machine |
//! | `guard/` | sets again what others changed on the host |
//! | `shell/` | root shells, commands and copies of files that an admin signed |
//! | `questions/` | answers operators: lines of the journal, and checks that change nothing |

pub mod facts;
pub(crate) mod guard;
pub(crate) mod maintenance;
pub(crate) mod preflight;
pub(crate) mod questions;
pub(crate) mod settings;
pub mod shell;
