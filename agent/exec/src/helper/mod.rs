//! The helper: `qb-exec host FILE`, a root process outside the executor's sandbox. It reads one job from the file,
//! does it, and writes the result beside it. It accepts no other input.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | reads the job, and calls the operation that does it |
//! | `actions.rs` | steps of orders: which part of the crate carries out which action |
//! | `watchdog.rs` | gives a job up when it stops advancing |

pub(crate) mod actions;
mod watchdog;

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use qb_drivers::RelPath;
use qb_drivers::host_step::HostAction;
use qb_model::ids::Digest;
use sha2::{Digest as _, Sha256};

use crate::cluster_dir::cluster_dir;
use crate::dir::Dir;
use crate::facts::privileged;
use crate::host::Host;
use crate::host::files::CURRENT;
use crate::host::programs::HostPrograms;
use crate::host::redact::Redactor;
use crate::host::status::StatusFile;
use crate::jobs::order::{HostJob, JobFailure, JobResult, Lane, ORDER_BYTES, Outcome, SurveyResult, Work};
use crate::progress::StepError;
use crate::supervisor::Systemd;
use crate::{access, backup, drain, guard, labels, maintenance, network, options, policies, reachability};

/// Letters of base64 in a row that count as a secret: a line of PEM has 64.
const SECRET_LENGTH: usize = 40;

