//! Questions on the terminal, and names that come from stdin.

pub mod passphrase;
pub mod stdin;

use crate::error::CliError;

/// Most bytes of names on stdin: 10,000 host names of the greatest length.
const NAMES_BYTES: u64 = 4 << 20;

/// Asks a yes-or-no question on the terminal. Anything but y or yes is a no.
///
/// # Errors
/// The terminal cannot be read.
pub fn ask_yes_no(line: &str) -> Result<bool, CliError> {
    let answer = read_line(&format!("{line}? [y/N] "))?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// Prints a prompt on the terminal and reads a line.
///
/// # Errors
/// The terminal cannot be read.
pub fn read_line(prompt: &str) -> Result<String, CliError> {
    let term = console::Term::stderr();
    let read = term.write_str(prompt).and_then(|()| term.read_line());
    read.map_err(|e| CliError::failed(format!("Cannot read from the terminal: {e}.")))
}

/// Names on the command line. A single `-` is replaced by the words on stdin.
///
/// # Errors
/// stdin cannot be read, or is too long.
pub fn names_or_stdin(given: Vec<String>) -> Result<Vec<String>, CliError> {
    if given != ["-"] {
        return Ok(given);
    }
    let text = stdin::read_stdin(NAMES_BYTES)?;
    Ok(text.split_whitespace().map(str::to_owned).collect())
}
