//! The status line of a helper: one line in a file, which says what the step is doing. The executor reads it
//! and shows it as the step's progress.

use std::path::{Path, PathBuf};

use crate::service::limits::STATUS_BYTES;

/// Writes the status line. The default one writes nowhere, as in tests.
#[derive(Debug, Clone, Default)]
pub(crate) struct StatusFile(Option<PathBuf>);

impl StatusFile {
    /// Writes to this file.
    pub(crate) fn at(path: PathBuf) -> Self {
        Self(Some(path))
    }

    /// Replaces the status line. The text must not hold secrets. A failed write does not fail the step.
    pub(crate) fn set(&self, line: &str) {
        let Some(path) = &self.0 else { return };
        let line: String = line.trim().chars().filter(|c| !c.is_control()).take(STATUS_BYTES / 4).collect();
        // Rewriting it would count as written bytes, and so as progress.
        if read(path) == line {
            return;
        }
        if let Err(error) = std::fs::write(path, line) {
            tracing::debug!(%error, "cannot write the status line");
        }
    }
}

/// The current status line; empty if there is none.
pub(crate) fn read(path: &Path) -> String {
    use std::io::Read as _;
    let mut bytes = Vec::new();
    let Ok(file) = std::fs::File::open(path) else { return String::new() };
    let read = file.take(STATUS_BYTES as u64).read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    read.map_or_else(|_| String::new(), |_| text.chars().filter(|c| !c.is_control()).collect())
}
