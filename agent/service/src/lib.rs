//! Connects a long-running program with systemd: its log with fields in the journal, its readiness, its status line
//! and its watchdog. Without systemd the log goes to standard error as lines, and everything else has no effect.
//!
//! ```text
//!   agent, executor, relay ──> log()                      journal, or standard error
//!                          ──> ready, status, stopping,   NOTIFY_SOCKET
//!                              extend, alive
//!   services of a node     ──> release_memory_at_rest()   the kernel (`memory.rs`)
//!                          ──> run_from_original()        the agent's or the executor's file (`original.rs`)
//! ```
//!
//! # Invariants
//! - A status is one line of bounded length, so that text from outside cannot add other notifications.
//! - Failures to notify systemd are logged and never end the program.

mod memory;
mod original;

use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use sd_notify::NotifyState;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

pub use memory::release_memory_at_rest;
pub use original::{are_equal, run_from_original};

/// Longest status in characters: one line of `systemctl status`.
pub const STATUS_CHARS: usize = 400;

/// Starts logging: to the journal if standard error goes there, otherwise to standard error as lines. `QB_LOG` sets
/// the filter; without it `filter` applies. In the journal each line has `fields` and its own fields, all with the
/// prefix `QB_`: `journalctl QB_CLUSTER=blue` finds them.
pub fn log(program: &str, filter: &str, fields: &[(&str, String)]) {
    let filter = EnvFilter::try_from_env("QB_LOG").unwrap_or_else(|_| EnvFilter::new(filter));
    let journal = is_journal().then(tracing_journald::layer).and_then(Result::ok).map(|layer| {
        layer
            .with_field_prefix(Some("QB".to_owned()))
            .with_syslog_identifier(program.to_owned())
            .with_custom_fields(fields.iter().map(|(name, value)| (*name, value.as_bytes())))
    });
    let lines =
        journal.is_none().then(|| tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false));
    tracing_subscriber::registry().with(filter).with(journal).with(lines).init();
}

/// Prints a line to standard error. Unlike `eprintln!`, it does not panic if that is closed or full, so the program's work
/// and exit code do not depend on who reads it.
pub fn print_error(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Prints a line to standard output. It is no error if the reader has left, as `head` does.
///
/// # Errors
/// The line is lost for another reason, such as a full disk.
pub fn print(line: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{line}") {
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
            Err(io::Error::new(e.kind(), format!("cannot write to standard output: {e}")))
        }
        _ => Ok(()),
    }
}

/// Whether standard error goes to the journal: `JOURNAL_STREAM` holds the journal's device and inode.
fn is_journal() -> bool {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    let error = std::fs::metadata("/proc/self/fd/2");
    error.is_ok_and(|meta| stream == format!("{}:{}", meta.dev(), meta.ino()))
}

/// Whether a service manager started this program and expects notifications.
pub fn is_managed() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Reports that the service is ready, with a status line.
pub fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(&one_line(status))]);
}

/// Updates the status line.
pub fn status(line: &str) {
    notify(&[NotifyState::Status(&one_line(line))]);
}

/// Reports that the service is about to end, and why.
pub fn stopping(why: &str) {
    notify(&[NotifyState::Stopping, NotifyState::Status(&one_line(why))]);
}

/// Requests more time for the start.
pub fn extend(by: Duration) {
    notify(&[NotifyState::ExtendTimeoutUsec(u32::try_from(by.as_micros()).unwrap_or(u32::MAX))]);
}

/// Resets the watchdog's timer.
pub fn alive() {
    notify(&[NotifyState::Watchdog]);
}

/// How often [`alive`] must be called: twice in the watchdog's time limit. None if there is no watchdog.
pub fn watchdog() -> Option<Duration> {
    sd_notify::watchdog_enabled().map(|limit| limit / 2)
}

fn one_line(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(STATUS_CHARS).collect()
}

fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::debug!("cannot notify the service manager: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_one_line() {
        assert_eq!(one_line("a\nREADY=1"), "a READY=1");
        assert_eq!(one_line(&"x".repeat(9_999)).len(), STATUS_CHARS);
    }
}
