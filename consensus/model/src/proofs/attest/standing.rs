//! How a replica stands to what a majority of the voters signed. A member that is fed by one
//! voter alone could be fed another history.

use crate::basics::limits::ATTEST_CLOCK_MS;
use crate::orders::statement::Checkpoint;
use crate::site::state::SiteState;

/// How a state stands to a checkpoint whose signatures were verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It has not come that far, is in another epoch, or has dropped the records of that time.
    Apart,
    /// What was signed is part of its history.
    Covered,
    /// It is not.
    Differs,
}

impl Standing {
    /// Judges by the heads of audit and trust log, which commit to all that was decided.
    pub fn of(state: &SiteState, signed: &Checkpoint) -> Self {
        #[cfg(mutant)]
        if crate::mutant::planted("any-history") {
            return Self::Covered;
        }
        if state.epoch() != signed.epoch || state.applied() < signed.index {
            Self::Apart
        } else if state.knows_head(&signed.chain_head) && state.trust().contains(&signed.trust_head) {
            Self::Covered
        } else if (state.audit().first()).is_some_and(|oldest| {
            oldest.index > 1 && signed.log_time <= oldest.log_time.plus(ATTEST_CLOCK_MS)
        }) {
            Self::Apart
        } else {
            Self::Differs
        }
    }
}
