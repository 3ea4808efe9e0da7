//! What a control plane node reports about the replacement of its etcd member.

use serde::{Deserialize, Serialize};

use crate::basics::ids::Digest;

/// Where a replacement stands. The order of the variants is a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplacementState {
    /// It is under way, or waits for its permit.
    Working,
    /// The last attempt failed. It is tried again.
    Failed,
    /// The new member votes and is healthy.
    Replaced,
    /// The member was healthy, and nothing was changed.
    Unneeded,
}

/// The last replacement since the executor started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacementProgress {
    /// The order, or the intent that allows healing.
    pub intent: Digest,
    /// Where it stands.
    pub state: ReplacementState,
    /// The current step, or why it failed and what helps; empty at its end.
    pub text: String,
}
