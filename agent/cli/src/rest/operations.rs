//! Operations: one file for each, written before its command starts. A request with an idempotency key that has a file is
//! not run again, even after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use qb_model::Millis;
use qb_portal::Answer;
use qb_portal::view::Problem;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::child::{Outcome, Program, Secret, problem};
use super::endpoint::Call;
use super::routes::{Kind, Route};
use crate::error::{CliError, Exit};
use crate::local::files;
use crate::random::random;
use crate::text::now;

/// How long an operation and its idempotency key are kept after it has ended.
const KEPT: Duration = Duration::from_secs(7 * 86_400);
/// How long the secret of an operation is kept, in memory only.
const SECRET_KEPT: Duration = Duration::from_secs(600);
/// How often older ones are deleted.
const SWEEP: Duration = Duration::from_secs(3_600);
/// The most operations that run at a time.
const RUNNING: usize = 64;
/// The longest file, in bytes.
const FILE_BYTES: u64 = 64 << 20;
/// The length of an id, in hexadecimal digits.
const ID_DIGITS: usize = 32;

/// How far an operation is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Running,
    Succeeded,
    Failed,
    /// It is signed, but needs more signatures or more time, or preflight blocks it. The server stops tracking it.
    Pending,
    /// Its command was interrupted or lost its connection, before or after it signed.
    Unknown,
}

/// The document of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Operation {
    pub v: u8,
    pub id: String,
    /// The `operationId` of its route.
    pub kind: String,
    pub state: State,
    pub dry_run: bool,
    pub started_ms: Millis,
    pub ended_ms: Option<Millis>,
    pub result: Option<Value>,
    pub error: Option<Problem>,
    pub warnings: Vec<String>,
    /// The join token that it has made. It is set in answers, and never in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    /// A digest of the call, to tell a repetition from another request with the same key. It covers the key, which
    /// is not stored, so the file alone does not help to guess a password in the call.
    call: String,
    operation: Operation,
}

/// The operations in one folder.
pub(super) struct Operations {
    folder: PathBuf,
    /// Keeps a second server out, which would take this one's operations for interrupted.
    lock: std::fs::File,
    /// The ids of those that run in this process, and the time of the last sweep.
    running: Mutex<(BTreeSet<String>, Option<Instant>)>,
    /// By the id of their operation.
    secrets: Mutex<BTreeMap<String, Secret>>,
    /// Changes whenever one ends.
    ended: watch::Sender<()>,
}

fn hash(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().take(ID_DIGITS / 2).map(|byte| format!("{byte:02x}")).collect()
}

fn internal(error: CliError) -> Problem {
    problem(None, error.text, error.remedy)
}

impl Operation {
    fn interrupted(self) -> Self {
        let detail = "The command was interrupted, and may have signed the change.".to_owned();
        let remedy = "look for it among the site's intents or the fleet's orders before you send it again";
        Self { state: State::Unknown, error: Some(problem(None, detail, Some(remedy.to_owned()))), ..self }
    }

    fn ended(self, kind: Kind, outcome: Outcome) -> Self {
        let is = |exit: Exit| outcome.exit == Some(exit.code().into());
        let (result, warnings) = (outcome.document.clone(), outcome.warnings.clone());
        let ended = Self { ended_ms: Some(now()), result, warnings, ..self };
        let state = match () {
            () if is(Exit::Done) => return Self { state: State::Succeeded, ..ended },
            // `qb apply --plan` says by this code that there are changes.
            () if is(Exit::Usage) && ended.dry_run && ended.result.is_some() && outcome.problem.is_none() => {
                return Self { state: State::Succeeded, ..ended };
            }
            // The site runs preflight after it has accepted a change, and continues when the errors are gone.
            () if is(Exit::Findings) && kind == Kind::Change && !ended.dry_run => {
                let error = Problem { status: StatusCode::ACCEPTED.as_u16(), ..outcome.into_problem() };
                return Self { state: State::Pending, error: Some(error), ..ended };
            }
            () if is(Exit::StillGoing) || is(Exit::Signatures) => State::Pending,
            // The connection may have been lost after the signature was sent.
            () if is(Exit::Unreachable) && !ended.dry_run => State::Unknown,
            () if [Exit::Failed, Exit::Usage, Exit::Refused, Exit::Unreachable, Exit::Findings]
                .into_iter()
                .any(is) =>
            {
                State::Failed
            }
            () => return ended.interrupted(),
        };
        Self { state, error: Some(outcome.into_problem()), ..ended }
    }
}

impl Drop for Operations {
    fn drop(&mut self) {
        // Closing is not enough while a process that is being started has a copy of the descriptor.
        let _ = self.lock.unlock();
    }
}

impl Operations {
    /// # Errors
    /// The folder cannot be written, or another server uses it.
    pub(super) fn open(folder: PathBuf) -> Result<Self, CliError> {
        let path = folder.join("lock");
        if !path.exists() {
            files::write(&path, b"", 0o600, true)?;
        }
        let lock = std::fs::File::options()
            .write(true)
            .open(&path)
            .map_err(|e| CliError::file("open", &path, &e))?;
        match lock.try_lock() {
            Ok(()) => {
                let (running, secrets) = Default::default();
                Ok(Self { folder, lock, running, secrets, ended: watch::Sender::new(()) })
            }
            Err(std::fs::TryLockError::Error(error)) => Err(CliError::file("lock", &path, &error)),
            Err(std::fs::TryLockError::WouldBlock) => {
                Err(CliError::failed("Another REST server uses this configuration.")
                    .remedy("stop it, or give this one a configuration of its own with --config"))
            }
        }
    }

