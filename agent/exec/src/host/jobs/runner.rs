//! The executor's side: hands a job to a helper and returns its result.
//!
//! ```text
//!   does a helper of this lane run already, started before a restart of the executor?
//!       yes, with the same job:     wait for its end
//!       yes, with another job:      stop it first
//!       no:                         job file > start > status lines > end > result file
//! ```

use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use qb_drivers::RelPath;
use qb_model::ids::Digest;
use qb_model::preflight::survey::Privileged;
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, JobResult, Lane, Outcome, RESULT_BYTES, SurveyResult};
use crate::host::status;
use crate::machine::facts::privileged;
use crate::machine::facts::privileged::SurveyRequest;
use crate::service::progress::StepError;

/// How often the status line is read.
const STATUS_EVERY: Duration = Duration::from_millis(500);

/// The variable that names the executor's directory to a helper whose job lies elsewhere.
pub(crate) const ROOT: &str = "QB_EXEC_ROOT";

/// The variable that tells a helper for how many seconds its job may make no progress.
pub(crate) const STALL_LIMIT: &str = "QB_STALL_LIMIT_S";

/// The systemd unit of a helper.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HelperUnit {
    /// Name of the unit.
    pub(crate) name: String,
    /// What it does, for `systemctl status`.
    pub(crate) title: String,
    /// The file with the job.
    pub(crate) file: PathBuf,
    /// Digest of the job, to recognize the helper of this very job.
    pub(crate) mark: Digest,
    /// Time limit, which the helper has extended while its job advances.
    pub(crate) limit: Duration,
    /// Set for jobs that run every half minute: the executor's directory, since their files lie elsewhere.
    pub(crate) frequent: Option<PathBuf>,
}

/// Starts helpers. systemd does; tests use a task.
pub(crate) trait Helpers: Send + Sync {
    /// Whether a helper of this name runs, and its mark, if it has one.
    fn running<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Option<Digest>>, StepError>>;
    /// Starts a helper and waits for its end. Returns systemd's result, `done` for success. If the future is dropped,
    /// the helper continues.
    fn run<'a>(&'a self, unit: &'a HelperUnit) -> BoxFuture<'a, Result<String, StepError>>;
    /// Waits until no helper of this name runs.
    fn ended<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>>;
    /// Stops a helper with all its processes.
    fn stop<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>>;
}

/// Runs helpers, one at a time in each lane.
pub(crate) struct Runner {
    /// The directory of jobs and results.
    dir: Dir,
    /// The same in memory, for [frequent](Lane::is_frequent) jobs, so that a node at rest writes to no disk. Services have one.
    volatile: Option<Dir>,
    lanes: [Mutex<()>; Lane::ALL.len()],
}

/// A job with everything that is needed to run it.
pub(crate) struct Task<'a> {
    pub(crate) lane: Lane,
    /// What it does, for people.
    pub(crate) title: &'a str,
    pub(crate) job: HostJob,
    /// For how long it may make no progress.
    pub(crate) limit: Duration,
}

impl Runner {
    /// Uses the subdirectory `host` of the executor's directory.
    pub(crate) fn open(root: &Dir) -> std::io::Result<Self> {
        let at: RelPath = "host".parse().map_err(std::io::Error::other)?;
        root.make_dirs(&at)?;
        let in_memory = |dir: std::ffi::OsString| {
            let dir = Dir::open(dir.as_ref())?;
            dir.make_dirs(&at).and_then(|()| dir.sub(&at))
        };
        let volatile = std::env::var_os("RUNTIME_DIRECTORY").map(in_memory).transpose()?;
        Ok(Self { dir: root.sub(&at)?, volatile, lanes: Default::default() })
    }

    fn dir_of(&self, lane: Lane) -> &Dir {
        self.volatile.as_ref().filter(|_| lane.is_frequent()).unwrap_or(&self.dir)
    }

    /// Runs a job in a helper. If the future is dropped or cancelled, the helper continues: the same job later waits
    /// for it, and another job stops it first.
    ///
    /// # Errors
    /// What failed, and what to do.
    pub(crate) async fn run(
        &self,
        helpers: &dyn Helpers,
        task: Task<'_>,
        cancel: &CancellationToken,
        on_status: impl Fn(&str),
    ) -> Result<Outcome, StepError> {
        let _one = self.lanes[task.lane as usize].lock().await;
        let bytes = serde_json::to_vec(&task.job).map_err(|_| StepError::damaged("the helper's job file"))?;
        let unit = self.unit(&task, &bytes);
        let running = helpers.running(&unit.name).await?;
        let ended = async {
            match running {
                Some(Some(mark)) if mark == unit.mark => {
                    helpers.ended(&unit.name).await?;
                    Ok("done".to_owned())
                }
                found => {
                    if found.is_some() {
                        helpers.stop(&unit.name).await?;
                    }
                    self.place(task.lane, &bytes)?;
                    helpers.run(&unit).await
                }
            }
        };
        tokio::pin!(ended);
        let (mut ticks, shown) =
            (interval(STATUS_EVERY), self.dir_of(task.lane).path().join(task.lane.status_file()));
        let word = loop {
            tokio::select! {
                ended = &mut ended => break ended?,
                () = cancel.cancelled() => return Err(StepError::cancelled()),
                _ = ticks.tick() => on_status(&status::read(&shown)),
            }
        };
        self.result(&unit, task.lane, &word)
    }

