//! The command line of this process.

use qb_client::text::quoted;

/// This command as it was typed, without `--plan`.
pub fn typed_command() -> String {
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    words
        .filter(|word| !word.starts_with("--plan"))
        .fold("qb".to_owned(), |all, word| format!("{all} {}", quoted(&word)))
}
