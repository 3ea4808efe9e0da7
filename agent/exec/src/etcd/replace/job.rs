//! What the executor hands to the helper for a replacement.

use std::net::IpAddr;

use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};

/// The verified intent behind a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Cause {
    Order(Digest),
    Healing(Digest),
}

impl Cause {
    pub(super) fn intent(self) -> Digest {
        let (Self::Order(intent) | Self::Healing(intent)) = self;
        intent
    }
}

/// What the helper needs for a replacement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(super) cause: Cause,
    pub(super) own: IpAddr,
    pub(super) others: Vec<IpAddr>,
}
