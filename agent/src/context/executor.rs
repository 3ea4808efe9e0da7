//! The agent's access to the executor, which changes the machine. It runs inside this process (demo, tests,
//! no root) or as a separate root process that listens on a socket. Both take the same requests, and both
//! verify the signatures in a request before they act on it.

use std::fs::File;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use qb_backup::Description;
use qb_exec::{
    AddonRequest, BackupRequest, BindingsRequest, Credential, CredentialRequest, DesiredStateRequest, Exec,
    ExecConfig, ExportRequest, MintRequest, Order, Peers, RemoteError, RemoteExec, RemovalRequest,
    SealSecret, SealedSecret, SiteSource, StageDone, StageError, StepProgress, Supplies, SurveyRequest,
    UnitHealth, Units,
};
use qb_model::assignment::{Assignment, Grounds};
use qb_model::board::Upkeep;
use qb_model::preflight::survey::Privileged;
use qb_model::statement::SignedBytes;
use qb_model::{Name, NodeId, SealKey, SiteId};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::identity::Identity;

/// Pause between two status requests to a separate executor while it does not answer or cannot work.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// Pause between two status requests while it is healthy.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The executor's state, as far as the agent knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorStatus {
    /// The public key with which others encrypt (seal) secrets for this node. `None` until the executor has
    /// sent it.
    pub seal_key: Option<SealKey>,
    /// Why the executor cannot work at the moment; empty while it can.
    pub waits: String,
    /// Version of a separate executor that answers; otherwise empty.
    pub version: String,
    /// When a separate executor made its socket. It shows a restart that fell between two requests.
    pub started: Option<SystemTime>,
}

/// A handle on the executor.
pub struct Executor {
    kind: Kind,
    status: watch::Sender<ExecutorStatus>,
    site: SiteId,
    node: NodeId,
    /// Cancelled when the agent ends.
    cancel: CancellationToken,
}

enum Kind {
    /// The executor runs in this process.
    InProcess(Exec),
    /// The executor is a separate process.
    Separate(RemoteExec),
}

impl Executor {
    /// Starts an executor in this process, or uses the separate one whose socket the configuration names. A separate one
    /// need not answer yet.
    pub async fn start(
        config: &Config,
        site: SiteId,
        node: NodeId,
        cancel: CancellationToken,
    ) -> Result<Self> {
        let (kind, seal_key, waits) = if let Some(socket) = &config.exec_socket {
            let waits = format!("the agent has not contacted the executor at {} yet", socket.display());
            (Kind::Separate(RemoteExec::new(socket.clone())), None, waits)
        } else {
            let secret = Identity::seal_secret(&config.state.join("identity"))?;
            let exec = Exec::open(ExecConfig {
                root: config.state.join("exec"),
                hold: config.hold.clone(),
                node: Some(node),
                site: SiteSource::Agent(site),
                seal_secret: SealSecret::from_bytes(secret),
                stand_in: std::env::current_exe()
                    .context("cannot find the path of this program's own file")?,
                units: Units::Children,
            })
            .await?;
            let seal_key = Some(exec.seal_key());
            (Kind::InProcess(exec), seal_key, String::new())
        };
        let (status, _) =
            watch::channel(ExecutorStatus { seal_key, waits, version: String::new(), started: None });
        Ok(Self { kind, status, site, node, cancel })
    }

    /// See [`ExecutorStatus::seal_key`].
    pub fn seal_key(&self) -> Option<SealKey> {
        self.status.borrow().seal_key
    }

    /// Version of a separate executor that answers; otherwise empty.
    pub fn version(&self) -> String {
        self.status.borrow().version.clone()
    }

    /// Whether a separate executor answers, and knows the requests that came with 0.3.0. An older one logs a warning for each.
    pub fn is_since_0_3(&self) -> bool {
        let version = self.version();
        !version.is_empty() && !version.starts_with("0.1.") && !version.starts_with("0.2.")
    }

    /// Whether a separate executor answers, and is of a release without permits.
    pub fn is_before_0_4(&self) -> bool {
        qb_model::plan::permits::released::is_old_release(&self.version())
    }

    /// The executor's current status, and all changes of it.
    pub fn link(&self) -> watch::Receiver<ExecutorStatus> {
        self.status.subscribe()
    }

    /// Requests the status of a separate executor. Returns the pause until the next request; `None` for one in this process.
    pub async fn refresh_status(&self) -> Option<Duration> {
        let remote = self.remote()?;
        let current = match remote.about().await {
            Ok(about) => {
                let waits = match about.site {
                    Ok(site) if site != self.site => format!(
                        "the executor belongs to site {site}, but this agent belongs to site {}: give both the same enrolment file",
                        self.site
                    ),
                    Ok(_) => about.waits,
                    Err(why) => why,
                };
                let started = std::fs::metadata(remote.socket()).and_then(|it| it.modified()).ok();
                ExecutorStatus { seal_key: Some(about.seal_key), waits, version: about.version, started }
            }
            Err(error) => ExecutorStatus {
                seal_key: self.seal_key(),
                waits: error.to_string(),
                version: String::new(),
                started: None,
            },
        };
        let pause = if current.waits.is_empty() { CHECK_INTERVAL } else { RETRY_INTERVAL };
        self.status.send_if_modified(|status| {
            let changed = *status != current;
            if changed && current.waits.is_empty() {
                tracing::info!(socket = %remote.socket().display(), "the executor answers and is ready");
            } else if changed {
                tracing::warn!("{}", current.waits);
            }
            *status = current;
            changed
        });
        Some(pause)
    }

