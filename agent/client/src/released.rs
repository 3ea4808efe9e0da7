//! Recognizes errors that released agents report only as text. Their wording can no longer change.

use crate::error::Error;

/// Whether agents from before 0.3 refused to join a fleet. They report the unknown order as malformed JSON.
pub fn lacks_fleets(error: &Error) -> bool {
    error.text.contains("unknown variant `fleet.join`")
}

/// Whether the error of a mail channel is that of an agent of 0.2 that was given credentials for OAuth.
pub fn lacks_oauth(channel_error: &str) -> bool {
    channel_error.contains("must have two lines")
}