    fn running(&self) -> MutexGuard<'_, (BTreeSet<String>, Option<Instant>)> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn secrets(&self) -> MutexGuard<'_, BTreeMap<String, Secret>> {
        self.secrets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.json"))
    }

    fn save(&self, record: &Record) -> Result<(), CliError> {
        let bytes = serde_json::to_vec(record).map_err(CliError::json)?;
        files::write(&self.path(&record.operation.id), &bytes, 0o600, false)
    }

    fn load(&self, id: &str) -> Answer<Option<Record>> {
        let path = self.path(id);
        if id.len() != ID_DIGITS || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) || !path.exists() {
            return Ok(None);
        }
        let damaged =
            |_| problem(None, format!("The file {} is damaged.", path.display()), Some("delete it".into()));
        serde_json::from_slice(&files::read(&path, FILE_BYTES).map_err(internal)?).map(Some).map_err(damaged)
    }

    fn sweep(&self, running: &BTreeSet<String>) {
        for entry in std::fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let (name, age) = (entry.file_name(), entry.metadata().and_then(|meta| meta.modified()).ok());
            let id = name.to_str().and_then(|name| name.strip_suffix(".json"));
            if id.is_some_and(|id| !running.contains(id)) && age.and_then(|at| at.elapsed().ok()) > Some(KEPT)
            {
                // The next sweep tries again.
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }

    /// Starts a call unless its idempotency `key` is known, and returns the id of its operation.
    ///
    /// # Errors
    /// The key was used for another call, too many are running, or the file cannot be written. Nothing was started then.
    pub(super) fn start(
        self: &Arc<Self>,
        program: &Program,
        (route, call): (&Route, Call),
        key: Option<&[u8]>,
        dry_run: bool,
    ) -> Answer<String> {
        let key = match key {
            Some(key) => key.to_vec(),
            None => random::<32>().map_err(internal)?.to_vec(),
        };
        let (id, kind) = (hash(&key), route.kind);
        let digest = hash(&serde_json::to_vec(&(key, &call)).map_err(|e| internal(CliError::json(e)))?);
        let (running, swept) = &mut *self.running();
        if swept.is_none_or(|at| at.elapsed() > SWEEP) {
            *swept = Some(Instant::now());
            self.sweep(running);
        }
        match self.load(&id)? {
            Some(known) if known.call == digest => return Ok(id),
            Some(_) => {
                let detail = "The idempotency key was used for another request.";
                return Err(Problem::refused(
                    "idempotency_key",
                    detail,
                    "give each request a key of its own",
                ));
            }
            None if running.len() >= RUNNING => {
                let detail = format!("{RUNNING} operations are running, which is the limit.");
                let status = StatusCode::SERVICE_UNAVAILABLE;
                return Err(Problem::new("busy", status, "Busy", detail, "try again when one has ended"));
            }
            None => {}
        }
        let operation = Operation {
            v: 1,
            id: id.clone(),
            kind: route.id.to_owned(),
            state: State::Running,
            dry_run,
            started_ms: now(),
            ended_ms: None,
            result: None,
            error: None,
            warnings: Vec::new(),
            secret: None,
        };
        let record = Record { call: digest, operation };
        self.save(&record).map_err(internal)?;
        running.insert(id.clone());
        let (operations, program) = (Arc::clone(self), program.clone());
        tokio::spawn(async move {
            let (mut outcome, id) = (program.run(&call).await, record.operation.id.clone());
            let has_secret =
                outcome.secret.take().map(|text| operations.secrets().insert(id.clone(), text)).is_some();
            let record = Record { operation: record.operation.ended(kind, outcome), ..record };
            // If this fails, the operation is shown as unknown.
            let _ = operations.save(&record);
            operations.running().0.remove(&id);
            operations.ended.send_replace(());
            if has_secret {
                tokio::time::sleep(SECRET_KEPT).await;
                operations.secrets().remove(&id);
            }
        });
        Ok(id)
    }

    /// An operation, as soon as it has ended or `wait` is over.
    ///
    /// # Errors
    /// There is none with this id, or its file cannot be read.
    pub(super) async fn get(&self, id: &str, wait: Duration) -> Answer<Operation> {
        let (mut ended, is_running) = (self.ended.subscribe(), || self.running().0.contains(id));
        // Whether it has ended or the time is over, the file says how far it is.
        let _ =
            tokio::time::timeout(wait, async { ended.wait_for(|()| !is_running()).await.map(drop) }).await;
        // Read before the file: it is written before its id leaves the set.
        let was_running = is_running();
        let unknown =
            || Problem::not_found::<&str>("operation", id, &[], "operations are kept for seven days");
        let operation = self.load(id)?.ok_or_else(unknown)?.operation;
        let operation =
            Operation { secret: self.secrets().get(id).map(|text| text.to_string()), ..operation };
        Ok(if operation.state == State::Running && !was_running {
            operation.interrupted()
        } else {
            operation
        })
    }
}
