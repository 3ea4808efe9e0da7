//! Runs the steps of one order, one after the other: check, apply, verify.
//!
//! ```text
//!   held? -> check --done already--> done
//!              | no
//!            apply -> verify --> done        killed anywhere: the next run starts at the first
//!                       | no                 step again, and the checks pass what is done
//!                     failed
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | [`Exec::run`]: accepts a verified order and runs its steps |
//! | `steps.rs` | which function checks and applies each kind of step |
//! | `files.rs`, `certificates.rs`, `secret.rs`, `units.rs`, `network.rs` | steps in the cluster's directory |
//! | `host.rs` | steps on the host itself: a helper does them (`jobs/`, `helper/`) |

mod certificates;
mod files;
mod host;
mod network;
mod secret;
mod steps;
mod units;

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use qb_drivers::host_step::HostAction;
use qb_drivers::{Observed, RelPath, Step, StepAction, driver};
use qb_model::assignment::{Assignment, Stage, VerifiedAssignment};
use qb_model::basics::driver::capabilities;
use qb_model::ids::{Digest, PublicKey};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::etcd::restore::adopt::adopted;
use crate::host::blocking;
use crate::host::clock;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::machine::facts;
use crate::security::seal::SealedSecret;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::{StageDone, StageError, StepError, StepProgress, StepState};
use crate::software::bundle::{Bundle, TakeError, unpack};

/// What an order needs besides itself. Both parts are verified: the bundle against the publishers of the verified trust
/// log, the secret against the order.
#[derive(Debug, Clone, Default)]
pub struct Supplies {
    /// The bundle's file, if this node has it and the stage unpacks it.
    pub bundle: Option<Arc<File>>,
    /// The join secret for this order, if it has arrived.
    pub join: Option<SealedSecret>,
}

/// Everything that steps need.
pub(crate) struct Context {
    pub(crate) inner: Arc<Inner>,
    pub(crate) order: Assignment,
    pub(crate) supplies: Supplies,
    pub(crate) bundle: Option<Bundle>,
    /// The cluster's directory.
    pub(crate) dir: Arc<Dir>,
    pub(crate) cancel: CancellationToken,
    pub(crate) progress: watch::Sender<Vec<StepProgress>>,
    /// Files in the cluster's directory that may hold secrets: helpers remove their contents from all output.
    pub(crate) hidden: Vec<RelPath>,
    /// What the stage publishes to the other members.
    pub(crate) public: Vec<u8>,
    /// In tests: how many interruption points are passed before the run ends as if the process were killed.
    #[cfg(test)]
    pub(crate) points_left: Option<std::sync::atomic::AtomicUsize>,
}

/// One run of an order.
pub(crate) struct Run {
    pub(crate) order: Assignment,
    /// Publishers of bundles, from the trust log under which the order was verified.
    pub(crate) publishers: Vec<PublicKey>,
    /// The backup that the order's signed intent names.
    pub(crate) backup: Option<Digest>,
    pub(crate) supplies: Supplies,
    pub(crate) progress: watch::Sender<Vec<StepProgress>>,
    pub(crate) cancel: CancellationToken,
    /// Whether only the steps run that a node may take before its turn.
    pub(crate) ahead: bool,
    #[cfg(test)]
    pub(crate) points_left: Option<usize>,
}

impl Exec {
    /// Carries out an order. An interrupted run can be repeated at any time and continues where it stopped. To
    /// interrupt it, drop the future or use `cancel`: the current step ends at its next safe point.
    ///
    /// # Errors
    /// The step that failed, why, and what to do.
    pub async fn run(
        &self,
        order: VerifiedAssignment,
        supplies: Supplies,
        progress: watch::Sender<Vec<StepProgress>>,
        cancel: &CancellationToken,
    ) -> Result<StageDone, StageError> {
        self.run_verified(order, supplies, progress, cancel, false).await
    }

    /// Unpacks the bundle of an order to upgrade and imports its images, before it is this node's turn. Nothing that runs
    /// changes, and the order can still be given or not.
    ///
    /// # Errors
    /// Like [`Exec::run`].
    pub async fn import_ahead(
        &self,
        order: VerifiedAssignment,
        supplies: Supplies,
        progress: watch::Sender<Vec<StepProgress>>,
        cancel: &CancellationToken,
    ) -> Result<StageDone, StageError> {
        self.run_verified(order, supplies, progress, cancel, true).await
    }

    async fn run_verified(
        &self,
        order: VerifiedAssignment,
        supplies: Supplies,
        progress: watch::Sender<Vec<StepProgress>>,
        cancel: &CancellationToken,
        ahead: bool,
    ) -> Result<StageDone, StageError> {
        let cancel = cancel.child_token();
        let run = Run {
            order: order.assignment().clone(),
            publishers: order.publishers().to_vec(),
            backup: order.backup(),
            supplies,
            progress,
            cancel: cancel.clone(),
            ahead,
            #[cfg(test)]
            points_left: None,
        };
        self.run_order(run, cancel).await
    }

