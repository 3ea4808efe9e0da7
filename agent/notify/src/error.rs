//! Why a message was not delivered, or a file gives no secret.

use std::time::Duration;

/// A failed try. Its text holds no secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SendError {
    /// Cause and remedy, as part of a sentence.
    pub text: String,
    /// The pause that the server asks for.
    pub retry_after: Option<Duration>,
    /// How many of the message's first alerts a receiver that takes them one by one has accepted.
    pub accepted: usize,
}

impl SendError {
    /// A failure of the whole message.
    pub fn new(text: impl std::fmt::Display) -> Self {
        Self { text: text.to_string(), ..Self::default() }
    }

    /// The same failure with another text.
    #[must_use]
    pub fn reworded(self, word: impl FnOnce(&str) -> String) -> Self {
        Self { text: word(&self.text), ..self }
    }
}

impl From<std::io::Error> for SendError {
    fn from(error: std::io::Error) -> Self {
        Self::new(error)
    }
}

/// Why a file gives no secret. It repeats nothing of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretError {
    /// The line, from 1, if one is at fault.
    pub line: Option<usize>,
    /// What is wrong, as the rest of a sentence about the line or the file.
    pub why: String,
    /// What to do.
    pub remedy: String,
}

impl SecretError {
    pub(crate) fn new(line: impl Into<Option<usize>>, why: impl Into<String>, remedy: &str) -> Self {
        Self { line: line.into(), why: why.into(), remedy: remedy.to_owned() }
    }
}
