//! What the page cannot sign as one intent, such as a new site, a restore or an order of a fleet. It sends a typed
//! request, and the code of the matching command builds the change, describes it on the terminal and asks.
//!
//! - `POST /v1/portal/task` starts a [`Task`] and answers at once, since a question or a download can outlast any
//!   request. 503 `busy` if the terminal is in use.
//! - `GET /v1/portal/task` has the newest tasks as [`Record`]s, also for a page that was reloaded.
//! - `POST /v1/portal/query` answers a [`Query`].
//! - `/v1/portal/file` takes and returns [`files`].

mod chart;
mod command;
mod dispatch;
pub(super) mod files;
mod fleet;
mod line;
mod operate;
mod operation;
mod request;
mod site;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::Json;
use axum::extract::{Request, State};
use qb_portal::Answer;
use qb_portal::limits::BODY_DEADLINE;
use qb_portal::view::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{OwnedMutexGuard, Semaphore, oneshot};

use super::Portal;
use super::forward::{body, problem};
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::local::memory::Memory;
use crate::out::transcript::Transcript;

use request::{Query, Task};

/// The longest request in bytes: enough for the 400 machines of one authorization.
const REQUEST_BYTES: usize = 32 << 10;
/// How many tasks are remembered, so that each of several tabs finds the outcome of its own.
const KEPT_TASKS: usize = 16;
/// How many queries run at a time. Further ones wait.
const QUERIES: usize = 4;
/// Commands need as much stack as the main thread has.
const STACK_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Progress {
    Running,
    Done,
    /// It is signed, but needs more signatures or more time.
    Pending,
    Failed,
}

/// A task and its outcome.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Record {
    id: u64,
    /// As the page sent it.
    request: Value,
    state: Progress,
    /// Why it is pending or has failed.
    problem: Option<Problem>,
    /// What a plan or a build has returned.
    result: Value,
    /// What an operation has printed so far.
    progress: Transcript,
}

/// The tasks of one portal.
pub(super) struct Tasks {
    ctx: Ctx,
    /// Newest first. Only that one can be running.
    records: Mutex<VecDeque<Record>>,
    queries: Arc<Semaphore>,
    files: files::Files,
    has_new_doors: AtomicBool,
}

impl Tasks {
    /// `ctx` has the keyring with the portal's keys.
    pub(super) fn new(ctx: &Ctx) -> Self {
        files::sweep(&ctx.paths);
        let queries = Arc::new(Semaphore::new(QUERIES));
        Self {
            ctx: ctx.clone(),
            records: Mutex::default(),
            queries,
            files: files::Files::default(),
            has_new_doors: AtomicBool::new(false),
        }
    }

    /// Whether a task has added a site or a fleet, or has changed the way to one.
    pub(super) fn has_new_doors(&self) -> bool {
        self.has_new_doors.load(Ordering::SeqCst)
    }

    /// Deletes uploads and downloads.
    pub(super) fn delete_files(&self) {
        self.files.clear();
    }

    fn records(&self) -> MutexGuard<'_, VecDeque<Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(&self, request: Value) -> Record {
        let mut records = self.records();
        let id = records.front().map_or(1, |last| last.id + 1);
        let (result, progress) = (Value::Null, Transcript::default());
        let record = Record { id, request, state: Progress::Running, problem: None, result, progress };
        records.push_front(record.clone());
        records.truncate(KEPT_TASKS);
        record
    }

    /// Frees the terminal together with the outcome, so that whoever sees it can start the next task.
    fn finish(&self, outcome: Result<Value, CliError>, turn: OwnedMutexGuard<()>) {
        let (result, error) = outcome.map_or_else(|error| (Value::Null, Some(error)), |value| (value, None));
        let state = match error.as_ref().map(|error| error.exit) {
            None => Progress::Done,
            Some(Exit::Signatures | Exit::StillGoing) => Progress::Pending,
            Some(_) => Progress::Failed,
        };
        if let Some(error) = &error {
            self.ctx.out.print_err(&error.lines().join("\n"));
        }
        if let Some(record) = self.records().front_mut() {
            (record.state, record.problem, record.result) = (state, error.map(as_problem), result);
            drop(turn);
        }
    }
}

/// Whether the portal must start although no site may answer: there is none, or a person has not finished setting up
/// the only one. A script still gets the exit code for a site that cannot be reached.
pub(super) fn awaits_setup(ctx: &Ctx) -> bool {
    let is_new = |name| {
        Memory::load(&ctx.paths.memory(name)).is_ok_and(|it| it.head.is_none_or(|head| head.index == 0))
    };
    ctx.config.site.keys().all(|name| ctx.can_prompt() && is_new(name))
}

/// An error with the words that the terminal shows.
fn as_problem(error: CliError) -> Problem {
    Problem { detail: error.text.clone(), remedy: error.remedy.clone(), ..problem(error) }
}

async fn read<T: DeserializeOwned>(request: Request) -> Answer<(T, Value)> {
    let bytes = body(request, "application/json", REQUEST_BYTES, BODY_DEADLINE).await?;
    let parsed = serde_json::from_slice(&bytes).and_then(|json: Value| Ok((T::deserialize(&json)?, json)));
    parsed.map_err(|error| Problem::malformed("The request", error, "correct the value and try again"))
}

/// Runs a command on a thread of its own: its prompts block, and the portal must keep serving meanwhile.
async fn on_thread<T, F>(work: impl FnOnce() -> F + Send + 'static) -> Result<T, CliError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, CliError>>,
{
    let cannot_start =
        |error: std::io::Error| CliError::failed(format!("Cannot start the command: {error}."));
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let result = runtime.map_err(cannot_start).and_then(|runtime| {
            let result = runtime.block_on(Box::pin(work()));
            runtime.shutdown_background();
            result
        });
        // Nobody waits for the answer to a query whose page was closed.
        let _ = sender.send(result);
    });
    thread.map_err(cannot_start)?;
    receiver
        .await
        .map_err(|_| CliError::failed("The command ended without a result.").remedy("look at the terminal"))?
}

/// Starts a task, which has the terminal until it ends.
pub(super) async fn start(State(portal): State<Arc<Portal>>, request: Request) -> Answer<Json<Record>> {
    let (task, json) = read::<Task>(request).await?;
    let turn = Arc::clone(&portal.turn).try_lock_owned().map_err(|_| Problem {
        detail: "The terminal is busy with another request.".to_owned(),
        remedy: Some("answer it there, then try again".to_owned()),
        ..Problem::busy("questions", 1)
    })?;
    let record = portal.tasks.begin(json);
    let transcript = record.progress.clone();
    tokio::spawn(async move {
        let shared = Arc::clone(&portal);
        let result =
            on_thread(move || async move { dispatch::perform(&shared, task, &transcript).await }).await;
        portal.tasks.finish(result, turn);
    });
    Ok(Json(record))
}

/// Lists the newest tasks.
pub(super) async fn list(State(portal): State<Arc<Portal>>) -> Json<VecDeque<Record>> {
    Json(portal.tasks.records().clone())
}

/// Answers a query.
pub(super) async fn query(State(portal): State<Arc<Portal>>, request: Request) -> Answer<Json<Value>> {
    let (query, _) = read::<Query>(request).await?;
    let permit = Arc::clone(&portal.tasks.queries).acquire_owned().await;
    let answer = on_thread(move || async move {
        let _permit = permit;
        dispatch::answer(&portal, query).await
    });
    answer.await.map(Json).map_err(as_problem)
}
