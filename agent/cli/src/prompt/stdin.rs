//! Text that is piped into `qb`.

use std::path::Path;

use qb_client::local::files::{read_stream, read_text};

use crate::error::CliError;

/// Reads at most `max` bytes of text from stdin.
///
/// # Errors
/// It cannot be read, is longer, or is not text.
pub fn read_stdin(max: u64) -> Result<String, CliError> {
    read_stream(std::io::stdin(), Path::new("stdin"), max)
}

/// Reads stdin if `path` is `-`, and otherwise that text file.
///
/// # Errors
/// It cannot be read, is longer, or is not text.
pub fn read_text_or_stdin(path: &Path, max: u64) -> Result<String, CliError> {
    if path == Path::new("-") { read_stdin(max) } else { read_text(path, max) }
}
