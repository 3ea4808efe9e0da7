//! Why unpacking fails.

use std::io;

/// Why a bundle was not unpacked. Nothing of it is left on the disk.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// An entry breaks a rule.
    #[error("artifact {artifact} holds {entry:?}, which {rule}: build the bundle again without it")]
    Entry {
        /// The artifact.
        artifact: String,
        /// The entry, cut to 80 characters.
        entry: String,
        /// The rule that it breaks.
        rule: &'static str,
    },
    /// The archive cannot be read, or the disk written.
    #[error("artifact {artifact} cannot be unpacked: {source}; check the disk, then push the bundle again")]
    Io {
        /// The artifact.
        artifact: String,
        /// The system's error.
        source: io::Error,
    },
}
