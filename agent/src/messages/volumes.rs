//! Requests for the repositories that hold the contents of volumes.

use qb_model::Name;
use qb_targets::restic::{Reply, Request};
use serde::{Deserialize, Serialize};

/// A request to the machine that holds a repository.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RepositoryRequest {
    /// The target; none for that machine's own disk.
    pub target: Option<Name>,
    /// The name of the repository.
    pub repository: String,
    /// What to do.
    pub request: Request,
    /// The piece of an upload.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}

/// Its answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RepositoryAnswer {
    /// The result.
    pub reply: Reply,
    /// What was read.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}
