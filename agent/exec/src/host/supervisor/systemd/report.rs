//! A report about a service, for messages.

// qb's services keep their status within this limit, so it is never cut here.
use qb_service::STATUS_CHARS;

/// The state of a service, for messages.
#[derive(Debug)]
pub(crate) struct ServiceReport {
    /// Its main process, if it runs.
    pub(crate) pid: Option<u32>,
    pub(super) result: String,
    pub(super) status: i32,
    pub(super) restarts: u32,
    pub(super) status_text: String,
}

impl std::fmt::Display for ServiceReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ended = self.result != "success";
        if ended {
            write!(f, "its unit ended with {}, status {}", self.result, self.status)?;
        } else {
            write!(f, "its unit {}", if self.pid.is_some() { "runs" } else { "does not run" })?;
        }
        if self.restarts > 0 {
            write!(f, ", was restarted {} times", self.restarts)?;
        }
        let status_text: String =
            self.status_text.chars().filter(|c| !c.is_control()).take(STATUS_CHARS).collect();
        if status_text.is_empty() { Ok(()) } else { write!(f, ", reports: {status_text}") }
    }
}
