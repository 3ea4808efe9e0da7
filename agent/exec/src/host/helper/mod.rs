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

use crate::config::desired_state;
use crate::config::options;
use crate::etcd::backup;
use crate::host::Host;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::files::CURRENT;
use crate::host::jobs::order::{
    HostJob, JobFailure, JobResult, Lane, ORDER_BYTES, Outcome, SurveyResult, Work,
};
use crate::host::programs::{HostPrograms, Programs};
use crate::host::redact::Redactor;
use crate::host::status::StatusFile;
use crate::host::supervisor::Systemd;
use crate::lifecycle::adoption::{self, programs::OnOwnRuntime};
use crate::machine::facts::privileged;
use crate::machine::guard;
use crate::machine::maintenance;
use crate::network;
use crate::network::policies;
use crate::network::reachability;
use crate::nodes::drain;
use crate::security::access;
use crate::service::progress::StepError;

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
    let elsewhere = std::env::var_os(crate::host::jobs::runner::ROOT).map(PathBuf::from);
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
        return Err(io::Error::other("other users can read or write it"));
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
        Lane::Machine | Lane::Question | Lane::Settings | Lane::Updates => Dir::open(folder),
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
    // A damaged record fails the jobs that need it, but not the release.
    let programs: Box<dyn Programs> = match adoption::Record::read(&dir) {
        Ok(Some(record)) => Box::new(OnOwnRuntime { programs, socket: record.socket }),
        _ => Box::new(programs),
    };
    Ok(Host {
        cluster: job.cluster.clone(),
        root: Dir::open(Path::new("/")).map_err(error)?,
        programs,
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

/// Does a job. Those without [`ensure`] compare by themselves, or change nothing.
pub(crate) async fn run_work(host: &Host, work: &Work) -> Result<Outcome, StepError> {
    let done = |()| Outcome::Done;
    adoption::check_job(&host.dir, &host.cluster, work)?;
    match work {
        Work::Step(action @ HostAction::Adoption { .. }) => actions::apply(host, action).await.map(done),
        Work::SurveyKubernetes => Ok(Outcome::Surveyed(Box::new(adoption::survey::machine(host).await?))),
        // The settings and the pod network of an adopted node are not qb's.
        Work::Guard { .. } if adoption::is_adopted(&host.dir) => {
            Ok(Outcome::Guarded { answers: None, measures: guard::on_host::measure(host) })
        }
        Work::Step(action @ (HostAction::Sync | HostAction::Compare | HostAction::CheckBackup { .. })) => {
            if actions::check(host, action).await? {
                return Ok(Outcome::Already);
            }
            actions::apply(host, action).await.map(done)
        }
        Work::Step(action @ HostAction::HandBack { .. }) => actions::apply(host, action).await.map(done),
        Work::Step(action) => {
            let check = || actions::check(host, action);
            ensure(check, actions::apply(host, action), actions::finding(action)).await
        }
        Work::Removal(node) => {
            let check = || drain::on_host::is_removed(host, node);
            let finding = "the Node or its etcd member still exists";
            ensure(check, drain::on_host::remove_node(host, node), finding).await
        }
        Work::Bindings(admins) => {
            let check = || access::on_host::are_current(host, admins);
            ensure(check, access::on_host::update(host, admins), "the role bindings still differ").await
        }
        Work::Backup(job) => {
            let check = || std::future::ready(backup::on_host::is_taken(host, job));
            ensure(check, backup::on_host::take(host, job), "the backup is missing").await
        }
        Work::Guard { images, others } => {
            guard::on_host::repair(host, *images).await?;
            let answers = reachability::on_host::probe(host, others)?;
            Ok(Outcome::Guarded { answers, measures: guard::on_host::measure(host) })
        }
        Work::AddressChange(addresses) => {
            let waiting = crate::lifecycle::address_change::on_host::round(host, addresses).await?;
            Ok(waiting.map_or(Outcome::Done, Outcome::AddressChange))
        }
        Work::Volumes(job) => crate::volumes::on_host(host, job).await.map(Outcome::Volumes),
        Work::Logs => guard::logs::of_services(host).await.map(Outcome::Logs),
        Work::PlanAddonRemoval(addon) => {
            crate::addons::on_host::plan_removal(host, addon).await.map(Outcome::Plan)
        }
        Work::PlanManualEdits => crate::kubernetes::manual_edits::preview(host).await.map(Outcome::Plan),
        Work::PlanRemovedApis(target) => {
            crate::kubernetes::removed_apis::preview(host, target).await.map(Outcome::Plan)
        }
        Work::Answer(question, after_us) => {
            crate::machine::questions::on_host::answer(host, question, *after_us).await.map(Outcome::Answered)
        }
        Work::Setting(action) => {
            crate::machine::settings::apply_on_host(host, action).await.map(Outcome::Observed)
        }
        Work::CheckUpdates => maintenance::packages::check(host).await.map(Outcome::Pending),
        Work::PrepareUpdate { security } => maintenance::packages::prepare(host, *security).await,
        Work::Update { security, prepared } => {
            maintenance::packages::install(host, *security, prepared.as_deref()).await
        }
        Work::Restore => policies::on_host::restore_with_network(host).await.map(|_| Outcome::Done),
        Work::PrepareReplacement(job) => crate::etcd::replace::on_host::prepare(host, job).await,
        Work::CheckEtcdData => crate::etcd::replace::on_host::check_data(host).await,
        Work::ReplaceEtcdMember(job) => crate::etcd::replace::on_host::replace(host, job).await,
        Work::Defragment => crate::etcd::upkeep::defragment::run(host).await.map(done),
        Work::Options { published, server } => {
            options::on_host::apply(host, published, server.as_deref()).await.map(done)
        }
        Work::Rotation { cites, step, server } => {
            crate::security::rotation::on_host::take(host, *cites, *step, server.as_deref()).await.map(done)
        }
        Work::Registries => crate::config::registries::on_host::apply(host).await.map(done),
        Work::Groups { settings, is_before_join } => {
            crate::config::groups::on_host::apply(host, settings, *is_before_join).await.map(done)
        }
        Work::Reboot => maintenance::on_host::reboot(host).await,
        Work::PowerOff => maintenance::on_host::power_off(host).await.map(done),
        Work::Policies(rules) => policies::on_host::replace(host, rules).await.map(done),
        Work::OwnAddress(address) => network::on_host::set_own_address(host, *address).map(done),
        Work::NetworkOptions(wanted) => network::options::apply(host, wanted).await.map(done),
        Work::Peers(peers) => network::on_host::set_peers(host, peers).await.map(done),
        Work::AddonImages { addon, bundle, previous } => {
            crate::addons::on_host::update(host, addon, bundle.as_ref(), previous.as_ref()).await.map(done)
        }
        Work::Application(job) => crate::addons::on_host::update_application(host, job).await.map(done),
        Work::Maintain(items) => desired_state::on_host::update(host, items).await.map(done),
    }
}

/// Checks, applies if needed, and checks again. `finding` says what it means that the check returns false.
async fn ensure<F: Future<Output = Result<bool, StepError>>>(
    check: impl Fn() -> F,
    apply: impl Future<Output = Result<(), StepError>>,
    finding: &str,
) -> Result<Outcome, StepError> {
    if check().await? {
        return Ok(Outcome::Already);
    }
    apply.await?;
    if check().await? { Ok(Outcome::Done) } else { Err(StepError::not_verified(finding)) }
}