    pub(crate) async fn run_order(
        &self,
        run: Run,
        cancel: CancellationToken,
    ) -> Result<StageDone, StageError> {
        // Dropping this future cancels the task. The task holds a lock until its step has stopped, so that the next run
        // waits for it.
        let _cancel_on_drop = cancel.drop_guard();
        let result = blocking::spawn(run_steps(Arc::clone(&self.0), run)).await.unwrap_or_else(|error| {
            Err(StageError {
                step: 0,
                title: "run the order".to_owned(),
                text: format!("the executor stopped: {error}"),
                remedy: "the order is run again; if this repeats, see `qb node logs NODE qb-exec`".to_owned(),
                returned: false,
            })
        });
        result.inspect(|_| self.0.order_done.notify_one())
    }

    /// Whether the bundle of an order is unpacked on this machine, signed by one of these publishers.
    pub(crate) fn has_unpacked(&self, order: &Assignment, publishers: &[PublicKey]) -> bool {
        matches!(unpack::unpacked_manifest(&self.0.root, order, publishers), Ok(Some(_)))
    }
}

/// Runs an order to its end. Only one runs at a time: an interrupted run holds the lock until its step has stopped.
async fn run_steps(inner: Arc<Inner>, run: Run) -> Result<StageDone, StageError> {
    let lock = Arc::clone(&inner.running);
    if lock.try_lock().is_err() {
        let title = "wait for earlier work on this machine".to_owned();
        let (state, since) = (StepState::Applying, clock::now());
        run.progress.send_replace(vec![StepProgress { step: 1, title, state, since, detail: String::new() }]);
    }
    let _running = lock.lock().await;
    let before = |e: StepError| StageError {
        step: 0,
        title: "accept the order".to_owned(),
        text: e.text,
        remedy: e.remedy,
        returned: false,
    };
    if !crate::lifecycle::adoption::governs(&inner.root, &run.order).map_err(before)?
        && crate::lifecycle::hand_back::settles(Path::new("/"), &inner.root, &run.order).map_err(before)?
    {
        return Ok(StageDone { public: Vec::new() });
    }
    let ahead = run.ahead;
    let (mut context, steps) = prepare(inner, run).map_err(before)?;
    if matches!(context.order.stage, Stage::Initialize | Stage::Join) && !ahead {
        let is_control_plane = context.order.role == qb_model::action::NodeRole::ControlPlane;
        let applied = crate::config::options::network::before_join(
            &context.inner,
            &context.order.cluster,
            is_control_plane,
        );
        let title = "apply the network's options".to_owned();
        applied.await.map_err(|error| StageError { title, ..before(error) })?;
    }
    context.progress.send_replace(steps.iter().map(waiting).collect());
    for step in &steps {
        let start = Instant::now();
        let result = context.run_step(step).await;
        log_step(&context.order, step, start, result.as_ref().err());
        if let Err(error) = result {
            let interrupted = context.check_interrupted().is_err();
            let rolled_back =
                if interrupted || ahead { Ok(false) } else { context.roll_back(step.id, &error.text).await };
            let (text, remedy, returned) = match rolled_back {
                Ok(returned) => (error.text, error.remedy, returned),
                // The node is in neither state now, so that the order is tried again.
                Err(back) => {
                    (format!("{}; rolling back failed: {}", error.text, back.text), back.remedy, false)
                }
            };
            context.report(step.id, StepState::Failed, &text);
            return Err(StageError { step: step.id, title: step.title.clone(), text, remedy, returned });
        }
        context.report(step.id, StepState::Done, "");
    }
    Ok(StageDone { public: context.public })
}

/// Logs how a step ended and how long it took.
fn log_step(order: &Assignment, step: &Step, start: Instant, error: Option<&StepError>) {
    let Assignment { cluster, stage, .. } = order;
    let (stage, number, title) = (stage.word(), step.id, &step.title);
    let ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    match error {
        None => {
            tracing::info!(%cluster, stage, step = number, ms, "{stage} of {cluster}: {title}: done after {ms} ms");
        }
        Some(error) => {
            let why = &error.text;
            tracing::warn!(%cluster, stage, step = number, ms, "{stage} of {cluster}: {title}: {why}");
        }
    }
}

fn waiting(step: &Step) -> StepProgress {
    StepProgress {
        step: step.id,
        title: step.title.clone(),
        state: StepState::Waiting,
        since: clock::now(),
        detail: String::new(),
    }
}

