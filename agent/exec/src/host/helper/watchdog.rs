//! Ends a helper whose job has stopped advancing, and until then has systemd extend the helper's time limit.
//!
//! It runs on a thread of its own, so that it also sees a job that blocks in the kernel. If the whole process stands still,
//! no extension is requested, and systemd ends it.

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::host::activity::Processes;
use crate::host::jobs::runner::STALL_LIMIT;
use crate::host::stall::{StallTimer, Stalled};
use crate::host::status;

/// The time for which this helper's job may make no progress; none if the executor set none.
pub(super) fn limit() -> Option<Duration> {
    std::env::var(STALL_LIMIT).ok()?.parse().ok().map(Duration::from_secs)
}

/// Watches the job until the sender of `running` is dropped. `status_file` holds the job's status line.
///
/// # Errors
/// The job has made no progress for `limit`.
pub(super) fn watch(limit: Duration, status_file: &Path, running: &Receiver<()>) -> Result<(), Stalled> {
    let processes = Processes { root: "/".into(), program: Some(std::process::id()), services: true };
    let mut timer = StallTimer::start(limit, processes);
    while running.recv_timeout(timer.interval()) == Err(RecvTimeoutError::Timeout) {
        timer.observe(&status::read(status_file));
        timer.check()?;
        qb_service::extend(limit);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_job_that_stands_still_is_given_up_with_its_last_status() {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("status");
        status::StatusFile::at(file.clone()).set("removing mounts");
        let (job, running) = std::sync::mpsc::sync_channel(0);
        let stalled = watch(Duration::from_millis(20), &file, &running).unwrap_err().to_string();
        // Other tests of this process may have written files meanwhile.
        assert!(stalled.contains("removing mounts") || stalled.contains("MiB written"), "{stalled}");
        drop(job);
        assert_eq!(watch(Duration::from_secs(600), &file, &running), Ok(()));
    }
}
