//! Keeps a drain in a file of the executor's directory, with the order that it is for.

use qb_model::ids::Digest;

use super::state::Drain;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

const FILE_BYTES: u64 = 4 << 20;

/// The file of one drain.
pub(crate) struct DrainFile<'a> {
    pub(crate) root: &'a Dir,
    pub(crate) path: &'a str,
}

impl DrainFile<'_> {
    /// The order and its drain; none if there is no file.
    pub(crate) fn read(&self) -> Result<Option<(Digest, Drain)>, StepError> {
        let bytes =
            self.root.read(&rel_path(self.path)?, FILE_BYTES).map_err(|e| StepError::disk(self.path, &e))?;
        bytes
            .map(|bytes| serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(self.path)))
            .transpose()
    }

    /// Writes the file, unless it is current: a drain may wait for days.
    pub(crate) fn write(&self, order: Digest, drain: &Drain) -> Result<(), StepError> {
        if self.read().ok().flatten().is_some_and(|stored| stored.0 == order && stored.1 == *drain) {
            return Ok(());
        }
        let bytes = serde_json::to_vec(&(order, drain)).map_err(|_| StepError::damaged(self.path))?;
        self.root.write(&rel_path(self.path)?, &bytes, 0o600).map_err(|e| StepError::disk(self.path, &e))
    }

    pub(crate) fn remove(&self) -> Result<(), StepError> {
        self.root.remove(&rel_path(self.path)?).map(drop).map_err(|e| StepError::disk(self.path, &e))
    }
}