/// Checks whether the order may run here, and compiles it into steps.
fn prepare(inner: Arc<Inner>, run: Run) -> Result<(Context, Vec<Step>), StepError> {
    let mut order = run.order;
    inner.check_not_held()?;
    if capabilities(order.driver.as_str()).kubernetes {
        inner.helpers()?;
    }
    if inner.node() != Some(order.node) {
        return Err(StepError::new("the order is for another node", "see `qb node logs NODE qb-exec`"));
    }
    if !run.ahead {
        let accepted = inner.floor().accept(&inner.root, &order);
        accepted.map_err(|e| StepError::new(e.to_string(), "nothing was changed"))?;
    }
    if order.stage != Stage::Leave {
        inner.update_addresses(&mut order)?;
    }
    let refused = |e: TakeError| StepError::new(e.to_string(), "nothing was installed");
    let open = |file: &Arc<File>| Bundle::open(Arc::clone(file), &run.publishers, &order.bundle);
    let bundle = run.supplies.bundle.as_ref().map(open).transpose().map_err(refused)?;
    // A bundle that is unpacked already needs a currently trusted publisher, too. Leaving needs no bundle.
    let known = match &bundle {
        Some(bundle) => Some(bundle.head().manifest().clone()),
        None if matches!(order.stage, Stage::Leave | Stage::Restore | Stage::HandBack) => None,
        None => unpack::unpacked_manifest(&inner.root, &order, &run.publishers).map_err(refused)?,
    };
    let observed = Observed {
        arch: std::env::consts::ARCH.to_owned(),
        bundle: known,
        nested: facts::is_nested(Path::new("/")),
        backup: run.backup,
        inherits_keys: crate::etcd::restore::adopt::inherits_keys(inner.root.path(), &order)?,
        origin: crate::lifecycle::adoption::origin(inner.dir_of(&order.cluster).as_ref(), order.stage)?,
        adopted: match order.stage {
            Stage::Initialize => adopted(inner.root.path(), &order.cluster)?,
            _ => None,
        },
    };
    let driver = driver(&order.driver).ok_or_else(|| {
        let text = format!("this agent has no driver {}", order.driver);
        StepError::new(text, format!("drivers here: {}", qb_drivers::names().join(", ")))
    })?;
    let compile = if run.ahead { driver.ahead(&order, &observed) } else { driver.compile(&order, &observed) };
    let steps = compile.map_err(|e| StepError::new(e.to_string(), "nothing was changed"))?;
    let at = cluster_dir(&order.cluster).map_err(|e| StepError::new(e.to_string(), "nothing was changed"))?;
    let open = inner.root.make_dirs(&at).and_then(|()| inner.root.sub(&at));
    let dir = open.map_err(|e| StepError::disk("cannot create the cluster's directory", &e))?;
    let context = Context {
        inner,
        order,
        supplies: run.supplies,
        bundle,
        dir: Arc::new(dir),
        cancel: run.cancel,
        progress: run.progress,
        hidden: steps.iter().flat_map(|step| secret_files(&step.action)).cloned().collect(),
        public: Vec::new(),
        #[cfg(test)]
        points_left: run.points_left.map(Into::into),
    };
    Ok((context, steps))
}

/// The files to which a step writes secrets of a Kubernetes cluster.
fn secret_files(action: &StepAction) -> Vec<&RelPath> {
    match action {
        StepAction::OpenKubeSecret { into } => vec![into],
        StepAction::Host { host: HostAction::PlaceSecret { secret, discovery } } => vec![secret, discovery],
        _ => Vec::new(),
    }
}

impl Context {
    async fn run_step(&mut self, step: &Step) -> Result<(), StepError> {
        self.check_interrupted()?;
        self.report(step.id, StepState::Checking, "");
        if steps::check(self, &step.action).await? {
            return Ok(());
        }
        self.check_interrupted()?;
        self.report(step.id, StepState::Applying, "");
        steps::apply(self, step.id, &step.action).await?;
        if steps::is_verified_by_apply(&step.action) {
            return Ok(());
        }
        self.check_interrupted()?;
        self.report(step.id, StepState::Verifying, "");
        if steps::check(self, &step.action).await? {
            return Ok(());
        }
        Err(StepError::not_verified(steps::finding(&step.action)))
    }

    /// Undoes what the order changed, if its driver can do that. Returns whether it did.
    async fn roll_back(&self, id: u16, why: &str) -> Result<bool, StepError> {
        let Some(driver) = driver(&self.order.driver) else { return Ok(false) };
        let action = driver.rollback(&self.order);
        let Some(action) = action.map_err(|e| StepError::new(e.to_string(), "nothing was changed"))? else {
            return Ok(false);
        };
        tracing::warn!(cluster = %self.order.cluster, "rolling back to the state before the order: {why}");
        host::apply(self, id, &action).await.map(|()| true)
    }

    /// A point at which a run may end: fails if the machine is held or the run was cancelled.
    fn check_interrupted(&self) -> Result<(), StepError> {
        #[cfg(test)]
        if let Some(left) = &self.points_left {
            use std::sync::atomic::Ordering::Relaxed;
            let passed = left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
            passed.map_err(|_| StepError::cancelled())?;
        }
        if self.cancel.is_cancelled() {
            return Err(StepError::cancelled());
        }
        self.inner.check_not_held()
    }

    /// Reports the state of a step.
    pub(crate) fn report(&self, id: u16, state: StepState, detail: &str) {
        self.progress.send_if_modified(|all| {
            let Some(step) = all.iter_mut().find(|step| step.step == id) else {
                return false;
            };
            if step.state == state && step.detail == detail {
                return false;
            }
            if step.state != state {
                step.since = clock::now();
            }
            step.state = state;
            step.detail = detail.to_owned();
            true
        });
    }
}
