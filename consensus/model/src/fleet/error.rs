//! Why a fleet's document is refused, and the strict reading that refuses a malformed one.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::basics::ids::Name;
use crate::basics::limits::PAYLOAD_BYTES;
use crate::orders::outcome::Reason;
use crate::orders::validate::ValueError;
use crate::signing::strict::{self, Rules};

/// An action lies deeper in an entry than in an intent.
const JSON_DEPTH: usize = 16;

/// Why an entry, a part or a derived intent is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FleetError {
    /// It does not have the exact form, or exceeds a limit.
    #[error("the fleet entry is not valid: {0}")]
    Malformed(String),
    /// It names another fleet, or the site is in none.
    #[error("the entry belongs to another fleet")]
    OtherFleet,
    /// It does not follow the head: another entry came first, or the log has forked.
    #[error("the entry does not follow entry {head} of the fleet's log")]
    Conflict {
        /// The sequence number of the head.
        head: u64,
    },
    /// Its author has not signed it, or is not among the fleet's people.
    #[error("the entry is not signed with a current key of {0}; see `qb fleet admin list`")]
    Unsigned(Name),
    /// More owners or recovery keys must sign.
    #[error("the entry has {have} of {need} required signatures")]
    Pending {
        /// How many have signed.
        have: u8,
        /// How many must sign.
        need: u8,
    },
    /// It would break a rule.
    #[error("{0}")]
    Refused(#[from] Reason),
}

impl FleetError {
    /// The stable code.
    pub fn code(&self) -> &str {
        match self {
            Self::Malformed(_) => "malformed",
            Self::OtherFleet => "wrong_fleet",
            Self::Conflict { .. } => "conflict",
            Self::Unsigned(_) => "unsigned",
            Self::Pending { .. } => "pending",
            Self::Refused(reason) => reason.code(),
        }
    }

    pub(crate) fn malformed(why: impl std::fmt::Display) -> Self {
        Self::Malformed(why.to_string())
    }

    pub(crate) fn refused(code: &str, text: impl Into<String>, remedy: &str) -> Self {
        Self::Refused(Reason::Precondition {
            code: code.into(),
            text: text.into(),
            remedy: Some(remedy.into()),
        })
    }
}

impl From<ValueError> for FleetError {
    fn from(error: ValueError) -> Self {
        Self::malformed(error)
    }
}

/// Reads an entry or a piece of a part strictly.
pub(super) fn parse_json<T: DeserializeOwned + Serialize>(
    bytes: &[u8],
    form: &'static str,
) -> Result<T, FleetError> {
    let rules = Rules { max_bytes: PAYLOAD_BYTES, null: true };
    strict::parse_to_depth(bytes, rules, JSON_DEPTH, form).map_err(FleetError::malformed)
}
