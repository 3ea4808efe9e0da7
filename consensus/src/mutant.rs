//! Planted faults of this crate that need a word which is banned elsewhere. For `just mutants` alone.

use openraft::ReadPolicy;

/// Reads by lease instead of by a quorum.
pub(crate) fn read_policy(usual: ReadPolicy) -> ReadPolicy {
    if qb_model::mutant::planted("lease-read") { ReadPolicy::LeaseRead } else { usual }
}