    /// Has a helper survey the machine. An earlier survey that still runs is stopped, since its result would be old.
    ///
    /// # Errors
    /// What failed, and what to do.
    pub(crate) async fn survey(
        &self,
        helpers: &dyn Helpers,
        request: &SurveyRequest,
    ) -> Result<Privileged, StepError> {
        let lane = Lane::Survey;
        let _one = self.lanes[lane as usize].lock().await;
        let bytes = serde_json::to_vec(request).map_err(|_| StepError::damaged("the helper's request"))?;
        let unit = HelperUnit {
            name: lane.unit(),
            title: "check the machine for preflight".to_owned(),
            file: self.dir.path().join(lane.file()),
            mark: Digest(Sha256::digest(&bytes).into()),
            limit: privileged::TIME_LIMIT,
            frequent: None,
        };
        if helpers.running(&unit.name).await?.is_some() {
            helpers.stop(&unit.name).await?;
        }
        self.place(lane, &bytes)?;
        let word = helpers.run(&unit).await?;
        let bytes = self.dir_of(lane).read(&path(&lane.result())?, RESULT_BYTES);
        let bytes = bytes.map_err(|e| StepError::disk("the helper's result", &e))?.unwrap_or_default();
        let found =
            serde_json::from_slice::<SurveyResult>(&bytes).ok().filter(|found| found.mark == unit.mark);
        found.map(|found| found.found).ok_or_else(|| {
            StepError::new(
                format!("the helper exited with status {word:?} and wrote no result"),
                format!("`qb node logs NODE {}` shows why", unit.name),
            )
        })
    }

    fn unit(&self, task: &Task<'_>, bytes: &[u8]) -> HelperUnit {
        HelperUnit {
            name: task.lane.unit(),
            title: format!("{}, cluster {}", task.title, task.job.cluster),
            file: self.dir_of(task.lane).path().join(task.lane.file()),
            mark: Digest(Sha256::digest(bytes).into()),
            limit: task.limit,
            frequent: self.dir.path().parent().filter(|_| task.lane.is_frequent()).map(Into::into),
        }
    }

    /// Writes the job, and removes the files of the previous one.
    fn place(&self, lane: Lane, bytes: &[u8]) -> Result<(), StepError> {
        let error = |e: std::io::Error| StepError::disk("the helper's job file", &e);
        for name in [lane.result(), lane.status_file()] {
            self.dir_of(lane).remove(&path(&name)?).map_err(error)?;
        }
        self.dir_of(lane).write(&path(&lane.file())?, bytes, 0o600).map_err(error)
    }

    fn result(&self, unit: &HelperUnit, lane: Lane, word: &str) -> Result<Outcome, StepError> {
        let bytes = self.dir_of(lane).read(&path(&lane.result())?, RESULT_BYTES);
        let bytes = bytes.map_err(|e| StepError::disk("the helper's result", &e))?.unwrap_or_default();
        let result = serde_json::from_slice::<JobResult>(&bytes).ok();
        match result.filter(|result| result.mark == unit.mark) {
            Some(result) => match result.ended {
                Ok(reported) => Ok(reported),
                Err(error) => Err(StepError::new(error.text, error.remedy)),
            },
            None if word == "timeout" => {
                let last = status::read(&self.dir_of(lane).path().join(lane.status_file()));
                let last = if last.is_empty() { last } else { format!(", after \"{last}\"") };
                Err(StepError::new(
                    format!("the helper made no progress for more than {} s{last}", unit.limit.as_secs()),
                    "check the load and the disks of this machine; the step is tried again",
                ))
            }
            None => Err(StepError::new(
                format!("the helper exited with status {word:?} and wrote no result"),
                format!("`qb node logs NODE {}` shows why; the step is tried again", unit.name),
            )),
        }
    }
}

fn path(name: &str) -> Result<RelPath, StepError> {
    name.parse().map_err(|e: qb_drivers::PathError| StepError::damaged(e))
}

#[cfg(test)]
#[path = "runner_tests.rs"]
mod tests;
