//! What an executor remembers of a cluster's groups between requests.

use std::collections::BTreeMap;

use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::ids::Digest;
use tokio::time::Instant;

/// Settings that could not be applied.
#[derive(Debug, Clone)]
pub(super) struct Failure {
    pub(super) settings: Digest,
    pub(super) text: String,
    pub(super) retry: Instant,
}

/// What an executor remembers of a cluster's groups until it restarts.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(super) failure: Option<Failure>,
    /// By node: the settings that its kubelet was seen to run with, and when.
    pub(super) verified: BTreeMap<String, (Digest, Instant)>,
}

impl Memory {
    /// The value for the alert.
    pub(crate) fn measure(&self) -> Option<Measure> {
        self.failure.as_ref().map(|failure| Metric::GroupNotApplied.at(1, &failure.text))
    }
}
