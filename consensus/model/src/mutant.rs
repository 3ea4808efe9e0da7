//! Planted faults, for `just mutants`. Only the test build has them: `.ci/rustc` sets `cfg(mutant)`. Each line that asks for
//! one stands where a defence is, and takes it away.

use std::sync::OnceLock;

/// Whether the run is about the fault of this name: `QB_MUTANT` says which.
pub fn planted(name: &str) -> bool {
    static PLANTED: OnceLock<Option<String>> = OnceLock::new();
    PLANTED.get_or_init(|| std::env::var("QB_MUTANT").ok()).as_deref() == Some(name)
}