    /// Carries out an order for this node, after the executor has verified its signatures. Returns early when
    /// the agent ends. `own` is the node's signed seal key, which a separate executor needs.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn carry_out(
        &self,
        own: Option<SignedBytes>,
        order: (Assignment, Grounds),
        supplies: Supplies,
        progress: watch::Sender<Vec<StepProgress>>,
    ) -> Result<StageDone, StageError> {
        self.run_order(own, order, supplies, progress, false).await
    }

    /// Imports the images of an order to upgrade before it is this node's turn. Nothing that runs changes.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn import_ahead(
        &self,
        own: Option<SignedBytes>,
        order: (Assignment, Grounds),
        supplies: Supplies,
    ) -> Result<(), StageError> {
        let (progress, _) = watch::channel(Vec::new());
        self.run_order(own, order, supplies, progress, true).await.map(drop)
    }

    async fn run_order(
        &self,
        own: Option<SignedBytes>,
        (assignment, grounds): (Assignment, Grounds),
        supplies: Supplies,
        progress: watch::Sender<Vec<StepProgress>>,
        ahead: bool,
    ) -> Result<StageDone, StageError> {
        match &self.kind {
            Kind::InProcess(exec) => {
                let verified = exec.verify(self.node, assignment, &grounds).map_err(unverified)?;
                match ahead {
                    true => exec.import_ahead(verified, supplies, progress, &self.cancel).await,
                    false => exec.run(verified, supplies, progress, &self.cancel).await,
                }
            }
            Kind::Separate(exec) => {
                let own = own.ok_or_else(|| {
                    before_first_step(
                        "contact the executor",
                        self.status.borrow().waits.clone(),
                        "the agent tries again by itself",
                    )
                })?;
                let order = Order { assignment, grounds, own, join: supplies.join, bundle: None };
                let run = async {
                    match ahead {
                        true => exec.import_ahead(order, supplies.bundle, &progress).await,
                        false => exec.carry_out(order, supplies.bundle, &progress).await,
                    }
                };
                self.until_shutdown(run).await
            }
        }
    }

    /// Removes another node from this node's cluster, after the executor has verified the intent for it.
    /// Returns early when the agent ends.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn remove_node(
        &self,
        request: RemovalRequest,
        progress: watch::Sender<Vec<StepProgress>>,
    ) -> Result<(), StageError> {
        match &self.kind {
            Kind::InProcess(exec) => {
                let verified = exec.verify_removal(request).map_err(unverified)?;
                exec.remove_node(verified, progress, &self.cancel).await
            }
            Kind::Separate(exec) => self.until_shutdown(exec.remove_node(request, &progress)).await,
        }
    }

    /// Sends the executor the current members of this node's cluster.
    ///
    /// # Errors
    /// Why the executor refuses the list, or that it does not answer.
    pub async fn peers(&self, peers: Peers) -> Result<(), String> {
        match &self.kind {
            Kind::InProcess(exec) => exec.peers(&peers),
            Kind::Separate(exec) => exec.peers(peers).await.map_err(|e| e.to_string()),
        }
    }

    /// Brings the admins' role bindings in this node's cluster up to date, after the executor has verified
    /// who the admins are. Returns early when the agent ends.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn apply_bindings(&self, request: BindingsRequest) -> Result<(), StageError> {
        match &self.kind {
            Kind::InProcess(exec) => {
                let verified = exec.verify_bindings(&request).map_err(unverified)?;
                exec.apply_bindings(verified, &self.cancel).await
            }
            Kind::Separate(exec) => self.until_shutdown(exec.apply_bindings(request)).await,
        }
    }

    /// Brings options, labels, taints and add-ons in this node's cluster up to date, after the executor has verified
    /// that admins signed them. Returns early when the agent ends.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn apply_desired_state(&self, request: DesiredStateRequest) -> Result<(), StageError> {
        match &self.kind {
            Kind::InProcess(exec) => {
                let verified = exec.verify_desired_state(&request).map_err(unverified)?;
                exec.apply_desired_state(verified, &self.cancel).await
            }
            Kind::Separate(exec) => self.until_shutdown(exec.apply_desired_state(request)).await,
        }
    }

    /// Takes the next steps of applying an add-on of the catalogue. Returns early when the agent ends.
    ///
    /// # Errors
    /// Which step failed, why, and what helps. Without a remedy: what is waited for.
    pub async fn apply_addon(&self, request: AddonRequest) -> Result<(), StageError> {
        let exec = self.remote().ok_or_else(|| {
            before_first_step(
                "apply an add-on",
                "this agent cannot run Kubernetes without the qb-exec service",
                "install the package qb-agent",
            )
        })?;
        self.until_shutdown(exec.apply_addon(request)).await
    }

    /// Creates the secret with which another node joins this node's cluster, sealed for that node.
    ///
    /// # Errors
    /// Why no secret was created.
    pub async fn mint_join(&self, request: MintRequest) -> Result<SealedSecret, String> {
        match &self.kind {
            Kind::InProcess(exec) => exec.mint_join(request).await.map_err(|e| e.to_string()),
            Kind::Separate(exec) => exec.mint_join(request).await.map_err(|e| e.to_string()),
        }
    }

    /// Signs a client certificate for this node's cluster.
    ///
    /// # Errors
    /// Why no certificate was signed.
    pub async fn certify(&self, request: CredentialRequest) -> Result<Credential, String> {
        match &self.kind {
            Kind::InProcess(exec) => exec.certify(request).await.map_err(|e| e.to_string()),
            Kind::Separate(exec) => exec.certify(request).await.map_err(|e| e.to_string()),
        }
    }

    /// Makes a backup of this node's cluster. Returns early when the agent ends.
    ///
    /// # Errors
    /// Which step failed, why, and what helps.
    pub async fn back_up(&self, request: BackupRequest) -> Result<(), StageError> {
        match &self.kind {
            Kind::InProcess(exec) => exec.back_up(request, &self.cancel).await,
            Kind::Separate(exec) => self.until_shutdown(exec.back_up(request)).await,
        }
    }

    /// The newest backup of a cluster on this machine, sealed to the people who may open it.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn export_backup(&self, request: ExportRequest) -> Result<(Description, File), String> {
        match &self.kind {
            Kind::InProcess(exec) => {
                let exec = exec.clone();
                let sealed = tokio::task::spawn_blocking(move || exec.export_backup(&request)).await;
                sealed.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
            }
            Kind::Separate(exec) => exec.export_backup(request).await.map_err(|e| e.to_string()),
        }
    }

    /// The state of the maintenance that this node does for a cluster's control plane, such as renewing
    /// certificates. `None` if the node is not part of that control plane, or if the executor does not
    /// answer.
    pub async fn upkeep(&self, cluster: &Name) -> Option<Upkeep> {
        match &self.kind {
            Kind::InProcess(exec) => exec.upkeep(cluster),
            Kind::Separate(exec) => exec.upkeep(cluster.clone()).await.unwrap_or_else(|error| {
                tracing::debug!("upkeep: {error}");
                None
            }),
        }
    }

    /// Collects the facts about this machine that only root can read.
    ///
    /// # Errors
    /// Why the facts are not available.
    pub async fn survey(&self, request: SurveyRequest) -> Result<Privileged, String> {
        match &self.kind {
            Kind::InProcess(exec) => exec.survey(request).await,
            Kind::Separate(exec) => exec.survey(request).await.map_err(|e| e.to_string()),
        }
    }

    /// The systemd units of a cluster on this node; an empty list if the executor does not answer.
    pub async fn health(&self, cluster: &Name) -> Vec<UnitHealth> {
        match &self.kind {
            Kind::InProcess(exec) => exec.health(cluster).await,
            Kind::Separate(exec) => exec.health(cluster.clone()).await.unwrap_or_else(|error| {
                tracing::debug!("units: {error}");
                Vec::new()
            }),
        }
    }

    /// The connection to the executor, if it is a separate process.
    pub fn remote(&self) -> Option<&RemoteExec> {
        match &self.kind {
            Kind::InProcess(_) => None,
            Kind::Separate(remote) => Some(remote),
        }
    }

    /// Stops an executor in this process, with the units that it started. A separate executor continues to
    /// run.
    pub async fn close(&self) {
        if let Kind::InProcess(exec) = &self.kind {
            exec.close().await;
        }
    }

    /// Waits for a request to a separate executor, or until the agent shuts down.
    async fn until_shutdown<T>(
        &self,
        request: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, StageError> {
        match self.cancel.run_until_cancelled(request).await {
            Some(done) => done.map_err(remote_error),
            None => {
                Err(before_first_step("stop", "the agent is shutting down", "the executor keeps running"))
            }
        }
    }
}

/// An error that happened before the executor ran the first step.
fn before_first_step(title: &str, text: impl std::fmt::Display, remedy: &str) -> StageError {
    let (title, text, remedy) = (title.to_owned(), text.to_string(), remedy.to_owned());
    StageError { step: 0, title, text, remedy, returned: false }
}

/// Describes a request that an executor in this process refused.
fn unverified(error: impl std::fmt::Display) -> StageError {
    before_first_step("verify the order", error, "qb audit verify")
}

/// Describes an error of a separate executor as a failed step.
fn remote_error(error: RemoteError) -> StageError {
    match error {
        RemoteError::Stopped(error) => error,
        RemoteError::Refused(why) => before_first_step(
            "verify the order",
            why,
            "nothing was changed; check the audit chain: qb audit verify",
        ),
        RemoteError::Away { .. } | RemoteError::Wire(_) => before_first_step(
            "contact the executor",
            error,
            "run `systemctl status qb-exec` on this machine; the agent tries again by itself",
        ),
    }
}