/// Why the helper did not do its job, or could not report the result.
#[derive(Debug, thiserror::Error)]
pub enum HelperError {
    /// The file was not written by the executor.
    #[error("{0} is not a job of this machine's executor: {1}; only the executor runs this command")]
    Order(PathBuf, String),
    /// The result cannot be written.
    #[error("the result cannot be written: {0}; check the disk")]
    Result(#[source] io::Error),
}

/// Does the job in a file and writes the result beside it. A failed job is a result, too.
///
/// # Errors
/// The file is not a valid job, or the result cannot be written.
pub fn host(file: &Path) -> Result<(), HelperError> {
    let wrong = |why: &str| HelperError::Order(file.to_owned(), why.to_owned());
    let (lane, folder) = lane(file).ok_or_else(|| wrong("its name is not that of a job"))?;
    let dir = Dir::open(folder).map_err(|e| wrong(&e.to_string()))?;
    let bytes = read(&dir, lane).map_err(|e| wrong(&e.to_string()))?;
    let mark = Digest(Sha256::digest(&bytes).into());
    let elsewhere = std::env::var_os(crate::jobs::runner::ROOT).map(PathBuf::from);
    let root = elsewhere.as_deref().or(folder.parent()).ok_or_else(|| wrong("it is in no directory"))?;
    if lane == Lane::Survey {
        let request = serde_json::from_slice(&bytes).map_err(|e| wrong(&e.to_string()))?;
        let found = privileged::survey(Path::new("/"), root, &request);
        return write(&dir, lane, &SurveyResult { mark, found });
    }
    let job: HostJob = serde_json::from_slice(&bytes).map_err(|e| wrong(&e.to_string()))?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(HelperError::Result)?;
    let ended = std::thread::scope(|scope| {
        let (_job, running) = std::sync::mpsc::sync_channel(0);
        // Somebody waits for the answer to a question, and not for long.
        if let Some(limit) = watchdog::limit().filter(|_| lane != Lane::Question) {
            let (dir, status_file) = (&dir, folder.join(lane.status_file()));
            scope.spawn(move || {
                let Err(stalled) = watchdog::watch(limit, &status_file, &running) else { return };
                let remedy = "check the load and the disks of this machine; the step is tried again";
                if let Err(error) =
                    finish(dir, lane, mark, Err(StepError::new(format!("it {stalled}"), remedy)))
                {
                    eprintln!("{error}");
                }
                // systemd ends the programs that the job has started.
                std::process::exit(1);
            });
        }
        runtime.block_on(async {
            let host = open(root, folder, lane, &job)?;
            run_work(&host, &job.work).await
        })
    });
    finish(&dir, lane, mark, ended)
}

/// Writes the result of a job, and a failure to the journal, too.
fn finish(dir: &Dir, lane: Lane, mark: Digest, ended: Result<Outcome, StepError>) -> Result<(), HelperError> {
    let ended = ended.map_err(|e| JobFailure { text: e.text, remedy: e.remedy });
    if let Err(failure) = &ended {
        eprintln!("{}; {}", failure.text, failure.remedy);
    }
    write(dir, lane, &JobResult { mark, ended })
}

/// Writes the result where the executor reads it.
fn write<T: serde::Serialize>(dir: &Dir, lane: Lane, result: &T) -> Result<(), HelperError> {
    let bytes = serde_json::to_vec(result).map_err(|e| HelperError::Result(e.into()))?;
    let at: RelPath = lane.result().parse().map_err(|e| HelperError::Result(io::Error::other(e)))?;
    dir.write(&at, &bytes, 0o600).map_err(HelperError::Result)
}

fn lane(file: &Path) -> Option<(Lane, &Path)> {
    let name = file.file_name()?.to_str()?;
    let lane = Lane::ALL.into_iter().find(|lane| lane.file() == name)?;
    Some((lane, file.parent()?))
}

/// Reads the job. Only the user that runs this may be able to read or write the file.
fn read(dir: &Dir, lane: Lane) -> io::Result<Vec<u8>> {
    let at: RelPath = lane.file().parse().map_err(io::Error::other)?;
    let file = dir.file(&at)?.ok_or(io::ErrorKind::NotFound)?;
    let meta = file.metadata()?;
    if meta.uid() != rustix::process::geteuid().as_raw() || meta.mode() & 0o777 != 0o600 {
        return Err(io::Error::other("others may write or read it"));
    }
    dir.read(&at, ORDER_BYTES)?.ok_or_else(|| io::ErrorKind::NotFound.into())
}

pub(crate) fn open(root: &Path, folder: &Path, lane: Lane, job: &HostJob) -> Result<Host, StepError> {
    let error = |e: io::Error| StepError::disk("the cluster's directory", &e);
    if job.v != 1 {
        return Err(StepError::new(
            "the job was written by another version of qb-exec",
            "the step is tried again",
        ));
    }
    let at = cluster_dir(&job.cluster).map_err(StepError::damaged)?;
    let dir = match lane {
        // A machine of the pool has no cluster.
        Lane::Machine | Lane::Question => Dir::open(folder),
        _ => Dir::open(root).and_then(|root| root.sub(&at)),
    };
    let dir = dir.map_err(error)?;
    let status = StatusFile::at(folder.join(lane.status_file()));
    let programs = HostPrograms {
        root: PathBuf::from("/"),
        bin: dir.path().join(CURRENT).join("bin"),
        cwd: dir.path().to_owned(),
        redactor: Arc::new(redactor(&dir, &job.hidden)),
        status: status.clone(),
    };
    Ok(Host {
        cluster: job.cluster.clone(),
        root: Dir::open(Path::new("/")).map_err(error)?,
        programs: Box::new(programs),
        units: Box::new(Systemd::new(PathBuf::new())),
        dir,
        status,
    })
}

/// Makes a redactor that knows the secrets in these files: every long run of base64 letters.
fn redactor(dir: &Dir, hidden: &[RelPath]) -> Redactor {
    let inside = |b: &u8| b.is_ascii_alphanumeric() || b"+/=".contains(b);
    let mut values = Vec::new();
    for path in hidden {
        // A missing file has no secrets.
        let bytes = zeroize::Zeroizing::new(dir.read(path, ORDER_BYTES).ok().flatten().unwrap_or_default());
        let runs = bytes.split(|b| !inside(b)).filter(|run| run.len() >= SECRET_LENGTH);
        values.extend(runs.map(|run| String::from_utf8_lossy(run).into_owned().into()));
    }
    Redactor::new(values)
}

pub(super) async fn run_work(host: &Host, work: &Work) -> Result<Outcome, StepError> {
    if let Work::Guard { images, others } = work {
        guard::on_host::repair(host, *images).await?;
        let answers = reachability::on_host::look(host, others)?;
        return Ok(Outcome::Guarded { answers, measures: guard::on_host::measure(host) });
    }
    if *work == Work::Logs {
        return guard::logs::of_services(host).await.map(Outcome::Logs);
    }
    if let Work::PlanAddonRemoval(addon) = work {
        return labels::on_host::plan_removal(host, addon).await.map(Outcome::Plan);
    }
    if let Work::Answer(question, after_us) = work {
        return crate::questions::on_host::answer(host, question, *after_us).await.map(Outcome::Answered);
    }
    if let Work::Update { security } = work {
        return Ok(Outcome::Updated { needs_reboot: maintenance::on_host::update(host, *security).await? });
    }
    if is_done(host, work).await? {
        return Ok(Outcome::Already);
    }
    do_work(host, work).await?;
    if has_no_check(work) || is_done(host, work).await? {
        return Ok(Outcome::Done);
    }
    Err(StepError::new(
        "it was done, but the check afterwards fails",
        "run the order again; if this repeats, `qb doctor`",
    ))
}

/// Jobs without a check: they can be repeated, and do nothing if everything is done already.
fn has_no_check(work: &Work) -> bool {
    matches!(
        work,
        Work::Restore
            | Work::Peers(_)
            | Work::Policies(_)
            | Work::Options { .. }
            | Work::Reboot
            | Work::PowerOff
            | Work::Defragment
            | Work::Maintain(_)
            | Work::AddonImages { .. }
            | Work::Guard { .. }
            | Work::Step(HostAction::Sync | HostAction::Compare | HostAction::CheckBackup { .. })
    )
}

async fn is_done(host: &Host, work: &Work) -> Result<bool, StepError> {
    match work {
        Work::Step(action) => actions::check(host, action).await,
        // These change only what is not as it should be.
        Work::Restore
        | Work::Peers(_)
        | Work::Policies(_)
        | Work::Maintain(_)
        | Work::AddonImages { .. }
        | Work::Guard { .. }
        | Work::Options { .. }
        | Work::Update { .. }
        | Work::Reboot
        | Work::PowerOff
        | Work::Defragment
        | Work::Answer(..)
        | Work::PlanAddonRemoval(_)
        | Work::Logs => Ok(false),
        Work::Release(leaver) => drain::on_host::is_removed(host, leaver).await,
        Work::Bindings(admins) => access::on_host::are_current(host, admins).await,
        Work::Backup(job) => backup::on_host::is_taken(host, job),
    }
}

async fn do_work(host: &Host, work: &Work) -> Result<(), StepError> {
    match work {
        Work::Step(action) => actions::apply(host, action).await,
        Work::Restore => policies::on_host::restore_with_network(host).await.map(drop),
        Work::Guard { images, .. } => guard::on_host::repair(host, *images).await,
        // These change nothing.
        Work::Logs | Work::Answer(..) | Work::PlanAddonRemoval(_) => Ok(()),
        Work::Defragment => crate::upkeep::defragment::run(host).await,
        Work::Options { published, server } => {
            options::on_host::apply(host, published, server.as_deref()).await
        }
        Work::Update { security } => maintenance::on_host::update(host, *security).await.map(drop),
        Work::Reboot => maintenance::on_host::shut_down(host, "reboot").await,
        Work::PowerOff => maintenance::on_host::shut_down(host, "poweroff").await,
        Work::Policies(rules) => policies::on_host::replace(host, rules).await,
        Work::Peers(peers) => network::on_host::set_peers(host, peers).await,
        Work::Release(leaver) => drain::on_host::remove_node(host, leaver).await,
        Work::Bindings(admins) => access::on_host::update(host, admins).await,
        Work::Backup(job) => backup::on_host::take(host, job).await,
        Work::AddonImages { addon, bundle } => {
            crate::addons::on_host::update(host, addon, bundle.as_ref()).await
        }
        Work::Maintain(things) => labels::on_host::update(host, things).await,
    }
}
